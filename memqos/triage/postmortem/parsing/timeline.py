"""Find the records that are close in time, for a kill that no single record describes in full."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator

from memqos.formats.timestamps import parse_timestamp
from memqos.triage.postmortem.events import OOMEvent


class Timeline:
    """An index of events by the second of their timestamp."""

    def __init__(self, events: Iterable[OOMEvent]) -> None:
        self._by_second: dict[int, list[OOMEvent]] = defaultdict(list)
        for event in events:
            if (time := parse_timestamp(event.when)) is not None:
                self._by_second[int(time)].append(event)

    def around(self, event: OOMEvent, seconds: int) -> Iterator[OOMEvent]:
        """Yield the events within `seconds` of `event`, nearest first."""
        if (time := parse_timestamp(event.when)) is not None:
            for offset in sorted(range(-seconds, seconds + 1), key=abs):
                yield from self._by_second.get(int(time) + offset, ())
