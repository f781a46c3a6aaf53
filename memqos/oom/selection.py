"""Turn the decision of `select_victim` into a report and a JSON document."""

from __future__ import annotations

from collections.abc import Collection
from typing import Any

from attrs import frozen

from memqos.core.victim import ScoredCandidate, Selection
from memqos.oom.config import OOMConfig, ranking_notes
from memqos.oom.config_fields import RANKING_FIELD
from memqos.oom.lint_variables import lint_variables
from memqos.reporting.findings import Note
from memqos.reporting.report import Report
from memqos.reporting.serialize import document, pick


@frozen(kw_only=True)
class VictimSelection(Selection):
    """A `Selection` among the cgroups of a node, with a report.

    Attributes:
        layout: The name of the node's cgroup layout.
        report: Notes about the configuration, ranking errors, missing cgroups, unknown pod UIDs
            and unclassified memory. It is UNKNOWN if the ranking failed and no victim was found.
    """

    layout: str
    report: Report

    def to_dict(self, fail_on: Collection[str] = ()) -> dict[str, Any]:
        """Return the VictimSelection document. See `Report.failures` for `fail_on`."""
        victim = self.victim and {
            "path": self.victim.path,
            "class": self.victim.candidate.oom_class.label,
            "score": self.victim.score,
        }
        fields = {
            "outcome": "victim" if victim else "none",
            "victim": victim,
            "candidates": [_candidate_to_dict(item) for item in self.scored],
            "tied": [item.path for item in self.tied],
            **pick(self, "layout strict"),
        }
        return document("VictimSelection", self.report.to_dict(fail_on), fields)


def _candidate_to_dict(scored: ScoredCandidate) -> dict[str, Any]:
    candidate = scored.candidate
    return {
        "path": candidate.path,
        "class": candidate.oom_class.label,
        **pick(candidate, "memory_current memory_peak memory_max"),
        **pick(scored, "score eligible"),
        "reason": scored.eligibility.value,
        "error": scored.error,
    }


def ranking_report(selection: Selection, config: OOMConfig) -> Report:
    """Report the problems of the ranking expression, and the notes about the configuration."""
    findings = [item for item in lint_variables(config) if item.setting == RANKING_FIELD]
    notes = ranking_notes(config)
    errors = [
        Note(f"the ranking expression failed: {item.error}")
        for item in selection.scored
        if item.error
    ]
    if selection.victim is None:
        return Report(findings=findings, skipped=config.skipped, notes=notes, unchecked=errors)
    # The victim stands, because Talos also skips the candidates with errors.
    return Report(findings=findings, skipped=config.skipped, notes=(*notes, *errors))
