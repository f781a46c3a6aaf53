"""Explain past OOM kills from logs and pod statuses."""
