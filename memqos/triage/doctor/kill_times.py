"""Decide how long ago a kill or an eviction happened, and whether it is still a problem.

dmesg gives times in seconds since boot, whereas the journal and a pod's status give calendar
times. A kill's *age* is measured on the same clock, up to the moment at which the node was read.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from memqos.formats.timestamps import parse_log_time


if TYPE_CHECKING:  # Importing these at run time would slow the check of a healthy node.
    from memqos.triage.postmortem.explanations import KillExplanation


#: An OOM kill counts as a current problem for this long.
RECENT_SECONDS = 3600
#: A timestamp from this value on is a calendar time, because no node has been up for 31 years.
_FIRST_EPOCH_SECONDS = 1e9


class ReadTime(NamedTuple):
    """When a node was read, in seconds on both clocks. An unknown value is None."""

    since_epoch: float | None
    since_boot: float | None

    def age_of(self, kill: KillExplanation) -> float | None:
        """Return the age of a kill in seconds, or None if it is unknown.

        The age is negative if the kill happened after the node's snapshot was taken.
        """
        age = self._seconds_since(kill.event.when)
        if age is None:  # The pod's status can date a kill that the log cannot.
            return self._seconds_since(kill.event.status.when) if kill.event.status else None
        return age

    def _seconds_since(self, timestamp: str) -> float | None:
        logged_at = parse_log_time(timestamp)
        if logged_at is None:  # For example, it has no year or no time zone.
            return None
        read_at = self.since_epoch if logged_at >= _FIRST_EPOCH_SECONDS else self.since_boot
        # A log is often saved shortly after the snapshot. A much later time is from another boot.
        if read_at is None or logged_at > read_at + RECENT_SECONDS:
            return None
        return read_at - logged_at


def is_recent(age: float | None) -> bool:
    """Return whether a kill of this age is a current problem. An undated kill is not."""
    return age is not None and age <= RECENT_SECONDS
