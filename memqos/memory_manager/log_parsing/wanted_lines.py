"""Choose the lines of a long log that can affect the diagnosis of kubelet's start.

A crash loop repeats the same messages thousands of times, and only the newest copy of each counts.
The other messages show only which process was running. See `memqos.formats.long_logs`.
"""

from __future__ import annotations

import re
from collections.abc import Hashable, Iterator, Sequence

from memqos.formats.k0s_logs import K0S_HEADER
from memqos.formats.log_entries import Entry
from memqos.formats.log_envelope import LAUNCHERS, RUNS_KUBELET, USERSPACE
from memqos.formats.log_fragments import split_record
from memqos.formats.long_logs import ends_of_each, headers_before, lines_with
from memqos.memory_manager.log_parsing.patterns import STARTUP_MESSAGE


# These must cover what `log_without_cause` looks for in the whole log.
_NOTICES = (
    "Allocate (?:error|failed)",
    "AdmissionError",
    "AffinityError",
    "is corrupt, falling back",
)
# `"Reconciling"`, but not `&quot;command failed`, which the parser would first unescape.
_PLAIN_START = re.compile(r'"?\w')
# kubelet prints `Flag --cgroup-driver has been deprecated` at each start, without a header.
_DEPRECATED_FLAG = re.compile(r"Flag --[\w-]+ has been deprecated")
# Both kubelet and other programs can log under these names.
_SHARED_NAMES = (USERSPACE, *LAUNCHERS)


def lines_about_starts(run: Sequence[Entry]) -> Iterator[Entry]:
    """Yield the lines of a run that `explain_startup_log` needs."""
    yield from ends_of_each(_writer_and_message, lines_with(_NOTICES, run))
    # Any JSON shows that a log is no wrapped paste, and incomplete JSON is reported.
    yield from ends_of_each(_has_complete_json, (each for each in run if '":' in each.message))

    kubelets = kubelet_programs(run)
    kubelet_lines = [entry for entry in run if not entry.program or entry.program in kubelets]
    free_text = set(filter(_is_free_text, kubelet_lines))
    yield from free_text
    yield from headers_before(free_text, kubelet_lines)

    klog_lines = [entry for entry in kubelet_lines if entry.klog_pid]
    yield from ends_of_each(_writer_and_startup_message, klog_lines)
    yield from ends_of_each(_writer, _lines_around_restarts(klog_lines))
    # Only the parser can tell which of these are kubelet's, and so vote on the log's order.
    yield from (entry for entry in klog_lines if entry.program in _SHARED_NAMES)


def kubelet_programs(run: Sequence[Entry]) -> set[str]:
    """Return the names in a run under which kubelet may have logged."""
    names = {entry.program for entry in run}
    return names.intersection(_SHARED_NAMES) | set(filter(RUNS_KUBELET.search, names))


def _is_free_text(entry: Entry) -> bool:
    """Return whether a line lacks a header, so that any part of it can be an error."""
    if entry.klog_pid or K0S_HEADER.match(entry.message):
        return False
    return not _DEPRECATED_FLAG.match(entry.message)


def _lines_around_restarts(entries: Sequence[Entry]) -> Iterator[Entry]:
    """Yield the last line of each process, and the first of the next."""
    for before, after in zip(entries, entries[1:]):
        if before.klog_pid != after.klog_pid:
            yield before
            yield after


def _writer(entry: Entry) -> Hashable:
    return entry.node, entry.program


def _writer_and_message(entry: Entry) -> Hashable:
    return entry.node, entry.program, entry.message


def _writer_and_startup_message(entry: Entry) -> Hashable:
    """Tell startup messages apart by their whole text. All other messages are of one kind."""
    if STARTUP_MESSAGE.match(entry.message) or not _PLAIN_START.match(entry.message):
        return _writer_and_message(entry)
    return _writer(entry)


def _has_complete_json(entry: Entry) -> bool:
    _, record = split_record(entry.message)
    return record is not None
