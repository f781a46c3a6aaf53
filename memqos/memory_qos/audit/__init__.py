"""Audit live cgroup values and event counters.

Start with `auditor`, which defines `audit_cgroups` and runs the checks in the other modules.
"""
