"""Decode the binary fields of ``journalctl -o export``.

Source: <https://systemd.io/JOURNAL_EXPORT_FORMATS/>
"""

from __future__ import annotations

import re


# The first field, such as `__CURSOR=`.
_EXPORT_START = rb"\n*[A-Z0-9_]{1,64}="
# A line with a name such as `MESSAGE`, and the value's length as a 64-bit little-endian integer.
_BINARY_FIELD = rb"(?m)^([A-Z0-9_]{1,64})\n((?s:.{4}))\0\0\0\0"
_CONTINUATION = b"\n" + b" " * len("    MESSAGE=")


def is_export(head: bytes) -> bool:
    """Return whether the first bytes of a log are those of a journal export."""
    return re.match(_EXPORT_START, head) is not None


def indent_binary_fields(data: bytes) -> bytes:
    """Rewrite the binary fields of a journal export as ``journalctl -o verbose`` prints them.

    Only its length marks the end of a multi-line value, whose lines could otherwise pass for
    fields of their own. Data in any other format is returned unchanged.
    """
    if not is_export(data):
        return data
    binary_field = re.compile(_BINARY_FIELD)
    parts = []
    offset = 0
    while field := binary_field.search(data, offset):
        end = field.end() + int.from_bytes(field[2], "little")
        value = data[field.end() : end].replace(b"\n", _CONTINUATION)
        parts += [data[offset : field.start()], field[1], b"=", value]
        offset = end
    return b"".join([*parts, data[offset:]])
