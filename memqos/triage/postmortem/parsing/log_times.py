"""Compare the timestamps of log lines, which often lack a year, a time zone or any date."""

from __future__ import annotations

import re
from typing import NamedTuple

from memqos.base._util import parse_int
from memqos.formats.timestamps import parse_log_time, parse_timestamp


_SECONDS_PER_DAY = 24 * 3600
_MAX_SECONDS_BEHIND_UTC = 12 * 3600
# `12:00:00`, in `Dec 17 12:00:00` or `2026-12-17T12:00:00.1Z`.
_TIME_OF_DAY = re.compile(r"([0-9]{2}):([0-9]{2}):([0-9]{2})")
# "1767229000.192"
_EPOCH = re.compile(r"[0-9]{10}\.[0-9]+")
MONTHS = ("Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec")
# The formats of syslog, journalctl and dmesg -T: "Dec 31 12:00:14", which a year can follow.
_SYSLOG_TIME = re.compile(
    rf"(?P<month>{'|'.join(MONTHS)}) +(?P<day>[0-9]{{1,2}}) (?P<clock>[0-9:]{{8}})"
    r"(?:.* (?P<year>[0-9]{4}))?"
)
# kubelet's own format, with the month and the day: "1231 12:00:14.551647"
_KLOG_TIME = re.compile(r"(?P<month>[0-9]{2})(?P<day>[0-9]{2}) (?P<clock>[0-9:]{8})[0-9.]*")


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


def wall_time(when: str, *, near: str) -> float | None:
    """Return a log's time in seconds since the epoch, or None for a time since boot.

    A time without a zone is read as UTC. One without a year is the closest to `near`, which is a
    timestamp of the API server.
    """
    if _EPOCH.fullmatch(when):
        return float(when)
    if (seconds := parse_timestamp(when, assume_utc=True)) is not None:
        return int(seconds)  # The API server's times have whole seconds.
    if (moment := parse_timestamp(near)) is None:
        return None
    year = parse_int(near.partition("-")[0][-4:])  # A weekday can precede it.
    years = [year - 1, year, year + 1]
    if klog := _KLOG_TIME.fullmatch(when):
        rest = f"{klog['month']}-{klog['day']}T{klog['clock']}Z"
    elif syslog := _SYSLOG_TIME.search(when):
        rest = f"{MONTHS.index(syslog['month']) + 1:02}-{syslog['day']:0>2}T{syslog['clock']}Z"
        if syslog["year"]:
            years = [parse_int(syslog["year"])]
    else:
        return None
    times = filter(None, (parse_timestamp(f"{candidate}-{rest}") for candidate in years))
    return min(times, key=lambda time: abs(time - moment), default=None)


def latest_wall_time(when: str, *, near: str) -> float | None:
    """Return the `wall_time`, or for a time without a zone, the latest that it is in any zone."""
    seconds = wall_time(when, near=near)
    if seconds is None or parse_log_time(when) is not None:
        return seconds
    return seconds + _MAX_SECONDS_BEHIND_UTC


def _split_timestamp(when: str) -> _Timestamp | None:
    if re.fullmatch(r"[0-9]+\.[0-9]+", when):
        return _Timestamp("", float(when))
    match = _TIME_OF_DAY.search(when)
    if match is None:
        return None
    hours, minutes, seconds = map(parse_int, match.groups())
    return _Timestamp(when[: match.start()], hours * 3600 + minutes * 60 + seconds)
