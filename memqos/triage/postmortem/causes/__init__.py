"""Find the cause of an OOM event, and the advice for it.

Start with `incident`, which defines the input and the result of a rule. The rules are in
`kernel_rules`, `status_rules` and `userspace_rules`, and their shared advice is in `remedies`.
"""
