"""Join the records of each eviction, so that it counts once and keeps the facts of all of them.

A *record* is a pod's status or an Event. It has the pod's UID and node, and kubelet's whole
message. An *entry* is a line of kubelet's log or a row of ``kubectl get events``. It has no UID,
and a later pod can have the same name, as in a StatefulSet, so an entry can fit the records of
several evictions. If it is not clear which one it repeats, a record is reported in its place.
"""

from __future__ import annotations

import math
from bisect import bisect_right
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

from attrs import evolve

from memqos.formats.timestamps import parse_log_time, parse_timestamp
from memqos.manifests.pods.owners import has_random_name, possible_owners, workload_name
from memqos.triage.postmortem.events import Eviction, OOMEvent
from memqos.triage.postmortem.parsing.log_times import wall_time


# kubelet writes the Event at once, but logs the eviction and updates the status when the pod has
# stopped. That can take the pod's grace period, which is 30 seconds by default.
_USUAL_STOP_SECONDS = 40
_LONGEST_STOP_SECONDS = 1800
_ROUNDING_SECONDS = 2
# The offsets from UTC that are tried for a log whose times have no zone.
_ZONE_SECONDS = range(-12 * 3600, 14 * 3600 + 1, 1800)
_DAY_SECONDS = 24 * 3600
#: The names of the nodes that each host of a log can be. A line without a host has the key "".
type NodesByHost = Mapping[str, Collection[str]]


class _Dated(NamedTuple):
    position: int  # in the log's events, or in the records
    event: OOMEvent
    time: float | None  # seconds since the epoch, as if a time without a zone were in UTC


class _Group(NamedTuple):
    """Entries that differ only in their time, and the records that fit them, both oldest first."""

    entries: list[_Dated]
    records: list[_Dated]
    zone_seconds: int | None = None  # the offset of the entries' times from UTC, if it is known


# The records, by the name of a pod and each of their `_facts`. All of a pod's are under None.
type _Index = dict[tuple[str, object], list[_Dated]]


def join_evictions(
    events: Sequence[OOMEvent], records: Sequence[OOMEvent], nodes: NodesByHost
) -> tuple[list[OOMEvent], list[OOMEvent]]:
    """Return a log's events with their evictions completed, and the records that the log lacks.

    `records` are a result of `merge_records`.
    """
    groups = _find_groups(events, records, nodes)
    joined, taken = {}, set()
    for group in groups:
        for entry, record in _close_pairs(group, group.zone_seconds):
            if record.position not in taken:
                taken.add(record.position)
                joined[entry.position] = _complete(entry.event, record.event)

    for group in groups:
        entries = [entry for entry in group.entries if entry.position not in joined]
        others = [
            record
            for record in group.records
            if record.position not in taken and _may_be_same(group.entries[-1], record)
        ]
        for entry, record in _possible_pairs(entries, others, group.zone_seconds):
            taken.add(record.position)
            if len(entries) == len(others) == 1 and _is_clear(entry, record):
                joined[entry.position] = _complete(entry.event, record.event)
            else:  # The record is true, whether or not the entry is the same eviction.
                joined[entry.position] = evolve(record.event, is_lower_bound=True)

    unlogged = [record for position, record in enumerate(records) if position not in taken]
    return list(_with_namespaces(events, joined)), unlogged


def merge_records(events: Iterable[OOMEvent]) -> list[OOMEvent]:
    """Return one record for each evicted pod, oldest first. Other events are left out."""
    # Anyone who may create Events can forge one, so the facts of a status come first.
    records = [event for event in events if event.eviction]
    records.sort(key=lambda record: (record.manifest is None, record.when))
    statuses = {(item.pod, item.node, item.eviction): item for item in records if item.manifest}
    merged: dict[tuple[str | None, str], OOMEvent] = {}
    for record in records:
        # An object from a bug report can lack its UID. The message or the time must then do.
        status = statuses.get((record.pod, record.node, record.eviction))
        known = status if status and not (status.uid and record.uid) else record
        key = known.pod, known.uid or known.when
        merged[key] = _complete(merged[key], record) if key in merged else record
    return sorted(merged.values(), key=lambda record: record.when)


def evicting_nodes(events: Sequence[OOMEvent], records: Sequence[OOMEvent]) -> NodesByHost:
    """Return the nodes that, by their records, probably made the evictions that each host logs."""
    all_nodes = {record.node for record in records}
    nodes: dict[str, set[str]] = defaultdict(set)
    for group in _find_groups(events, records, {event.node: all_nodes for event in events}):
        last = group.entries[-1]
        zones: Iterable[int | None] = [group.zone_seconds]
        # A StatefulSet's pod moves so often that a match in just any zone can be a coincidence.
        if group.zone_seconds is None and not _is_of_statefulset(last.event):
            zones = _ZONE_SECONDS
        fitting = [record for zone in zones for _, record in _close_pairs(group, zone)]
        is_unique = has_random_name(last.event.pod or "")
        fitting += [record for record in group.records if is_unique or _is_listed_victim(record)]
        nodes[last.event.node].update(item.event.node for item in fitting if item.event.node)
    return nodes


def _complete(event: OOMEvent, record: OOMEvent) -> OOMEvent:
    """Add what an eviction lacks from a record of the same one."""
    return evolve(
        event,
        pod=record.pod,
        node=event.node or record.node,
        when=event.when or record.when,
        # kubelet's log has only a part of the message, but two records both have a whole one.
        eviction=event.eviction if event.uid else record.eviction,
        manifest=event.manifest or record.manifest,
        owner=event.owner or record.owner,
        qos=event.qos or record.qos,
        status=event.status or record,
    )


def _find_groups(
    events: Sequence[OOMEvent], records: Sequence[OOMEvent], nodes: NodesByHost
) -> list[_Group]:
    """Group the entries, and find the records that have their name, node and certain facts."""
    alike = defaultdict(list)
    for position, event in enumerate(events):
        if event.eviction:
            has_zone = parse_log_time(event.when) is not None
            alike[event.node, has_zone, event.pod or "", event.eviction].append(position)
    if not alike:
        return []

    index = _index_records(records)
    by_clock = defaultdict(list)
    for (host, has_zone, pod, eviction), positions in alike.items():
        first = events[positions[0]]
        facts = _facts(first)
        if eviction.is_presumed:  # A record of this eviction knows better.
            facts.discard(eviction.resource)
        fitting = [
            record
            for record in min((index[pod, fact] for fact in (None, *facts)), key=len)
            if not record.event.node or record.event.node in nodes.get(host, ())
            if facts <= _facts(record.event) and record.event.is_rejection == first.is_rejection
        ]
        if fitting:
            near = next((item.event.when for item in fitting if item.time), "")
            entries = [
                _Dated(n, events[n], wall_time(events[n].when, near=near)) for n in positions
            ]
            by_clock[host, has_zone].append(_Group(entries, fitting))

    groups = []
    for (_, has_zone), same_clock in by_clock.items():
        zone_seconds = 0 if has_zone else _infer_zone(same_clock)
        groups += [group._replace(zone_seconds=zone_seconds) for group in same_clock]
    # An entry that says little fits more records, so it must not take the only one of another.
    return sorted(groups, key=lambda group: -len(_facts(group.entries[0].event)))


def _index_records(records: Iterable[OOMEvent]) -> _Index:
    dated = [_Dated(n, record, parse_timestamp(record.when)) for n, record in enumerate(records)]
    # Only a status lacks its time, and the listed pod is the newest one with its name.
    dated.sort(key=lambda record: math.inf if record.time is None else record.time)
    index: _Index = defaultdict(list)
    for record in dated:
        pod = record.event.pod or ""
        for name in (pod, pod.partition("/")[2]):  # A table has no namespaces without -A.
            for fact in (None, *_facts(record.event)):
                index[name, fact].append(record)
    return index


def _facts(event: OOMEvent) -> set[object]:
    """Return the parts of kubelet's message that an entry or a record has."""
    eviction = event.eviction or Eviction()
    sizes = eviction.available and (eviction.threshold, eviction.available)
    causes = eviction.resource, eviction.reason, eviction.missing_room
    facts: set[object] = {*causes, sizes, *eviction.containers}
    return facts - {None}


def _may_be_same(entry: _Dated, record: _Dated) -> bool:
    """Return whether a record can be an entry's eviction, although it is not close in time."""
    return _facts(entry.event) <= _facts(record.event) or _is_listed_victim(record)


def _is_listed_victim(record: _Dated) -> bool:
    """Return whether the name alone shows that a status is the one of a logged eviction.

    The status of a storage eviction has no time to compare, and few pods are created again.
    """
    return record.time is None and not _is_of_statefulset(record.event)


def _is_of_statefulset(event: OOMEvent) -> bool:
    return any(owner.kind == "StatefulSet" for owner in possible_owners(event.pod or ""))


def _infer_zone(groups: Sequence[_Group]) -> int | None:
    """Return the offset from UTC at which the most entries have a record, if that is clear."""
    counts = {
        zone_seconds: sum(1 for group in groups for _ in _close_pairs(group, zone_seconds))
        for zone_seconds in _ZONE_SECONDS
    }
    most = max(counts.values())
    best, *others = (zone_seconds for zone_seconds, count in counts.items() if count == most)
    # At one of so many offsets, two evictions of a StatefulSet's pod can coincide by chance.
    return None if others or (most == 1 and best != 0) else best


def _close_pairs(group: _Group, zone_seconds: int | None) -> Iterator[tuple[_Dated, _Dated]]:
    """Pair each entry with the last record before it, if the pod can just have stopped."""
    if zone_seconds is None:
        return
    times = [record.time for record in group.records if record.time is not None]
    previous = None
    for entry in group.entries:
        if entry.time is None:
            continue
        logged = entry.time - zone_seconds
        last = bisect_right(times, logged + _ROUNDING_SECONDS) - 1
        if last >= 0 and last != previous and logged - times[last] <= _USUAL_STOP_SECONDS:
            yield entry, group.records[last]
            previous = last


def _possible_pairs(
    entries: Sequence[_Dated], records: Sequence[_Dated], zone_seconds: int | None
) -> Iterator[tuple[_Dated, _Dated]]:
    """Pair the entries with records that are not from a clearly different time.

    The API server keeps only the latest records, so this starts with the newest of both.
    """
    remaining = list(records)
    for entry in reversed(entries):
        while remaining and _compare_times(remaining[-1], entry, zone_seconds) > 0:
            remaining.pop()
        if remaining and _compare_times(remaining[-1], entry, zone_seconds) == 0:
            yield entry, remaining.pop()


def _compare_times(record: _Dated, entry: _Dated, zone_seconds: int | None) -> int:
    """Return -1 if a record is clearly older than an entry, 1 if it is clearly newer, or 0."""
    if record.time is None or entry.time is None:
        return 0
    if zone_seconds is None or has_random_name(entry.event.pod or ""):
        before = after = _DAY_SECONDS
    elif record.event.manifest:  # If a pod is slow to stop, kubelet logs before its status ends.
        before = after = _LONGEST_STOP_SECONDS
    else:
        before, after = _LONGEST_STOP_SECONDS, _ROUNDING_SECONDS
    logged = entry.time - (zone_seconds or 0)
    if record.time < logged - before:
        return -1
    return 1 if record.time > logged + after else 0


def _is_clear(entry: _Dated, record: _Dated) -> bool:
    """Return whether an entry repeats the only record that fits it, although it is not close."""
    pod = entry.event.pod or ""
    if entry.time is not None and record.time is not None:
        return has_random_name(pod)
    # A row such as "db-0 exceeds the limit" can be from any namespace that has such a pod.
    return "/" in pod or _is_measured(entry.event)


def _is_measured(event: OOMEvent) -> bool:
    eviction = event.eviction or Eviction()
    return bool(eviction.available or eviction.containers or eviction.missing_room)


def _with_namespaces(
    events: Sequence[OOMEvent], joined: Mapping[int, OOMEvent]
) -> Iterator[OOMEvent]:
    """Yield the events in their `joined` form, and keep a row with the rest of its workload.

    Without -A, a table covers one namespace. A row whose pod was deleted or replaced can have no
    record, but the measured sizes in another row show which namespace that is.
    """
    namespaces = defaultdict(set)  # by the name of the workload
    for position, event in joined.items():
        if _is_measured(events[position]):
            namespace = (event.pod or "").partition("/")[0]
            namespaces[workload_name(events[position].pod or "")].add(namespace)

    for position, event in enumerate(events):
        if position in joined:
            yield joined[position]
        elif event.eviction and event.pod and "/" not in event.pod:
            found = namespaces[workload_name(event.pod)]
            yield evolve(event, pod=f"{min(found)}/{event.pod}") if len(found) == 1 else event
        else:
            yield event
