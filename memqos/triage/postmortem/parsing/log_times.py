"""Compare the timestamps of log lines, which often lack a year, a time zone or any date."""

from __future__ import annotations

import re
from typing import NamedTuple

from memqos.base._util import parse_int


_SECONDS_PER_DAY = 24 * 3600
# `12:00:00`, in `Dec 17 12:00:00` or `2026-12-17T12:00:00.1Z`.
_TIME_OF_DAY = re.compile(r"([0-9]{2}):([0-9]{2}):([0-9]{2})")


class _Timestamp(NamedTuple):
    date: str  # the text before the time of day; empty for plain seconds, such as `123.456789`
    seconds: float  # since midnight, if there is a date


def seconds_between(earlier: str, later: str) -> float | None:
    """Return the seconds between two log timestamps, or None if they are not comparable."""
    start, end = _split_timestamp(earlier), _split_timestamp(later)
    if start is None or end is None or start.date != end.date:
        return None
    return end.seconds - start.seconds


def min_seconds_between(earlier: str, later: str) -> float:
    """Return the shortest time that can have passed between two log timestamps, or 0 if unknown.

    Dates come in many formats and languages, so a different date counts as the next day.
    """
    start, end = _split_timestamp(earlier), _split_timestamp(later)
    if start is None or end is None or bool(start.date) != bool(end.date):
        return 0
    elapsed = end.seconds - start.seconds
    return elapsed if start.date == end.date else elapsed + _SECONDS_PER_DAY


def _split_timestamp(when: str) -> _Timestamp | None:
    if re.fullmatch(r"[0-9]+\.[0-9]+", when):
        return _Timestamp("", float(when))
    match = _TIME_OF_DAY.search(when)
    if match is None:
        return None
    hours, minutes, seconds = map(parse_int, match.groups())
    return _Timestamp(when[: match.start()], hours * 3600 + minutes * 60 + seconds)
