"""Plan cgroup values for pods and check the plan.

Start with `pipeline`, which defines `plan_cgroups`, and then `targets`, which calls the folders:

- `sizes`: What does a manifest get wrong by itself?
- `quotas`: Does its namespace admit it?
- `node`: Which values does one node give its pods?
- `change`: What does a new configuration do?
- `usage`: Would real usage stall?
"""
