"""Two readings of a cgroup's counters: what happened between them.

``memory.events`` counts a cgroup with its descendants, ``memory.events.local`` itself; to blame a
level takes the latter. A restarted container is a new cgroup whose counters begin at 0.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

from attrs import evolve, frozen

from memqos._util import StrEnum
from memqos.cgroup import (
    CgroupFiles,
    CgroupTree,
    Pressure,
    parse_flat,
    parse_pressure,
    parse_size,
)
from memqos.errors import InputError
from memqos.memory_qos.hierarchy import identify
from memqos.memory_qos.model import KUBEPODS


# Copying a large tree takes time, so a stall can be somewhat longer than the recorded window.
_CAPTURE_SKEW_SECONDS = 60


@frozen
class Window:
    """The times of two readings, in seconds since the epoch."""

    start: float
    end: float

    @property
    def seconds(self) -> float:
        """The length of the window."""
        return self.end - self.start

    def percent(self, stall_us: int) -> float | None:
        """Return a stall as a percentage of the window, or None if it cannot fit into it."""
        stall_seconds = stall_us / 1e6
        if stall_seconds > self.seconds + _CAPTURE_SKEW_SECONDS:
            return None
        return min(100 * stall_seconds / self.seconds, 100.0)


def measurement_window(before: CgroupTree, after: CgroupTree) -> Window | None:
    """Return the time between two readings, or None unless they have different capture times.

    Raises:
        InputError: `before` was captured later than `after`.
    """
    start, end = before.captured_at, after.captured_at
    if start is None or end is None or start == end:
        return None
    if end < start:
        raise InputError("the captures are in the wrong order; pass the older one first")
    return Window(start, end)


class CounterSample(NamedTuple):
    """One reading; None for what could not be read.

    Attributes:
        id: differs for a later cgroup of the same path, such as its inode.
        events: ``memory.events``.
        local: ``memory.events.local``.
        pressure: ``memory.pressure``.
        usage: ``memory.current`` in bytes.
        stat: ``memory.stat``; sizes are bytes.
        swap_max: ``memory.swap.max`` in bytes, 0 where the node has no swap.
        limit: ``memory.max`` in bytes.
    """

    id: str | None = None
    events: Mapping[str, int] | None = None
    local: Mapping[str, int] | None = None
    pressure: Pressure | None = None
    usage: int | None = None
    stat: Mapping[str, int] | None = None
    swap_max: int | None = None
    limit: int | None = None


class CgroupState(StrEnum):
    """What became of a cgroup between two readings."""

    SAME = "same"
    RESET = "reset"
    NEW = "new"
    VANISHED = "vanished"


class EventDelta(NamedTuple):
    """What happened in a cgroup.

    Attributes:
        state: whether it is the same cgroup.
        events: growth of each counter, descendants included; None if unknown.
        local: growth of the cgroup's own counters; None if unknown.
        stall_some_us: microseconds in which some task waited for memory; None if unknown.
        stall_full_us: microseconds in which all did; None if unknown.
        pressure: the later reading.
        usage: the later reading, bytes.
        usage_change: bytes, None if unknown.
        reclaimable: bytes of page cache that the kernel can take from it at the later reading;
            None if unknown, or where it may swap as well.
        limit: memory.max at the later reading, bytes; None if unknown.
        window: the times of the two readings; None if unknown.
    """

    state: CgroupState
    events: Mapping[str, int] | None
    local: Mapping[str, int] | None
    stall_some_us: int | None
    stall_full_us: int | None
    pressure: Pressure | None
    usage: int | None
    usage_change: int | None
    reclaimable: int | None = None
    limit: int | None = None
    window: Window | None = None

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


def measure_events(before: CgroupTree, after: CgroupTree) -> Mapping[str, EventDelta]:
    """Return what happened in every cgroup between two readings of a tree, by path.

    Args:
        before: with memory.events, memory.events.local, memory.pressure and memory.current, as
            far as a cgroup has them.
        after: the same, later.

    Raises:
        InputError: a file is malformed, or `before` was captured later than `after`.

    Example:
        >>> from memqos.cgroup import CgroupFiles, CgroupTree
        >>> trees = [
        ...     CgroupTree(cgroups=(CgroupFiles("/a", 1, {"memory.events": f"oom_kill {count}"}),))
        ...     for count in (1, 3)
        ... ]
        >>> measure_events(*trees)["/a"].events
        {'oom_kill': 2}
    """
    roots = [{item.inode for item in tree.cgroups if item.path == "/"} for tree in (before, after)]
    if roots[0] != roots[1]:  # copies, whose inodes tell nothing: that of a mount's root stays
        before = evolve(before, cgroups=tuple(item._replace(inode=0) for item in before.cgroups))
    old, new = (
        {item.path: reading_of(item, tree) for item in tree.cgroups if item.files}
        for tree in (before, after)
    )
    paths = sorted({*old, *new}, key=lambda path: path.split("/"))
    window = measurement_window(before, after)
    return {path: event_delta(old.get(path), new.get(path), window) for path in paths}


def pod_events(tree: CgroupTree) -> Mapping[str, int]:
    """Return what memory.events has counted in all pods of a node, those that are gone as well.

    Empty where it counts a cgroup alone (memory_localevents), and without pods.
    """
    roles = identify(cgroup.path for cgroup in tree.cgroups)
    for cgroup in tree.cgroups:
        if roles[cgroup.path].role == KUBEPODS and not tree.local_events:
            return cgroup.value("memory.events", parse_flat) or {}
    return {}


def reading_of(cgroup: CgroupFiles, tree: CgroupTree) -> CounterSample:
    """Parse the counters of a cgroup of a tree."""
    events = cgroup.value("memory.events", parse_flat)
    local = cgroup.value("memory.events.local", parse_flat)
    return CounterSample(
        str(cgroup.inode) if cgroup.inode else None,
        events,
        events if local is None and tree.local_events else local,
        cgroup.value("memory.pressure", parse_pressure),
        cgroup.value("memory.current", parse_size),
        cgroup.value("memory.stat", parse_flat),
        0 if tree.swap_bytes == 0 else cgroup.value("memory.swap.max", parse_size),
        cgroup.value("memory.max", parse_size),
    )


_EMPTY = CounterSample(events={}, local={})


def event_delta(
    before: CounterSample | None, after: CounterSample | None, window: Window | None = None
) -> EventDelta:
    """Compare two readings of one path; None where the cgroup was not there.

    A different id, or any counter that went down, is a reset: the later values are the growth.
    """
    if after is None:
        return EventDelta(CgroupState.VANISHED, None, None, None, None, None, None, None)
    if before is None:
        state, old = CgroupState.NEW, _EMPTY
    elif _is_reset(before, after):
        state, old = CgroupState.RESET, _EMPTY
    else:
        state, old = CgroupState.SAME, before
    fresh = state is not CgroupState.SAME
    return EventDelta(
        state,
        _growth(old.events, after.events),
        _growth(old.local, after.local),
        _stall(None if fresh else before, after, "some"),
        _stall(None if fresh else before, after, "full"),
        after.pressure,
        after.usage,
        None
        if fresh or before is None or before.usage is None or after.usage is None
        else after.usage - before.usage,
        _reclaimable(after),
        after.limit,
        window,
    )


def _reclaimable(reading: CounterSample) -> int | None:
    if reading.swap_max != 0 or reading.stat is None or "file" not in reading.stat:
        return None
    return reading.stat["file"] - reading.stat.get("shmem", 0)  # tmpfs counts as a file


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


def _growth(
    old: Mapping[str, int] | None, new: Mapping[str, int] | None
) -> Mapping[str, int] | None:
    if new is None or old is None:
        return None
    return {key: value - old.get(key, 0) for key, value in new.items()}


def _stall(before: CounterSample | None, after: CounterSample, kind: str) -> int | None:
    new = getattr(after.pressure, kind, None)
    if new is None:
        return None
    if before is None:
        return int(new.total_us)
    old = getattr(before.pressure, kind, None)
    return None if old is None else max(0, new.total_us - old.total_us)
