"""Keep records from being added up if they may report the same kill or eviction.

The other modules join the records that clearly belong together. What remains can still overlap,
for example if a record has no time or names no pod. Guessing could give one kill the cause of
another, so both records stay, but one of them is not counted. The count is then a lower bound.
"""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

from attrs import evolve

from memqos.formats.timestamps import parse_timestamp
from memqos.manifests.documents.events import SYSTEM_OOM
from memqos.manifests.pods.owners import has_random_name, workload_name
from memqos.triage.postmortem.events import SAME_SHORTAGE_SECONDS, Killer, KillOutcome, OOMEvent
from memqos.triage.postmortem.parsing.log_times import seconds_between


# kubelet waits 30 seconds for an evicted pod to stop, and can then pick it again. That attempt
# ends within the pod's grace period, which is another 30 seconds by default.
_NEXT_ATTEMPT_SECONDS = 90


class _Span(NamedTuple):
    """When a kill can have happened, in seconds since the epoch. Spans sort by their end."""

    latest: float
    earliest: float
    position: int  # in the events


def as_repeat(event: OOMEvent) -> OOMEvent:
    """Return a record without the one occurrence that another record may also report."""
    return evolve(event, count=max(event.count - 1, 0), is_lower_bound=True)


def likely_programs(status: OOMEvent) -> tuple[str | None, str]:
    """Return the names of a container and its workload, which its program often shares."""
    return status.container, workload_name(status.pod or "", status.owner).partition("/")[2]


def without_repeated_attempts(logged: Iterable[OOMEvent]) -> Iterator[OOMEvent]:
    """Yield a log's events, with one eviction for each pod whose name is never used again."""
    evicted = set()
    for event in logged:
        if event.eviction and event.pod and has_random_name(event.pod):
            if event.pod in evicted:
                continue
            evicted.add(event.pod)
        yield event


def discount_repeats(
    logged: Sequence[OOMEvent], added: Sequence[OOMEvent], nodes: Mapping[str, Collection[str]]
) -> list[OOMEvent]:
    """Return a log's events, followed by those that Pods and Events add, with safe counts.

    `nodes` has the names of the nodes that each host of the log can be, if they are known.
    """
    events = [*_discount_evictions(logged, added, nodes), *_undate_namesakes(added)]
    # A status names a pod but no process, and these records name a process but no pod.
    unplaced = defaultdict(list)  # by their node, or under "" if that is unknown
    for position, event in enumerate(events):
        is_kill = event.killer is Killer.KERNEL and event.outcome is KillOutcome.KILLED
        if is_kill and not (event.cgroup or event.pod):
            known = [event.node] if event.node_event_reason else list(nodes.get(event.node, ()))
            unplaced[known[0] if len(known) == 1 else ""].append(_span(event, position))
    for spans in unplaced.values():
        spans.sort()

    # Taking the spans that end first finds the most pairs, so the count cannot be too high.
    statuses = [_span(item, position) for position, item in enumerate(events) if _is_alone(item)]
    for status in sorted(statuses):
        for spans in (unplaced[events[status.position].node], unplaced[""]):
            if same := next((span for span in spans if _overlap(span, status)), None):
                events[same.position] = as_repeat(events[same.position])
                if not events[same.position].count:
                    spans.remove(same)
                break
    return events


def _discount_evictions(
    logged: Iterable[OOMEvent], added: Iterable[OOMEvent], nodes: Mapping[str, Collection[str]]
) -> Iterator[OOMEvent]:
    """Yield a log's events. An eviction can repeat the previous one, or a record that it lacks."""
    recorded_names = {pod_name(event) for event in added if event.eviction}
    latest: dict[object, OOMEvent] = {}
    for event in logged:
        if not event.eviction:
            yield event
            continue
        key = event.node, event.pod, event.is_rejection
        previous, latest[key] = latest.get(key), event
        # A log of an unknown node is joined with no record, and neither is another attempt to
        # evict the same pod, because its message has other sizes.
        name = pod_name(event)
        may_lack_its_record = has_random_name(name) or not nodes.get(event.node)
        may_be_recorded = name in recorded_names and may_lack_its_record and not _has_record(event)
        is_repeat = may_be_recorded or (previous and _may_be_next_attempt(previous, event))
        yield as_repeat(event) if is_repeat else event


def _may_be_next_attempt(previous: OOMEvent, eviction: OOMEvent) -> bool:
    """Return whether a StatefulSet's pod may have been slow to stop, instead of being replaced."""
    if _has_record(previous) and _has_record(eviction):
        return False
    elapsed = seconds_between(previous.when, eviction.when)
    return elapsed is not None and abs(elapsed) <= _NEXT_ATTEMPT_SECONDS


def _has_record(eviction: OOMEvent) -> bool:
    return bool(eviction.uid or eviction.status)


def pod_name(event: OOMEvent) -> str:
    """Return the name without the namespace, which a row of ``kubectl get events`` can lack."""
    return (event.pod or "").rpartition("/")[2]


def _undate_namesakes(added: Sequence[OOMEvent]) -> Iterator[OOMEvent]:
    """Remove the time of a SystemOOM that names the program of an earlier kill in a status.

    kubelet may have repeated it at a restart, which the Warning Events need not show.
    """
    first_kills: dict[object, str] = {}
    for status in sorted(filter(_is_alone, added), key=lambda status: status.when):
        for program in likely_programs(status):
            first_kills.setdefault((status.node, program), status.when)
    for event in added:
        is_system_oom = event.node_event_reason == SYSTEM_OOM and event.by_limit is None
        first = first_kills.get((event.node, event.victim.name)) if event.victim else None
        yield event.undated() if is_system_oom and first and first < event.when else event


def _is_alone(event: OOMEvent) -> bool:
    """Return whether this is a kill in a status that no other record was joined with."""
    return event.termination is not None and event.status is None


def _span(event: OOMEvent, position: int) -> _Span:
    dated = event.status or event  # A node Event can date a kill that the log cannot.
    start, end = dated.period or (dated.first_time or dated.when, dated.when)
    return _Span(parse_timestamp(end) or math.inf, parse_timestamp(start) or -math.inf, position)


def _overlap(one: _Span, other: _Span) -> bool:
    gap = max(one.earliest, other.earliest) - min(one.latest, other.latest)
    return gap <= SAME_SHORTAGE_SECONDS
