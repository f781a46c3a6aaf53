"""How the Memory QoS commands list their findings."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from attrs import evolve

from memqos._util import format_names
from memqos.findings import Finding
from memqos.rules import memory_qos as rules
from memqos.rules.manifests import NOT_RENDERED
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
_TARGETS_PER_CAUSE = 3


def describe_finding(
    finding: Finding, *, names: Mapping[str, DisplayName], wide: bool
) -> tuple[str, str]:
    """Return a finding's subject and message. Unless `wide` is set, cgroup paths are shortened.

    `names` has the pod and container names, by cgroup path.
    """
    message = finding.message if wide else short_text(finding.message)
    if f"{finding.evidence.get('field', '')}.".startswith(f"{finding.container}."):
        return f"{finding.pod}, field {finding.container}", message
    if finding.path is None:
        return str(DisplayName(finding.pod or "node", finding.container)), message
    if wide:
        return finding.path, message
    return str(names.get(finding.path) or short_path(finding.path)), message


def group_unrendered(findings: Iterable[Finding]) -> list[Finding]:
    """Replace the ``not-rendered`` findings with one for each cause, without the tools' messages.

    It names the first few targets, and has the advice for the first.
    """
    shown = []
    causes: dict[str, list[Finding]] = {}
    for finding in findings:
        if finding.rule is NOT_RENDERED:
            causes.setdefault(finding.message, []).append(finding)
        else:
            shown.append(finding)
    for group in causes.values():
        names = format_names([item.subject for item in group], _TARGETS_PER_CAUSE)
        shown.append(evolve(group[0], pod=names, location=None, evidence={}))
    return shown
