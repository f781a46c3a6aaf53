"""Fixes for a checkpoint or configuration that kubelet rejects.

Start with `remedy`, which chooses a remedy. `steps` expands it into the commands for one node, and
`rebaseline` computes the repaired checkpoint.
"""
