"""Give each event its context."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence

from attrs import evolve

from memqos.cgroup.paths import find_pod
from memqos.manifests.pod import Pod, limits_declared, workload_of
from memqos.reporting.advice import Advice
from memqos.triage.postmortem.causes.accounting import account_memory
from memqos.triage.postmortem.causes.blame import blamed_programs, victim_program
from memqos.triage.postmortem.causes.incident import Incident, KnownNode
from memqos.triage.postmortem.events import KillCause, OOMEvent, classify_trigger
from memqos.triage.postmortem.parsing.log_times import seconds_between
from memqos.triage.postmortem.victim_names import container_name, describe_cpuset, workload_label


_NEXT_KILL_SECONDS = 60
_MAX_NEXT_KILLS = 100  # Keeps the analysis linear in an OOM storm.


def build_incident(
    events: Sequence[OOMEvent],
    index: int,
    pods: Mapping[str, Pod],
    min_equals_max: Mapping[str, Advice | None],
    node: KnownNode,
) -> Incident:
    """Look up the pod, the container and the memory usage of the event at `index`."""
    event = events[index]
    cause = classify_trigger(event)
    in_pod = find_pod(event.cgroup or event.limited_cgroup or "")
    pod = in_pod.uid if in_pod else event.pod
    manifest = pods.get(pod or "")
    container, short_id = event.container, None
    if in_pod and in_pod.child:
        short_id = container_name(in_pod.child, None, {})
        container = container_name(in_pod.child, manifest, node.container_names)
        if manifest and len(manifest.containers) == 1:  # The status has only the last two IDs.
            container = manifest.containers[0].name
    elif event.eviction and len(event.eviction.containers) == 1:
        container = event.eviction.containers[0].name
    needs_context = cause is KillCause.NODE and not event.tasks
    later_events = events[index + 1 : index + 1 + _MAX_NEXT_KILLS] if needs_context else ()
    return Incident(
        event=event,
        cause=cause,
        memory=account_memory(event),
        pod=f"{manifest.namespace}/{manifest.name}" if manifest else pod,
        container=container,
        has_container_name=container != short_id,
        node=node,
        manifest=manifest,
        pinned=event.cpuset and describe_cpuset(event.cpuset, pods.values()),
        min_equals_max=min_equals_max,
        next_kills=tuple(later for later in later_events if _is_same_shortage(event, later)),
    )


def _is_same_shortage(event: OOMEvent, later: OOMEvent) -> bool:
    if later.node != event.node or classify_trigger(later) is not KillCause.NODE:
        return False
    elapsed = seconds_between(event.when, later.when)
    return elapsed is not None and 0 <= elapsed <= _NEXT_KILL_SECONDS


def add_logged_capacity(incidents: list[Incident]) -> list[Incident]:
    """Take the size of each node from its node-wide OOM reports. dmesg prints no host name."""
    nodes = {
        item.event.node: evolve(item.node, capacity_bytes=item.memory.total_bytes)
        for item in sorted(incidents, key=lambda item: item.memory.total_bytes or 0)
        if item.is_node_shortage and item.event.page_size
    }
    return [
        evolve(item, node=nodes.get(item.event.node) or nodes.get("", item.node))
        for item in incidents
    ]


def add_replacements(incidents: list[Incident], pods: Iterable[Pod]) -> list[Incident]:
    """Find the current pods, whose limits can be newer than those of a pod that has ended."""
    manifests = [item.manifest or item.event.manifest for item in incidents]
    active = (pod for pod in (*pods, *manifests) if pod and pod.active)
    # During a rollout, a pod without limits wins, because it may be the newer one.
    current = {workload_of(pod): pod for pod in sorted(active, key=limits_declared, reverse=True)}
    return [
        evolve(item, replacement=current.get(workload_of(pod))) if pod and not pod.active else item
        for item, pod in zip(incidents, manifests)
    ]


def mark_blamed(incidents: list[Incident]) -> list[Incident]:
    """Mark each kill whose victim's program is blamed for a shortage in the same report.

    This keeps the report from advising both a limit and a higher limit for one daemon.
    """
    if not any(item.cause is KillCause.OTHER_LIMIT for item in incidents):
        return incidents
    blamed = {program for item in incidents for program in blamed_programs(item)}
    return [
        evolve(item, is_blamed=not blamed.isdisjoint(victim_program(item))) for item in incidents
    ]


def mark_repeated(incidents: list[Incident]) -> list[Incident]:
    """Mark the Talos records that can share a finding, which must not give one victim's size."""
    counts = Counter(workload_label(item) for item in incidents if item.event.action)
    return [
        evolve(item, is_repeated=counts[workload_label(item)] > 1) if item.event.action else item
        for item in incidents
    ]
