"""The rules of the three designs, as pure functions."""
