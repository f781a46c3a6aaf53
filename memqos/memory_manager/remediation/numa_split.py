"""Split the reserved memory across the NUMA nodes. Every command proposes this split."""

from __future__ import annotations

from collections.abc import Collection

from attrs import evolve

from memqos.base.quantity import MIB, bytes_quantity
from memqos.core.iomem import KernelImage
from memqos.kubelet.config import KubeletConfig, MemoryReservation
from memqos.kubelet.reservation_repairs import split_evenly, with_absolute_threshold
from memqos.memory_manager.policy.config import configured_reservations, node_reservation
from memqos.memory_manager.policy.machine import Machine, NUMANode, SystemReserved
from memqos.memory_manager.state import MEMORY


#: The headroom for a kernel image of unknown size. Few kernels are larger.
DEFAULT_IMAGE_BYTES = 128 * MIB


def image_headroom(image: KernelImage | None) -> int:
    """Return the bytes that each NUMA node keeps free for the kernel image."""
    return (image and image.size_bytes) or DEFAULT_IMAGE_BYTES


def regular_memory(node: NUMANode) -> int:
    """Return the bytes of a NUMA node's memory that are not hugepages."""
    return node.memory_bytes - sum(size.total_bytes for size in node.hugepages or ())


def reservable_memory(
    machine: Machine, image_bytes: int, numa_nodes: Collection[int] = ()
) -> dict[int, int]:
    """Return the bytes that can be reserved on `numa_nodes`, by default on those with CPUs."""
    chosen = [node for node in machine.nodes if node.id in numa_nodes]
    nodes = chosen or [node for node in machine.nodes if node.has_cpus] or machine.nodes
    return {node.id: max(0, regular_memory(node) - image_bytes) for node in nodes}


def split_reservation(
    config: KubeletConfig,
    machine: Machine,
    recorded: SystemReserved,
    image_bytes: int,
    numa_nodes: Collection[int] = (),
) -> KubeletConfig:
    """Return the configuration with a ``reservedMemory`` that adds up to its reservations.

    The split that the checkpoint records is preferred, because changing it requires a drain. Next
    is a valid split in `config`. Otherwise, the split is even: across the NUMA nodes that `config`
    lists if they have room, or else across those and the ones with CPUs. The total falls short if
    these are too small. A percentage eviction threshold becomes an absolute one.

    Args:
        config: The source of the reservations.
        machine: The NUMA topology.
        recorded: The reservations in the checkpoint; empty if there is none.
        image_bytes: The headroom for the kernel image on each NUMA node.
        numa_nodes: If given, the memory is split evenly across these NUMA nodes.
    """
    configured = configured_reservations(config.reserved_memory)
    shares = _memory_shares(configured)
    usable = numa_nodes or {*reservable_memory(machine, image_bytes), *shares}
    headroom = reservable_memory(machine, image_bytes, usable)
    existing = []
    if recorded.keys() == {node.id for node in machine.nodes}:
        existing.append(_memory_shares(recorded))
    if all(0 < size <= headroom.get(node, 0) for node, size in shares.items()):
        existing.append(shares)
    existing_totals = [sum(sizes.values()) for sizes in existing]
    config = with_absolute_threshold(config, machine.capacity_bytes, existing_totals)
    totals = {name: total.value for name, total in node_reservation(config, machine).items()}
    required = totals.pop(MEMORY, 0)
    kept = [sizes for sizes in existing if sum(sizes.values()) == required and not numa_nodes]
    listed = {node: size for node, size in headroom.items() if node in shares}
    if not numa_nodes and sum(listed.values()) >= required:
        headroom = listed
    split = {MEMORY: kept[0] if kept else split_evenly(required, headroom)}
    for resource, total in totals.items():
        split[resource] = _place_hugepages(resource, total, machine, recorded, configured)
    entries = []
    for node in machine.nodes:
        amounts = {resource: sizes.get(node.id, 0) for resource, sizes in split.items()}
        limits = {resource: bytes_quantity(size) for resource, size in amounts.items() if size}
        if limits:
            entries.append(MemoryReservation(node.id, limits))
    proposed = evolve(config, reserved_memory=tuple(entries))
    return config if _amounts_as_written(config) == _amounts_as_written(proposed) else proposed


def _amounts_as_written(config: KubeletConfig) -> list[tuple[int, str, int, bool]]:
    """List ``reservedMemory`` without the order and the units, which kubelet ignores."""
    return sorted(
        (entry.numa_node, resource, amount.nanos, amount.is_written_as_fraction)
        for entry in config.reserved_memory
        for resource, amount in entry.limits.items()
    )


def nonzero_amounts(reserved: SystemReserved) -> set[tuple[int, str, int]]:
    """List the reserved amounts, without the zeros that only a checkpoint has."""
    return {
        (node, resource, size)
        for node, sizes in reserved.items()
        for resource, size in sizes.items()
        if size
    }


def _memory_shares(reserved: SystemReserved) -> dict[int, int]:
    return {node: amounts[MEMORY] for node, amounts in reserved.items() if MEMORY in amounts}


def _place_hugepages(
    resource: str, total: int, machine: Machine, *preferred: SystemReserved
) -> dict[int, int]:
    """Distribute a hugepage reservation across the NUMA nodes.

    Use the first `preferred` distribution that adds up to `total`. If there is none, fill the
    nodes in order.
    """
    for reserved in preferred:
        shares = {node.id: reserved.get(node.id, {}).get(resource, 0) for node in machine.nodes}
        if sum(shares.values()) == total:
            return shares
    shares = {}
    for node in machine.nodes:
        remaining = total - sum(shares.values())
        if node.hugepages is None:
            shares[node.id] = remaining
        else:
            sizes = {size.resource: size.total_bytes for size in node.hugepages}
            shares[node.id] = min(remaining, sizes.get(resource, 0))
    return shares
