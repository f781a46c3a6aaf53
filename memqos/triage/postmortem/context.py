"""Turn each OOM event into an *incident*: the event, and all else that its diagnosis needs.

A rule sees only one incident. Whatever it must know from the pod list, from the node, or from
other events of the log is therefore looked up here.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence

from attrs import evolve

from memqos.cgroup.paths import find_pod
from memqos.manifests.pods.pod import Pod, request_bytes_of
from memqos.manifests.pods.replicas import Workloads
from memqos.reporting.advice import Advice
from memqos.triage.postmortem.causes.accounting import account_memory
from memqos.triage.postmortem.causes.blame import blamed_programs, victim_program
from memqos.triage.postmortem.causes.incident import Incident, KnownNode
from memqos.triage.postmortem.causes.peaks import add_peaks
from memqos.triage.postmortem.causes.remedies.victim_limit import reached_limit
from memqos.triage.postmortem.causes.status_rules import add_full_node_signs
from memqos.triage.postmortem.causes.talos_memory import add_guaranteed_pods, mark_aftermath
from memqos.triage.postmortem.events import KillCause, OOMEvent, classify_trigger, recorded_bytes
from memqos.triage.postmortem.listed_limits import add_listed_limits
from memqos.triage.postmortem.parsing.log_times import seconds_between
from memqos.triage.postmortem.victim_names import (
    container_name,
    describe_cpuset,
    is_named_by_kubernetes,
    short_container_id,
    workload_label,
)


_NEXT_KILL_SECONDS = 60  # Kills on a full node within this time belong to one shortage.
_MAX_NEXT_KILLS = 100  # Keeps the analysis linear in an OOM storm.


def build_incidents(
    events: Sequence[OOMEvent],
    pods: Iterable[Pod] | None,
    node: KnownNode,
    min_equals_max: Mapping[str, Advice | None],
    pods_in_log: Sequence[Pod],
) -> list[Incident]:
    """Return one incident for each event, in the same order.

    `pods` is None without a pod list. `pods_in_log` are the Pod objects in the log itself, which
    can be a victim or its replicas. `min_equals_max` has the node's audited cgroups by path, with
    the audit's advice if memory.min equals the cgroup's limit, and otherwise None.
    """
    # The kernel identifies a pod by its UID, and kubelet by its name.
    pods_by_id = {f"{pod.namespace}/{pod.name}": pod for pod in pods_in_log}
    for pod in pods or ():
        if pod.uid:
            pods_by_id[pod.uid] = pod
        pods_by_id[f"{pod.namespace}/{pod.name}"] = pod
    incidents = []
    for index, event in enumerate(events):
        next_kills = _next_kills(events, index)
        incidents.append(_build_incident(event, next_kills, pods_by_id, node, min_equals_max))

    # First complete the facts about pods and nodes.
    incidents = list(add_listed_limits(incidents))
    incidents = list(add_full_node_signs(incidents))
    if pods is not None:
        incidents = [_mark_unlisted(incident) for incident in incidents]
        incidents = list(add_guaranteed_pods(incidents, pods_by_id.values()))
    if node.capacity_bytes is None:
        incidents = _add_logged_capacity(incidents)
    workloads = Workloads([*pods_in_log, *pods_by_id.values()])
    incidents = [_add_replicas(incident, workloads) for incident in incidents]

    # Then compare the events. These passes can use those facts, but not each other's results.
    incidents = _mark_blamed(incidents)
    incidents = add_peaks(incidents)
    incidents = _mark_repeated(incidents)
    return list(mark_aftermath(incidents))


def _build_incident(
    event: OOMEvent,
    next_kills: tuple[OOMEvent, ...],
    pods_by_id: Mapping[str, Pod],
    node: KnownNode,
    min_equals_max: Mapping[str, Advice | None],
) -> Incident:
    in_pod = find_pod(event.cgroup or event.limited_cgroup or "")
    pod_id = in_pod.uid if in_pod else event.pod
    manifest = pods_by_id.get(pod_id or "")
    container: str | None
    if in_pod and in_pod.child:
        container = _container_of_cgroup(in_pod.child, manifest, node)
        has_container_name = container != short_container_id(in_pod.child)
    else:
        container = _container_in_message(event)
        has_container_name = container is not None
    return Incident(
        event=event,
        cause=classify_trigger(event),
        memory=account_memory(event),
        pod=f"{manifest.namespace}/{manifest.name}" if manifest else pod_id,
        container=container,
        has_container_name=has_container_name,
        node=node,
        manifest=manifest,
        pinned=describe_cpuset(event.cpuset, pods_by_id.values()) if event.cpuset else None,
        min_equals_max=min_equals_max,
        next_kills=next_kills,
    )


def _container_of_cgroup(child_cgroup: str, pod: Pod | None, node: KnownNode) -> str:
    """Return the name of the container that a path below a pod belongs to, or its short ID."""
    # Each restart changes the ID, and a status keeps only the last two, so avoid relying on it.
    if pod and len(pod.containers) == 1:
        return pod.containers[0].name
    return container_name(child_cgroup, pod, node.container_names)


def _container_in_message(event: OOMEvent) -> str | None:
    """Return the container that a status names, or the only one that an eviction names."""
    if event.eviction and len(event.eviction.containers) == 1:
        return event.eviction.containers[0].name
    return event.container


def _next_kills(events: Sequence[OOMEvent], index: int) -> tuple[OOMEvent, ...]:
    """Return the later kills of a shortage. Without a task table, they show what else was big."""
    event = events[index]
    # Without the node's counters, the rows may be only the few that grep has kept.
    has_task_table = event.tasks and event.node_pages
    if has_task_table or classify_trigger(event) is not KillCause.NODE:
        return ()
    following = events[index + 1 : index + 1 + _MAX_NEXT_KILLS]
    return tuple(later for later in following if _is_same_shortage(event, later))


def _is_same_shortage(event: OOMEvent, later: OOMEvent) -> bool:
    if later.node != event.node or classify_trigger(later) is not KillCause.NODE:
        return False
    elapsed = seconds_between(event.when, later.when)
    return elapsed is not None and 0 <= elapsed <= _NEXT_KILL_SECONDS


def _mark_unlisted(incident: Incident) -> Incident:
    if incident.pod and not is_named_by_kubernetes(incident):
        return evolve(incident, is_unlisted=True)
    return incident


def _add_logged_capacity(incidents: list[Incident]) -> list[Incident]:
    """Take the size of each node from the largest total in its node-wide OOM reports."""
    # The kernel logs the total in pages, so it is reliable only if the page size is known.
    node_wide = [item for item in incidents if item.is_node_shortage and item.event.page_size]
    nodes = {}
    for item in sorted(node_wide, key=lambda item: item.memory.total_bytes or 0):
        nodes[item.event.node] = evolve(item.node, capacity_bytes=item.memory.total_bytes)
    # dmesg prints no host name, but the events from the statuses of the same node have one.
    unnamed_node = nodes.get("")
    return [
        evolve(item, node=nodes.get(item.event.node) or unnamed_node or item.node)
        for item in incidents
    ]


def _add_replicas(incident: Incident, workloads: Workloads) -> Incident:
    victim = incident.manifest or incident.event.manifest
    replicas = workloads.replicas_of(victim, incident.pod_name)
    # A replica with 2Gi looks like a fix for a kill at 1Gi, unless the operator lowered the limit
    # to 1Gi after that replica was created. A deleted victim has no spec that shows which came
    # first, so a current pod with the sizes in the event stands in for it.
    if victim is None:
        alike = [pod for pod in replicas.current if _has_recorded_sizes(pod, incident)]
        if alike:
            replicas = workloads.replicas_of(alike[-1])
    return evolve(incident, replicas=replicas)


def _has_recorded_sizes(pod: Pod, incident: Incident) -> bool:
    """Return whether a pod has the requests that an eviction records, or the limit of a kill."""
    event = incident.event
    if event.eviction and event.eviction.containers:
        return all(
            request_bytes_of(pod, item.name) == recorded_bytes(item.request)
            for item in event.eviction.containers
        )
    return incident.is_own_limit and reached_limit(incident).size_in(pod) == event.limit_bytes


def _mark_blamed(incidents: list[Incident]) -> list[Incident]:
    """Mark each kill whose victim's program is blamed for a shortage in the same report.

    This keeps the report from advising both a limit and a higher limit for one daemon.
    """
    # Only the advice for a limit outside the pods reads the mark.
    if not any(item.cause is KillCause.OTHER_LIMIT for item in incidents):
        return incidents
    blamed = {program for item in incidents for program in blamed_programs(item)}
    return [
        evolve(item, is_blamed=not blamed.isdisjoint(victim_program(item))) for item in incidents
    ]


def _mark_repeated(incidents: list[Incident]) -> list[Incident]:
    """Mark Talos' action records of workloads that have several.

    One finding can stand for all of them, so it must not give the size of a single victim.
    """
    counts = Counter(workload_label(item) for item in incidents if item.event.action)
    return [
        evolve(item, is_repeated=counts[workload_label(item)] > 1) if item.event.action else item
        for item in incidents
    ]
