"""Report the audit of a node's cgroups as one *area*, or section, of its diagnosis.

The audit asks whether the cgroups match the configuration, but a diagnosis asks whether the node
is in trouble. A mere difference therefore becomes a warning, and sustained thrashing an error.
What the areas for kills and for kubelet's startup explain better is left out.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterator, Sequence
from typing import TYPE_CHECKING

from attrs import evolve

from memqos.base.quantity import format_bytes
from memqos.base.wording import sentence
from memqos.cgroup.paths import find_pod, parent_of
from memqos.memory_qos.audit.event_advice import asks_for_kernel_log
from memqos.memory_qos.audit.headroom.node_memory import NodeMemory
from memqos.reporting.advice import Advice
from memqos.reporting.findings import Finding, expand_findings
from memqos.reporting.report import Report, Status
from memqos.reporting.rules import Severity
from memqos.reporting.rules import memory_qos as rules
from memqos.triage.doctor.areas import INCOMPLETE, Area, AreaName, as_warning, findings_of
from memqos.triage.doctor.urgency import urgency


if TYPE_CHECKING:  # Importing these at run time would slow the check of a healthy node.
    from memqos.memory_qos.audit.result import Audit
    from memqos.triage.postmortem.analysis import OOMAnalysis
    from memqos.triage.postmortem.explanations import KillExplanation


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
    report = _without_explained_counters(audit, analysis.events if analysis else ())
    # The audit also finds rejected settings, but only the startup checks know the whole fix.
    startup_codes = {item.code for item in startup.report.findings}
    report = report.select(lambda item: item.code not in startup_codes)
    if has_log:
        report = report.with_advice(_ask_for_older_log)
    findings = _lower_differences(report, is_kubelet_down=startup.report.status() is Status.FAIL)
    report = evolve(report, findings=map(_raise_thrashing, findings))
    return Area(AreaName.CGROUPS, _summarize(report, audit.memory), report)


def _without_explained_counters(audit: Audit, kills: Sequence[KillExplanation]) -> Report:
    """Return the audit's report without the ``oom_kill`` counters that `kills` account for."""
    counters = {item.path: item.evidence["count"] for item in findings_of(audit, rules.OOM_KILL)}
    logged = _count_logged_victims(kills, counters)
    # A kill from a pod's status knows the name, so `kill.pod` is namespace/name and not a UID.
    pods_with_kill_in_status = {f"Pod/{kill.pod}" for kill in kills if kill.event.termination}

    def is_explained(counter: Finding) -> bool:
        if counter.container is None and counter.pod in pods_with_kill_in_status:
            # The pod's counter includes its earlier containers. A status records their kill, but
            # not the number of processes, so there is no count to compare.
            return True
        path = counter.path or ""
        if find_pod(path):
            return logged[path] >= 1  # One logged kill shows why this pod's processes die.
        return logged[path] >= counters[path]  # A slice's counter can cover unrelated services.

    return audit.report.select(lambda item: item.rule != rules.OOM_KILL or not is_explained(item))


def _count_logged_victims(
    kills: Sequence[KillExplanation], counter_paths: Collection[str | None]
) -> Counter[str]:
    """Count the killed processes, by the path of the cgroup whose counter includes them."""
    victims: Counter[str] = Counter()
    for kill in kills:
        # Only the ancestors of a removed cgroup still count its kills.
        path = kill.event.cgroup
        while path and path not in counter_paths:
            path = parent_of(path)
        victims[path] += len(kill.event.processes)
        if kill.event.is_group:  # With memory.oom.group, the kernel can count one victim twice.
            victims[path] += 1
    return victims


def _ask_for_older_log(finding: Finding) -> Advice:
    """Replace the audit's advice to read the kernel log, which memqos has already read."""
    if not asks_for_kernel_log(finding.advice):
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
        # A pod can start or end between the reads of the pod list and of the cgroups, and a
        # kubelet that cannot start creates no cgroups.
        if is_missing and (finding.pod is not None or is_kubelet_down):
            continue
        yield as_warning(finding) if is_missing or finding.rule in _DIFFERENCES else finding


def _raise_thrashing(finding: Finding) -> Finding:
    """Make it an error if a container that thrashes has stalled for a sustained time."""
    if finding.evidence.get("thrashing_stall_percent", 0) > _THRASHING_STALL_PERCENT:
        return evolve(finding, severity=Severity.ERROR)
    return finding


def _summarize(report: Report, memory: NodeMemory) -> str:
    errors = report.failures()
    worst = errors or report.failures([Severity.WARNING])
    # The area for kubelet's startup describes a rejected configuration.
    if problems := [item for item in worst if not item.prevents_startup]:
        return sentence(max(problems, key=urgency).summary)
    if errors:
        return "kubelet rejects the configuration."
    return " ".join(_describe_healthy(memory, report))


def _describe_healthy(memory: NodeMemory, report: Report) -> Iterator[str]:
    """Yield the sentences for an audit without problems, including the available memory."""
    yield "No problems were found." if report.is_conclusive else INCOMPLETE
    node, pods = memory.available_bytes, memory.allocatable_available_bytes
    if node is not None:
        # kubelet's signal can count hugepages as available, but ordinary memory cannot use them.
        node = max(0, node - memory.hugepage_bytes)
        total = f"The node now has {format_bytes(node)} available"
        if pods is not None and pods <= node:
            yield f"{total}, of which pods can use {format_bytes(pods)}."
            return
        yield f"{total}."
    if pods is not None:
        yield f"Total pod usage is {format_bytes(pods)} below the kubepods cgroup's limit."
