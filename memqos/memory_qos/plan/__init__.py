"""Plan cgroup values for pods and check the plan.

Start with `pipeline`, which defines `plan_cgroups`. `values` calculates the values, and `planner`
runs the checks.
"""
