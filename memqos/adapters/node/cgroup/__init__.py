"""Read a node's cgroups.

Start with `tree`, which reads the whole hierarchy once. `events` compares two `readings` of it.
"""
