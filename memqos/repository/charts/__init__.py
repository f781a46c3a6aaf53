"""Understand a Helm chart: its dependencies, its output, and which values its templates read."""
