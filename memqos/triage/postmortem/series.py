"""Recognize a program that is killed in one new pod after another, as in a CronJob.

Each killed pod is soon gone, which looks as if the problem had ended. A *series* of such pods
shows that the next one will be killed too, until it has been quiet for longer than usual.
Times here are *ages*: the seconds since a kill, so the latest kill has the smallest.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import NamedTuple

from memqos.triage.postmortem.causes.incident import Incident
from memqos.triage.postmortem.explanations import KillExplanation, KillGroup


MIN_SERIES_PODS = 3
# A series is over after this multiple of its longest gap.
_QUIET_GAPS = 3


class SeriesKey(NamedTuple):
    """What the kills of a series have in common. The names of its deleted pods are unknown."""

    program: str
    limit_bytes: int | None  # None if the node or all pods together ran out of memory


class Series(NamedTuple):
    """Pods that were killed one after another, such as the runs of a CronJob.

    Attributes:
        pods: The number of pods. Pods whose kills overlap count as one.
        last_pod: The `Incident.pod` of the latest kill.
        quiet_seconds: How long after its last kill the series is over.
    """

    pods: int
    last_pod: str | None
    quiet_seconds: float


def find_series[Kill: Incident](
    kills: Iterable[Kill], age_of: Callable[[Kill], float | None], max_seconds: float
) -> dict[SeriesKey, Series]:
    """Return the series that are not over yet.

    Args:
        kills: The kills of one node.
        age_of: Returns the seconds since a kill. A kill of unknown age is not part of a series.
        max_seconds: The time without a kill after which any series is over.
    """
    ages: dict[SeriesKey, dict[str | None, list[float]]] = defaultdict(dict)
    for kill in kills:
        key, age = series_key(kill), age_of(kill)
        if key and age is not None:
            ages[key].setdefault(kill.pod, []).append(age)
    return {
        key: series
        for key, ages_by_pod in ages.items()
        if (series := _ongoing_series(ages_by_pod, max_seconds))
    }


def series_key(kill: Incident) -> SeriesKey | None:
    """Return the key of a kill, or None if it cannot be part of a series."""
    victim, limit = kill.event.victim, kill.event.limit_bytes
    if victim is None:
        return None
    if kill.pod and kill.is_shared:
        return SeriesKey(victim.name, None)
    if kill.is_own_limit and limit:
        return SeriesKey(victim.name, limit)
    return None


def series_of(kill: Incident, series: Mapping[SeriesKey, Series]) -> Series | None:
    """Look up a kill in the result of `find_series`."""
    key = series_key(kill)
    return series.get(key) if key else None


def join_series(
    groups: Sequence[KillGroup], all_series: Mapping[SeriesKey, Series]
) -> list[KillGroup]:
    """Move the deleted pods of each series into the group of its last pod, if that is listed.

    They were grouped apart, because only a pod in the pod list is named after its workload.
    """
    group_of_last_pod = {}
    for index, group in enumerate(groups):
        for kill in group.events:
            series = series_of(kill, all_series)
            if series and kill.manifest and kill.pod == series.last_pod:
                group_of_last_pod[series_key(kill), kill.diagnoses[0].code] = index

    events_by_group: dict[int, tuple[KillExplanation, ...]] = defaultdict(tuple)
    for index, group in enumerate(groups):
        kill = group.example
        target = group_of_last_pod.get((series_key(kill), kill.diagnoses[0].code))
        if kill.manifest is None and target is not None:
            events_by_group[target] = group.events + events_by_group[target]  # oldest first
        else:
            events_by_group[index] += group.events
    return [KillGroup(events) for events in events_by_group.values()]


def _ongoing_series(
    ages_by_pod: Mapping[str | None, list[float]], max_seconds: float
) -> Series | None:
    gaps = _gaps(ages_by_pod.values(), max_seconds)
    pod_count = len(gaps) + 1
    if pod_count < MIN_SERIES_PODS:
        return None
    quiet_seconds = min(_QUIET_GAPS * max(gaps), max_seconds)
    last_pod = min(ages_by_pod, key=lambda pod: min(ages_by_pod[pod]))
    is_over = min(ages_by_pod[last_pod]) > quiet_seconds
    return None if is_over else Series(pod_count, last_pod, quiet_seconds)


def _gaps(ages_by_pod: Iterable[list[float]], max_seconds: float) -> list[float]:
    """Return the seconds between the successive pods of the latest series.

    Pods whose kills overlap count as one. A gap starts a new series only if both of these hold:

    - It is unusually long, which the daily gap of a nightly job is not. What is usual is known
      only once there are enough pods for a series.
    - It exceeds `max_seconds`, which the growing pauses of a job that retries do not.
    """
    oldest, *others = sorted(ages_by_pod, key=max, reverse=True)
    gaps: list[float] = []
    last_kill_age, longest = min(oldest), 0.0
    for ages in others:
        gap = last_kill_age - max(ages)  # until this pod's first kill
        is_established = len(gaps) + 1 >= MIN_SERIES_PODS
        if is_established and gap > max(_QUIET_GAPS * longest, max_seconds):
            gaps, longest = [], 0.0
        elif gap > 0:
            gaps.append(gap)
            longest = max(longest, gap)
        last_kill_age = min(last_kill_age, *ages)
    return gaps
