"""Recognize kills that repeat, either at a new limit or in one new pod after another."""

from __future__ import annotations

import math
from collections import Counter, defaultdict
from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple, TypeVar

from attrs import evolve

from memqos.base.quantity import format_bytes
from memqos.formats.timestamps import parse_log_time
from memqos.manifests.owners import workload_name
from memqos.memory_qos.sizing import Peak, doubled_bytes, only_if
from memqos.reporting.findings import Finding
from memqos.reporting.rules.postmortem import TMPFS
from memqos.triage.postmortem.causes.incident import Incident
from memqos.triage.postmortem.causes.kernel_rules import shared_memory_user
from memqos.triage.postmortem.causes.remedies import reached_limit, stop_tmpfs_growth
from memqos.triage.postmortem.events import KillCause, recorded_bytes


_MIN_SERIES_PODS = 3
# A series is over after this multiple of its longest gap.
_QUIET_GAPS = 3
_MAX_COMPARED_LIMITS = 20  # This keeps the analysis linear in an OOM storm.
_Kill = TypeVar("_Kill", bound=Incident)


class KillsAtLimit(NamedTuple):
    """The kills of one workload at one limit, by their index in the log."""

    limit_bytes: int
    kills: dict[int, Incident]


class _User(NamedTuple):
    """What used memory. The program stands in for a name that the input does not show."""

    workload: str | None = None
    container: str | None = None
    program: str | None = None


class _Span(NamedTuple):
    first: float
    last: float


def find_rising_limits(
    kills: Sequence[Incident], candidates: Iterable[int]
) -> Iterator[list[KillsAtLimit]]:
    """Yield the history of each workload that was killed again at a higher limit, oldest first.

    `candidates` has the indexes of the kills that have the same cause. The other kills only
    show when their pods ran.
    """
    # Once tmpfs has filled a pod, each restart kills the runtime, which identifies no workload.
    programs = {kill.pod: name for kill in kills if (name := _program(kill))}
    by_process: dict[str | None, dict[Hashable, KillsAtLimit]] = defaultdict(dict)
    for index in candidates:
        kill = kills[index]
        event, limit = kill.event, kill.event.limit_bytes
        if limit and kill.is_own_limit and (event.victim or parse_log_time(event.when)):
            program = _program(kill) or programs.get(kill.pod) or _workload(kill) or kill.pod
            stages = by_process[program if event.victim else ""]
            key = _workload(kill), limit
            stages.setdefault(key, KillsAtLimit(limit, {})).kills[index] = kill
    spans = _spans(kills)
    for stages in by_process.values():
        yield from (item for item in _histories(list(stages.values()), spans) if len(item) > 1)


def _program(kill: Incident) -> str | None:
    victim = kill.event.victim
    return victim.name if victim and not victim.name.startswith("runc:[") else None


def _workload(kill: Incident) -> str | None:
    return kill.owner or (kill.pod_name and workload_name(kill.pod_name))


def add_peaks(kills: Sequence[Incident]) -> list[Incident]:
    """Give each kill at a pod's own limit the earlier usage that twice the limit cannot hold."""
    times = _times({index: kill for index, kill in enumerate(kills) if kill.event.victim})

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
    event, workload = kill.event, _workload(kill) or kill.pod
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
    limit, workload = reached_limit(kill), _workload(kill) or kill.pod
    program = kill.event.victim.name if kill.event.victim else None
    same = _User(workload, container=limit.container), _User(workload, program=program)
    candidates = (
        Peak(max(peaks[user] for user in same), is_certain=True),
        Peak(peaks[_User(program=program)], is_certain=False),
    )
    doubled = doubled_bytes(limit) or math.inf
    return next((peak for peak in candidates if peak.size_bytes > doubled), None)


def _spans(kills: Sequence[Incident]) -> dict[str | None, _Span]:
    """Return the times of the first and the last kill of each pod in the kernel's log."""
    spans: dict[str | None, _Span] = {}
    logged = {index: kill for index, kill in enumerate(kills) if kill.event.victim}
    for index, time in _times(logged).items():
        first, last = spans.get(kills[index].pod, (time, time))
        spans[kills[index].pod] = _Span(min(first, time), max(last, time))
    return spans


def _histories(
    stages: Sequence[KillsAtLimit], spans: Mapping[str | None, _Span]
) -> list[list[KillsAtLimit]]:
    """Append the kills at each limit to the latest history that they continue."""
    times = _times({index: kill for stage in stages for index, kill in stage.kills.items()})

    def start(stage: KillsAtLimit) -> float:
        return min(times[index] for index in stage.kills)

    histories: list[list[KillsAtLimit]] = []
    for stage in sorted(stages, key=start):
        for history in reversed(histories[-_MAX_COMPARED_LIMITS:]):
            last = history[-1]
            is_later = max(times[index] for index in last.kills) < start(stage)
            if not (
                (is_later or _is_rollout(last, stage)) and _is_one_workload(last, stage, spans)
            ):
                continue
            if last.limit_bytes < stage.limit_bytes:
                history.append(stage)
                break
            if last.limit_bytes == stage.limit_bytes and len(history) > 1:
                # A pod with a known name has replaced one whose name is unknown.
                history[-1] = KillsAtLimit(last.limit_bytes, {**stage.kills, **last.kills})
                break
        else:
            histories.append([stage])
    return histories


def _times(kills: Mapping[int, Incident]) -> Mapping[int, float]:
    """Return the time of each kill, or its index if any timestamp cannot be compared."""
    times = {index: parse_log_time(kill.event.when) for index, kill in kills.items()}
    known = {index: time for index, time in times.items() if time is not None}
    return known if len(known) == len(kills) else {index: index for index in kills}


def _is_one_workload(
    earlier: KillsAtLimit, later: KillsAtLimit, spans: Mapping[str | None, _Span]
) -> bool:
    """Return whether the kills at two limits are probably those of the same container."""
    before, after = earlier.kills.values(), later.kills.values()
    old_names, new_names = (
        {kill.container for kill in kills if kill.has_container_name} for kills in (before, after)
    )
    if old_names and new_names and old_names.isdisjoint(new_names):
        return False
    if {kill.pod for kill in before} & {kill.pod for kill in after}:
        # The pod was either resized, or has several containers that run the same program.
        return not _limited(before).isdisjoint(_limited(after))
    if _is_rollout(earlier, later):
        return True
    ends = [spans[kill.pod].last for kill in before if kill.pod in spans]
    starts = [spans[kill.pod].first for kill in after if kill.pod in spans]
    if ends and starts and max(ends) > min(starts):
        return False  # The pods ran at the same time.
    return all(kill.pod_name is None and not kill.pod_exists for kill in before)


def _is_rollout(earlier: KillsAtLimit, later: KillsAtLimit) -> bool:
    """Return whether later pods of a named workload replaced the earlier ones.

    An old pod can be killed again while it terminates, so their kills can overlap.
    """
    before = earlier.kills.values()
    old, new = next(iter(before)), next(iter(later.kills.values()))
    if old.owner and new.owner:
        return old.owner == new.owner and not any(map(_still_runs, before))
    if old.pod_name is None or any(kill.pod_exists for kill in before):
        return False
    return workload_name(old.pod_name) == workload_name(new.pod_name or "")


def _still_runs(kill: Incident) -> bool:
    """Return whether the pod is listed, and has neither finished nor been deleted."""
    pod = kill.manifest or kill.event.manifest
    return pod is not None and pod.active and not pod.is_being_deleted


def _limited(kills: Iterable[Incident]) -> set[tuple[str | None, str | None]]:
    """Identify the limits that were reached, as (pod, container). A pod's has no container."""
    limits = set()
    for kill in kills:
        is_only_container = kill.manifest is not None and len(kill.manifest.containers) == 1
        is_whole_pod = kill.cause is KillCause.POD_LIMIT or is_only_container
        limits.add((kill.pod, None if is_whole_pod else kill.container))
    return limits


def as_possible_leak(cause: Finding, kill: Incident, earlier: KillsAtLimit) -> Finding:
    """Add to the cause of a kill that its workload was already killed at a lower limit."""
    old = next(iter(earlier.kills.values()))
    subject = "The workload was"
    if old.pod_name is None and old.pod != kill.pod:
        subject = "An earlier pod ran the same program, so the workload was probably"
    advice = only_if(
        "Check whether the memory usage keeps growing. If it does, a higher limit will only "
        "delay the next kill. If the usage levels off",
        cause.advice,
    )
    if cause.rule is TMPFS and not shared_memory_user(kill):
        advice = stop_tmpfs_growth(kill)
    elif kill.peak:
        advice = cause.advice
    return evolve(
        cause,
        message=f"{cause.message} {subject} killed at a limit of "
        f"{format_bytes(earlier.limit_bytes)} and again at "
        f"{format_bytes(kill.event.limit_bytes or 0)}. It might have a memory leak.",
        advice=advice,
        evidence={**cause.evidence, "earlier_limit_bytes": earlier.limit_bytes},
    )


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


def series_key(kill: Incident) -> tuple[str, int | None] | None:
    """Return the process and the limit of a kill, or None if it cannot be part of a series."""
    victim, limit = kill.event.victim, kill.event.limit_bytes
    if victim and kill.pod and kill.is_shared:
        return victim.name, None
    return (victim.name, limit) if kill.is_own_limit and victim and limit else None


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
