"""Decide which entries of a baseline stay when a check of manifests writes it again.

An entry goes only if the run has checked its place, and its finding is gone. For a part of a
repository, that leaves a doubt: an overlay, a deployer or a LimitRange in another folder can cause
a finding that points into that part. A run on the whole repository settles it.
"""

from __future__ import annotations

from collections.abc import Collection

from memqos.reporting.baseline import (
    Baseline,
    BaselineEntry,
    baseline_of,
    entries_in,
    entries_in_use,
    entry_for,
)
from memqos.reporting.findings import expand_findings
from memqos.reporting.rules.memory_qos import CODES_FOR_PODS
from memqos.repository.review.checked_part import Run
from memqos.repository.review.entry_names import EntryNames


def sort_entries(
    baseline: Baseline, run: Run, unchecked_codes: Collection[str], *, has_pods: bool
) -> tuple[set[BaselineEntry], set[BaselineEntry]]:
    """Return the entries that a run has not checked, and those that it seems to make needless."""
    findings = expand_findings(run.report.findings)
    renewed = {entry_for(item)._replace(severity="") for item in findings if not item.pipe}
    unchecked, doubtful = set(), set()
    for entry in entries_in(baseline):
        if entry._replace(severity="") in renewed:
            continue
        is_checked = run.part.covers(entry) or run.part.may_have_piped(entry)
        if not entry.pod and entry.code in CODES_FOR_PODS and not has_pods:
            is_checked = False  # The run has kubelet's settings, but only pods show the finding.
        if entry.path or entry.code in unchecked_codes or not is_checked:
            unchecked.add(entry)
        elif not entry.pod and entry.file in run.part.missing_files:
            continue  # The kubelet configuration was renamed, and this run has the new one.
        elif entry.file or not entry.pod:  # Any other came from a pipe, which no folder affects.
            doubtful.add(entry)
    return unchecked, doubtful


def still_needed(doubtful: set[BaselineEntry], run: Run, whole: Run | None) -> set[BaselineEntry]:
    """Return those of some entries that must stay, given a run on the whole repository if any."""
    piped = {entry for entry in doubtful if not run.part.covers(entry)}
    if whole is None:
        return piped.union(filter(run.part.may_come_from_elsewhere, doubtful))
    if whole is run:  # Its own findings renew the entries that are in use.
        return piped
    hidden = set(filter(whole.part.may_hide, doubtful))
    hidden.update(entry for entry in piped if not whole.part.covers(entry))
    return hidden | entries_in_use(baseline_of(doubtful), whole.report, EntryNames(whole.part))
