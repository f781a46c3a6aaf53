"""The Memory Manager's state records, named as in kubelet.

None represents Go's nil, because the checksum distinguishes nil from empty.
"""

from __future__ import annotations

from collections.abc import Mapping

from attrs import frozen


MEMORY = "memory"

# All of kubelet's arithmetic on sizes is modulo 2^64, unchecked.
UINT64 = 2**64 - 1


@frozen
class MemoryTable:
    """The accounting of one resource on one NUMA node, in bytes."""

    total: int = 0
    system_reserved: int = 0
    allocatable: int = 0
    reserved: int = 0
    free: int = 0


@frozen
class NUMANodeState:
    """The recorded state of one NUMA node.

    Attributes:
        number_of_assignments: The number of blocks that use this node.
        memory_map: The tables by resource name. A None table makes kubelet panic.
        cells: The IDs of the NUMA nodes in this node's group.
    """

    number_of_assignments: int = 0
    memory_map: Mapping[str, MemoryTable | None] | None = None
    cells: tuple[int, ...] | None = None


@frozen
class Block:
    """A block of memory or hugepages that is pinned to NUMA nodes. `size` is in bytes."""

    numa_affinity: tuple[int, ...] | None = None
    type: str = ""
    size: int = 0


type MachineState = Mapping[int, NUMANodeState | None]
#: pod UID to pod-level blocks
type PodAssignments = Mapping[str, tuple[Block, ...] | None]
#: pod UID to container name to blocks
type ContainerAssignments = Mapping[str, Mapping[str, tuple[Block, ...] | None] | None]


@frozen
class CheckpointContent:
    """The decoded contents of a checkpoint, without its format and checksum."""

    policy_name: str = ""
    machine_state: MachineState | None = None
    entries: ContainerAssignments | None = None
    pod_entries: PodAssignments | None = None

    @property
    def block_count(self) -> int:
        """The number of memory blocks assigned to containers and pods."""
        lists = [
            blocks
            for containers in (self.entries or {}).values()
            for blocks in (containers or {}).values()
        ]
        lists += (self.pod_entries or {}).values()
        return sum(len(blocks or ()) for blocks in lists)


def memory_map(node: NUMANodeState | None) -> Mapping[str, MemoryTable | None]:
    """Return a NUMA node's memory tables, keyed by resource name.

    The result is empty if the node or its memory map is None.
    """
    if node is None or node.memory_map is None:
        return {}
    return node.memory_map


def memory_totals(state: MachineState) -> dict[int, int]:
    """Return each NUMA node's total size for the ``memory`` resource, in bytes.

    NUMA nodes without a table for that resource are omitted.
    """
    tables = {node_id: memory_map(node).get(MEMORY) for node_id, node in state.items()}
    return {node_id: table.total for node_id, table in tables.items() if table is not None}
