"""What will kubelet write for these pods, and what is wrong with that?

python examples/library/plan.py examples/ci/kubelet-next.yaml examples/ci/pods.yaml
"""

import sys
from pathlib import Path

from memqos import memory_qos
from memqos.kubelet import parse_kubelet
from memqos.manifests import NodeFacts, parse_manifests


configuration, pods = (Path(name).read_text() for name in sys.argv[1:])
kubelet = parse_kubelet(configuration)
manifests = parse_manifests(pods)
plan = memory_qos.plan_cgroups(kubelet, NodeFacts(capacity_bytes=64 << 30), manifests.pods)
for cgroup in plan.cgroups:
    print(cgroup.path, dict(cgroup.files))
for finding in plan.findings:
    print(finding.severity, finding.code, finding.subject, finding.message)
for note in (*kubelet.notes, *manifests.notes):
    print(note)
