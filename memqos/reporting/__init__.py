"""What a check returns. Start with `findings` and `advice`. `rules` declares every code."""
