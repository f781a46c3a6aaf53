"""Render OOM handler results."""
