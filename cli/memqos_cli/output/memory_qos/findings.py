"""How the Memory QoS commands list their findings."""

from __future__ import annotations

from collections.abc import Mapping

from memqos.findings import Finding
from memqos.memory_qos import rules
from memqos_cli.output.memory_qos.labels import DisplayName, short_path, short_text


#: The values in the table would be misleading without these informational findings.
ALWAYS_SHOWN = frozenset(
    rule.code
    for rule in (
        rules.CGROUP_V1,
        rules.GATE_NOT_PLANNED,
        rules.NO_SWAP,
        rules.RESIZE_IN_PROGRESS,
        rules.RESIZE_INFEASIBLE,
        rules.RESIZE_PENDING,
        rules.SETTING_IGNORED,
    )
)


def describe_finding(
    finding: Finding, *, names: Mapping[str, DisplayName], wide: bool
) -> tuple[str, str]:
    """Return a finding's subject and message. Unless `wide` is set, cgroup paths are shortened.

    `names` has the pod and container names, by cgroup path.
    """
    message = finding.message if wide else short_text(finding.message)
    if finding.evidence.get("field", "").startswith(f"{finding.container}."):
        return f"{finding.pod}, field {finding.container}", message
    if finding.path is None:
        return str(DisplayName(finding.pod or "node", finding.container)), message
    if wide:
        return finding.path, message
    return str(names.get(finding.path) or short_path(finding.path)), message
