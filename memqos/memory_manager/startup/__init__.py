"""Predict whether kubelet starts, and identify the cause if it does not.

Start with `validate`, which runs the Memory Manager's policy and kubelet's other startup checks.
`reading` builds its input from a node's files, and `prediction` withholds a result that depends
on a missing input.
"""
