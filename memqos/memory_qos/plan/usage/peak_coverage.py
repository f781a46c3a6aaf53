"""Report the containers and peaks without a match, so that a few do not pass for a full check."""

from __future__ import annotations

from typing import Final

from memqos.base.quantity import format_bytes
from memqos.base.wording import counted, format_names, join_words
from memqos.memory_qos.usage_table import UsageTable, container_label
from memqos.reporting.findings import Note
from memqos.reporting.missing_inputs import MissingInput, SkippedCheck
from memqos.reporting.report import Report


PEAKS_CHECK: Final = "peaks"
_MAX_NAMES: Final = 10
_MAX_UNMATCHED: Final = 5


def report_coverage(table: UsageTable | None) -> Report:
    """Name the containers without a peak, and the largest peaks without a container."""
    if table is None or table.peaks is None:
        return Report()
    return _containers_without_peak(table) + _peaks_without_container(table)


def _containers_without_peak(table: UsageTable) -> Report:
    """An init container or a Job can end between two scrapes, so only the others are named."""
    expected = [row for row in table.containers if row.is_long_running]
    noun = "long-running container"
    if not expected and table.lacks_peaks:
        expected, noun = table.containers, "container"
    names = [container_label(row.workload, row.container) for row in expected if not row.has_peak]
    if not names:
        return Report()
    phrase = f"the peak usage of {format_names(names, _MAX_NAMES)}"
    skipped = SkippedCheck(PEAKS_CHECK, MissingInput.MATCHING_PEAKS, phrase=phrase)
    if not table.lacks_peaks:
        return Report(skipped=[skipped])
    message = f"memqos found no peak for {len(names):,} of {counted(len(expected), noun)}"
    return Report(skipped=[skipped], unchecked=[Note(message, skipped.needs)])


def _peaks_without_container(table: UsageTable) -> Report:
    """The factor applies to these containers too, but their sizes are not in the input."""
    unmatched = table.unmatched_nearby
    if not unmatched:
        return Report()
    names = [
        f"{item.namespace}/{item.workload} ({item.container}, {format_bytes(item.anon_bytes)})"
        for item in unmatched[:_MAX_UNMATCHED]
    ]
    if omitted := len(unmatched) - len(names):
        names.append(f"{omitted:,} more")
    phrase = f"the peaks of {join_words(names)}"
    return Report(
        skipped=[SkippedCheck("unmatched-peaks", MissingInput.PEAK_WORKLOADS, phrase=phrase)]
    )
