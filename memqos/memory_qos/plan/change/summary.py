"""Summarize what a new kubelet configuration or version does to the containers of a plan.

`Plan.changes` has an entry for each file of each cgroup, which is too much to read. The summary
counts them, and ranks the containers that are most affected. A *role* identifies a cgroup within a
plan. A *target* is a chart, a kustomization, or all plain manifests.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Hashable, Iterable, Iterator

from memqos.base._util import parse_int
from memqos.base.subjects import Subject
from memqos.manifests.documents.wrong_keys import SIDES
from memqos.manifests.manifest_set import ManifestSet
from memqos.manifests.pods.amounts import ResourcesBlock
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
)
from memqos.memory_qos.plan.node.throttled import memory_consumers


#: The length of each list of containers in a summary.
SUMMARY_ROWS = 5


def summarize_change(plan: Plan) -> ChangeSummary | None:
    """Count `Plan.changes` by their cause. Return None if nothing was compared."""
    if plan.changes is None or plan.behavior is None:
        return None
    # `when` is the event that applies a new setting, so it is None if the setting stays the same.
    has_new_throttling = plan.behavior.throttling.when is not None
    has_new_protection = plan.behavior.protection.when is not None

    throttling, protection, others = [], [], []
    for change in plan.changes:
        is_for_daemons = change.role in (SYSTEM_RESERVED, KUBE_RESERVED)
        protects_pods = change.file in ("memory.min", "memory.low") and not is_for_daemons
        if has_new_throttling and change.file == "memory.high":
            throttling.append(change)
            if change.kind == "pod":
                # Restarting a container does not update its pod's own memory.high. That changes
                # later than the rest, so it is also listed separately.
                others.append(change)
        elif has_new_protection and protects_pods:
            protection.append(change)
        else:
            others.append(change)

    return ChangeSummary(
        containers=sum(1 for cgroup in plan.cgroups if cgroup.container),
        affected_containers=_count_affected_containers(plan, plan.changes),
        throttling_containers=_count_affected_containers(plan, throttling),
        protection_containers=_count_affected_containers(plan, protection),
        other_changes=tuple(_group_by_kind(others)),
        least_room=tuple(by_least_room(plan)[:SUMMARY_ROWS]),
        largest_min=tuple(by_largest_min(plan)[:SUMMARY_ROWS]),
    )


def _count_affected_containers(plan: Plan, changes: Iterable[PlanChange]) -> int:
    """Count the containers whose own cgroup changes, or that of their pod-level requests."""
    changed_roles = {change.role for change in changes}
    changed_pods = {pod for pod in _pods_with_own_requests(plan) if pod_role(pod) in changed_roles}
    containers = (cgroup for cgroup in plan.cgroups if cgroup.container)
    return sum(cgroup.role in changed_roles or cgroup.pod in changed_pods for cgroup in containers)


def _pods_with_own_requests(plan: Plan) -> set[str]:
    """Return the pods with pod-level requests. Other pods only add up their containers' values."""
    return {pod.path for pod in plan.pods if pod.requests is not None}


def _group_by_kind(changes: Iterable[PlanChange]) -> Iterator[OtherChange]:
    """Count the cgroups of each kind, such as pods, in which a file changes at the same event."""
    # Each target repeats the node-level cgroups, so a set counts them once.
    roles_by_group = defaultdict(set)
    for change in changes:
        roles_by_group[change.kind, change.file, change.when].add(change.role)
    for (kind, file, when), roles in roles_by_group.items():
        yield OtherChange(kind, file, when, count=len(roles))


def by_least_room(plan: Plan) -> list[ContainerRoom]:
    """Return the containers with a new memory.high, those closest to their request first."""
    high_by_role = {change.role: size for change, size in _new_sizes(plan, "memory.high")}
    if not high_by_role:
        return []
    rows: dict[Hashable, ContainerRoom] = {}
    for pod, cgroup, request, *_ in memory_consumers(plan):
        if high := high_by_role.get(cgroup.role):
            limit = parse_int(cgroup.files.get("memory.max", "0")) or None
            row = ContainerRoom(pod.path, cgroup.container, request, high, limit)
            rows.setdefault((_shared_name(pod.path), cgroup.container, request, high), row)
    return sorted(rows.values(), key=lambda row: row.room_bytes)


def by_largest_min(plan: Plan) -> list[ContainerMin]:
    """Return the containers and the pod-level requests with a new memory.min, largest first."""
    pods_with_own_requests = _pods_with_own_requests(plan)
    rows: dict[Hashable, ContainerMin] = {}
    for change, size in _new_sizes(plan, "memory.min"):
        pod, container = change.pod, change.container
        if pod is None:  # This is a node-level cgroup.
            continue
        if container is not None or pod in pods_with_own_requests:
            row = ContainerMin(pod, container, size)
            rows.setdefault((_shared_name(pod), container, size), row)
    return sorted(rows.values(), key=lambda row: row.min_bytes, reverse=True)


def _new_sizes(plan: Plan, file: str) -> Iterator[tuple[PlanChange, int]]:
    """Yield each change that sets a cgroup file to a positive size, with that size in bytes."""
    for change in plan.changes or ():
        value = change.after or ""
        if change.file == file and value.isdecimal() and value != "0":
            yield change, parse_int(value)


def _shared_name(pod: str) -> str:
    """Drop the replica number and the target from a path like ``Deployment/shop/web#2@prod``.

    Equal copies of a workload then share one row, and do not crowd other workloads out of a list.
    """
    return Subject.parse(pod)._replace(replica=None).object_path


def overlays_of(plan: Plan, row: ContainerRoom | ContainerMin) -> list[str]:
    """Name the overlays in which a workload has a row's value, or none if it does in all of them.

    An *overlay* is one of several targets or files that define the workload, such as prod and dev.
    """
    file = "memory.high" if isinstance(row, ContainerRoom) else "memory.min"
    workload = Subject.parse(row.pod).object_path
    overlay_by_pod = {
        pod.path: pod.definition
        for pod in plan.pods
        if pod.definition and Subject.parse(pod.path).object_path == workload
    }
    value_by_pod = {
        cgroup.pod: cgroup.files.get(file)
        for cgroup in plan.cgroups
        if cgroup.pod in overlay_by_pod and cgroup.container == row.container
    }
    row_value = value_by_pod.get(row.pod)
    matching = [name for pod, name in overlay_by_pod.items() if value_by_pod.get(pod) == row_value]
    return matching if len(matching) < len(overlay_by_pod) else []


def count_unplanned_amounts(plan: Plan, targets: Collection[ManifestSet]) -> int:
    """Count the ``resources`` blocks that the summary omits, because no pod of the plan has them.

    `Plan.mapping_count` counts the blocks outside of pods, as in Helm values and custom resources.
    Those that a chart has copied from its values into a pod are covered after all.
    """
    values_by_file = defaultdict(list)
    for block in plan.amounts:
        is_in_object = block.owner is not None or block.is_workload or block.is_limit_range
        if not is_in_object and not block.is_rendered:
            values_by_file[block.source].append(block)

    copied_blocks: set[ResourcesBlock] = set()
    for target in targets:
        if values := [block for file in target.source_files for block in values_by_file[file]]:
            copied_blocks.update(_copied_into_pods(values, target))
    return plan.mapping_count - len(copied_blocks)


def _copied_into_pods(
    values: Iterable[ResourcesBlock], target: ManifestSet
) -> Iterator[ResourcesBlock]:
    """Yield the blocks of Helm values whose memory settings appear in one of a target's pods."""
    workloads = target.definitions.values()
    in_pods = {_memory_settings(block) for workload in workloads for block in workload.amounts}
    for block in values:
        settings = _memory_settings(block)
        # A subset is enough, because one file can set the request and another the limit.
        if any(settings.issubset(rendered) for rendered in in_pods):
            yield block


def _memory_settings(block: ResourcesBlock) -> frozenset[tuple[str, str]]:
    """Return a block's memory request and limit, as pairs such as ``("limits", "1Gi")``."""
    quantities = {side: block.amounts.get((side, "memory")) for side in SIDES}
    return frozenset((side, quantity.text) for side, quantity in quantities.items() if quantity)
