"""Measure workloads over a time window, and compare two windows.

Start with `report`, which turns two readings into a `measurement`. `comparison` compares two.
"""
