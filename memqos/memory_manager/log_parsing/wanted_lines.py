"""Choose the lines of a long log that can affect the diagnosis of kubelet's start.

A crash loop repeats the same messages thousands of times, and only the newest copy of each counts.
The other messages show only which process was running. See `memqos.formats.long_logs`.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from itertools import compress, pairwise
from operator import ne

from memqos.formats.k0s_logs import K0S_HEADER
from memqos.formats.log_envelope import LAUNCHERS, RUNS_KUBELET, USERSPACE
from memqos.formats.log_fragments import split_record
from memqos.formats.log_runs import Kind, Run
from memqos.formats.long_logs import WantedLines, ends, ends_of_each, predecessors
from memqos.memory_manager.log_parsing.patterns import STARTUP_MESSAGE


# These must cover what `log_without_cause` looks for in the whole log.
_NOTICES = ("A(?:llocate (?:error|failed)|dmissionError|ffinityError)", "is corrupt, falling back")
# klog opens a multi-line value with `=<`. A pager ends a line that it has cut with another mark.
_UNFINISHED = r"\n(?:(?<==<\n)|(?<=\S[>\N{HORIZONTAL ELLIPSIS}]\n))"
# A startup message, or one that the parser would first unescape, such as `&quot;command failed`.
_MAY_BE_ABOUT_START = re.compile(rf'(?!"?\w)|(?i:{STARTUP_MESSAGE.pattern})')
# Any part of a line without a header can be an error. The exceptions are k0s' own messages, the
# lines of a multi-line value, and `Flag --cgroup-driver has been deprecated` at each start.
_FREE_TEXT = re.compile(rf"(?!{K0S_HEADER.pattern}|  | >|Flag --[\w-]+ has been deprecated)")
# Both kubelet and other programs can log under these names.
_SHARED_NAMES = (USERSPACE, *LAUNCHERS)


def _choose_lines(run: Run) -> Iterator[int]:
    """Yield the lines of a run that `explain_startup_log` needs."""
    yield from ends_of_each(run.message, run.lines_with(_NOTICES))
    unfinished = run.lines_with([_UNFINISHED])
    yield from ends_of_each(lambda index: run.message(index).endswith("=<"), unfinished)
    # Any JSON shows that a log is no wrapped paste, and incomplete JSON is reported.
    with_json = [index for index in run.lines_with(['":.*']) if '":' in run.message(index)]
    yield from ends_of_each(lambda index: _has_complete_json(run.message(index)), with_json)
    kinds = (kind for kind in run.entries_by_kind if not kind.program or may_be_kubelet(kind))
    yield from startup_entries(run, kinds)


def may_be_kubelet(kind: Kind) -> bool:
    """Return whether entries have a name under which kubelet may log, or only its header."""
    if not kind.program:
        return kind.has_klog_header
    return kind.program in _SHARED_NAMES or bool(RUNS_KUBELET.search(kind.program))


def startup_entries(run: Run, kinds: Iterable[Kind]) -> Iterator[int]:
    """Yield the entries of these kinds that show when and how kubelet started."""
    klog_kinds = []
    free_text: list[int] = []
    for kind in kinds:
        if not kind.has_klog_header:
            free_text += run.matching(_FREE_TEXT, kind)
            continue
        klog_kinds.append(kind)
        messages = run.matching(_MAY_BE_ABOUT_START, kind)
        yield from ends_of_each(run.message, messages)
        if kind.program in _SHARED_NAMES:
            # Only the parser can tell which of these are kubelet's, and so vote on the order.
            yield from run.entries_by_kind[kind]

    klog_lines = run.entries(klog_kinds)
    yield from free_text
    yield from predecessors(free_text, klog_lines)
    yield from ends(_lines_around_restarts(run, klog_lines))


def _lines_around_restarts(run: Run, entries: Sequence[int]) -> list[int]:
    """Return the last line of each process, and the first of the next."""
    pids = run.values("klog_pid", entries)
    restarts = compress(pairwise(entries), map(ne, pids, pids[1:], strict=False))
    return [index for pair in restarts for index in pair]


def _has_complete_json(message: str) -> bool:
    _, record = split_record(message)
    return record is not None


lines_about_starts = WantedLines(_choose_lines)
