"""Explain OOM kills from logs.

`parser` turns a log into `events`, `accounting` adds up where the memory went, `kernel_rules`,
`status_rules` and `userspace_rules` find the cause, and `report` groups the results by workload.
"""
