"""Calculate kubelet's two eviction signals for memory from a node's cgroups.

kubelet evicts pods when a signal falls below its threshold. ``memory.available`` covers the whole
node, and ``allocatableMemory.available`` covers kubepods, the cgroup of all pods. Each is a
capacity minus a *working set*, which is the usage without the inactive page cache.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from memqos.cgroup.tree import CgroupFiles, CgroupTree
from memqos.cgroup.values import MAX, parse_flat, parse_size
from memqos.formats.meminfo import meminfo_bytes
from memqos.kubelet.config import ALLOCATABLE_AVAILABLE, MEMORY_AVAILABLE
from memqos.kubelet.thresholds import eviction_threshold_bytes
from memqos.memory_qos.audit.audited import AuditedNode
from memqos.memory_qos.model import KUBEPODS


class Signal(NamedTuple):
    """An eviction signal and its thresholds, in bytes."""

    name: str
    available: int
    capacity: int
    threshold: int | None  # the higher of hard and soft; 0 if there is neither, None if unknown
    hard_threshold: int  # 0 if there is none, or if it is unknown

    @property
    def headroom(self) -> int:
        """How far the signal is above its threshold. Negative if it is below."""
        return self.available - (self.threshold or 0)

    @property
    def is_below_hard(self) -> bool:
        """Whether kubelet evicts pods without a grace period."""
        return self.available < self.hard_threshold

    @property
    def never_evicts(self) -> bool:
        """Whether kubelet is known to have no threshold for the signal."""
        return self.threshold == 0


def node_signal(node: AuditedNode) -> Signal | None:
    """Calculate ``memory.available``, or return None if the capacity or the usage is unknown."""
    capacity, used = node.plan.node.capacity_bytes, _node_working_set(node.tree)
    if capacity is None or used is None:
        return None
    if counts_hugepages_as_used(node):
        used += node.plan.node.hugepage_bytes or 0
    threshold, hard = node_thresholds(node)
    return Signal(
        name=MEMORY_AVAILABLE,
        available=max(0, capacity - used),
        capacity=capacity,
        threshold=threshold,
        hard_threshold=hard,
    )


def node_thresholds(node: AuditedNode) -> tuple[int | None, int]:
    """Return `Signal.threshold` and `Signal.hard_threshold` for ``memory.available``."""
    kubelet, capacity = node.plan.config.kubelet, node.plan.node.capacity_bytes
    if not node.has_full_config or capacity is None:
        return None, 0
    hard = eviction_threshold_bytes(kubelet.memory_available, capacity)
    soft = eviction_threshold_bytes(kubelet.eviction_soft.get(MEMORY_AVAILABLE), capacity)
    return max(hard, soft), hard


def _node_working_set(tree: CgroupTree) -> int | None:
    # The root cgroup has no memory.current, so its usage comes from memory.stat.
    if tree.cgroups and tree.cgroups[0].path == "/" and not tree.is_subtree:
        stat = tree.cgroups[0].value("memory.stat", parse_flat) or {}
        if stat.keys() >= {"anon", "file", "inactive_file"}:
            return stat["anon"] + stat["file"] - stat["inactive_file"]

    # Before Linux 5.8, it has no memory.stat either.
    fields = ("AnonPages", "Cached", "Buffers", "SwapCached")
    used = _sum_if_known([meminfo_bytes(tree.meminfo, name) for name in fields])
    inactive = meminfo_bytes(tree.meminfo, "Inactive(file)")
    return None if used is None or inactive is None else used - inactive


def counts_hugepages_as_used(node: AuditedNode) -> bool:
    """Return whether kubelet subtracts the hugepage pool from ``memory.available``."""
    return "HugepageAwareEviction" in node.plan.config.gates.on


def allocatable_signal(node: AuditedNode) -> Signal | None:
    """Calculate ``allocatableMemory.available``, if kubelet evicts on it.

    Source: ``addAllocatableThresholds`` and ``makeSignalObservations`` in kubelet's eviction
    manager. kubelet copies the hard threshold of ``memory.available``, and a percentage then
    refers to the limit of kubepods.
    """
    kubelet, kubepods = node.plan.config.kubelet, active_kubepods(node)
    is_enforced = node.has_full_config and "pods" in kubelet.enforce_node_allocatable
    if not is_enforced or kubepods is None:
        return None
    limit, used = kubepods.value("memory.max", parse_size), working_set_bytes(kubepods)
    if limit is None or limit >= MAX or used is None:
        return None
    hard = eviction_threshold_bytes(kubelet.memory_available, limit)
    if not hard:
        return None
    return Signal(
        name=ALLOCATABLE_AVAILABLE,
        available=max(0, limit - used),
        capacity=limit,
        threshold=hard,
        hard_threshold=hard,
    )


def allocatable_bytes(node: AuditedNode) -> int | None:
    """Return the lowest known bound on the memory of all pods, or None if there is none."""
    kubepods = active_kubepods(node)
    bounds = (
        node.plan.node.capacity_bytes,
        node.plan.allocatable.status if node.has_full_config else None,
        kubepods.value("memory.max", parse_size) if kubepods else None,
    )
    return min((size for size in bounds if size and size < MAX), default=None)


def _kubepods_cgroups(node: AuditedNode) -> list[CgroupFiles]:
    paths = {item.path for item in node.cgroups if item.role == KUBEPODS}
    return [item for item in node.tree.cgroups if item.path in paths]


def active_kubepods(node: AuditedNode) -> CgroupFiles | None:
    """Return the largest kubepods. A change of the cgroup driver leaves the old one behind."""
    return max(
        _kubepods_cgroups(node), key=lambda item: working_set_bytes(item) or 0, default=None
    )


def pods_working_set(node: AuditedNode) -> int | None:
    """Return the working set of all pods together, or None if it is unknown."""
    sizes = [working_set_bytes(cgroup) for cgroup in _kubepods_cgroups(node)]
    return _sum_if_known(sizes) if sizes else None


def working_set_bytes(cgroup: CgroupFiles) -> int | None:
    """Return a cgroup's usage without its inactive page cache, or None if either is unknown."""
    usage = cgroup.value("memory.current", parse_size)
    inactive = (cgroup.value("memory.stat", parse_flat) or {}).get("inactive_file")
    return None if usage is None or inactive is None else max(0, usage - inactive)


def active_cache_bytes(cgroup: CgroupFiles) -> int | None:
    """Return the page cache that is part of a cgroup's working set, or None if it is unknown."""
    return (cgroup.value("memory.stat", parse_flat) or {}).get("active_file")


def _sum_if_known(sizes: Sequence[int | None]) -> int | None:
    known = [size for size in sizes if size is not None]
    return sum(known) if len(known) == len(sizes) else None
