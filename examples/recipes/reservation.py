"""Calculate `reservedMemory` for a new node.

Set all of the `fields`. They are empty if no valid reservation exists. To check that it fits the
NUMA nodes, pass a `Machine` as `machine`.
"""

from memqos import reserve_memory


plan = reserve_memory({"kubeReserved": {"memory": "924Mi"}}, numa_nodes=[0])
assert not plan.report.failures()
assert plan.fields == {"reservedMemory": [{"numaNode": 0, "limits": {"memory": "1Gi"}}]}
