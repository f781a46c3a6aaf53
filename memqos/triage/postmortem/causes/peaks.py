"""Find out whether a workload already used more than twice the limit at which it was killed.

The usual advice is to double a limit. That will not do for a workload that, for example, filled
the node before it got its limit. Its *peak* is its highest usage in an earlier event of the log.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from attrs import evolve

from memqos.memory_qos.reached_limit import Peak
from memqos.memory_qos.sizing import doubled_bytes
from memqos.triage.postmortem.causes.incident import Incident, comparable_times, known_workload
from memqos.triage.postmortem.causes.remedies.victim_limit import reached_limit
from memqos.triage.postmortem.events import recorded_bytes


class _User(NamedTuple):
    """Whose usage an event shows. A field is None unless it is needed to identify the user."""

    workload: str | None = None  # the pod's UID if its workload is unknown
    container: str | None = None
    program: str | None = None  # stands in for the name of a container


def add_peaks(kills: Sequence[Incident]) -> list[Incident]:
    """Set `Incident.peak` on each kill at a pod's own limit that doubling would not have cured."""
    peaks: Counter[_User] = Counter()  # in bytes
    result = list(kills)
    for index in _indexes_by_time(kills):
        kill = kills[index]
        if kill.is_own_limit and (peak := _find_peak(kill, peaks)):
            result[index] = evolve(kill, peak=peak)
        for user, size in _usages(kill):
            peaks[user] = max(peaks[user], size)
    return result


def _indexes_by_time(kills: Sequence[Incident]) -> list[int]:
    """Order the events. Where the order is unknown, assume that a usage preceded a kill.

    A pod's status has another clock than the kernel. Evictions, which show a usage, therefore come
    before the kernel's kills. The kills in a status, which show none, come last.
    """
    kernel_times = comparable_times(
        {index: kill for index, kill in enumerate(kills) if kill.event.victim}
    )

    def time_of(index: int) -> float:
        if index in kernel_times:
            return kernel_times[index]
        return -math.inf if kills[index].event.eviction else math.inf

    return sorted(range(len(kills)), key=time_of)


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
        # A pod without a name that filled the node may belong to any workload with this program.
        # One that was killed at a limit of its own is more likely another workload.
        if kill.pod_name is None and kill.is_shared:
            yield _User(program=event.victim.name), kill.victim_bytes


def _find_peak(kill: Incident, peaks: Counter[_User]) -> Peak | None:
    """Return the container's or program's peak usage if doubling the limit would not cover it."""
    limit = reached_limit(kill)
    doubled = doubled_bytes(limit)
    if not doubled:  # The limit is unknown or implausible.
        return None
    workload = known_workload(kill) or kill.pod
    program = kill.event.victim.name if kill.event.victim else None

    in_workload = max(
        peaks[_User(workload, container=limit.container)], peaks[_User(workload, program=program)]
    )
    if in_workload > doubled:
        return Peak(in_workload, is_certain=True)
    in_unknown_pod = peaks[_User(program=program)]
    if in_unknown_pod > doubled:
        return Peak(in_unknown_pod, is_certain=False)
    return None
