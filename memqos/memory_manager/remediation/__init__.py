"""Fixes for a checkpoint or configuration that kubelet rejects.

Start with `advisor`, which combines the `partial_remedies` of the failed checks into one
`remedy.Remedy`. `steps` expands that into the commands for one node, and `rebaseline` computes the
repaired checkpoint.
"""
