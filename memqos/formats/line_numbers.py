"""Empty the lines of a log, and skip empty ones, without changing its line numbers."""

from __future__ import annotations

import re
from collections.abc import Iterator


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
