"""Shorten a long log without changing its line numbers.

Most of a journal consists of *runs*: consecutive unrelated lines from one node.
A single pattern finds them much faster than a parser can read them. Only the middle of a run is
removed. Its first line still ends the previous message and names the node, and any continuation
lines still follow its last line, so a pod's text never gets a new neighbor.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator


#: The time with which journalctl and syslog usually start a line, as a pattern:
#: `Mar 11 08:00:00` or `2026-03-11T08:00:00+0000`, with or without microseconds.
JOURNAL_TIME = (
    r"(?:[A-Z][a-z][a-z] [ 0-9][0-9] [0-9][0-9]:[0-9][0-9]:[0-9][0-9](?:\.[0-9]{6}|)"
    r"|[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}(?:\.[0-9]{6}|)(?:Z|[+-][0-9:]{4,5}))"
)
#: The quantifier for the lines of a run. Matching needs memory for each repetition.
RUN_LENGTH = "{1,1000}"


def spans_without(text: str, words: Iterable[str]) -> Iterator[tuple[int, int]]:
    """Yield the start and end of the text between the lines that contain one of the words."""
    lines = set()
    for word in words:
        end = 0
        while (found := text.find(word, end)) >= 0:
            end = text.find("\n", found) + 1 or len(text)
            lines.add((text.rfind("\n", 0, found) + 1, end))
    offset = 0
    for start, end in sorted(lines):
        yield offset, start
        offset = end
    yield offset, len(text)


def blank_runs(text: str, runs: Iterable[re.Match[str]]) -> str:
    """Empty all lines of each run but the first and the last. A run ends with a newline."""
    pieces = []
    offset = 0
    for run in runs:
        start, end = text.find("\n", run.start()), text.rfind("\n", 0, run.end() - 1)
        if start < end:
            pieces += [text[offset:start], "\n" * text.count("\n", start, end)]
            offset = end
    return "".join([*pieces, text[offset:]])


def keep_only_newlines(match: re.Match[str]) -> str:
    """Return a replacement for `re.sub` that empties the lines of a match."""
    return "\n" * match[0].count("\n")


def numbered_lines(text: str, number: int = 1) -> Iterator[tuple[int, str]]:
    """Yield each line with its number, but at most two empty lines between two others.

    The first empty line can be the end of a wrapped line, and the second ends any message.
    """
    start = 0
    for gap in re.finditer(r"\n\n\n\n+", text):  # A list of all lines would need much memory.
        yield from enumerate(text[start : gap.start() + 2].split("\n"), number)
        number += text.count("\n", start, gap.end())
        start = gap.end()
    yield from enumerate(text[start:].split("\n"), number)
