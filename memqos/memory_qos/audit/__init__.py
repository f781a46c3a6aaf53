"""Audit live cgroup values and event counters.

Start with `auditor`, which defines `audit_cgroups`. `survey` matches the cgroups with the pods,
and `expected` adds the values that they should have, as the records in `audited`. `checks` or
`rollback` then runs the checks in the other modules, and returns the `result`.
"""
