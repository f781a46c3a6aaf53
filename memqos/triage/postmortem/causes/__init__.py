"""Find the cause of an OOM event, and the advice for it.

Start with `incident`, which defines the input and the result of a rule. An event is diagnosed by
`kernel_rules` or `userspace_rules`, and their shared advice is in `remedies`. `leaks` and `peaks`
compare a kill with the earlier ones of its workload.
"""
