"""Count a kill once if an Event of its node reports it, and so does the log or a pod's status.

A *node Event* is kubelet's ``SystemOOM``, or the ``OOMKilling`` of node-problem-detector. It names
a process, but no pod. It is therefore matched with the log by its PID, and with a status by its
node and time.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Sequence
from typing import NamedTuple

from attrs import evolve

from memqos.manifests.events import OOM_KILLING, SYSTEM_OOM
from memqos.triage.postmortem.events import SAME_SHORTAGE_SECONDS, Killer, OOMEvent
from memqos.triage.postmortem.parsing.evictions import NodesByHost
from memqos.triage.postmortem.parsing.log_times import seconds_between
from memqos.triage.postmortem.parsing.timeline import Timeline


_NO_PID = 0


class _Pair(NamedTuple):
    end: OOMEvent  # from a container's status
    node_event: OOMEvent


def merge_node_events(records: Iterable[OOMEvent]) -> list[OOMEvent]:
    """Return one node Event for each kill among `records`, which must be oldest first.

    When kubelet restarts, it sends its old Events again with the current time.
    """
    merged: dict[object, OOMEvent] = {}
    for event in records:
        if not event.node_event_reason:
            continue
        victim = event.victim
        key = event.node, (victim.pid, victim.name) if victim else event.when
        first = merged.setdefault(key, event)
        if first.node_event_reason != event.node_event_reason:
            # The detector's Event has the kernel's words, and kubelet's marks the chosen victim.
            quoted = event if event.node_event_reason == OOM_KILLING else first
            merged[key] = evolve(quoted, when=first.when, node_event_reason=SYSTEM_OOM)
    return list(merged.values())


def join_logged_kills(
    logged: Sequence[OOMEvent], node_events: Iterable[OOMEvent], nodes: NodesByHost
) -> tuple[list[OOMEvent], list[OOMEvent]]:
    """Return a log's events, each with its node Event, and the node Events that the log lacks."""
    positions_by_pid = defaultdict(list)
    for position, kill in enumerate(logged):
        if kill.killer is Killer.KERNEL:
            for process in kill.processes:
                positions_by_pid[process.pid].append(position)
            # Without a PID, an Event can stand for any kill on a full node.
            if kill.by_limit is False:
                positions_by_pid[_NO_PID].append(position)

    events, unlogged = list(logged), []
    for node_event in node_events:
        positions = positions_by_pid[node_event.victim.pid if node_event.victim else _NO_PID]
        same = (n for n in reversed(positions) if _may_report(node_event, events[n], nodes))
        if (latest := next(same, None)) is None:
            unlogged.append(node_event)
        else:
            events[latest] = evolve(events[latest], status=node_event)
    return events, unlogged


def _may_report(node_event: OOMEvent, logged: OOMEvent, nodes: NodesByHost) -> bool:
    """Return whether a node Event can be from the node of a logged kill that has its PID."""
    if known_nodes := nodes.get(logged.node):
        return node_event.node in known_nodes
    # The log's node is unknown, so the process must match too, and only one node can have it.
    names = {process.name for process in logged.processes}
    has_same_victim = node_event.victim is not None and node_event.victim.name in names
    return has_same_victim and (logged.status is None or logged.status.node == node_event.node)


def join_terminations(
    events: Sequence[OOMEvent], exits: Sequence[OOMEvent], node_events: Sequence[OOMEvent]
) -> tuple[list[OOMEvent], list[OOMEvent]]:
    """Pair each container that ended with a node Event of that time.

    Return the events, and the exits that no node Event explains. The other exits become events,
    because containerd can miss the kernel's kill and record only ``Error``. So do the node Events
    without a container, such as that of a daemon which was killed in the same shortage.
    """
    by_node = defaultdict(list)
    for node_event in node_events:
        by_node[node_event.node].append(node_event)
    timelines = {node: Timeline(items) for node, items in by_node.items()}
    pairs = [
        _Pair(end, node_event)
        for end in (*events, *exits)
        if end.termination and end.node in timelines
        for node_event in timelines[end.node].around(end, SAME_SHORTAGE_SECONDS)
    ]

    joined = {}
    unpaired = {id(node_event): node_event.count for node_event in node_events}
    for end, node_event in sorted(pairs, key=_likeliest_first):
        if id(end) in joined or not unpaired[id(node_event)]:
            continue
        joined[id(end)] = evolve(end, killer=Killer.KERNEL, status=node_event)
        unpaired[id(node_event)] -= 1
        for other in timelines[end.node].around(end, SAME_SHORTAGE_SECONDS):
            if _is_of_same_container(other, node_event):
                unpaired[id(other)] = 0

    kills = [joined.get(id(event), event) for event in events]
    kills += [joined[id(end)] for end in exits if id(end) in joined]
    kills += [evolve(item, count=unpaired[id(item)]) for item in node_events if unpaired[id(item)]]
    return kills, [end for end in exits if id(end) not in joined]


def _likeliest_first(pair: _Pair) -> tuple[bool, bool, bool, float]:
    """Return a sort key for the containers and the node Events of one shortage."""
    end, node_event = pair
    may_be_no_victim = end.killer is Killer.UNKNOWN
    # On a full node, kubelet reports the chosen victim, and the detector all of its container.
    may_be_group_member = node_event.node_event_reason == OOM_KILLING and not node_event.by_limit
    has_other_name = not node_event.victim or node_event.victim.name != end.container
    seconds_apart = abs(seconds_between(node_event.when, end.when) or 0)
    return may_be_no_victim, may_be_group_member, has_other_name, seconds_apart


def _is_of_same_container(other: OOMEvent, paired: OOMEvent) -> bool:
    """Return whether the detector's Event is for another process of a paired Event's container.

    It writes one for each process of a group kill, and kubelet gives those the same score.
    """
    if other.node_event_reason != OOM_KILLING or not (other.victim and paired.victim):
        return False
    has_same_score = other.victim.oom_score_adj == paired.victim.oom_score_adj
    return has_same_score and other.by_limit == paired.by_limit
