"""Shorten a long log of kubelet, so that the parser reads fewer lines.

Most of the log consists of *runs*: consecutive messages of one kubelet process that are not about
its start. Only the first and the last line of a run are kept.

The caller detects a reversed log (``journalctl -r``) by a vote, in which each pair of neighboring
lines counts +1 if the time advances and -1 if it goes back. So that shortening cannot change the
outcome, the caller also gets the votes of the removed lines.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence

from memqos.formats.log_envelope import RUNS_KUBELET
from memqos.formats.long_logs import (
    JOURNAL_TIME,
    RUN_LENGTH,
    blank_runs,
    spans_without,
)
from memqos.formats.terminal import strip_colors
from memqos.memory_manager.log_parsing.patterns import (
    STARTUP_MESSAGE,
)


# The patterns describe lines like this one, with or without the journal's prefix:
#
#   Mar 11 08:00:00 w7 kubelet[900]: I0311 08:00:00.000000     900 a.go:1] "Link is up"
#                  `---- origin ----' `---- klog time ---'`- pid -'
_KLOG_TIME = r"\d{4} \d\d:\d\d:\d\d\.\d+"
# Captures the origin, if there is one, and the PID of a run's first line.
_FIRST_HEADER = (
    rf"(?:{JOURNAL_TIME}(?P<origin> [\w.-]{{1,99}} (?:{RUNS_KUBELET.pattern})\[\d+\]: ))?"
    rf"[IWEF]{_KLOG_TIME}(?P<pid> +\d+ )"
)
# The start of a line with the same origin and PID. `(?(origin)A|B)` is A with an origin, else B.
_SAME_HEADER = rf"(?(origin){JOURNAL_TIME}(?P=origin))[IWEF]{_KLOG_TIME}(?P=pid)\w+\.go:\d+\] "
_UNRELATED_MESSAGE = (
    # Without an origin, the message must be quoted, or the parser could take it for a prefix.
    r'(?(origin)"?|")'
    rf"(?!(?i:{STARTUP_MESSAGE.pattern}))\w.*"
    # A line is kept if it opens a multi-line value (`<`), or if a pager has cut it (`>` or `…`).
    r"(?<![<>…])(?<!<\r)\n"
)
_UNRELATED_RUN = f"(?m)^(?={_FIRST_HEADER})(?:{_SAME_HEADER}{_UNRELATED_MESSAGE}){RUN_LENGTH}"
# One line of a run. The group is its klog time.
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
    removed_votes = 0
    for run in runs:
        times = re.findall(_TIME_IN_RUN, run[0])
        kept_times = [times[0], times[-1]]
        removed_votes += forward_steps(times) - forward_steps(kept_times)
    return blank_runs(text, runs), removed_votes


def forward_steps(times: Sequence[str]) -> int:
    """Return the sum of the votes on a log's order. It is negative if the newest line is first."""
    return sum((before < after) - (before > after) for before, after in zip(times, times[1:]))
