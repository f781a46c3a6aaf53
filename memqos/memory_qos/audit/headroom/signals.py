"""Calculate kubelet's eviction signals."""

from __future__ import annotations

from typing import NamedTuple

from memqos.cgroup.tree import CgroupFiles, CgroupTree
from memqos.cgroup.values import MAX, parse_flat, parse_size
from memqos.formats.meminfo import meminfo_bytes
from memqos.kubelet.config import ALLOCATABLE_AVAILABLE, eviction_threshold_bytes
from memqos.memory_qos.audit.audited import AuditedNode
from memqos.memory_qos.model import KUBEPODS


_LISTED = 3
_MIB = 1 << 20
# A part of the memory explains a difference from this share on.
_EXPLAINS_PERCENT = 10


class _Signal(NamedTuple):
    """One of kubelet's two eviction signals for memory, in bytes.

    `threshold` is the higher of the hard and soft thresholds: 0 without one, and None if unknown.
    """

    name: str
    available: int
    capacity: int
    threshold: int | None = None
    hard_threshold: int = 0

    @property
    def headroom(self) -> int:
        return self.available - (self.threshold or 0)

    @property
    def is_below_hard(self) -> bool:
        return self.available < self.hard_threshold


def _available(node: AuditedNode) -> int | None:
    """Calculate ``memory.available``: the capacity minus the root cgroup's working set."""
    facts, working_set = node.plan.node, _node_working_set(node.tree)
    if facts.capacity_bytes is None or working_set is None:
        return None
    if _counts_hugepages(node):
        working_set += facts.hugepage_bytes or 0
    return max(0, facts.capacity_bytes - working_set)


def _node_working_set(tree: CgroupTree) -> int | None:
    # The root cgroup has no memory.current, and before Linux 5.8 no memory.stat either.
    root = next((item for item in tree.cgroups[:1] if item.path == "/"), None)
    stat = root.value("memory.stat", parse_flat) if root and not tree.is_subtree else None
    if stat and stat.keys() >= {"anon", "file", "inactive_file"}:
        return stat["anon"] + stat["file"] - stat["inactive_file"]
    fields = ("AnonPages", "Cached", "Buffers", "SwapCached")
    used = [meminfo_bytes(tree.meminfo, name) for name in fields]
    inactive = meminfo_bytes(tree.meminfo, "Inactive(file)")
    return None if inactive is None or None in used else sum(filter(None, used)) - inactive


def _counts_hugepages(node: AuditedNode) -> bool:
    return "HugepageAwareEviction" in node.plan.config.gates.on


def _allocatable_signal(node: AuditedNode) -> _Signal | None:
    """Calculate ``allocatableMemory.available``, if kubelet evicts on it.

    Source: ``addAllocatableThresholds`` and ``makeSignalObservations`` in kubelet's eviction
    manager. A percentage refers to the limit of kubepods.
    """
    kubelet, kubepods = node.plan.config.kubelet, _active_kubepods(node)
    is_enforced = _has_full_config(node) and "pods" in kubelet.enforce_node_allocatable
    if not is_enforced or kubepods is None:
        return None
    limit, working_set = kubepods.value("memory.max", parse_size), _working_set(kubepods)
    if limit is None or limit >= MAX or working_set is None:
        return None
    hard = eviction_threshold_bytes(kubelet.memory_available, limit)
    if not hard:
        return None
    return _Signal(ALLOCATABLE_AVAILABLE, max(0, limit - working_set), limit, hard, hard)


def allocatable_bytes(node: AuditedNode) -> int | None:
    """Return the lowest known bound on the memory of all pods, or None if there is none."""
    kubepods = _active_kubepods(node)
    bounds = (
        node.plan.node.capacity_bytes,
        node.plan.allocatable.status if _has_full_config(node) else None,
        kubepods.value("memory.max", parse_size) if kubepods else None,
    )
    return min((size for size in bounds if size and size < MAX), default=None)


def _has_full_config(node: AuditedNode) -> bool:
    return node.has_config and not node.plan.config.kubelet.source.is_partial


def _kubepods(node: AuditedNode) -> list[CgroupFiles]:
    paths = {item.path for item in node.cgroups if item.role == KUBEPODS}
    return [item for item in node.tree.cgroups if item.path in paths]


def _active_kubepods(node: AuditedNode) -> CgroupFiles | None:
    """Return the largest kubepods. A change of the cgroup driver leaves the old one behind."""
    return max(_kubepods(node), key=lambda item: _working_set(item) or 0, default=None)


def _working_set(cgroup: CgroupFiles) -> int | None:
    usage = cgroup.value("memory.current", parse_size)
    inactive = (cgroup.value("memory.stat", parse_flat) or {}).get("inactive_file")
    return None if usage is None or inactive is None else max(0, usage - inactive)


def _active_file(cgroup: CgroupFiles) -> int | None:
    return (cgroup.value("memory.stat", parse_flat) or {}).get("active_file")
