"""Recognize JSON, and fragments of it, in the text lines of a log."""

from __future__ import annotations

import json
import re
from contextlib import suppress

from memqos.formats.long_logs import keep_only_newlines


_DECODER = json.JSONDecoder()
# A record can follow the prefix of a log or of grep, and the labels that Loki's logcli prints.
_RECORD_START = re.compile(
    r'(?:[^"{]*(?:[ :]|\w\t|[0-9]-|MESSAGE=))?(?:\{(?:\w+="[^"\\]*"(?:, )?)*\} +)?(?=\{)'
)
_STRING_MEMBER = re.compile(r'"\s*:\s*\\*"')
_STRING_TEXT = r'[^"\\\n]*(?:\\.[^"\\\n]*)*'
# The rest of a record that was cut within a string, or right before it.
CUT_STRING = re.compile(
    rf'(?:[ :]{{0,3}}")?{_STRING_TEXT}"'
    r'(?:[\]}]*,[\s{]*"[\w./-]+" ?:.*|\s*\}[\]},]*)\r?$',
    re.MULTILINE,
)
#: The first line of a string that a terminal, journald or a container runtime may have split.
OPEN_STRING = re.compile(rf'" ?:\s?"{_STRING_TEXT}(?=\\?\n)')
_SPLIT_STRING = re.compile(OPEN_STRING.pattern + r'[^"\\]*(?:\\(?:\n.|.)[^"\\]*)*"(?=\s*[,}])')
# The kernel writes no records, but prints the names of processes, which can have quotes.
_KERNEL_LINE = re.compile(r'[^"{\n]*\bkern(?:el)? *: |\[[\w .:+]+\] (?!\S+ \S+\[\d+\]: )')


def split_record(line: str) -> tuple[str, object]:
    """Split a line into a prefix and the JSON object that ends it, which is None if none does."""
    if "{" in line and (prefix := _RECORD_START.match(line)):
        with suppress(ValueError, RecursionError):
            return prefix[0], _DECODER.decode(line[prefix.end() :])
    return line, None


def is_in_json_string(line: str, position: int) -> bool:
    """Return whether a position in a line of text can be inside a value of a JSON object."""
    return bool(_STRING_MEMBER.search(line, 0, position) or CUT_STRING.match(line))


def join_split_strings(text: str) -> str:
    """Put each JSON string that was split on one line. Other lines keep their numbers."""
    return _SPLIT_STRING.sub(_join_string, text)


def _join_string(match: re.Match[str]) -> str:
    """Move a split string's line breaks to its end, unless it starts in a kernel line."""
    line_start = match.string.rfind("\n", 0, match.start()) + 1
    if _KERNEL_LINE.match(match.string, line_start, match.start()):
        return match[0]
    return match[0].replace("\n", " ") + keep_only_newlines(match)
