"""Join the areas of a node into one report."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Sequence
from typing import Any

from attrs import evolve, frozen

from memqos.base.quantity import format_bytes
from memqos.base.wording import counted, format_names
from memqos.manifests.pods.pod import Pod
from memqos.memory_qos.audit.headroom.node_memory import NodeMemory
from memqos.memory_qos.audit.result import Audit
from memqos.reporting.advice import Advice, fix
from memqos.reporting.findings import Finding, expand_findings
from memqos.reporting.report import Report
from memqos.reporting.rules import Severity
from memqos.reporting.rules.memory_qos import MIN_EQUALS_MAX
from memqos.reporting.serialize import document, pick
from memqos.triage.doctor.areas import Area, AreaName
from memqos.triage.doctor.fixes import reconcile_fixes
from memqos.triage.doctor.urgency import urgency


@frozen(kw_only=True)
class NodeDiagnosis:
    """The result of `diagnose_node`.

    Attributes:
        areas: One entry for each `AreaName`.
        audit: The cgroup audit, or None if the cgroups could not be read.
        is_running: Whether kubelet runs, or None if that is unknown.
        pods: The pod list, which shows the workload of each pod.
    """

    areas: tuple[Area, ...]
    audit: Audit | None
    is_running: bool | None = None
    pods: tuple[Pod, ...] = ()

    @property
    def report(self) -> Report:
        """The findings of all areas, each once, most urgent first, with fixes that agree."""
        # Running workloads come before the next start of kubelet, and that before a reboot.
        order = [AreaName.CGROUPS, AreaName.OOM_KILLS, AreaName.STARTUP, AreaName.REBOOT]
        if not self.is_running:  # Then its startup may be what is failing now.
            order.sort(key=lambda name: name is not AreaName.STARTUP)
        reports = {area.name: area.report for area in self.areas}
        report = sum((reports[name] for name in order), Report())
        findings = sorted(report.findings, key=urgency, reverse=True)
        memory = self.audit.memory if self.audit else NodeMemory()
        kills = [kill for area in self.areas for kill in area.recent_kills]
        findings = list(reconcile_fixes(findings, memory, kills, self.pods))
        return evolve(report, findings=_merge_risks_into_kills(findings))

    def to_dict(self, fail_on: Collection[str] = ()) -> dict[str, Any]:
        """Return the ``NodeDiagnosis`` document. See `Report.failures` for `fail_on`."""
        fields = {
            "areas": [
                {**pick(area, "name summary"), "status": area.status(fail_on)}
                for area in self.areas
            ],
            "memory": self.audit and self.audit.memory.to_dict(),
        }
        return document("NodeDiagnosis", self.report.to_dict(fail_on), fields)


def _merge_risks_into_kills(findings: Sequence[Finding]) -> Iterator[Finding]:
    """Make the warning that memory.min can kill a pod a symptom of the kill that has its fix."""
    kills = {item.pod: item for item in findings if item.code == "protected-page-cache"}
    for finding in findings:
        kill = kills.get(finding.pod) if finding.rule is MIN_EQUALS_MAX else None
        if kill and _includes_fix(kill.advice, finding.advice):
            yield evolve(finding, cause=kill.cause)
        else:
            yield finding


def _includes_fix(advice: Advice, other: Advice) -> bool:
    """Return whether `advice` is the same as `other`, apart from any further cautions."""
    has_all_cautions = all(caution in advice.side_effects for caution in other.side_effects)
    without_further = evolve(advice, side_effects=other.side_effects, changes=other.changes)
    return has_all_cautions and without_further == other


def summarize_deleted_pods(diagnosis: NodeDiagnosis) -> NodeDiagnosis:
    """Merge the kills in deleted pods into one warning, which has them as its symptoms."""
    return evolve(diagnosis, areas=tuple(map(_merge_deleted_pod_kills, diagnosis.areas)))


def _merge_deleted_pod_kills(area: Area) -> Area:
    gone: list[Finding] = []
    others: list[Finding] = []
    for finding in expand_findings(area.report.findings):
        # An open finding stays apart, because its message says what settles it.
        is_gone = finding.evidence.get("change") == "pod-gone" and not finding.is_open
        (gone if is_gone else others).append(finding)
    if not gone:
        return area
    merged = [evolve(item, cause=("", "pod-gone")) for item in (_deleted_pods(gone), *gone)]
    return evolve(area, report=evolve(area.report, findings=[*others, *merged]))


def _deleted_pods(findings: Sequence[Finding]) -> Finding:
    """Describe the kills in deleted pods. The result has the code of the first finding."""
    main_causes: dict[object, Finding] = {}
    for finding in findings:  # Further causes of the same kills follow the main one.
        main_causes.setdefault((finding.location, finding.path), finding)
    kills = sum(map(_count_kills, main_causes.values()))
    others = sum(item.evidence["count"] for item in main_causes.values()) - kills
    counts = []
    if kills:
        counts.append(counted(kills, "OOM kill"))
    if others:
        counts.append(f"{counted(others, 'OOM event')} without a victim")
    message = f"Pods that are no longer on this node had {' and '.join(counts)}."
    if victims := _name_victims(main_causes.values(), findings[0].code):
        message += f" The kernel killed {format_names(victims)}."
    short_count = counted(kills, "OOM kill") if kills else counted(others, "OOM event")
    return Finding(
        rule=findings[0].rule,
        severity=Severity.WARNING,
        summary=f"pods that are no longer on this node had {short_count}",
        message=message,
        advice=fix(
            "If you have not fixed the cause, pass -v to see the advice for each workload."
        ),
    )


def _count_kills(finding: Finding) -> int:
    return finding.evidence["count"] - finding.evidence.get("without_victim", 0)


def _name_victims(findings: Iterable[Finding], shown_code: str) -> set[str]:
    """Name each victim once, with the codes of its causes unless that is only `shown_code`."""
    codes_by_victim = defaultdict(set)
    for finding in findings:
        if _count_kills(finding):
            victim = finding.evidence["workload"]
            if limit := finding.evidence["limit_bytes"]:
                victim += f" at its {format_bytes(limit)} limit"
            codes_by_victim[victim].add(finding.code)
    return {
        victim if codes == {shown_code} else f"{victim} [{', '.join(sorted(codes))}]"
        for victim, codes in codes_by_victim.items()
    }
