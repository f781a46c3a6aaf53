"""Decide which entries of a baseline stay when a check of manifests writes it again.

An entry goes only if the run has checked its place, and its finding is gone. For a part of a
repository, that leaves a doubt: an overlay, a deployer or a LimitRange in another folder can cause
a finding that points into that part. A run on the whole repository settles it.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import NamedTuple

from memqos.reporting.baseline import (
    Baseline,
    BaselineEntry,
    baseline_of,
    entries_in,
    entries_in_use,
    entry_for,
)
from memqos.reporting.findings import expand_findings
from memqos.reporting.report import Report
from memqos.repository.review.checked_part import CheckedPart


class Run(NamedTuple):
    """What a run has checked, and what it has found there."""

    part: CheckedPart
    report: Report


def sort_entries(
    baseline: Baseline, run: Run, unchecked_codes: Collection[str]
) -> tuple[set[BaselineEntry], set[BaselineEntry]]:
    """Return the entries that a run has not checked, and those that it seems to make needless."""
    findings = expand_findings(run.report.findings)
    renewed = {
        entry_for(finding)._replace(severity="")
        for finding in findings
        if finding.pod not in run.part.piped_subjects
    }
    unchecked, doubtful = set(), set()
    for entry in entries_in(baseline):
        if entry._replace(severity="") in renewed:
            continue
        if entry.path or entry.code in unchecked_codes or not run.part.covers(entry):
            unchecked.add(entry)
        elif entry.file:  # Any other came from a pipe, which no folder affects.
            doubtful.add(entry)
    return unchecked, doubtful


def still_needed(doubtful: set[BaselineEntry], run: Run, whole: Run | None) -> set[BaselineEntry]:
    """Return those of some entries that must stay, given a run on the whole repository if any."""
    piped = {entry for entry in doubtful if entry.pod in run.part.piped_subjects}
    if whole is None:
        from_elsewhere = set(filter(run.part.may_come_from_elsewhere, doubtful))
        return from_elsewhere | entries_in_use(baseline_of(piped), run.report)
    hidden = set(filter(whole.part.may_hide, doubtful - piped))
    return hidden | entries_in_use(baseline_of(doubtful), whole.report)
