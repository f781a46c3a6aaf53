"""Evaluate Talos Linux OOM policies.

- `evaluate_trigger` decides whether Talos would act on a sample.
- `select_victim` ranks candidates and selects the one that Talos would kill.
- `parse_oom_config` validates an OOMConfig.

Sizes are in bytes. Invalid input raises `memqos.errors.InputError`.
"""
