"""Attribute the memory events of a time window to workloads and their containers."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence

from attrs import evolve, frozen

from memqos.cgroup.paths import is_below
from memqos.cgroup.tree import CgroupTree
from memqos.cgroup.values import MAX
from memqos.manifests.pods.owners import STATIC_POD, workload_name
from memqos.manifests.pods.pod import Pod, to_bytes
from memqos.memory_qos.audit.events import (
    CgroupState,
    EventDelta,
    Window,
    event_deltas,
    join_crun_deltas,
    measurement_window,
)
from memqos.memory_qos.audit.gaps import skipped_for_gaps
from memqos.memory_qos.hierarchy import CgroupNames
from memqos.reporting.missing_inputs import MissingInput, SkippedCheck
from memqos.reporting.rules import memory_qos as rules


#: The container name for events that the kernel counted only for the pod as a whole.
POD_LEVEL = "(pod)"
_SHORT_ID_LENGTH = 12
# The files that each check needs from every cgroup.
_NEEDS = {
    "stalls": ("memory.pressure",),
    rules.THROTTLED.code: ("memory.events", "memory.events.local"),
    rules.OOM_KILL.code: ("memory.events", "memory.events.local"),
}


@frozen(kw_only=True)
class ContainerSample:
    """A container's events and usage during a window. Unmeasured values are None.

    Attributes:
        workload: The workload's ``namespace/name``, or the pod's UID if it has no known name.
        container: The container's name, its short ID, or `POD_LEVEL`.
        request_bytes: Its memory request; 0 if it has none.
        limit_bytes: Its memory.max; 0 if it is unlimited.
        throttles: How often it exceeded memory.high.
        limit_hits: How often it reached memory.max.
        oom_kills: How many of its processes the kernel killed.
        stall_percent: The share of the window in which all of its tasks waited for memory.
        usage_bytes: Its usage at the end of the window.
        partial: Whether its counters cover only a part of the window.
    """

    workload: str
    container: str
    request_bytes: int | None = None
    limit_bytes: int | None = None
    throttles: int | None = None
    limit_hits: int | None = None
    oom_kills: int | None = None
    stall_percent: float | None = None
    usage_bytes: int | None = None
    partial: bool = False


@frozen(kw_only=True)
class Measurement:
    """The memory events and usage of a node's containers during a time window.

    Attributes:
        window: The start and end, or None if the capture times are unknown.
        node_stall_percent: The percentage of the window in which at least one task waited for
            memory. The stall time of pods that reached their own memory.high or memory.max is
            subtracted. None if pressure data (PSI) or the window is unavailable.
        containers: One sample per pod and container.
        skipped: The checks that lacked an input.
    """

    window: Window | None
    node_stall_percent: float | None = None
    containers: tuple[ContainerSample, ...] = ()
    skipped: tuple[SkippedCheck, ...] = ()


def measure_workloads(
    before: CgroupTree,
    after: CgroupTree,
    names: CgroupNames,
    pods: Iterable[Pod] = (),
    subtrees: Collection[str] = ("/",),
) -> Measurement:
    """Summarize what happened to each container between two readings of a node's cgroups.

    Source: the kernel's counters; see `measure_events`.

    Args:
        before: The earlier reading of the whole tree.
        after: The later reading.
        names: The result of `name_cgroups` for the paths of both readings.
        pods: The node's pods, for their requests and owners.
        subtrees: Report only the containers in these subtrees.

    Returns:
        One sample per container, and the node's memory pressure.

    Raises:
        InputError: A cgroup file is malformed, or the readings are in the wrong order.
    """
    deltas = join_crun_deltas(event_deltas(before, after))
    window = measurement_window(before, after)
    manifests = {pod.uid: pod for pod in pods}
    pod_paths, container_paths = _group_by_pod(deltas, names)
    samples = []
    for uid, pod_path in pod_paths.items():
        manifest = manifests.get(uid)
        # A static pod's owner is its own full name, such as etcd-worker-1, which would never match
        # on another node. Without an owner, `workload_name` removes a suffix such as "-1".
        owner = manifest.owner if manifest and manifest.owner_kind != STATIC_POD else None
        workload = workload_name(names.pods[uid], owner) if uid in names.pods else uid
        paths = _current_containers(container_paths[uid], deltas, names, manifest)
        containers = {name: deltas[path] for name, path in paths.items()}
        samples += [
            evolve(sample, request_bytes=_request(manifest, sample.container))
            for sample in _pod_samples(workload, deltas[pod_path], containers, after.local_events)
            if is_below(paths.get(sample.container, pod_path), subtrees)
        ]
    pod_deltas = [deltas[path] for path in pod_paths.values()]
    skipped = [
        *skipped_for_gaps(_NEEDS, before, after),
        *_skipped_checks(window, deltas.values(), pod_deltas, names),
    ]
    return Measurement(
        window=window,
        node_stall_percent=_node_stall_percent(deltas.get("/"), pod_deltas, window),
        containers=tuple(samples),
        skipped=tuple(dict.fromkeys(skipped)),
    )


def _group_by_pod(
    paths: Iterable[str], names: CgroupNames
) -> tuple[dict[str, str], dict[str, list[str]]]:
    """Return the path of each pod, and the paths of its containers, both by the pod's UID."""
    pod_paths: dict[str, str] = {}
    container_paths: dict[str, list[str]] = defaultdict(list)
    for path in paths:
        identity = names.identities[path]
        if identity.role and identity.uid and identity.container_id:
            container_paths[identity.uid].append(path)
        elif identity.role and identity.uid:
            pod_paths[identity.uid] = path
    return pod_paths, container_paths


def _skipped_checks(
    window: Window | None,
    deltas: Iterable[EventDelta],
    pod_deltas: Sequence[EventDelta],
    names: CgroupNames,
) -> Iterator[SkippedCheck]:
    if window is None:
        yield SkippedCheck("stall-percentage", MissingInput.CAPTURE_TIME)
    if not any(delta.pressure for delta in deltas):
        yield SkippedCheck("stalls", MissingInput.PRESSURE)
    if any(item.events is None and item.state != CgroupState.REMOVED for item in pod_deltas):
        yield SkippedCheck(rules.THROTTLED.code, MissingInput.CGROUP_FILES)
        yield SkippedCheck(rules.OOM_KILL.code, MissingInput.CGROUP_FILES)
    if pod_deltas and not names.pods:
        yield SkippedCheck("pod-names", MissingInput.PODS)


def _current_containers(
    paths: Sequence[str],
    deltas: Mapping[str, EventDelta],
    names: CgroupNames,
    manifest: Pod | None,
) -> dict[str, str]:
    """Map each container name to its latest cgroup. The unnamed sandbox is omitted."""
    ended = {identifier: name for name, identifier in manifest.ended_ids} if manifest else {}
    named, unnamed = {}, {}
    # A restarted container has two cgroups. The removed one sorts first, so the live one wins.
    for path in sorted(paths, key=lambda path: deltas[path].state is not CgroupState.REMOVED):
        identifier = names.identities[path].container_id or ""
        if name := names.containers.get(identifier) or ended.get(identifier):
            named[name] = path
        else:
            unnamed[identifier[:_SHORT_ID_LENGTH]] = path
    # If no name is known, the sandbox cannot be told from the containers, so keep them all.
    return named or unnamed


def _pod_samples(
    workload: str, pod: EventDelta, containers: Mapping[str, EventDelta], local_events: bool
) -> Iterator[ContainerSample]:
    """Yield a sample of memory events and usage for each container in a pod.

    Some events appear only in the pod's counters. If the pod has one container, they are added to
    that container's sample. Otherwise, they get a separate pod-level sample.

    Such events have two causes. The counters of an OOM-killed container vanish with its cgroup.
    Also, a pod with one container usually reaches the pod's limit before the container's.

    `local_events` means that the tree is mounted with memory_localevents. A pod's counters then
    exclude its containers, so there is nothing to subtract, and a removed container's are lost.
    """
    remainder = {}
    for event, count in (pod.events or {}).items():
        container_total = sum((delta.events or {}).get(event, 0) for delta in containers.values())
        remainder[event] = count if local_events else max(count - container_total, 0)
    is_pod_partial = pod.state is not CgroupState.SAME
    if len(containers) == 1:
        ((name, delta),) = containers.items()
        own = delta.events or {}
        events = {key: own.get(key, 0) + remainder.get(key, 0) for key in {*own, *remainder}}
        sample = _sample(workload, name, delta, events)
        if delta.state is not CgroupState.SAME and not local_events:
            # The container started or ended in the window, but its pod's counters kept running.
            sample = evolve(sample, stall_percent=pod.stall_percent, partial=is_pod_partial)
        yield sample
        return
    for name, delta in containers.items():
        yield _sample(workload, name, delta, delta.events or {})
    # This sample has only the leftover events, but a pod's stall time includes its containers'.
    yield evolve(_sample(workload, POD_LEVEL, pod, remainder), stall_percent=None)


def _sample(
    workload: str, container: str, delta: EventDelta, events: Mapping[str, int]
) -> ContainerSample:
    return ContainerSample(
        workload=workload,
        container=container,
        limit_bytes=0 if delta.limit == MAX else delta.limit,
        throttles=events.get("high"),
        limit_hits=events.get("max"),
        oom_kills=events.get("oom_kill"),
        stall_percent=delta.stall_percent,
        usage_bytes=delta.usage,
        partial=delta.state is not CgroupState.SAME,
    )


def _request(pod: Pod | None, name: str) -> int | None:
    containers = pod.containers if pod else ()
    return next((to_bytes(item.requests.memory) for item in containers if item.name == name), None)


def _node_stall_percent(
    root: EventDelta | None, pods: Iterable[EventDelta], window: Window | None
) -> float | None:
    """Estimate node-level memory pressure, excluding stalls from throttling and limits.

    The root cgroup's PSI includes those stalls. Without this correction, enabling throttling would
    look like a change in node load.
    """
    if window is None or root is None or root.stall_some_us is None:
        return None
    self_inflicted_us = sum(
        pod.stall_some_us or 0
        for pod in pods
        if pod.events and (pod.events.get("high") or pod.events.get("max"))
    )
    return window.percent(max(root.stall_some_us - self_inflicted_us, 0))
