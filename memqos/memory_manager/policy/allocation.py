"""Summarize a checkpoint's assignments and the free memory of each NUMA node."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from attrs import frozen

from memqos.memory_manager.policy.assignments import assignments
from memqos.memory_manager.state import CheckpointContent, NUMANodeState
from memqos.reporting.serialize import pick, plain


@frozen(kw_only=True)
class Holding:
    """An assignment of memory or hugepages to a container.

    Attributes:
        pod_uid: The pod's UID.
        pod: Its ``namespace/name``, None if unknown.
        container: The container's name, None for a pod-level assignment.
        resource: ``memory`` or ``hugepages-SIZE``.
        size_bytes: The amount, across all of `numa_nodes`.
        numa_nodes: The NUMA nodes that it is pinned to.
    """

    pod_uid: str
    pod: str | None
    container: str | None
    resource: str
    size_bytes: int
    numa_nodes: tuple[int, ...]

    def to_dict(self) -> dict[str, Any]:
        """Convert the holding to JSON."""
        return {"uid": self.pod_uid, **pick(self, "pod container resource size_bytes numa_nodes")}


@frozen(kw_only=True)
class NUMAUsage:
    """The Memory Manager's accounting of one NUMA node.

    Attributes:
        id: The NUMA node.
        group: The NUMA nodes that its assignments span; empty if it has no assignment.
        allocatable_bytes: The capacity for Guaranteed pods, by resource.
        free_bytes: The unassigned capacity, by resource.
    """

    id: int
    group: tuple[int, ...]
    allocatable_bytes: Mapping[str, int]
    free_bytes: Mapping[str, int]


@frozen
class Allocation:
    """The Memory Manager's assignments and free memory. Empty without the Static policy.

    Attributes:
        nodes: The allocatable and free memory of each NUMA node.
        holdings: The assignments, one per container and resource.
    """

    nodes: tuple[NUMAUsage, ...] = ()
    holdings: tuple[Holding, ...] = ()

    @property
    def groups(self) -> tuple[tuple[int, ...], ...]:
        """The distinct sets of NUMA nodes that assignments span."""
        return tuple(sorted({node.group for node in self.nodes if node.group}))

    def to_dict(self) -> dict[str, Any]:
        """Convert the allocation to JSON."""
        return {
            "assignments": [holding.to_dict() for holding in self.holdings],
            "groups": plain(self.groups),
            "numaNodes": [
                {"numaNode": node.id, **pick(node, "allocatable_bytes free_bytes")}
                for node in self.nodes
            ],
        }


def summarize_allocation(
    content: CheckpointContent, pod_names: Mapping[str, str] | None = None
) -> Allocation:
    """List the assignments and free memory that a checkpoint records.

    Source: the types in kubelet's ``memorymanager/state``.

    Args:
        content: The decoded checkpoint.
        pod_names: ``namespace/name`` by pod UID, as far as known.

    Returns:
        The assignments and the usage of each NUMA node, in bytes.
    """
    state = content.machine_state or {}
    nodes = (_usage(node_id, node) for node_id, node in sorted(state.items()) if node)
    holdings = (
        Holding(
            pod_uid=assignment.pod,
            pod=(pod_names or {}).get(assignment.pod),
            container=assignment.container or None,
            resource=block.type,
            size_bytes=block.size,
            numa_nodes=block.numa_affinity or (),
        )
        for assignment in assignments(content.entries or {}, content.pod_entries)
        for block in assignment.blocks
    )
    return Allocation(tuple(nodes), tuple(holdings))


def _usage(node_id: int, node: NUMANodeState) -> NUMAUsage:
    tables = {name: table for name, table in (node.memory_map or {}).items() if table}
    return NUMAUsage(
        id=node_id,
        group=tuple(sorted(node.cells or ())) if node.number_of_assignments else (),
        allocatable_bytes={name: table.allocatable for name, table in tables.items()},
        free_bytes={name: table.free for name, table in tables.items()},
    )
