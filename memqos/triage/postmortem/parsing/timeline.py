"""Find the records that are close in time, for a kill that no single record describes in full."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Hashable, Iterable, Iterator

from memqos.formats.timestamps import parse_timestamp
from memqos.triage.postmortem.events import OOMEvent


class Timeline:
    """An index of events by the second of their timestamp, and by a key such as their node."""

    def __init__(self, events: Iterable[OOMEvent] = ()) -> None:
        self._events: dict[tuple[Hashable, int], list[OOMEvent]] = defaultdict(list)
        for event in events:
            self.add(event)

    def add(self, event: OOMEvent, key: Hashable = None) -> None:
        """Index an event, unless it has no time."""
        if (time := parse_timestamp(event.when)) is not None:
            self._events[key, int(time)].append(event)

    def at(self, event: OOMEvent, offset: int, key: Hashable = None) -> list[OOMEvent]:
        """Return the index's own list of the events that are `offset` seconds after `event`."""
        time = parse_timestamp(event.when)
        return [] if time is None else self._events.get((key, int(time) + offset), [])

    def around(self, event: OOMEvent, seconds: int, key: Hashable = None) -> Iterator[OOMEvent]:
        """Yield the events within `seconds` of `event`, nearest first."""
        if (time := parse_timestamp(event.when)) is not None:
            for offset in nearest_first(seconds):
                yield from self._events.get((key, int(time) + offset), ())


def nearest_first(seconds: int) -> list[int]:
    """Return the offsets 0, -1, 1, -2 and so on, up to `seconds`."""
    return sorted(range(-seconds, seconds + 1), key=abs)
