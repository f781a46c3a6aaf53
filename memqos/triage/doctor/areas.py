"""Define the areas of a diagnosis, and what the modules that build them share.

An *area* is one question that ``doctor`` answers about a node. Each has its own status, so that
an input that cannot be read for one does not hide the answers to the others.
"""

from __future__ import annotations

from collections.abc import Collection
from enum import StrEnum
from typing import TYPE_CHECKING

from attrs import evolve, field, frozen

from memqos.reporting.findings import Finding, Note, expand_findings
from memqos.reporting.missing_inputs import MissingInput
from memqos.reporting.report import Report
from memqos.reporting.rules import Rule, Severity


if TYPE_CHECKING:  # Importing these at run time would slow the check of a healthy node.
    from memqos.memory_qos.audit.result import Audit
    from memqos.triage.postmortem.explanations import KillExplanation


INCOMPLETE = "memqos could not finish this check."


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


def findings_of(audit: Audit | None, rule: Rule) -> list[Finding]:
    """Return the findings of a rule, including ignored ones, which can still explain a kill."""
    findings = expand_findings((*audit.report.findings, *audit.report.suppressed)) if audit else ()
    return [finding for finding in findings if finding.rule == rule]


def as_warning(finding: Finding) -> Finding:
    """Lower an error to a warning."""
    return evolve(finding, severity=min(finding.severity, Severity.WARNING))
