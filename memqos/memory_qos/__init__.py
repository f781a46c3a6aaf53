"""Plan and audit kubelet's Memory QoS (KEP-2570).

- `container_memory` calculates one container's memory.min, low, high and max.
- `parse_quantity` converts a request or limit, such as ``256Mi``, to bytes.
- `plan_cgroups` calculates and checks the cgroup values of a node and its pods.
- `audit_cgroups` finds wrong, outdated and ineffective values on a running node.

Sizes are in bytes. Malformed input raises `memqos.errors.InputError`. If kubelet would reject a
configuration, no exception is raised. The result lists the reasons as findings.
"""
