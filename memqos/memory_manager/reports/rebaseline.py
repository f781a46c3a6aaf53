"""Turn the result of an update into a report."""

from __future__ import annotations

from collections.abc import Collection
from typing import Any

from attrs import evolve, frozen

from memqos.base.wording import sentence
from memqos.memory_manager.remediation.rebaseline import RebaselineResult
from memqos.memory_manager.reports.results import CheckpointValidation, validation_fields
from memqos.reporting.advice import fix
from memqos.reporting.findings import Finding, Note
from memqos.reporting.report import Report
from memqos.reporting.rules import Severity
from memqos.reporting.rules import memory_manager as rules
from memqos.reporting.serialize import document, pick


@frozen(kw_only=True)
class WriteResult:
    """The outcome of an attempt to replace the checkpoint.

    Attributes:
        written: Whether the file was replaced.
        backup: The path of the backup, if one was saved.
        refusal: The reason that memqos declined to write the file.
        kubelet_may_run: Whether that reason is a kubelet that may be running.
        notes: Problems that did not affect the checkpoint.
    """

    written: bool = False
    backup: str | None = None
    refusal: str | None = None
    kubelet_may_run: bool = False
    notes: tuple[Note, ...] = ()


@frozen
class CheckpointRebaseline:
    """An update of the sizes in a checkpoint, and whether it was written.

    Attributes:
        validation: The validation of the original file, under the update's tolerance.
        update: The new checkpoint.
        outcome: Whether it was written.
    """

    validation: CheckpointValidation
    update: RebaselineResult
    outcome: WriteResult

    @property
    def report(self) -> Report:
        """The report, which fails only if the update was refused.

        Otherwise, problems that an update does not repair are warnings.
        """
        report = self.validation.report + Report(notes=self.outcome.notes)
        # The repair rests on the drift alone, not on the verdict about kubelet's start.
        report = evolve(report, notes=(*report.notes, *report.unchecked), unchecked=())
        report = report.select(lambda finding: not finding.leaves_open)
        if self.outcome.refusal is None:
            warnings = (evolve(item, severity=Severity.WARNING) for item in report.findings)
            return evolve(report, findings=warnings)
        if not self.update.decision.memory_checks_pass:  # that failure is the cause
            return report
        refusal = Finding(rule=rules.REBASELINE_REFUSED, message=sentence(self.outcome.refusal))
        if self.update.refusal is not None:  # Stopping kubelet would not help.
            advice = fix("Run memqos validate-checkpoint to see how else to repair the node.")
            refusal = evolve(refusal, advice=advice)
        return evolve(report, findings=(*report.findings, refusal))

    def to_dict(self, fail_on: Collection[str] = ()) -> dict[str, Any]:
        """Return the ``CheckpointRebaseline`` document. See `Report.failures` for `fail_on`."""
        changes = () if self.outcome.refusal else self.update.changes
        return document(
            "CheckpointRebaseline",
            self.report.to_dict(fail_on),
            validation_fields(self.validation),
            pick(self.outcome, "written backup"),
            {"changes": [pick(change, "path recorded now") for change in changes]},
        )
