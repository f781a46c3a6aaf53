"""Step 4: look for what rendering does not show, and join the results. Start with `scan`."""
