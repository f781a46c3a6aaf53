"""Format library results as text, JSON, metrics and plots."""
