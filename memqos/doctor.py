"""Combine the reports about one node into one verdict. This module adds no checks."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Collection
from typing import TYPE_CHECKING, Any

from attrs import evolve, field, frozen

from memqos._util import StrEnum, counted
from memqos.cgroup.paths import parent_of
from memqos.findings import Finding, Note, Report, Severity, Status, expand_findings
from memqos.formats.timestamps import parse_timestamp
from memqos.memory_qos import rules
from memqos.quantity import format_bytes
from memqos.results import Advice, MissingInput, SkippedCheck
from memqos.serialize import document, pick


if TYPE_CHECKING:  # A healthy node without the Static policy needs few of these.
    from memqos.memory_manager.reboot.report import RebootForecast
    from memqos.memory_manager.report import CheckpointValidation
    from memqos.memory_qos.audit.auditor import Audit
    from memqos.oom.postmortem.report import OOMAnalysis


#: An OOM kill counts as a current problem for this long.
RECENT_SECONDS = 3600
_SECONDS = re.compile(r"[0-9]{1,12}\.[0-9]+")
_FIRST_EPOCH_SECONDS = 1e9  # No uptime is this long.
_NO_KERNEL_MESSAGES = SkippedCheck("kernel-kills", MissingInput.KERNEL_LOG)


class AreaName(StrEnum):
    """The areas of a diagnosis, in the order of the output."""

    STARTUP = "kubelet-startup"
    REBOOT = "next-reboot"
    CGROUPS = "cgroups"
    OOM_KILLS = "oom-kills"


class Omission(StrEnum):
    """Why an area has no verdict."""

    SKIPPED = "SKIPPED"
    NOT_APPLICABLE = "NOT_APPLICABLE"


@frozen
class Area:
    """The result of one area.

    Attributes:
        name: The area.
        summary: Its state, as a lowercase clause.
        report: Its findings, with the severities that they have in a diagnosis.
        omission: Set if the area was left out on purpose.
    """

    name: AreaName
    summary: str
    report: Report = field(factory=Report)
    omission: Omission | None = None

    def status(self, fail_on: Collection[str] = ()) -> str:
        """Return a `Status` or an `Omission`. See `Report.failures` for `fail_on`."""
        return str(self.omission or self.report.status(fail_on))


NO_STATIC_POLICY = Area(
    AreaName.REBOOT, "the Memory Manager policy is not Static", omission=Omission.NOT_APPLICABLE
)
STARTUP_FAILS = Area(AreaName.REBOOT, "fix kubelet's startup first", omission=Omission.SKIPPED)
NO_KILLS = Area(AreaName.OOM_KILLS, "none in the kernel log")
NO_KERNEL_LOG = Area(
    AreaName.OOM_KILLS,
    "a snapshot has no kernel log",
    Report(skipped=[_NO_KERNEL_MESSAGES]),
    Omission.SKIPPED,
)


@frozen(kw_only=True)
class NodeDiagnosis:
    """The combined result for one node.

    Attributes:
        areas: One entry for each `AreaName`.
        audit: The cgroup audit, or None if the cgroups could not be read.
    """

    areas: tuple[Area, ...]
    audit: Audit | None

    @property
    def report(self) -> Report:
        """The findings of all areas, each once, most urgent first."""
        # Running workloads come before the next start of kubelet, and that before a reboot.
        order = (AreaName.CGROUPS, AreaName.OOM_KILLS, AreaName.STARTUP, AreaName.REBOOT)
        reports = {area.name: area.report for area in self.areas}
        # The audit also finds rejected settings, but only the startup checks know the whole fix.
        rejected = {item.code for item in reports[AreaName.STARTUP].findings}
        reports[AreaName.CGROUPS] = reports[AreaName.CGROUPS].select(
            lambda item: item.code not in rejected
        )
        report = sum((reports[name] for name in order), Report())
        findings = sorted(report.findings, key=lambda item: item.severity, reverse=True)
        return evolve(report, findings=findings)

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


def unreadable_area(name: AreaName, reason: Note) -> Area:
    """Return an area whose status is UNKNOWN, because its input cannot be used."""
    needs_root = reason.needs is MissingInput.ROOT_ACCESS
    return Area(name, "needs root" if needs_root else "not checked", Report(unchecked=[reason]))


def startup_area(validation: CheckpointValidation) -> Area:
    """Summarize kubelet's startup checks."""
    summary = "the startup checks pass" if validation.result.starts else "kubelet refuses to start"
    if validation.report.status() is Status.UNKNOWN:
        summary = "the check is incomplete"
    return Area(AreaName.STARTUP, summary, validation.report)


def reboot_area(forecast: RebootForecast) -> Area:
    """Summarize a reboot forecast. Nothing is wrong yet, so a risk is a warning."""
    report = forecast.report
    findings = [_as_warning(item) for item in report.findings]
    if findings:
        summary = "kubelet may not start after a reboot"
    elif any(node.forecast and node.forecast.is_config_only for node in forecast.nodes):
        return Area(AreaName.REBOOT, "the NUMA nodes are unknown", report, Omission.SKIPPED)
    elif not report.is_conclusive:
        summary = "the check is incomplete"
    else:
        summary = "the startup checks pass after a reboot"
    return Area(AreaName.REBOOT, summary, evolve(report, findings=findings))


def cgroups_area(audit: Audit, analysis: OOMAnalysis | None) -> Area:
    """Summarize an audit, without the OOM kill counters that the kernel log accounts for."""
    counters = {
        item.path: item.evidence["count"]
        for item in audit.report.findings
        if item.rule == rules.OOM_KILL
    }
    logged: Counter[str] = Counter()
    for kill in analysis.events if analysis else ():
        # Only the ancestors of a removed cgroup still count its kills.
        path = kill.event.cgroup
        while path and path not in counters:
            path = parent_of(path)
        # A group kill can count its first victim twice.
        logged[path] += len(kill.event.processes) + kill.event.is_group
    report = audit.report.select(
        lambda item: item.rule != rules.OOM_KILL or logged[item.path or ""] < counters[item.path]
    )
    parts = [counted(len(audit.protected), "cgroup")]
    if audit.memory.available_bytes is not None:
        parts.append(f"memory.available is {format_bytes(audit.memory.available_bytes)}")
    return Area(AreaName.CGROUPS, ", ".join(parts), report)


def min_equals_max(audit: Audit) -> dict[str, Advice | None]:
    """Return the argument of `explain_oom` that confirms or rules out protected page cache."""
    findings = expand_findings(audit.report.findings)
    advice = {item.path: item.advice for item in findings if item.rule == rules.MIN_EQUALS_MAX}
    return {path: advice.get(path) for path in audit.protected}


def oom_area(analysis: OOMAnalysis, *, now: float | None, uptime: float | None) -> Area:
    """Summarize the OOM kills. Those older than an hour, or of unknown time, are warnings.

    Args:
        analysis: The analysis of the node's kernel log.
        now: When the node was read, in seconds since the epoch; None if unknown.
        uptime: The same time in seconds since boot; None if unknown.
    """
    if not analysis.events and _NO_KERNEL_MESSAGES in analysis.report.skipped:
        reason = Note("the log has no kernel messages", MissingInput.KERNEL_LOG)
        return unreadable_area(AreaName.OOM_KILLS, reason)
    ages: dict[object, list[float | None]] = {}
    for group in analysis.groups:
        key = group.example.workload, group.example.event.line
        ages.setdefault(key, []).extend(
            _age(item.event.when, now, uptime) for item in group.events
        )
    all_ages = [age for group in ages.values() for age in group]
    recent = sum(age is not None and age <= RECENT_SECONDS for age in all_ages)
    findings = []
    for item in analysis.report.findings:
        if item in analysis.node_findings:  # These have no time of their own.
            findings.append(item if recent else _as_warning(item))
        else:
            line = item.location and item.location.line
            findings.append(_with_age(item, ages[item.evidence["workload"], line]))
    summary = f"{len(all_ages) or 'none'} in the kernel log"
    if all_ages and None not in all_ages:
        summary += f", {recent} in the last hour"
    return Area(AreaName.OOM_KILLS, summary, evolve(analysis.report, findings=findings))


def _as_warning(finding: Finding) -> Finding:
    return evolve(finding, severity=min(finding.severity, Severity.WARNING))


def _age(when: str, now: float | None, uptime: float | None) -> float | None:
    """Return the age of a log timestamp in seconds, or None if it has no year or time zone."""
    moment = float(when) if _SECONDS.fullmatch(when) else parse_timestamp(when)
    if moment is None:
        return None
    reference = now if moment >= _FIRST_EPOCH_SECONDS else uptime
    # A log is often saved shortly after the snapshot. A much later time is from another boot.
    if reference is None or moment > reference + RECENT_SECONDS:
        return None
    return max(0.0, reference - moment)


def _with_age(finding: Finding, ages: Collection[float | None]) -> Finding:
    age = min((age for age in ages if age is not None), default=None)
    subject = "This happened" if len(ages) == 1 else f"The last of {len(ages)} events happened"
    if age is None:
        when = "at an unknown time"
    elif age <= RECENT_SECONDS:
        when = (
            f"{counted(int(age // 60), 'minute')} ago" if age >= 60 else "within the last minute"
        )
    else:
        when = f"{counted(int(age // 3600), 'hour')} ago"
    is_recent = age is not None and age <= RECENT_SECONDS
    return evolve(
        finding if is_recent else _as_warning(finding),
        message=f"{finding.message} {subject} {when}.",
        evidence={**finding.evidence, "age_seconds": age and round(age)},
    )
