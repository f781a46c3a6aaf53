"""Count a kill once if an Event of its node reports it, and so does the log or a pod's status.

A *node Event* is kubelet's ``SystemOOM``, or the ``OOMKilling`` of node-problem-detector. It names
a process, but no pod. It is therefore matched with the log by its PID, and with a status by its
node and time.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Hashable, Iterable, Iterator, Sequence

from attrs import evolve

from memqos.manifests.events import OOM_KILLING, SYSTEM_OOM
from memqos.manifests.owners import workload_name
from memqos.triage.postmortem.events import SAME_SHORTAGE_SECONDS, Killer, OOMEvent
from memqos.triage.postmortem.parsing.evictions import NodesByHost
from memqos.triage.postmortem.parsing.timeline import Timeline, nearest_first


_NO_PID = 0
# The kernel kills all processes of a container at once. This margin is not a measured delay.
_GROUP_KILL_SECONDS = 2
# The labels of a node Event, apart from the name of its process.
_ANY_VICTIM, _POSSIBLE_GROUP_MEMBER = object(), object()


def merge_node_events(records: Iterable[OOMEvent]) -> list[OOMEvent]:
    """Return one node Event for each kill among `records`, which must be oldest first.

    When kubelet restarts, it sends its old Events again with the current time.
    """
    merged: dict[object, OOMEvent] = {}
    for event in records:
        if not event.node_event_reason:
            continue
        key = event.node, _process_of(event) or event.when
        first = merged.setdefault(key, event)
        if first.node_event_reason != event.node_event_reason:
            # The detector's Event has the kernel's words, and kubelet's marks the chosen victim.
            quoted = event if event.node_event_reason == OOM_KILLING else first
            merged[key] = evolve(quoted, when=first.when, node_event_reason=SYSTEM_OOM)
    return list(merged.values())


def _process_of(node_event: OOMEvent) -> tuple[int, str] | None:
    victim = node_event.victim
    return (victim.pid, victim.name) if victim else None


def join_logged_kills(
    logged: Sequence[OOMEvent], node_events: Sequence[OOMEvent], nodes: NodesByHost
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
    nodes_per_process = Counter(map(_process_of, node_events))
    for node_event in node_events:
        positions = positions_by_pid[node_event.victim.pid if node_event.victim else _NO_PID]
        is_unique = nodes_per_process[_process_of(node_event)] == 1
        same = (
            position
            for position in reversed(positions)
            if _may_report(node_event, logged[position], nodes, is_unique=is_unique)
        )
        if (latest := next(same, None)) is None:
            unlogged.append(node_event)
        else:
            events[latest] = evolve(events[latest], status=node_event)
    return events, unlogged


def _may_report(
    node_event: OOMEvent, logged: OOMEvent, nodes: NodesByHost, *, is_unique: bool
) -> bool:
    """Return whether a node Event can be from the node of a logged kill that has its PID."""
    if known_nodes := nodes.get(logged.node):
        return node_event.node in known_nodes
    # The log's node is unknown, so the process must match too, and no other node may report it.
    names = {process.name for process in logged.processes}
    return is_unique and node_event.victim is not None and node_event.victim.name in names


def join_terminations(
    events: Sequence[OOMEvent], exits: Sequence[OOMEvent], node_events: Sequence[OOMEvent]
) -> tuple[list[OOMEvent], list[OOMEvent]]:
    """Pair each container that ended with a node Event of that time.

    Return the events, and the exits that no node Event explains. The other exits become events,
    because containerd can miss the kernel's kill and record only ``Error``. So do the node Events
    without a container, such as that of a daemon which was killed in the same shortage.
    """
    if not node_events:
        return list(events), list(exits)
    candidates = Timeline()
    for node_event in node_events:
        for label in _labels(node_event):
            candidates.add(node_event, key=(node_event.node, label))
    unpaired = {id(node_event): node_event.count for node_event in node_events}

    joined, paired = {}, Timeline()
    for end, label, offset in _likeliest_first(events, exits):
        if id(end) in joined:
            continue
        # Removing the used Events from the index keeps this linear if many have the same time.
        waiting = candidates.at(end, offset, key=(end.node, label))
        while waiting and not unpaired[id(waiting[-1])]:
            waiting.pop()
        if waiting:
            node_event = waiting[-1]
            unpaired[id(node_event)] -= 1
            joined[id(end)] = evolve(end, killer=Killer.KERNEL, status=node_event)
            paired.add(node_event, key=_container_key(node_event))

    kills = [joined.get(id(event), event) for event in events]
    kills += [joined[id(end)] for end in exits if id(end) in joined]
    for node_event in node_events:
        # The detector writes an Event for each process of a group kill.
        same_container = paired.around(node_event, _GROUP_KILL_SECONDS, _container_key(node_event))
        is_group_member = node_event.node_event_reason == OOM_KILLING and any(same_container)
        if unpaired[id(node_event)] and not is_group_member:
            kills.append(evolve(node_event, count=unpaired[id(node_event)]))
    return kills, [end for end in exits if id(end) not in joined]


def _labels(node_event: OOMEvent) -> tuple[object, ...]:
    """Return the labels by which `_likeliest_first` can ask for a node Event."""
    # On a full node, kubelet reports the chosen victim, and the detector all of its container.
    if node_event.node_event_reason == OOM_KILLING and not node_event.by_limit:
        return (_POSSIBLE_GROUP_MEMBER,)
    return (node_event.victim.name, _ANY_VICTIM) if node_event.victim else (_ANY_VICTIM,)


def _likeliest_first(
    events: Sequence[OOMEvent], exits: Sequence[OOMEvent]
) -> Iterator[tuple[OOMEvent, object, int]]:
    """Yield each container with the label and the offset in seconds of an Event that would fit.

    A shortage can have several victims, and an exit with code 137 need not be one of them.
    """
    for ends in ([event for event in events if event.termination], exits):
        for labels in (
            [end.container for end in ends],  # A program is often named like one of these two.
            [workload_name(end.pod or "", end.owner).partition("/")[2] for end in ends],
            [_ANY_VICTIM] * len(ends),
            [_POSSIBLE_GROUP_MEMBER] * len(ends),
        ):
            for offset in nearest_first(SAME_SHORTAGE_SECONDS):
                for end, label in zip(ends, labels):
                    yield end, label, offset


def _container_key(node_event: OOMEvent) -> Hashable:
    """Return what the Events for the processes of one container normally have in common."""
    score = node_event.victim.oom_score_adj if node_event.victim else None
    return node_event.node, node_event.by_limit, score
