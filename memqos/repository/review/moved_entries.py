"""Find the new file of an accepted mistake that is no longer in the file of its entry.

The same mistake in an object of the same name, but in another file, has two explanations. Either
the object has moved, or it is a *namesake*, such as the one in prod for an entry from staging.
Only a run that has checked both files can tell which.
"""

from __future__ import annotations

import posixpath
from collections.abc import Collection, Iterable, Mapping

from memqos.base.subjects import Subject
from memqos.reporting.baseline import (
    Baseline,
    BaselineEntry,
    baseline_of,
    entries_for_namesakes,
    entries_in,
    entries_in_use,
    entry_for,
    matching_entries,
)
from memqos.reporting.findings import Pipe, expand_findings
from memqos.reporting.report import Report
from memqos.repository.review.checked_part import Absence, CheckedPart, Run


def entries_in_other_files(baseline: Baseline, report: Report) -> set[BaselineEntry]:
    """Return the unused entries that only their file keeps from accepting a finding.

    A pipe without a name has no files, so no move can help it.
    """
    entries = {
        entry
        for finding in expand_findings(report.findings)
        if finding.pipe != Pipe() and not any(matching_entries(finding, baseline))
        for entry in entries_for_namesakes(finding, baseline)
        if _can_move(entry)
    }
    return entries and entries - entries_in_use(baseline, report)


def entries_of_other_pools(baseline: Baseline, run: Run) -> set[BaselineEntry]:
    """Return the entries that have accepted a setting in another kubelet configuration.

    They match in any file, because a setting can move among the files of one configuration.
    """
    return {
        entry
        for finding in run.report.suppressed
        if finding.location and not (finding.pod or finding.pipe)
        for entry in matching_entries(finding, baseline)
        if entry.file != entry_for(finding).file and not run.part.covers(entry)
    }


def moved_entries(
    entries: Iterable[BaselineEntry], baseline: Baseline, run: Run, whole: Run
) -> dict[BaselineEntry, BaselineEntry]:
    """Map each of some entries whose mistake has moved to the entry with its new file.

    Args:
        entries: The entries to look for.
        baseline: All entries.
        run: The user's run.
        whole: A run on the whole repository. A deployer there can give an object another name.
    """
    movable = set(filter(_can_move, entries))
    unused = baseline_of(movable - entries_in_use(baseline, whole.report))
    candidates: dict[BaselineEntry, set[BaselineEntry]] = {}
    taken: dict[BaselineEntry, set[str]] = {}  # The mistakes there have entries of their own.
    for finding in expand_findings((*run.report.findings, *whole.report.findings)):
        if finding.pipe or not finding.location:
            continue
        current = entry_for(finding)
        for entry in entries_for_namesakes(finding, unused):
            if any(matching_entries(finding, baseline)):
                taken.setdefault(entry, set()).add(current.file)
            elif new := _moved_to(current, entry, whole.part):
                candidates.setdefault(entry, set()).add(new)

    by_destinations: dict[frozenset[BaselineEntry], list[BaselineEntry]] = {}
    for entry, found in candidates.items():
        files = _new_files(entry, {new.file for new in found}, taken.get(entry, ()), whole.part)
        destinations = frozenset(new for new in found if new.file in files)
        by_destinations.setdefault(destinations, []).append(entry)

    moved: dict[BaselineEntry, BaselineEntry] = {}
    for destinations, sources in by_destinations.items():
        # If more mistakes are equally likely than were accepted, any of them can be the new one.
        if len(destinations) <= len(sources):
            moved.update(zip(sorted(sources), sorted(destinations), strict=False))
    if not moved:
        return {}
    # Each mistake that now has its entry is one choice less for the other entries.
    return moved | moved_entries(movable - moved.keys(), with_moves(baseline, moved), run, whole)


def with_moves(baseline: Baseline, moves: Mapping[BaselineEntry, BaselineEntry]) -> Baseline:
    """Apply the result of `moved_entries`."""
    return baseline_of(entries_in(baseline).difference(moves).union(moves.values()))


def _can_move(entry: BaselineEntry) -> bool:
    return bool(entry.pod and entry.file)


def _moved_to(
    current: BaselineEntry, entry: BaselineEntry, part: CheckedPart
) -> BaselineEntry | None:
    """Return what an entry becomes if its mistake is now that of `current`, if it can be."""
    if Subject.parse(entry.pod).definition is None:
        return entry._replace(file=current.file)
    # The name shows that there were namesakes. If only one definition is left, it is one of them.
    if part.has_definition(entry) or Subject.parse(current.pod).definition is None:
        return None
    return entry._replace(pod=current.pod, file=current.file)


def _new_files(
    entry: BaselineEntry, candidates: Collection[str], taken: Collection[str], part: CheckedPart
) -> list[str]:
    """Return the files, among those with the same mistake, that can have the entry's object."""
    absence = part.missing_files.get(entry.file)
    if absence is Absence.OUTSIDE:
        # A temporary file, or a checkout on another machine, has another path in each run.
        return [
            file for file in candidates if part.is_outside(file) or entry.file.endswith(f"/{file}")
        ]
    if absence is not Absence.UNKNOWN and not part.covers(entry):
        return []

    definitions = part.definitions_of(entry)

    def definitions_in(file: str) -> list[frozenset[str]]:
        return [files for files in definitions if part.real_path(file) in files]

    # A finding can also pass from one file of a definition to another, as from a base to a patch.
    if own := definitions_in(entry.file):
        return [file for file in candidates if definitions_in(file) == own]
    # Other objects show only while they state a size, so the old file can still have this one.
    if absence is None and not part.has_workload(entry):
        return []

    def nearness(path: str) -> int:
        return len(posixpath.commonpath([path, part.real_path(entry.file)]))

    # If a correct definition is nearer to the old file, the mistake was probably fixed there.
    with_mistake = {part.real_path(file) for file in (*candidates, *taken)}
    correct = [path for files in definitions if files.isdisjoint(with_mistake) for path in files]
    nearest = max(map(nearness, (*correct, *map(part.real_path, candidates))))
    return [file for file in candidates if nearness(part.real_path(file)) == nearest]
