"""Decide whether containers would stall at their real usage.

Start with `checks`, which takes a node's `readings` and Prometheus' `peaks`. `summary` then
finishes the results of all nodes or targets.
"""
