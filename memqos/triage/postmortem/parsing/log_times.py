"""Compare the timestamps of log lines, which often lack a year, a time zone or any date."""

from __future__ import annotations

import re

from memqos.base._util import parse_int


_SECONDS_PER_DAY = 24 * 3600
_TIME_OF_DAY = re.compile(r"([0-9]{2}):([0-9]{2}):([0-9]{2})")


def seconds_between(earlier: str, later: str) -> float | None:
    """Return the seconds between two log timestamps, or None if they are not comparable."""
    start, end = _split_timestamp(earlier), _split_timestamp(later)
    if start is None or end is None or start[0] != end[0]:
        return None
    return end[1] - start[1]


def min_seconds_between(earlier: str, later: str) -> float:
    """Return the shortest time that can have passed between two log timestamps, or 0 if unknown.

    Dates come in many formats and languages, so a different date counts as the next day.
    """
    start, end = _split_timestamp(earlier), _split_timestamp(later)
    if start is None or end is None or bool(start[0]) != bool(end[0]):
        return 0
    return end[1] - start[1] + (0 if start[0] == end[0] else _SECONDS_PER_DAY)


def _split_timestamp(when: str) -> tuple[str, float] | None:
    """Split a log timestamp into a date and a number of seconds.

    If the timestamp is a time since boot, the date is an empty string.
    """
    if re.fullmatch(r"[0-9]+\.[0-9]+", when):
        return "", float(when)
    match = _TIME_OF_DAY.search(when)
    if match is None:
        return None
    hours, minutes, seconds = map(parse_int, match.groups())
    return when[: match.start()], hours * 3600 + minutes * 60 + seconds
