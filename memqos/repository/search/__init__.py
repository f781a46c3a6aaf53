"""Step 1: what the search has found, and what each file is for."""
