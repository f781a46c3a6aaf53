"""Recognize JSON, and fragments of it, in the text lines of a log.

kubelet's JSON records quote text that a pod controls, such as a probe's output. If ``tail -c``
cuts a record or a terminal wraps it, that text starts a line, and could pass for a message of
kubelet or of the kernel. The JSON syntax that remains around the text shows that it is a value.
"""

from __future__ import annotations

import json
import re
from contextlib import suppress

from memqos.formats.line_numbers import keep_only_newlines


_DECODER = json.JSONDecoder()
# What can precede a record on its line. Both parts are optional.
_RECORD_START = re.compile(
    # The prefix of a log or of grep: `10.0.0.1: `, `08:14:07.551<tab>` or `kubelet.log-12-`
    r'(?:[^"{]*(?:[ :]|\w\t|[0-9]-|MESSAGE=))?'
    # The labels that Loki's logcli prints: `{job="journal", unit="kubelet.service"} `
    r'(?:\{(?:\w+="[^"\\]*"(?:, )?)*\} +)?'
    r"(?=\{)"
)
# The `": "` between a key and a string. In a nested record, it is escaped as `\": \"`.
_STRING_MEMBER = re.compile(r'"\s*:\s*\\*"')
#: The content of a JSON string, up to its closing quote or the end of the line. It never gives
#: characters back, or `OPEN_STRING` would try each position in each string of a JSON log.
STRING_TEXT = r'[^"\\\n]*+(?:\\.[^"\\\n]*+)*+'
#: A line with the rest of a record that was cut within a string, or right before it:
#: `out", "pod": "a"}` or `: "timeout"}`.
CUT_STRING = re.compile(
    r'(?:[ :]{0,3}")?'  # the opening quote, if the cut is before it
    rf'{STRING_TEXT}"'
    r'(?:[\]}]*,[\s{]*"[\w./-]+" ?:.*'  # Either another key follows,
    r"|\s*\}[\]},]*)\r?$",  # or the record ends.
    re.MULTILINE,
)
#: A string that does not end on its line, because a terminal, journald or a container runtime may
#: have split it: `": "time<newline>`.
OPEN_STRING = re.compile(rf'" ?:\s?"{STRING_TEXT}(?=\\?\n)')
# The whole of such a string: `": "time<newline>out"`, if a comma or a brace follows.
_SPLIT_STRING = re.compile(
    OPEN_STRING.pattern
    + r'[^"\\]*(?:\\(?:\n.|.)[^"\\]*)*'  # A line break can even be within an escape.
    + r'"(?=\s*[,}])'
)
# `Mar 11 08:14:07 w7 kernel: `, or dmesg's `[  12.345678] ` unless `w7 app[5]: ` follows.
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
        # The kernel writes no records, but prints the names of processes. Two that are named
        # `":"` and `",` must not hide a kill between them.
        return match[0]
    return match[0].replace("\n", " ") + keep_only_newlines(match)
