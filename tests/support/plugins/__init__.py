"""Plugins for pytest and mypy."""
