"""Check that the ResourceQuotas of each namespace admit its pods.

Start with `checks`. `claims` finds the workloads that each quota can apply to.
"""
