"""Parse the single-value and flat-keyed interface files."""

from __future__ import annotations

import re
from collections.abc import Mapping
from functools import lru_cache

from memqos.base._util import parse_int
from memqos.errors import InputError


#: A file with a hexadecimal mask. Bit 0 is set if the multi-generational LRU is enabled.
MGLRU = "sys/kernel/mm/lru_gen/enabled"
#: The numeric value of ``max``.
MAX = 2**63 - 1


@lru_cache(maxsize=4096)  # most of a node's files have one of a few values
def parse_size(text: str) -> int:
    """Parse a single-value file such as ``memory.min`` to bytes. ``max`` becomes `MAX`.

    Raises:
        InputError: The text is neither a number nor ``max``.
    """
    value = text.strip()
    if value == "max":
        return MAX
    if not _is_number(value):
        raise InputError(f"expected bytes or max, found {value[:40]!r}")
    return min(parse_int(value), MAX)


def _is_number(text: str) -> bool:
    return text.isdigit() and text.isascii() and len(text) <= 20


def parse_flat(text: str) -> Mapping[str, int]:
    """Parse a flat-keyed file such as ``memory.events`` or ``memory.stat``.

    Raises:
        InputError: A line is not a key and a number.
    """
    values = {}
    for line in text.splitlines():
        key, _, value = line.partition(" ")
        value = value.strip()
        if not key or not _is_number(value):
            raise InputError(f"expected a key and a number, found {line[:60]!r}")
        values[key] = parse_int(value)
    return values


def has_mglru(text: str) -> bool | None:
    """Return whether the multi-generational LRU is enabled, given the text of the `MGLRU` file.

    Return None if the text is malformed.
    """
    match = re.fullmatch(r"0x([0-9a-f]{1,8})\s*", text)  # `0x0007`; bit 0 is the main switch
    return None if match is None else bool(parse_int(match[1], 16) & 1)
