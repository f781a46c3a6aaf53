"""Find the earlier usage of a workload."""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from attrs import evolve

from memqos.memory_qos.sizing import Peak, doubled_bytes
from memqos.triage.postmortem.causes.incident import Incident, comparable_times, known_workload
from memqos.triage.postmortem.causes.remedies.victim_limit import reached_limit
from memqos.triage.postmortem.events import recorded_bytes


class _User(NamedTuple):
    """What used memory. The program stands in for a name that the input does not show."""

    workload: str | None = None
    container: str | None = None
    program: str | None = None


def add_peaks(kills: Sequence[Incident]) -> list[Incident]:
    """Give each kill at a pod's own limit the earlier usage that twice the limit cannot hold."""
    times = comparable_times(
        {index: kill for index, kill in enumerate(kills) if kill.event.victim}
    )

    def order(index: int) -> float:
        # A status has another clock than the kernel, so any usage may have preceded its kill.
        return times.get(index, -math.inf if kills[index].event.eviction else math.inf)

    peaks: Counter[_User] = Counter()
    result = list(kills)
    for index in sorted(range(len(kills)), key=order):
        kill = kills[index]
        if kill.is_own_limit and (peak := _find_peak(kill, peaks)):
            result[index] = evolve(kill, peak=peak)
        for user, size in _usages(kill):
            peaks[user] = max(peaks[user], size)
    return result


def _usages(kill: Incident) -> Iterator[tuple[_User, int]]:
    """Yield the bytes that an event shows a pod's containers to have used."""
    event, workload = kill.event, known_workload(kill) or kill.pod
    if event.eviction and kill.is_node_shortage:
        for item in event.eviction.containers:
            yield _User(workload, container=item.name), recorded_bytes(item.usage)
    elif kill.pod and event.victim:
        if kill.has_container_name:
            yield _User(workload, container=kill.container), kill.victim_bytes
        else:
            yield _User(workload, program=event.victim.name), kill.victim_bytes
        # A kill at another limit is more likely that of another workload.
        if kill.pod_name is None and kill.is_shared:
            yield _User(program=event.victim.name), kill.victim_bytes


def _find_peak(kill: Incident, peaks: Counter[_User]) -> Peak | None:
    """Return the container's or program's peak usage if doubling the limit would not cover it."""
    limit, workload = reached_limit(kill), known_workload(kill) or kill.pod
    program = kill.event.victim.name if kill.event.victim else None
    same = _User(workload, container=limit.container), _User(workload, program=program)
    candidates = (
        Peak(max(peaks[user] for user in same), is_certain=True),
        Peak(peaks[_User(program=program)], is_certain=False),
    )
    doubled = doubled_bytes(limit) or math.inf
    return next((peak for peak in candidates if peak.size_bytes > doubled), None)
