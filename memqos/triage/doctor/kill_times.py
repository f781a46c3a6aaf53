"""Date the kills."""

from __future__ import annotations

from typing import TYPE_CHECKING

from memqos.formats.timestamps import parse_log_time


if TYPE_CHECKING:  # A healthy node needs few of these.
    from memqos.triage.postmortem.explanations import KillExplanation


#: An OOM kill counts as a current problem for this long.
RECENT_SECONDS = 3600
_FIRST_EPOCH_SECONDS = 1e9  # No uptime is this long.


def kill_age(kill: KillExplanation, now: float | None, uptime: float | None) -> float | None:
    """Return the seconds from a kill until the node was read, or None if that is unknown."""
    ages = (_age(when, now, uptime) for when in (kill.event.when, kill.event.status_time))
    return next((age for age in ages if age is not None), None)


def _age(when: str, now: float | None, uptime: float | None) -> float | None:
    """Return the age of a log timestamp in seconds, or None if it has no year or time zone."""
    moment = parse_log_time(when)
    if moment is None:
        return None
    reference = now if moment >= _FIRST_EPOCH_SECONDS else uptime
    # A log is often saved shortly after the snapshot. A much later time is from another boot.
    if reference is None or moment > reference + RECENT_SECONDS:
        return None
    return reference - moment


def is_recent(age: float | None) -> bool:
    """Return whether a kill of this age is a current problem. An undated kill is not."""
    return age is not None and age <= RECENT_SECONDS
