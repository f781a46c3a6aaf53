"""Decide how long ago a kill or an eviction happened, and whether it is still a problem.

dmesg gives times in seconds since boot, whereas the journal and a pod's status give calendar
times. A kill's *age* is measured on the same clock, up to the moment at which the node was read.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from memqos.formats.timestamps import format_timestamp, parse_log_time
from memqos.triage.postmortem.parsing.log_times import latest_wall_time


if TYPE_CHECKING:  # Importing these at run time would slow the check of a healthy node.
    from memqos.triage.postmortem.events import OOMEvent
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
        for record in _records_of(kill):
            if (age := self._seconds_since(record.when)) is not None:
                return age
            # The exact time does not matter if the container's whole life was recent.
            if record.period and is_recent(age := self._seconds_since(record.period.start)):
                return age
        return None

    def may_be_recent(self, record: OOMEvent) -> bool:
        """Return whether a record fails to prove that it is old, in any time zone."""
        if (age := self._seconds_since(record.latest_time)) is not None:
            return is_recent(age)
        if self.since_epoch is None:
            return True
        latest = latest_wall_time(record.latest_time, near=self.recent_since())
        return latest is None or is_recent(self.since_epoch - latest)

    def recent_since(self) -> str:
        """Return the timestamp from which a kill is recent, or "" if it is unknown."""
        if self.since_epoch is None:
            return ""
        return format_timestamp(int(self.since_epoch - RECENT_SECONDS) * 10**9)

    def lacks_age_of(self, kill: KillExplanation) -> bool:
        """Return whether a kill has no usable time, and can be recent."""
        return self.age_of(kill) is None and all(map(self.may_be_recent, _records_of(kill)))

    def _seconds_since(self, timestamp: str) -> float | None:
        logged_at = parse_log_time(timestamp)
        if logged_at is None:  # For example, it has no year or no time zone.
            return None
        read_at = self.since_epoch if logged_at >= _FIRST_EPOCH_SECONDS else self.since_boot
        # A log is often saved shortly after the snapshot. A much later time is from another boot.
        if read_at is None or logged_at > read_at + RECENT_SECONDS:
            return None
        return read_at - logged_at


def _records_of(kill: KillExplanation) -> list[OOMEvent]:
    """Return the records of a kill. The pod's status can date a kill that the log cannot."""
    return [kill.event, kill.event.status] if kill.event.status else [kill.event]


def is_recent(age: float | None) -> bool:
    """Return whether a kill of this age is a current problem. An undated kill is not."""
    return age is not None and age <= RECENT_SECONDS
