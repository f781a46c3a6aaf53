"""What a check returns. Start with `report`, `findings` and `advice`. `rules` has every code."""
