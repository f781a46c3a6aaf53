"""A port of kubelet's Memory Manager and its Static policy.

Start with `static_policy`, and read it alongside kubelet's ``policy_static.go``. It builds the
expected state from the `machine`, the `config` and the checkpoint's `assignments`, and
`state_comparison` compares that state with the recorded one.
"""
