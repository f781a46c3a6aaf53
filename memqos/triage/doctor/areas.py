"""Define the areas of a diagnosis, and summarize kubelet's startup, a reboot and the cgroups."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterator
from typing import TYPE_CHECKING

from attrs import evolve, field, frozen

from memqos.base._util import StrEnum
from memqos.base.distributions import Distribution
from memqos.base.quantity import format_bytes
from memqos.base.wording import counted, sentence
from memqos.cgroup.paths import find_pod, parent_of
from memqos.memory_manager.remediation.steps import service_limit
from memqos.memory_manager.remediation.tolerances import repair_tolerance
from memqos.memory_qos.audit.event_checks import kernel_log_advice
from memqos.memory_qos.audit.headroom import NodeMemory
from memqos.placement.site import Site
from memqos.placement.steps import place
from memqos.reporting.advice import Advice, Command, MissingInput, Step
from memqos.reporting.findings import (
    Finding,
    Note,
    Report,
    Rule,
    Severity,
    Status,
    expand_findings,
)
from memqos.reporting.rules import memory_qos as rules
from memqos.reporting.rules.kubelet import NOT_RUNNING
from memqos.triage.doctor.fixes import urgency


if TYPE_CHECKING:  # A healthy node without the Static policy needs few of these.
    from memqos.memory_manager.reports.results import CheckpointValidation
    from memqos.memory_qos.audit.auditor import Audit
    from memqos.triage.postmortem.analysis import OOMAnalysis
    from memqos.triage.postmortem.explanations import KillExplanation


#: A kubelet in a crash loop runs for a moment at each attempt. An older process has started.
_STARTUP_SECONDS = 60
_INCOMPLETE = "memqos could not finish this check."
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


class AreaName(StrEnum):
    """The areas of a diagnosis, in the order of the output."""

    STARTUP = "kubelet-startup"
    REBOOT = "next-reboot"
    CGROUPS = "cgroups"
    OOM_KILLS = "oom-kills"


class Omission(StrEnum):
    """Why an area has no result."""

    SKIPPED = "SKIPPED"
    NOT_APPLICABLE = "NOT_APPLICABLE"


@frozen
class Area:
    """The result of one area.

    Attributes:
        name: The area.
        summary: Its state, in short sentences.
        report: Its findings, with the severities that they have in a diagnosis.
        omission: Set if the area was left out on purpose.
        recent_kills: The kills and evictions that are still a current problem.
    """

    name: AreaName
    summary: str
    report: Report = field(factory=Report)
    omission: Omission | None = None
    recent_kills: tuple[KillExplanation, ...] = ()

    def status(self, fail_on: Collection[str] = ()) -> str:
        """Return a `Status` or an `Omission`. See `Report.failures` for `fail_on`."""
        return str(self.omission or self.report.status(fail_on))


def unreadable_area(name: AreaName, reason: Note) -> Area:
    """Return an area whose status is UNKNOWN, because its input cannot be used."""
    needs_root = reason.needs is MissingInput.ROOT_ACCESS
    summary = "This check needs root access." if needs_root else "memqos could not run this check."
    return Area(name, summary, Report(unchecked=[reason]))


def startup_area(validation: CheckpointValidation, *, is_running: bool | None) -> Area:
    """Summarize kubelet's startup checks. `is_running` is None if it is unknown."""
    report = validation.report
    if not report.failures():  # Then `reboot_area` reports the risk.
        others = [item for item in report.findings if item != validation.reboot_risk]
        report = evolve(report, findings=others)
    if report.status() is Status.UNKNOWN:
        return Area(AreaName.STARTUP, _INCOMPLETE, report)
    if validation.result.starts:
        summary = "kubelet is running and passes the checks."
        if not is_running:
            summary = (
                "kubelet passes the memory checks. memqos did not check for other causes of "
                "failure."
            )
        return Area(AreaName.STARTUP, summary, report)
    if not is_running:
        return Area(AreaName.STARTUP, "kubelet cannot start.", report)
    summary = "kubelet is running, but will fail at its next start"
    findings = [
        evolve(item, summary=summary, predicate=None) if item.prevents_startup else item
        for item in report.findings
    ]
    return Area(AreaName.STARTUP, sentence(summary), evolve(report, findings=findings))


def with_process_age(startup: Area, seconds: int | None) -> Area:
    """Say in the summary if kubelet's process is too young to show that kubelet has started."""
    if seconds is None or seconds >= _STARTUP_SECONDS:
        return startup
    caveat = f"kubelet started only {counted(seconds, 'second')} ago, and may be in a crash loop."
    return evolve(startup, summary=f"{startup.summary} {caveat}")


def stopped_area(startup: Area, *, unit: str | None, site: Site) -> Area:
    """Report that kubelet is not running, unless the startup checks already show why.

    Args:
        startup: The result of the startup checks.
        unit: kubelet's systemd unit, or None if it is unknown.
        site: The node.
    """
    if any(finding.prevents_startup for finding in startup.report.findings):
        return startup
    finding = Finding(
        rule=NOT_RUNNING,
        message="The node has kubelet's root directory, but no kubelet process. memqos did not "
        "find the cause.",
    )
    step = Step(
        "" if unit else "Run this on the node, with the name of kubelet's unit:",
        Command(("journalctl", "-u", unit or "kubelet", "-n", "50"), needs_root=True),
        on_talos=Step(command=Command(("talosctl", "logs", "kubelet"))),
    )
    finding = evolve(finding, advice=evolve(finding.advice, steps=(step,)))
    report = place(Report(findings=[finding]), site)
    return Area(AreaName.STARTUP, sentence(finding.summary), report + startup.report)


def reboot_area(
    validation: CheckpointValidation, distribution: Distribution, *, is_rebaselined: bool
) -> Area:
    """Say whether anything keeps the drift of a reboot from stopping kubelet."""
    name, inputs, report = AreaName.REBOOT, validation.inputs, validation.report
    is_static = inputs is not None and inputs.resolved.settings.policy_name == "Static"
    if not is_static and not validation.result.is_undecodable:
        summary = "The Memory Manager policy is not Static."
        return Area(name, summary, omission=Omission.NOT_APPLICABLE)
    if report.status() is Status.FAIL:
        return Area(name, "Fix kubelet's startup first.", omission=Omission.SKIPPED)
    if risk := validation.reboot_risk:
        return Area(
            name, sentence(risk.summary), Report(findings=[risk], unchecked=report.unchecked)
        )
    if not report.is_conclusive:
        return Area(name, _INCOMPLETE, Report(unchecked=report.unchecked))
    if distribution.deletes_checkpoints_at_boot:
        return Area(name, f"{distribution.name} deletes the Memory Manager checkpoint at boot.")
    measure = "kubelet has a drift tolerance for changes in the size of a NUMA node."
    if is_rebaselined:
        measure = (
            "memqos-rebaseline.service (or an equivalent drop-in) is enabled, and will update "
            "the Memory Manager checkpoint before kubelet starts."
        )
        if inputs and (tolerance := repair_tolerance(inputs)):
            measure += f" {service_limit(tolerance)} Check that its command has that option."
    caution = (
        "kubelet can still fail to start if pinned pods fill a NUMA node that then loses memory."
    )
    return Area(name, f"{measure} {caution}")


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


def _describe_healthy(memory: NodeMemory, report: Report) -> Iterator[str]:
    """Yield the sentences for an audit without problems, including the available memory."""
    yield "No problems were found." if report.is_conclusive else _INCOMPLETE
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


def findings_of(audit: Audit | None, rule: Rule) -> list[Finding]:
    """Return the findings of a rule, including ignored ones, which can still explain a kill."""
    findings = expand_findings((*audit.report.findings, *audit.report.suppressed)) if audit else ()
    return [finding for finding in findings if finding.rule == rule]


def as_warning(finding: Finding) -> Finding:
    """Lower an error to a warning."""
    return evolve(finding, severity=min(finding.severity, Severity.WARNING))
