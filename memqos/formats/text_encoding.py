"""Turn the bytes of a file into text, as kubectl does.

Only a byte order mark selects another encoding than UTF-8, so nothing is guessed.
"""

from __future__ import annotations

from codecs import BOM_UTF8, BOM_UTF16_BE, BOM_UTF16_LE


UTF16_MARKS = (BOM_UTF16_LE, BOM_UTF16_BE)


def decode_text(data: bytes) -> str:
    """Return the text without its byte order mark, and with U+FFFD for each invalid byte."""
    return data.decode("utf-16" if data.startswith(UTF16_MARKS) else "utf-8-sig", "replace")


def as_utf8(data: bytes) -> bytes:
    """Convert a file with a byte order mark to plain UTF-8.

    Another file is unchanged, so that a parser can reject the invalid bytes that kubelet rejects.
    """
    has_mark = data.startswith((BOM_UTF8, *UTF16_MARKS))
    return decode_text(data).encode() if has_mark else data
