"""Find out why a pod was killed.

Findings are grouped by workload, so look for a pod in `kills`. Without a kernel log, pass `None`.
If a cause is uncertain, its diagnosis has `evidence["certain"]` set to `False`.
"""

from pathlib import Path

from memqos import explain_oom


log = Path("examples/dmesg.txt").read_text()
analysis = explain_oom(log, Path("examples/worker-1/pods.json").read_text())
assert analysis.report.failures()
for kill in analysis.kills:
    print(kill.pod, kill.container, kill.diagnoses[0].code)
