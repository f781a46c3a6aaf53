"""Measure workloads over a time window, and compare two windows."""
