"""Moments and spans of time, as Go reads and prints them."""

from __future__ import annotations

import datetime as dt
import re
from decimal import Decimal
from typing import NoReturn

from memqos._util import parse_int
from memqos.cel.numbers import fail, to_int
from memqos.cel.values import INT_MAX, INT_MIN, Duration, Timestamp
from memqos.errors import InputError
from memqos.formats.duration import parse_duration


SECOND = 10**9

_EPOCH = dt.date(1970, 1, 1).toordinal()
_RFC3339 = re.compile(
    r"([0-9]{4})-([0-9]{2})-([0-9]{2})T([0-9]{1,2}):([0-9]{2}):([0-9]{2})(?:[.,]([0-9]+))?"
    r"(?:Z|([+-])([0-9]{2}):([0-9]{2}))",
    re.ASCII,
)
_ATOI = re.compile(r"[+-]?[0-9]{1,9}", re.ASCII)
_CYCLE_DAYS = 146097  # of 400 years, after which the calendar repeats


def duration(ns: int) -> Duration:
    """Return a duration, or refuse what is beyond its range."""
    return Duration(to_int(ns))


def duration_from_text(text: str) -> Duration:
    """Read a Go duration, such as ``1h30m``."""
    try:
        return Duration(parse_duration(text))
    except (InputError, ValueError):  # Python reads 4300 digits at most
        return fail("type conversion error from 'string' to 'google.protobuf.Duration'")


def duration_text(ns: int) -> str:
    """Print a duration as seconds, in the shortest decimal that reads back the same."""
    whole, rest = divmod(abs(ns), SECOND)
    seconds = Decimal(repr(float(whole) + float(rest) / 1e9))
    return f"{'-' if ns < 0 else ''}{seconds:f}".removesuffix(".0") + "s"


def timestamp(ns: int, offset_s: int = 0) -> Timestamp:
    """Return a moment between the years 1 and 9999."""
    if not -62135596800 <= ns // SECOND <= 253402300799:
        fail("timestamp overflow")
    return Timestamp(ns, offset_s)


def timestamp_from_text(text: str) -> Timestamp:
    """Read an RFC 3339 time."""
    match = _RFC3339.fullmatch(text)
    if not match:
        _no_timestamp()
    fraction, sign, hours, minutes = match.groups("0")[6:]
    if parse_int(hours) > 24 or parse_int(minutes) > 60:
        _no_timestamp()
    offset_s = (parse_int(hours) * 60 + parse_int(minutes)) * (-60 if sign == "-" else 60)
    year, month, day, hour, minute, second = map(parse_int, match.groups()[:6])
    try:
        days = dt.date(year, month, day).toordinal() - _EPOCH
        dt.time(hour, minute, second)
    except ValueError:
        _no_timestamp()
    seconds = days * 86400 + hour * 3600 + minute * 60 + second - offset_s
    return timestamp(seconds * SECOND + parse_int(fraction[:9].ljust(9, "0")), offset_s)


def _no_timestamp() -> NoReturn:
    fail("type conversion error from 'string' to 'google.protobuf.Timestamp'")


def fields_at(moment: Timestamp, offset_s: int) -> dict[str, int]:
    """Return the parts of a moment by the names of the functions that give them."""
    seconds, ns = divmod(moment.ns, SECOND)
    days, rest = divmod(seconds + offset_s, 86400)
    # A time zone can lead out of the years that Python has.
    cycles, day = divmod(days + _EPOCH, _CYCLE_DAYS)
    date = dt.date.fromordinal(day + _CYCLE_DAYS)
    return {
        "getFullYear": date.year + 400 * (cycles - 1),
        "getMonth": date.month - 1,
        "getDayOfYear": date.timetuple().tm_yday - 1,
        "getDayOfMonth": date.day - 1,
        "getDate": date.day,
        "getDayOfWeek": date.isoweekday() % 7,
        "getHours": rest // 3600,
        "getMinutes": rest // 60 % 60,
        "getSeconds": rest % 60,
        "getMilliseconds": ns // 10**6,
    }


def zone_offset_s(name: str) -> int:
    """Return the seconds east of UTC of a zone given as an offset, such as ``+02:00``."""
    if name in ("", "UTC"):
        return 0
    hours, colon, minutes = name.partition(":")
    if not colon:
        fail(f"the time zone {name!r} is not supported; give it as +hh:mm")
    if not _ATOI.fullmatch(hours) or not _ATOI.fullmatch(minutes):
        fail(f"the time zone {name!r} is not an offset")
    offset = parse_int(hours) * 60 + (
        -parse_int(minutes) if hours[0] == "-" else parse_int(minutes)
    )
    return max(INT_MIN, min(INT_MAX, offset * 60))


def timestamp_text(moment: Timestamp) -> str:
    """Print a moment as RFC 3339, in the time zone it was written in."""
    part = fields_at(moment, moment.offset_s)
    fraction = f".{moment.ns % SECOND:09d}".rstrip("0").rstrip(".")
    minutes = abs(moment.offset_s) // 60
    sign = "-" if moment.offset_s < 0 else "+"
    zone = f"{sign}{minutes // 60:02d}:{minutes % 60:02d}" if moment.offset_s else "Z"
    return (
        f"{part['getFullYear']:04d}-{part['getMonth'] + 1:02d}-{part['getDate']:02d}"
        f"T{part['getHours']:02d}:{part['getMinutes']:02d}:{part['getSeconds']:02d}"
        f"{fraction}{zone}"
    )
