"""Parse durations like Go's ``time.ParseDuration``, and describe them in words."""

from __future__ import annotations

import re

from memqos.base._util import parse_int
from memqos.base.wording import counted
from memqos.errors import InputError, redact


_UNIT_NS = {
    "ns": 1,
    "us": 10**3,
    "\u00b5s": 10**3,
    "\u03bcs": 10**3,
    "ms": 10**6,
    "s": 10**9,
    "m": 60 * 10**9,
    "h": 3600 * 10**9,
}
# One nonempty term, such as `1.5h` or the `30s` of `1m30s`: integer, fraction and unit.
_TERM = re.compile(r"(?s)(?=.)([0-9]*)(?:\.([0-9]*))?([^0-9.]*)")
_LIMIT = 2**63
_UNIT_SECONDS = (("day", 86400), ("hour", 3600), ("minute", 60))


def parse_duration(text: str) -> int:
    """Parse a duration such as ``1h30m``, ``500ms`` or ``-1.5s`` to nanoseconds.

    As in Go, a fraction of a nanosecond is truncated.

    Raises:
        InputError: The text is malformed, has no valid unit, or overflows 64 bits.
    """
    rest = text[1:] if text[:1] in ("+", "-") else text
    negative = text.startswith("-")
    if rest == "0":
        return 0
    if not rest:
        raise InputError(f"{redact(text)!r} is not a duration, such as 500ms, 10s or 1h30m")
    total = 0
    for integer, fraction, unit in _TERM.findall(rest):
        if not integer and not fraction:
            raise InputError(f"{redact(text)!r} is not a duration, such as 500ms, 10s or 1h30m")
        if unit not in _UNIT_NS:
            problem = f"the unknown unit {redact(unit)!r}" if unit else "no unit"
            raise InputError(
                f"{redact(text)!r} has {problem}; the units are ns, us, ms, s, m and h"
            )
        total += _term_ns(integer, fraction, _UNIT_NS[unit])
        # Like Go, check after each term. The range of int64 is asymmetric.
        if total > _LIMIT or (total == _LIMIT and not negative):
            raise InputError(f"{redact(text)!r} does not fit a 64-bit duration")

    return -total if negative else total


def _term_ns(integer: str, fraction: str, unit: int) -> int:
    if len(integer.lstrip("0")) > 19:
        return 2 * _LIMIT
    nanoseconds = parse_int(integer.lstrip("0") or "0") * unit
    if fraction:
        # Go keeps as many digits as fit 63 bits, then scales in double precision.
        kept = 0
        scale = 1.0
        for digit in fraction:
            if kept > (_LIMIT - 1) // 10 or kept * 10 + parse_int(digit) > _LIMIT:
                break
            kept = kept * 10 + parse_int(digit)
            scale *= 10
        nanoseconds += int(float(kept) * (float(unit) / scale))
    return nanoseconds


def describe_duration(seconds: int) -> str:
    """Describe a duration in the largest unit that fits twice, rounding down."""
    for unit, size in _UNIT_SECONDS:
        if seconds >= 2 * size:
            return counted(seconds // size, unit)
    return counted(seconds, "second")
