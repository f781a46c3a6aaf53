"""Audit live cgroup values and event counters."""
