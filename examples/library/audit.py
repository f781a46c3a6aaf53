"""Are the values in a node's cgroup tree right? Without an argument, those of this machine.

python examples/library/audit.py examples/memory-qos.tar.gz
"""

import sys

from memqos import memory_qos
from memqos.adapters import read_cgroups


tree = read_cgroups(sys.argv[1] if sys.argv[1:] else "/")
audit = memory_qos.audit_cgroups(tree)
for finding in audit.findings:
    print(finding.severity, finding.code, finding.path, finding.message)
for path, protected in audit.protected.items():
    print(path, protected.effective_min, protected.effective_low)
