"""Will kubelet start after this reboot, and if not, which checkpoint would let it?

Give it the root of a node: ``/``, a mounted host, or what ``memqos snapshot`` saved.

    python examples/library/drift.py examples/nodes/drifted
"""

import sys

from memqos.adapters import read_validation_input
from memqos.memory_manager import advise, rebaseline, validate_checkpoint


start = read_validation_input(sys.argv[1])
decision = validate_checkpoint(start)
print(decision.verdict, decision.reason, decision.message)
for drift in decision.drifts:
    print(drift.numa_node, drift.recorded_bytes, drift.current_bytes)
if not decision.starts:
    print(advise(start, decision).explanation)
    print("a re-baseline helps:", rebaseline(start).checkpoint is not None)
