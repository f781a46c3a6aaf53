"""Check whether kubelet accepts a node's checkpoint, and recommend a fix.

Usage: python examples/library/drift.py examples/worker-1/rebooted
"""

import sys

from memqos import validate_checkpoint
from memqos.adapters import read_validation_input
from memqos.memory_manager.remediation.advice import advise


inputs = read_validation_input(sys.argv[1])
result = validate_checkpoint(inputs)
print(result.verdict, result.reason, result.message)
for drift in result.drifts:
    print(f"NUMA node {drift.numa_node}: {drift.drift_bytes:+} bytes")
if not result.starts:
    remedy = advise(inputs, result)
    print(remedy.action, remedy.explanation)
