"""Shorten a long log of kubelet."""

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


_KLOG_TIME = r"\d{4} \d\d:\d\d:\d\d\.\d+"
# Complete messages of one kubelet process that are not about startup and open no multi-line value.
# Without the journal's prefix, an unquoted message could be taken for such a prefix.
_UNRELATED_RUN = (
    rf"(?m)^(?=(?:{JOURNAL_TIME}(?P<origin> [\w.-]{{1,99}} (?:{RUNS_KUBELET.pattern})\[\d+\]: ))?"
    rf"[IWEF]{_KLOG_TIME}(?P<pid> +\d+ ))"
    rf"(?:(?(origin){JOURNAL_TIME}(?P=origin))[IWEF]{_KLOG_TIME}(?P=pid)\w+\.go:\d+\] "
    rf'(?(origin)"?|")(?!(?i:{STARTUP_MESSAGE.pattern}))\w.*(?<![<>…])(?<!<\r)\n){RUN_LENGTH}'
)
_TIME_IN_RUN = r"(?:[^\n\]]*\]: |)[IWEF](\S+ \S+).*\n"


def skip_unrelated(text: str, words: Iterable[str]) -> tuple[str, int]:
    """Empty the lines that show only that the same kubelet process is still running.

    Args:
        text: The log.
        words: Lines with one of these words are kept.

    Returns:
        The shorter log, and by how much that has lowered the `forward_steps` of its times.
    """
    text = strip_colors(text)
    pattern = re.compile(_UNRELATED_RUN)
    runs = [run for span in spans_without(text, words) for run in pattern.finditer(text, *span)]
    steps = 0
    for run in runs:
        times = re.findall(_TIME_IN_RUN, run[0])
        steps += forward_steps(times) - forward_steps([times[0], times[-1]])
    return blank_runs(text, runs), steps


def forward_steps(times: Sequence[str]) -> int:
    """Return how much more often the time advances than it goes back."""
    return sum((before < after) - (before > after) for before, after in zip(times, times[1:]))
