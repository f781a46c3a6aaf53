"""Print the cgroup values and findings for manifests on a 64Gi node.

Usage: python examples/library/plan.py examples/ci/kubelet-next.yaml examples/ci/pods.yaml
"""

import sys
from pathlib import Path

from memqos import plan_cgroups
from memqos.manifests import NodeFacts


config = Path(sys.argv[1]).read_text()
manifests = Path(sys.argv[2]).read_text()
plan = plan_cgroups(config, NodeFacts(capacity_bytes=64 << 30), manifests)
for cgroup in plan.cgroups:
    print(cgroup.role, dict(cgroup.files))
for finding in plan.report.findings:
    print(finding.severity, finding.code, finding.subject, finding.message)
