"""Render Memory Manager results."""
