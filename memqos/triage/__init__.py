"""Questions that span the three designs.

`doctor` diagnoses a node, `postmortem` explains its kills, and `node_audit` audits its cgroups.
`explain` defines the public `explain_oom`.
"""
