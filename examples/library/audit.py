"""Audit the cgroups of a snapshot, or of this machine if no path is passed.

Usage: python examples/library/audit.py examples/worker-1/before.tar.gz
"""

import sys

from memqos import audit_cgroups
from memqos.adapters import read_cgroups


root = sys.argv[1] if len(sys.argv) > 1 else "/"
audit = audit_cgroups(read_cgroups(root))
for finding in audit.report.findings:
    print(finding.severity, finding.code, finding.path, finding.message)
for skipped in audit.report.skipped:
    print("skipped", skipped.check, "needs", skipped.needs)
