"""Calculate and check the cgroup values that one node gives its pods.

Start with `planner`, which makes a plan from the `values` and the `checks`.
"""
