"""Calculate the change in cgroup event counters, stalls and usage between two readings.

``memory.events`` includes a cgroup's descendants, and ``memory.events.local`` does not. A
restarted container gets a new cgroup whose counters start at 0.
"""

from __future__ import annotations

from collections.abc import Mapping
from enum import StrEnum
from typing import Any, NamedTuple

from attrs import evolve, frozen

from memqos.cgroup.paths import crun_child, parent_of
from memqos.cgroup.pressure import Pressure, parse_pressure
from memqos.cgroup.tree import CgroupFiles, CgroupTree
from memqos.cgroup.values import parse_flat, parse_size
from memqos.errors import InputError
from memqos.formats.timestamps import format_timestamp
from memqos.memory_qos.hierarchy import identify
from memqos.memory_qos.livelock import unreclaimable_bytes
from memqos.memory_qos.model import KUBEPODS
from memqos.reporting.serialize import pick


# Copying a large tree takes time, so a stall can be somewhat longer than the recorded window.
_CAPTURE_SKEW_SECONDS = 60


@frozen
class Window:
    """The interval between two readings.

    Attributes:
        start: The time of the first reading, in seconds since the epoch.
        end: The time of the second reading.
    """

    start: float
    end: float

    @property
    def seconds(self) -> float:
        """The length of the window."""
        return self.end - self.start

    def percent(self, stall_us: int) -> float | None:
        """Return the stall time as a percentage of the window's length, capped at 100.

        Return None if the stall time exceeds the window's length by more than 60 seconds.
        """
        stall_seconds = stall_us / 1e6
        if stall_seconds > self.seconds + _CAPTURE_SKEW_SECONDS:
            return None
        return min(100 * stall_seconds / self.seconds, 100.0)

    def to_dict(self) -> dict[str, str]:
        """Return the start and end times in RFC 3339 format, with microseconds."""
        times = {"startTime": self.start, "endTime": self.end}
        return {key: format_timestamp(round(time * 1e6) * 1000) for key, time in times.items()}


def measurement_window(before: CgroupTree, after: CgroupTree) -> Window | None:
    """Return the window between two readings; None if their times are equal or unknown.

    Raises:
        InputError: `before` was captured later than `after`.
    """
    start, end = before.captured_at, after.captured_at
    if start is None or end is None or start == end:
        return None
    if end < start:
        raise InputError("the snapshots are in the wrong order; pass the older one first")
    return Window(start, end)


class CounterSample(NamedTuple):
    """A cgroup's counters at one time. Values that could not be read are None.

    Attributes:
        id: The inode number, which changes when the cgroup is recreated.
        events: ``memory.events``.
        local: ``memory.events.local``.
        pressure: ``memory.pressure``.
        usage: ``memory.current`` in bytes.
        stat: ``memory.stat``; sizes are bytes.
        swap_max: ``memory.swap.max`` in bytes, or 0 if the node has no swap.
        high: ``memory.high`` in bytes.
        limit: ``memory.max`` in bytes.
    """

    id: str | None = None
    events: Mapping[str, int] | None = None
    local: Mapping[str, int] | None = None
    pressure: Pressure | None = None
    usage: int | None = None
    stat: Mapping[str, int] | None = None
    swap_max: int | None = None
    high: int | None = None
    limit: int | None = None


class CgroupState(StrEnum):
    """Whether a cgroup persisted, was recreated, appeared or vanished between two readings."""

    SAME = "same"
    RESET = "reset"
    NEW = "new"
    REMOVED = "vanished"


@frozen
class EventDelta:
    """The change in a cgroup between two readings. Unknown values are None.

    Attributes:
        state: Whether the cgroup is the same in both readings.
        events: The increase of each event counter, including descendants.
        local: The increase of each event counter, excluding descendants.
        stall_some_us: Microseconds in which at least one task waited for memory.
        stall_full_us: Microseconds in which all tasks waited for memory.
        pressure: The final memory.pressure.
        usage: The final usage in bytes.
        usage_change: The change in usage, in bytes.
        unreclaimable: The final `unreclaimable_bytes`.
        may_swap: Whether the cgroup may also be able to swap.
        high: The final memory.high in bytes.
        limit: The final memory.max in bytes.
        window: The times of the two readings.
    """

    state: CgroupState
    events: Mapping[str, int] | None = None
    local: Mapping[str, int] | None = None
    stall_some_us: int | None = None
    stall_full_us: int | None = None
    pressure: Pressure | None = None
    usage: int | None = None
    usage_change: int | None = None
    unreclaimable: int | None = None
    may_swap: bool = True
    high: int | None = None
    limit: int | None = None
    window: Window | None = None

    @property
    def reclaimable(self) -> int | None:
        """The final bytes that the kernel can free. None if the cgroup can also swap."""
        if self.may_swap or self.usage is None or self.unreclaimable is None:
            return None
        return self.usage - self.unreclaimable

    @property
    def stall_seconds(self) -> float | None:
        """How long all tasks waited for memory."""
        return None if self.stall_full_us is None else self.stall_full_us / 1e6

    @property
    def stall_percent(self) -> float | None:
        """The share of the window in which all tasks waited for memory."""
        if self.window is None or self.stall_full_us is None:
            return None
        return self.window.percent(self.stall_full_us)

    def to_dict(self) -> dict[str, Any]:
        """Convert the change to JSON."""
        return {
            **pick(self, "state events local"),
            "stallSomeMicroseconds": self.stall_some_us,
            "stallFullMicroseconds": self.stall_full_us,
            "pressure": self.pressure and _averages(self.pressure),
            **pick(self, "stall_percent usage usage_change"),
        }


def _averages(pressure: Pressure) -> dict[str, Any]:
    lines = {"some": pressure.some, "full": pressure.full}
    return {kind: pick(line, "avg10 avg60 avg300") for kind, line in lines.items()}


def event_deltas(before: CgroupTree, after: CgroupTree) -> Mapping[str, EventDelta]:
    """Return the change in each cgroup between two readings, by path.

    Raises:
        InputError: The readings are out of order, or a file is malformed.
    """
    roots = [{item.inode for item in tree.cgroups if item.path == "/"} for tree in (before, after)]
    if roots[0] != roots[1]:
        # A new inode normally means that a cgroup was recreated, but a mount's root keeps its
        # inode. These trees are therefore copies, in which every cgroup would look recreated. Drop
        # the old inodes, so that only a falling counter shows a reset.
        before = evolve(before, cgroups=tuple(evolve(item, inode=0) for item in before.cgroups))
    old, new = (
        {item.path: _parse_sample(item, tree) for item in tree.cgroups if item.files}
        for tree in (before, after)
    )
    paths = sorted({*old, *new}, key=lambda path: path.split("/"))
    window = measurement_window(before, after)
    return {path: event_delta(old.get(path), new.get(path), window) for path in paths}


def join_crun_deltas(deltas: Mapping[str, EventDelta]) -> Mapping[str, EventDelta]:
    """Count the events of crun's child as those of the container's scope, and omit the child.

    crun runs a container in ``crio-ID.scope/container``, and writes most values to both that child
    and the scope. Throttling is then counted in both: with 100 ``high`` events in each, the pod's
    total rises by 200, of which 100 are duplicates.
    """
    joined = dict(deltas)
    for path, scope in deltas.items():
        if child_path := crun_child(path, deltas):
            child = joined.pop(child_path)
            joined[path] = evolve(
                scope,
                local=_joined_events(scope, child),
                # crun turns off swap only in the child, so the scope can seem able to swap.
                may_swap=scope.may_swap and child.may_swap,
                high=min(filter(None, (scope.high, child.high)), default=None),
                limit=min(filter(None, (scope.limit, child.limit)), default=None),
            )
            duplicates = min((item.local or {}).get("high", 0) for item in (scope, child))
            _subtract_high_events(joined, path, duplicates)
    return joined


def _subtract_high_events(deltas: dict[str, EventDelta], path: str, count: int) -> None:
    """Remove throttling that was counted twice from the totals of a cgroup and its ancestors."""
    while count and path in deltas:
        delta = deltas[path]
        if delta.events and "high" in delta.events:
            # With memory_localevents, a total has no events of descendants that could be removed.
            high = max(delta.events["high"] - count, (delta.local or {}).get("high", 0))
            deltas[path] = evolve(delta, events={**delta.events, "high": high})
        path = parent_of(path)


def _joined_events(scope: EventDelta, child: EventDelta) -> Mapping[str, int] | None:
    if scope.local is None or child.local is None:
        return None
    events = dict(scope.local)
    for event, count in child.local.items():
        counts = (events.get(event, 0), count)
        # The kernel counts "low" and "high" in both cgroups, and any other event in only one.
        events[event] = max(counts) if event in ("low", "high") else sum(counts)
    return events


def pod_events(tree: CgroupTree) -> Mapping[str, int]:
    """Return the total event counts of a node's pods, including deleted pods.

    Source: the memory controller in the kernel's ``admin-guide/cgroup-v2.rst``.

    Args:
        tree: The node's cgroups, with memory.events.

    Returns:
        The counts by event name. Empty without a kubepods cgroup, or with the mount option
        memory_localevents.

    Raises:
        InputError: memory.events is malformed.
    """
    roles = identify(cgroup.path for cgroup in tree.cgroups)
    for cgroup in tree.cgroups:
        if roles[cgroup.path].role == KUBEPODS and not tree.local_events:
            return cgroup.value("memory.events", parse_flat) or {}
    return {}


def _parse_sample(cgroup: CgroupFiles, tree: CgroupTree) -> CounterSample:
    """Parse a cgroup's counters. The tree provides the mount options and swap capacity."""
    events = cgroup.value("memory.events", parse_flat)
    local = cgroup.value("memory.events.local", parse_flat)
    return CounterSample(
        id=str(cgroup.inode) if cgroup.inode else None,
        events=events,
        local=events if local is None and tree.local_events else local,
        pressure=cgroup.value("memory.pressure", parse_pressure),
        usage=cgroup.value("memory.current", parse_size),
        stat=cgroup.value("memory.stat", parse_flat),
        swap_max=0 if tree.swap_bytes == 0 else cgroup.value("memory.swap.max", parse_size),
        high=cgroup.value("memory.high", parse_size),
        limit=cgroup.value("memory.max", parse_size),
    )


_EMPTY = CounterSample(events={}, local={})


def event_delta(
    before: CounterSample | None, after: CounterSample | None, window: Window | None = None
) -> EventDelta:
    """Compare two samples of one cgroup. A sample is None if the cgroup did not exist then.

    If the ID changed or a counter decreased, the cgroup was recreated and counts start from 0.
    """
    if after is None:
        return EventDelta(CgroupState.REMOVED)
    if before is None:
        state, old = CgroupState.NEW, _EMPTY
    elif _is_reset(before, after):
        state, old = CgroupState.RESET, _EMPTY
    else:
        state, old = CgroupState.SAME, before
    # The stalls of a new cgroup count from 0, but `_EMPTY` would make them unknown.
    stall_baseline = before if state is CgroupState.SAME else None
    usage_change = None
    if old.usage is not None and after.usage is not None:
        usage_change = after.usage - old.usage
    return EventDelta(
        state=state,
        events=_increase(old.events, after.events),
        local=_increase(old.local, after.local),
        stall_some_us=_stall_delta_us(stall_baseline, after, "some"),
        stall_full_us=_stall_delta_us(stall_baseline, after, "full"),
        pressure=after.pressure,
        usage=after.usage,
        usage_change=usage_change,
        unreclaimable=unreclaimable_bytes(after.usage, after.stat),
        may_swap=after.swap_max != 0,
        high=after.high,
        limit=after.limit,
        window=window,
    )


def _is_reset(before: CounterSample, after: CounterSample) -> bool:
    if before.id is not None and after.id is not None and before.id != after.id:
        return True
    pairs = ((before.events, after.events), (before.local, after.local))
    return any(
        new[key] < value
        for old, new in pairs
        if old is not None and new is not None
        for key, value in old.items()
        if key in new
    )


def _increase(
    old: Mapping[str, int] | None, new: Mapping[str, int] | None
) -> Mapping[str, int] | None:
    if new is None or old is None:
        return None
    return {key: value - old.get(key, 0) for key, value in new.items()}


def _stall_delta_us(before: CounterSample | None, after: CounterSample, kind: str) -> int | None:
    new = getattr(after.pressure, kind, None)
    if new is None:
        return None
    if before is None:
        return int(new.total_us)
    old = getattr(before.pressure, kind, None)
    return None if old is None else max(0, new.total_us - old.total_us)
