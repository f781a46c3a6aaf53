"""Plan cgroup values for pods and check the plan.

Start with `pipeline`, which defines `plan_cgroups`. `values` calculates the values, `checks` runs
the checks, and `planner` makes the plan of one node from them.
"""
