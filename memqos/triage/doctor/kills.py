"""Explain the kills and evictions on a node with what its cgroups show now."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING

from attrs import evolve

from memqos.base.wording import counted, sentence
from memqos.memory_qos.hierarchy import CgroupNames
from memqos.reporting.advice import MissingInput
from memqos.reporting.findings import Report, expand_findings
from memqos.reporting.rules import memory_qos as rules
from memqos.reporting.rules.postmortem import EVICTION
from memqos.reporting.suppressions import ANNOTATIONS, Suppressions, suppress
from memqos.triage.doctor.areas import Area, AreaName, Omission, as_warning, findings_of
from memqos.triage.doctor.kill_analysis import (
    NO_KERNEL_LOG,
    NO_PODS,
    NO_PODS_OF_NODE,
    was_log_read,
)
from memqos.triage.doctor.kill_findings import kill_findings
from memqos.triage.doctor.kill_times import is_recent, kill_age
from memqos.triage.doctor.workloads import Workloads


if TYPE_CHECKING:  # A healthy node needs few of these.
    from memqos.manifests.pod import Pod
    from memqos.memory_qos.audit.auditor import Audit
    from memqos.triage.postmortem.analysis import OOMAnalysis
    from memqos.triage.postmortem.current_node import CurrentNode


_LISTED_LIMITS = 3


def oom_area(
    analysis: OOMAnalysis | None,
    gaps: Report,
    audit: Audit | None,
    *,
    node: CurrentNode | None,
    names: CgroupNames | None,
    now: float | None,
    uptime: float | None,
    suppressions: Suppressions = ANNOTATIONS,
) -> Area:
    """Summarize the kills and evictions. Those older than an hour, or undated, are warnings.

    Args:
        analysis: The analysis of the node's kernel log and pod statuses; None without any event.
        gaps: Why the kernel log or the pod statuses were not read.
        audit: The node's cgroups, which can show the cause of a kill.
        node: What to compare the kills with; None if the cgroups were not read.
        names: The names of the cgroups, if they were read.
        now: When the node was read, in seconds since the epoch; None if unknown.
        uptime: The same time in seconds since boot; None if unknown.
        suppressions: They apply to a missing eviction threshold, but never to a kill.
    """
    report = gaps
    has_pods = {NO_PODS, NO_PODS_OF_NODE}.isdisjoint(gaps.skipped)
    if analysis is not None:
        findings = kill_findings(analysis, audit, node, now, uptime)
        findings = map(names.add_subject, findings) if names else findings
        report += evolve(analysis.report, findings=findings)
        ignored = [it for it in suppressions.rules if it.code == rules.NO_EVICTION_THRESHOLD.code]
        if ignored:
            report = suppress(report, Suppressions(rules=tuple(ignored)))
    sources = {"kernel log": was_log_read(gaps), "pod list": has_pods}
    read = " or the ".join(name for name, is_read in sources.items() if is_read)
    # A missing log is listed as a skipped check, so the summary does not repeat that.
    lacks_log = NO_KERNEL_LOG in gaps.skipped
    is_skipped = lacks_log and not report.findings
    parts = []
    if analysis and report.findings:
        events = analysis.count_events()
        found = f"the pod list shows {events}" if lacks_log else f"memqos found {events}"
        other = f"no kill is listed, but {report.findings[0].summary}"
        parts.append(sentence(found if events else other))
        parts += _raised_limits(report)
    elif is_skipped and has_pods:
        parts.append("The pod list alone cannot rule out OOM kills.")
    elif is_skipped:
        parts.append("This check needs the kernel log.")
    elif read:
        parts.append(f"There are no OOM kills in the {read}.")
    if any(note.needs is MissingInput.ROOT_ACCESS for note in gaps.unchecked):
        parts.append("memqos needs root access to read the kernel log.")
    elif not gaps.is_conclusive and not lacks_log:
        parts.append("The kernel log was not checked.")
    omission = Omission.SKIPPED if is_skipped else None
    report += Report(findings=analysis.exits if analysis else ())
    kills = analysis.events if analysis else ()
    recent = tuple(kill for kill in kills if is_recent(kill_age(kill, now, uptime)))
    return Area(AreaName.OOM_KILLS, " ".join(parts), report, omission, recent)


def _raised_limits(report: Report) -> Iterator[str]:
    """Yield a sentence for each of the first few limits that were raised after a kill."""
    raised = dict.fromkeys(
        f"{(item.pod or item.path or '').removeprefix('Pod/')} {item.predicate}."
        for item in report.findings
        if item.evidence.get("change") == "limit-raised"
    )
    yield from list(raised)[:_LISTED_LIMITS]
    if len(raised) > _LISTED_LIMITS:
        yield f"memqos found {counted(len(raised) - _LISTED_LIMITS, 'more raised limit')}."


def lower_cured_evictions(area: Area, audit: Audit, pods: Sequence[Pod]) -> Area:
    """Make an eviction a warning if its fix is applied, and nothing points to another one."""
    memory = audit.memory
    is_short = memory.available_bytes is None or findings_of(audit, rules.EVICTION_HEADROOM)
    if is_short or not memory.is_within_shares or not area.recent_kills:
        return area
    workloads = Workloads(pods, memory.allocatable_bytes)
    findings = (
        as_warning(item) if item.rule is EVICTION and workloads.is_applied(item) else item
        for item in expand_findings(area.report.findings)
    )
    return evolve(area, report=evolve(area.report, findings=findings))
