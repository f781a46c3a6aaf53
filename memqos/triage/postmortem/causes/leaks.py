"""Recognize kills at rising limits."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Hashable, Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

from attrs import evolve

from memqos.base.quantity import format_bytes
from memqos.formats.timestamps import parse_log_time
from memqos.manifests.owners import workload_name
from memqos.memory_qos.sizing import only_if
from memqos.reporting.findings import Finding
from memqos.reporting.rules.postmortem import TMPFS
from memqos.triage.postmortem.causes.estimates import shared_memory_user
from memqos.triage.postmortem.causes.incident import Incident, comparable_times, known_workload
from memqos.triage.postmortem.causes.remedies.files import stop_tmpfs_growth
from memqos.triage.postmortem.events import KillCause


_MAX_COMPARED_LIMITS = 20  # This keeps the analysis linear in an OOM storm.


class KillsAtLimit(NamedTuple):
    """The kills of one workload at one limit, by their index in the log."""

    limit_bytes: int
    kills: dict[int, Incident]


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
            program = _program(kill) or programs.get(kill.pod) or known_workload(kill) or kill.pod
            stages = by_process[program if event.victim else ""]
            key = known_workload(kill), limit
            stages.setdefault(key, KillsAtLimit(limit, {})).kills[index] = kill
    spans = _spans(kills)
    for stages in by_process.values():
        yield from (item for item in _histories(list(stages.values()), spans) if len(item) > 1)


def _program(kill: Incident) -> str | None:
    victim = kill.event.victim
    return victim.name if victim and not victim.name.startswith("runc:[") else None


def _spans(kills: Sequence[Incident]) -> dict[str | None, _Span]:
    """Return the times of the first and the last kill of each pod in the kernel's log."""
    spans: dict[str | None, _Span] = {}
    logged = {index: kill for index, kill in enumerate(kills) if kill.event.victim}
    for index, time in comparable_times(logged).items():
        first, last = spans.get(kills[index].pod, (time, time))
        spans[kills[index].pod] = _Span(min(first, time), max(last, time))
    return spans


def _histories(
    stages: Sequence[KillsAtLimit], spans: Mapping[str | None, _Span]
) -> list[list[KillsAtLimit]]:
    """Append the kills at each limit to the latest history that they continue."""
    times = comparable_times(
        {index: kill for stage in stages for index, kill in stage.kills.items()}
    )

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
