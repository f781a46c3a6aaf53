"""Turn the bytes of a file into text, as kubectl does.

Only a byte order mark selects another encoding than UTF-8, so nothing is guessed.
"""

from __future__ import annotations

import re
from codecs import BOM_UTF8, BOM_UTF16_BE, BOM_UTF16_LE


UTF16_MARKS = (BOM_UTF16_LE, BOM_UTF16_BE)
_LINE_END_BYTES = 32
# The end of a line in UTF-8, such as ``pgtables:92kB oom_score_adj:1000`` and a line feed. In
# UTF-16, a zero is beside each of these bytes. The line feed comes first, for a fast search.
_UTF8_LINE_END = re.compile(rb"\n(?<=[ -~\t\r\x1b]{%d}\n)(?!\0)" % _LINE_END_BYTES)


def decode_text(data: bytes) -> str:
    """Return the text without its byte order mark, and with U+FFFD for each invalid byte."""
    return data.decode("utf-16" if data.startswith(UTF16_MARKS) else "utf-8-sig", "replace")


def as_utf8(data: bytes) -> bytes:
    """Convert a file with a byte order mark to plain UTF-8.

    Another file is unchanged, so that a parser can reject the invalid bytes that kubelet rejects.
    """
    has_mark = data.startswith((BOM_UTF8, *UTF16_MARKS))
    return decode_text(data).encode() if has_mark else data


def is_utf16_with_utf8_lines(data: bytes) -> bool:
    """Return whether a file in UTF-16 also has lines in UTF-8, which `decode_text` garbles."""
    if not data.startswith(UTF16_MARKS):
        return False
    last_line_end = data[-_LINE_END_BYTES:] + b"\n"  # The last line may lack its line feed.
    return any(map(_UTF8_LINE_END.search, (data, last_line_end)))
