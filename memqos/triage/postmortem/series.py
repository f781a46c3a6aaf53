"""Recognize kills in one new pod after another."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Hashable, Iterable
from typing import NamedTuple, TypeVar

from memqos.triage.postmortem.causes.incident import Incident


_MIN_SERIES_PODS = 3
# A series is over after this multiple of its longest gap.
_QUIET_GAPS = 3
_Kill = TypeVar("_Kill", bound=Incident)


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


def find_series(
    kills: Iterable[_Kill], age_of: Callable[[_Kill], float | None], max_seconds: float
) -> dict[Hashable, Series]:
    """Return the series that are not over yet, by their `series_key`.

    Args:
        kills: The kills of one node.
        age_of: Returns the seconds since a kill. A kill of unknown age is not part of a series.
        max_seconds: The time without a kill after which any series is over.
    """
    ages: dict[Hashable, dict[str | None, list[float]]] = defaultdict(dict)
    for kill in kills:
        key, age = series_key(kill), age_of(kill)
        if key and age is not None:
            ages[key].setdefault(kill.pod, []).append(age)
    series = {}
    for shared, pods in ages.items():
        gaps = _gaps(pods.values(), max_seconds)
        if len(gaps) + 1 >= _MIN_SERIES_PODS:
            quiet_seconds = min(_QUIET_GAPS * max(gaps), max_seconds)
            last_pod, last_ages = min(pods.items(), key=lambda item: min(item[1]))
            if min(last_ages) <= quiet_seconds:
                series[shared] = Series(len(gaps) + 1, last_pod, quiet_seconds)
    return series


def series_key(kill: Incident) -> tuple[str, int | None] | None:
    """Return the process and the limit of a kill, or None if it cannot be part of a series."""
    victim, limit = kill.event.victim, kill.event.limit_bytes
    if victim and kill.pod and kill.is_shared:
        return victim.name, None
    return (victim.name, limit) if kill.is_own_limit and victim and limit else None


def _gaps(ages_by_pod: Iterable[list[float]], max_seconds: float) -> list[float]:
    """Return the seconds between the successive pods of the latest series.

    Pods whose kills overlap count as one. A gap starts a new series only if it is unusually long
    and also exceeds `max_seconds`, so that a nightly job and a job that retries each form one.
    """
    oldest, *others = sorted(ages_by_pod, key=max, reverse=True)
    gaps: list[float] = []
    latest, longest = min(oldest), 0.0
    for ages in others:
        gap = latest - max(ages)
        if len(gaps) + 1 >= _MIN_SERIES_PODS and gap > max(_QUIET_GAPS * longest, max_seconds):
            gaps, longest = [], 0.0
        elif gap > 0:
            gaps.append(gap)
            longest = max(longest, gap)
        latest = min(latest, *ages)
    return gaps
