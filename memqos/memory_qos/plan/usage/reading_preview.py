"""Show what only a reading can: each pod's present usage, and how much of it is protected."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final

from memqos.base.qos import QOSClass
from memqos.memory_qos.model import ContainerUsage, Plan, UsagePreview
from memqos.memory_qos.plan.usage.measured import Measured
from memqos.memory_qos.plan.usage.readings import NodeUsage
from memqos.memory_qos.protection import CgroupMemory, protect
from memqos.memory_qos.usage_table import UsageSource, UsageTable


_CLASS_PATHS: Final = {
    QOSClass.GUARANTEED: "/kubepods",
    QOSClass.BURSTABLE: "/kubepods/burstable",
    QOSClass.BEST_EFFORT: "/kubepods/besteffort",
}


def preview_readings(
    plan: Plan, current: Plan, usage: NodeUsage, items: Iterable[Measured], table: UsageTable
) -> UsagePreview | None:
    """List the containers that have a reading, or return None if none has."""
    containers = [
        ContainerUsage(
            pod=consumer.pod.path,
            container=consumer.cgroup.container,
            usage_bytes=sample.usage.total_bytes,
            anon_bytes=sample.usage.anon_bytes,
            request_bytes=consumer.request,
            high_bytes=consumer.high,
            limit_bytes=consumer.limit,
        )
        for consumer, samples, *_ in items
        for sample in samples
        if sample.source is UsageSource.READING
    ]
    if not containers:
        return None
    never_reclaimed, spread = _never_reclaimed(plan, usage)
    return UsagePreview(
        containers=tuple(sorted(containers, key=_closeness_to_high, reverse=True)),
        suggested_factor=table.suggested_factor,
        never_reclaimed_before=_never_reclaimed(current, usage)[0] if current.has_values else None,
        never_reclaimed_after=never_reclaimed,
        spread_bytes=spread,
    )


def _closeness_to_high(item: ContainerUsage) -> tuple[float, int]:
    return item.anon_bytes / item.high_bytes if item.high_bytes else -1, item.usage_bytes


def _never_reclaimed(plan: Plan, usage: NodeUsage) -> tuple[int, int]:
    """Return the bytes in use that memory.min protects under node pressure.

    Also return the part that Burstable and BestEffort pods get beyond their own memory.min.
    """
    # A custom cgroupRoot puts kubepods below a cgroup whose memory.min kubelet does not set. It is
    # assumed to be 0, and no cgroup gets more protection than its parent.
    if not plan.config.protects or plan.config.kubelet.cgroup_root.rstrip("/"):
        return 0, 0
    total = spread = 0
    cgroups = list(_protected_cgroups(plan, usage))
    for item in protect(cgroups, recursive=usage.recursive, page_size=plan.node.page_size):
        if item.cgroup.path not in _CLASS_PATHS.values():
            protected = min(item.cgroup.usage or 0, item.effective_min or 0)
            total += protected
            if item.cgroup.path.count("/") > 2:  # below a QoS class cgroup
                spread += max(0, protected - item.cgroup.min)
    return total, spread


def _protected_cgroups(plan: Plan, usage: NodeUsage) -> Iterator[CgroupMemory]:
    """Yield kubepods, the QoS classes and the pods, at made-up paths that keep their nesting."""
    uids = {pod.path: pod.uid or "" for pod in plan.pods}
    for number, cgroup in enumerate(plan.cgroups):
        if cgroup.child_qos is not None:
            path, used = _CLASS_PATHS[cgroup.child_qos], 0  # protect() adds up the children.
        elif cgroup.pod and cgroup.qos and cgroup.container is None:
            reading = usage.readings.get((uids[cgroup.pod], None))
            path, used = (
                f"{_CLASS_PATHS[cgroup.qos]}/{number}",
                reading.total_bytes if reading else 0,
            )
        else:
            continue
        yield CgroupMemory(path, used, cgroup.size("memory.min"), 0)
