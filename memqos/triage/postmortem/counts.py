"""Count OOM events, and say if the number is only a lower bound.

Without the kernel log, it is often unclear whether two records report the same kill. They are
then not added up, so there can have been more kills than the count.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import NamedTuple

from memqos.base.wording import counted
from memqos.triage.postmortem.events import OOMEvent


class Tally(NamedTuple):
    """A number of events."""

    number: int
    is_lower_bound: bool = False

    def __str__(self) -> str:
        """Return a text such as ``2`` or ``at least 2``."""
        return self.qualify(str(self.number))

    def of(self, noun: str) -> str:
        """Return a phrase such as ``2 OOM kills`` or ``at least 1 OOM kill``."""
        return self.qualify(counted(self.number, noun))

    def times(self) -> str:
        """Return a phrase such as ``2 times`` or ``at least once``, or "" for a single event."""
        if self.number == 1 and self.is_lower_bound:
            return "at least once"
        return self.of("time") if self.number > 1 else ""

    def qualify(self, text: str) -> str:
        """Put ``at least`` before a text that starts with a number, if that applies."""
        return f"at least {text}" if self.is_lower_bound else text


def tally(events: Collection[OOMEvent]) -> Tally:
    """Add up the occurrences of some events."""
    return Tally(sum(event.count for event in events), any(item.is_lower_bound for item in events))
