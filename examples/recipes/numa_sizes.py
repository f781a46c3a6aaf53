"""Read the size of each NUMA node from a root directory or a snapshot, even without a kubelet.

You do not need to decode a checkpoint. In the result of `validate_node`, each item of
`result.drifts` has a NUMA node's `recorded_bytes` and `current_bytes`.
"""

from memqos import compare_drift
from memqos.adapters import read_numa_sizes


current = read_numa_sizes("examples/worker-1/rebooted")  # The default is this machine.
assert current == {0: 1997196 * 1024, 1: 2025468 * 1024}
assert not compare_drift({0: 2000000 * 1024, 1: 2025468 * 1024}, current).within_tolerance
