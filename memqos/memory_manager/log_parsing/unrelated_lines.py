"""Shorten a long log of kubelet, so that the parser reads fewer lines.

Most of the log consists of *runs*: consecutive messages of one kubelet process that are not about
its start. Only the first and the last line of a run are kept. One regular expression finds the
runs, to avoid work in Python for each line. A line that it misses only costs time, so it matches
just the two most common formats. tests/unit/formats/test_long_logs.py checks that the parser gives
the same result with and without shortening.

The caller detects a reversed log (``journalctl -r``) by a vote, in which each pair of neighboring
lines counts +1 if the time advances and -1 if it goes back. So that shortening cannot change the
outcome, the caller also gets the votes of the removed lines.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence

from memqos.formats.log_envelope import RUNS_KUBELET
from memqos.formats.long_logs import JOURNAL_TIME, RUN_LENGTH, blank_runs, spans_without
from memqos.formats.terminal import strip_colors
from memqos.memory_manager.log_parsing.patterns import STARTUP_MESSAGE


# The patterns describe lines like this one, with or without the journal's prefix:
#
#   Mar 11 08:00:00 w7 kubelet[900]: I0311 08:00:00.000000     900 a.go:1] "Link is up"
#                  `---- origin ----' `---- klog time ---'`- pid -'
_KLOG_TIME = r"\d{4} \d\d:\d\d:\d\d\.\d+"
_KLOG_START = rf"[IWEF]{_KLOG_TIME}"  # The letter is the severity.
_ORIGIN = rf" [\w.-]{{1,99}} (?:{RUNS_KUBELET.pattern})\[\d+\]: "
_SOURCE_LOCATION = r"\w+\.go:\d+\] "

# The first line of a run identifies the process, by its PID and any origin.
_FIRST_HEADER = rf"(?:{JOURNAL_TIME}(?P<origin>{_ORIGIN}))?{_KLOG_START}(?P<pid> +\d+ )"
# Every line must repeat both. `(?(origin)A|B)` is A if the first line has an origin, and else B.
_SAME_PREFIX = rf"(?(origin){JOURNAL_TIME}(?P=origin))"
_SAME_HEADER = rf"{_SAME_PREFIX}{_KLOG_START}(?P=pid){_SOURCE_LOCATION}"

# Without an origin, a message must be quoted. The parser looks for an origin up to the first
# quote, so it would attribute `a.go:1] w8 kubelet[7]: text` to another process.
_OPENING_QUOTE = r'(?(origin)"?|")'
_NOT_ABOUT_STARTUP = rf"(?!(?i:{STARTUP_MESSAGE.pattern}))"
# A line is kept if it opens a multi-line value (`<`), or if a pager has cut it (`>` or `…`).
_ORDINARY_END = r"(?<![<>…])(?<!<\r)\n"
_UNRELATED_LINE = rf"{_SAME_HEADER}{_OPENING_QUOTE}{_NOT_ABOUT_STARTUP}\w.*{_ORDINARY_END}"

# The lookahead only captures the process. `RUN_LENGTH` is a bounded quantifier.
_UNRELATED_RUN = f"(?m)^(?={_FIRST_HEADER})(?:{_UNRELATED_LINE}){RUN_LENGTH}"
# One line of a run, with or without a prefix. The group is its klog time.
_TIME_IN_RUN = r"(?:[^\n\]]*\]: |)[IWEF](\S+ \S+).*\n"


def skip_unrelated(text: str, words: Iterable[str]) -> tuple[str, int]:
    """Empty the lines that show only that the same kubelet process is still running.

    Args:
        text: The log.
        words: Lines with one of these words are kept.

    Returns:
        The shorter log, and the votes that the caller must add to its `forward_steps`.
    """
    text = strip_colors(text)
    pattern = re.compile(_UNRELATED_RUN)
    runs = [run for span in spans_without(text, words) for run in pattern.finditer(text, *span)]
    return blank_runs(text, runs), sum(_removed_votes(run[0]) for run in runs)


def _removed_votes(run: str) -> int:
    """Return the votes that are lost when a run shrinks to its first and last line.

    Five lines in order have four votes. The two that remain have one, so three are lost.
    """
    times = re.findall(_TIME_IN_RUN, run)
    kept_times = [times[0], times[-1]]
    return forward_steps(times) - forward_steps(kept_times)


def forward_steps(times: Sequence[str]) -> int:
    """Return the sum of the votes on a log's order. It is negative if the newest line is first."""
    return sum((before < after) - (before > after) for before, after in zip(times, times[1:]))
