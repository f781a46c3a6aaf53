"""Summarize the audit of the cgroups."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from typing import TYPE_CHECKING

from attrs import evolve

from memqos.base.quantity import format_bytes
from memqos.base.wording import sentence
from memqos.cgroup.paths import find_pod, parent_of
from memqos.memory_qos.audit.event_checks import kernel_log_advice
from memqos.memory_qos.audit.headroom import NodeMemory
from memqos.reporting.advice import Advice
from memqos.reporting.findings import (
    Finding,
    Report,
    Severity,
    Status,
    expand_findings,
)
from memqos.reporting.rules import memory_qos as rules
from memqos.triage.doctor.areas import INCOMPLETE, Area, AreaName, as_warning, findings_of
from memqos.triage.doctor.urgency import urgency


if TYPE_CHECKING:  # A healthy node without the Static policy needs few of these.
    from memqos.memory_qos.audit.auditor import Audit
    from memqos.triage.postmortem.analysis import OOMAnalysis


#: Thrashing is an error above this share of both the last 10 and the last 60 seconds.
_THRASHING_STALL_PERCENT = 10
#: These only show that a value differs from the expected one. Nothing has happened to the node.
_DIFFERENCES = (
    rules.VALUE_DIFFERS,
    rules.VALUE_MISSING,
    rules.FILE_MISSING,
    rules.STALE_PROTECTION_EFFECTIVE,
    rules.INEFFECTIVE_ANCESTOR,
    rules.HIGH_BELOW_PROTECTION,
    rules.CGROUP_V1,
    rules.CGROUP_HYBRID,
)


def cgroups_area(
    audit: Audit, analysis: OOMAnalysis | None, startup: Area, *, has_log: bool = False
) -> Area:
    """Summarize an audit. Only what happens to the node remains an error.

    Args:
        audit: The audit of the node's cgroups.
        analysis: The node's kills. The OOM kill counters that they account for are left out.
        startup: The result for kubelet's startup. If it fails, missing cgroups are left out.
        has_log: Whether the kernel log was read.
    """
    kills = analysis.events if analysis else ()
    counters = {item.path: item.evidence["count"] for item in findings_of(audit, rules.OOM_KILL)}
    logged: Counter[str] = Counter()
    for kill in kills:
        # Only the ancestors of a removed cgroup still count its kills.
        path = kill.event.cgroup
        while path and path not in counters:
            path = parent_of(path)
        # A group kill can count its first victim twice.
        logged[path] += len(kill.event.processes) + kill.event.is_group
    # A status does not say how many processes the kill of an earlier container ended.
    restarted = {f"Pod/{kill.pod}" for kill in kills if kill.event.termination}

    def is_accounted_for(counter: Finding) -> bool:
        in_status = counter.pod in restarted and counter.container is None
        path = counter.path or ""
        # One logged kill gives a pod its cause. A slice's counter can cover unrelated services.
        return in_status or logged[path] >= (1 if find_pod(path) else counters[path])

    report = audit.report.select(
        lambda item: item.rule != rules.OOM_KILL or not is_accounted_for(item)
    )
    # The audit also finds rejected settings, but only the startup checks know the whole fix.
    rejected = {item.code for item in startup.report.findings}
    report = report.select(lambda item: item.code not in rejected)
    if has_log:
        report = report.with_advice(_ask_for_older_log)
    is_down = startup.report.status() is Status.FAIL
    findings = _lower_differences(report, is_kubelet_down=is_down)
    report = evolve(report, findings=map(_raise_thrashing, findings))
    # The area for kubelet's startup describes a rejected configuration.
    worst = report.failures() or report.failures([Severity.WARNING])
    problems = [item for item in worst if not item.prevents_startup]
    if problems:
        summary = sentence(max(problems, key=urgency).summary)
    elif report.failures():
        summary = "kubelet rejects the configuration."
    else:
        summary = " ".join(_describe_healthy(audit.memory, report))
    return Area(AreaName.CGROUPS, summary, report)


def _ask_for_older_log(finding: Finding) -> Advice:
    if finding.advice.explanation != kernel_log_advice().explanation:
        return finding.advice
    return evolve(
        finding.advice,
        explanation="The kernel log that memqos read does not account for every kill. Look in a "
        "log that may go back further, such as the journal.",
    )


def _lower_differences(report: Report, *, is_kubelet_down: bool) -> Iterator[Finding]:
    """Yield an audit's findings, with each difference from the inputs as a warning at most."""
    for finding in expand_findings(report.findings):
        # A cgroup driver mismatch has the same code, but no path.
        is_missing = finding.rule == rules.CGROUP_MISSING and finding.path is not None
        # The pod list and the cgroups are read at different times.
        if is_missing and (finding.pod is not None or is_kubelet_down):
            continue
        yield as_warning(finding) if is_missing or finding.rule in _DIFFERENCES else finding


def _raise_thrashing(finding: Finding) -> Finding:
    """Make it an error if a container that thrashes has stalled for a sustained time."""
    if finding.evidence.get("thrashing_stall_percent", 0) > _THRASHING_STALL_PERCENT:
        return evolve(finding, severity=Severity.ERROR)
    return finding


def _describe_healthy(memory: NodeMemory, report: Report) -> Iterator[str]:
    """Yield the sentences for an audit without problems, including the available memory."""
    yield "No problems were found." if report.is_conclusive else INCOMPLETE
    node, pods = memory.available_bytes, memory.allocatable_available_bytes
    if node is not None:
        node = max(0, node - memory.hugepage_bytes)
        total = f"The node now has {format_bytes(node)} available"
        if pods is not None and pods <= node:
            yield f"{total}, of which pods can use {format_bytes(pods)}."
            return
        yield f"{total}."
    if pods is not None:
        yield f"Total pod usage is {format_bytes(pods)} below the kubepods cgroup's limit."
