"""Summarize what a change of configuration does to the containers of all targets."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Iterator

from memqos.base._util import parse_int
from memqos.manifests.amounts import SIDES, ResourcesBlock
from memqos.manifests.manifest_set import ManifestSet
from memqos.memory_qos.model import (
    KUBE_RESERVED,
    SYSTEM_RESERVED,
    ChangeSummary,
    ContainerMin,
    ContainerRoom,
    OtherChange,
    Plan,
    PlanChange,
    pod_role,
    role_kind,
)
from memqos.memory_qos.plan.usage_checks import throttling_targets
from memqos.reporting.findings import object_path


#: The length of each list of containers in a summary.
SUMMARY_ROWS = 5


def summarize_change(plan: Plan) -> ChangeSummary | None:
    """Count `Plan.changes`. Return None if nothing was compared."""
    if plan.changes is None or plan.behavior is None:
        return None
    throttling, protection, others = [], [], []
    for change in plan.changes:
        is_reserved = change.role in (SYSTEM_RESERVED, KUBE_RESERVED)
        is_protection = change.file in ("memory.min", "memory.low") and not is_reserved
        if change.file == "memory.high" and plan.behavior.throttling.when:
            throttling.append(change)
            if change.kind == "pod":  # A container restart keeps its pod's value.
                others.append(change)
        elif is_protection and plan.behavior.protection.when:
            protection.append(change)
        else:
            others.append(change)
    containers = [cgroup for cgroup in plan.cgroups if cgroup.container]
    # The values of other pods are only the sums of their containers' values.
    pod_level = {pod.path: pod_role(pod.path) for pod in plan.pods if pod.requests is not None}

    def count(changes: Iterable[PlanChange]) -> int:
        roles = {change.role for change in changes}
        return sum(
            item.role in roles or pod_level.get(item.pod or "") in roles for item in containers
        )

    return ChangeSummary(
        containers=len(containers),
        affected_containers=count(plan.changes),
        throttling_containers=count(throttling),
        protection_containers=count(protection),
        other_changes=tuple(_other_changes(others)),
        least_room=tuple(by_least_room(plan)[:SUMMARY_ROWS]),
        largest_min=tuple(by_largest_min(plan)[:SUMMARY_ROWS]),
    )


def _other_changes(changes: Iterable[PlanChange]) -> Iterator[OtherChange]:
    # Each target repeats the node-level cgroups.
    distinct = dict.fromkeys((change.role, change.file, change.when) for change in changes)
    counts = Counter((role_kind(role), file, when) for role, file, when in distinct)
    return (OtherChange(*key, count) for key, count in counts.items())


def by_least_room(plan: Plan) -> list[ContainerRoom]:
    """Return the containers with a new memory.high, closest to their request first."""
    highs = {
        change.role: parse_int(change.after)
        for change in plan.changes or ()
        if change.file == "memory.high" and change.after and change.after.isdecimal()
    }
    rows: dict[object, ContainerRoom] = {}
    for pod, cgroup, request, *_ in throttling_targets(plan) if highs else ():
        if high := highs.get(cgroup.role):
            limit = parse_int(cgroup.files.get("memory.max", "0")) or None
            key = (_workload(pod.path), cgroup.container, request, high)
            rows.setdefault(key, ContainerRoom(pod.path, cgroup.container, request, high, limit))
    return sorted(rows.values(), key=lambda row: row.room_bytes)


def by_largest_min(plan: Plan) -> list[ContainerMin]:
    """Return the containers with a new memory.min, largest first."""
    pod_level = {pod.path for pod in plan.pods if pod.requests is not None}
    rows: dict[object, ContainerMin] = {}
    for change in plan.changes or ():
        if change.file != "memory.min" or change.after is None or change.after == "0":
            continue
        pod, container = change.pod, change.container
        if pod is None or (container is None and pod not in pod_level):
            continue
        size = parse_int(change.after)
        rows.setdefault((_workload(pod), container, size), ContainerMin(pod, container, size))
    return sorted(rows.values(), key=lambda row: row.min_bytes, reverse=True)


def overlays_of(plan: Plan, row: ContainerRoom | ContainerMin) -> list[str]:
    """Return each `Pod.definition` of a workload that a row holds for, unless it holds for all."""
    file = "memory.high" if isinstance(row, ContainerRoom) else "memory.min"
    workload = object_path(row.pod)
    overlays = {
        pod.path: pod.definition
        for pod in plan.pods
        if pod.definition and object_path(pod.path) == workload
    }
    values = {
        cgroup.pod: cgroup.files.get(file)
        for cgroup in plan.cgroups
        if cgroup.pod in overlays and cgroup.container == row.container
    }
    equal = [name for path, name in overlays.items() if values.get(path) == values.get(row.pod)]
    return equal if len(equal) < len(overlays) else []


def _workload(pod: str) -> str:
    """Return the name that replicas and overlays share, so that they do not crowd out others."""
    return object_path(pod).partition("#")[0]


def count_unplanned_amounts(plan: Plan, targets: Collection[ManifestSet]) -> int:
    """Count the mappings of `Plan.mapping_count`, except values that a chart put into a pod."""
    values = defaultdict(list)
    for item in plan.amounts:
        if not (item.owner or item.is_rendered or item.is_workload or item.is_limit_range):
            values[item.source].append(item)
    planned = set()
    for target in targets:
        if stated := [item for file in target.source_files for item in values[file]]:
            workloads = target.definitions.values()
            in_pods = {_memory(item) for workload in workloads for item in workload.amounts}
            planned |= {item for item in stated if any(_memory(item) <= each for each in in_pods)}
    return plan.mapping_count - len(planned)


def _memory(stated: ResourcesBlock) -> frozenset[tuple[str, str]]:
    """Return the memory request and limit that a block states, as (side, text) pairs."""
    amounts = ((side, stated.amounts.get((side, "memory"))) for side in SIDES)
    return frozenset((side, amount.text) for side, amount in amounts if amount)
