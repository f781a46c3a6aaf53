"""Turn the results of the Memory Manager's checks, and their fixes, into findings.

Start with `validation`, which defines `validate_checkpoint`. `kubelet_log` answers the same
question from kubelet's log alone, with the help of the `log_*` modules. `reservation` defines
`reserve_memory`.
"""
