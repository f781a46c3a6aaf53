"""Predict whether kubelet starts, and identify the cause if it does not.

Start with `validate`, which runs the Memory Manager's policy and kubelet's other startup checks.
`inputs` defines what it takes, and `reading` builds that from a node's files. `prediction`
withholds a result that depends on a missing input, and `assumed_version` handles an unknown
kubelet version.
"""
