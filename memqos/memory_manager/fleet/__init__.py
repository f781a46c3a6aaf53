"""Drift results for many nodes."""
