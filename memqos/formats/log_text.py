"""Undo what terminals, editors and other programs add to the lines of a log."""

from __future__ import annotations

import re

from memqos.errors import InputError
from memqos.formats.k0s_logs import unwrap_k0s
from memqos.formats.terminal import strip_colors


# Unicode's other space separators. Tickets and emails keep the columns of a table with these.
_OTHER_SPACES = "\xa0\u1680\u202f\u205f\u3000" + "".join(map(chr, range(0x2000, 0x200B)))
# A line break in UTF-16. A pod cannot imitate it, because its further lines are indented. The
# zeros that a crash leaves in a file do not match either.
_UTF16_LINE_BREAK = re.compile(r"[^\0]\0\n\0")
# `journalctl -o json-sse` puts `data: ` before each record.
_SERVER_SENT_EVENT = re.compile(r'\n?data: \{"')


def as_plain_text(piece: str) -> str:
    """Return some whole lines of a log as their programs wrote them.

    Raises:
        InputError: Some of the lines are in UTF-16, so that a kill in them would be missed.
    """
    # Each test with `in` is much faster than the step that it guards.
    if "\0" in piece and _UTF16_LINE_BREAK.search(piece):
        raise InputError(
            "the log has lines in UTF-16 without a byte order mark, as PowerShell's >> appends "
            "them; save the whole log as UTF-8"
        )
    if "\r" in piece:
        piece = piece.replace("\r\n", "\n")
    for space in _OTHER_SPACES:
        if space in piece:
            piece = piece.replace(space, " ")
    if _SERVER_SENT_EVENT.match(piece):
        piece = piece.replace('\ndata: {"', '\n{"').removeprefix("data: ")
    return unwrap_k0s(strip_colors(piece))
