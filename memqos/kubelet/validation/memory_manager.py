"""Validate the Memory Manager's policy and ``reservedMemory`` (NewManager in kubelet)."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence

from memqos.formats.fields import redact
from memqos.kubelet.config import (
    MEMORY_AVAILABLE,
    KubeletConfig,
    MemoryReservation,
    eviction_threshold_bytes,
)
from memqos.kubelet.reservations import allocatable_reservation
from memqos.kubelet.validation.error import ConfigError, reject
from memqos.quantity import Quantity, bytes_quantity, parse_quantity


NO_RESERVED_MEMORY = "[memorymanager] you should specify the system reserved memory"

_MEMORY = "memory"
_INVALIDATES_CHECKPOINT = (
    "If a node's Memory Manager checkpoint has different settings, "
    "drain the node and reset the checkpoint."
)


def policy_error(policy: str) -> str | None:
    """Return why kubelet on Linux rejects a ``memoryManagerPolicy``, or None."""
    if policy == "BestEffort":
        return 'policy "BestEffort" is not available on this platform'
    return None if policy in ("None", "Static") else f'unknown policy: "{redact(policy)}"'


def totals_error(
    reserved_memory: Sequence[MemoryReservation], reservation: Mapping[str, Quantity]
) -> str | None:
    """Return why ``reservedMemory`` does not match the `allocatable_reservation`, or None."""
    totals: dict[str, Quantity] = {}
    for item in reserved_memory:
        for resource, quantity in item.limits.items():
            # As in Go's Quantity.Add, a sum keeps the notation of its first term.
            total = totals.get(resource, Quantity(0, quantity.format))
            totals[resource] = Quantity(total.nanos + quantity.nanos, total.format)
    for resource in sorted({*filter(_is_memory, reservation), *totals}):
        total = totals.get(resource, Quantity(0))
        expected = reservation.get(resource, Quantity(0))
        if total.nanos != expected.nanos:
            return (
                f'the total amount "{total}" of type "{resource}" is not equal to the value '
                f'"{expected}" determined by Node Allocatable feature'
            )
    for item in reserved_memory:
        for resource, quantity in item.limits.items():
            if not quantity.is_integer:
                return (
                    f"could not covert a variable of type Quantity to int64: {resource} "
                    f"{quantity} on NUMA node {item.numa_node} is not a whole number of bytes"
                )
    return None


def memory_manager_errors(
    config: KubeletConfig, capacity_bytes: int | None, hugepages: Collection[str] | None = None
) -> Iterator[ConfigError]:
    """Check a configuration that `validate_config` accepts, without the node's NUMA topology.

    The totals are skipped for a partial configuration, and for a percentage of unknown capacity.

    Args:
        config: The configuration.
        capacity_bytes: The node's memory, or None if it is unknown.
        hugepages: The node's hugepage resource names, or None if they are unknown.
    """
    policy = config.memory_manager_policy
    if message := policy_error(policy):
        yield ConfigError(
            "manager-policy-invalid",
            f"memoryManagerPolicy: {message}",
            {"memoryManagerPolicy": "Static" if config.reserved_memory else "None"},
            side_effects=(_INVALIDATES_CHECKPOINT,),
        )
    is_relative = config.has_relative_threshold
    if policy != "Static" or config.unspecified_fields or (is_relative and capacity_bytes is None):
        return
    capacity = capacity_bytes or 0
    reservation = allocatable_reservation(config, capacity, hugepages)
    message = totals_error(config.reserved_memory, reservation)
    if message is None and _MEMORY in reservation:
        return
    fields = _whole_reservations(config)
    if _MEMORY not in reservation:
        fields["systemReserved"] = {**config.system_reserved, _MEMORY: "100Mi"}
    if is_relative:  # A percentage changes with MemTotal, so no fixed total keeps matching it.
        threshold = bytes_quantity(eviction_threshold_bytes(config.memory_available, capacity))
        fields["evictionHard"] = {**(config.eviction_hard or {}), MEMORY_AVAILABLE: str(threshold)}
    reservation = allocatable_reservation(config.with_fields(fields), capacity, hugepages)
    yield ConfigError(
        "reserved-memory-invalid",
        f"reservedMemory: {message or NO_RESERVED_MEMORY}",
        {**fields, "reservedMemory": _matching_entries(config.reserved_memory, reservation)},
        "Make reservedMemory add up to systemReserved, kubeReserved and evictionHard.",
        (_INVALIDATES_CHECKPOINT,),
    )


def reserved_memory_errors(config: KubeletConfig) -> Iterator[ConfigError]:
    """Validate the entries of ``reservedMemory``, which kubelet does under every policy."""
    problems = []
    valid: dict[int, dict[str, str]] = {}
    for item in config.reserved_memory:
        for resource, quantity in item.limits.items():
            entry = f"reservedMemory of {resource!r} on NUMA node {item.numa_node}"
            if not _is_memory(resource):
                problems.append(f"{entry}: only memory and hugepages-* can be reserved")
            elif quantity.nanos == 0:
                problems.append(f"{entry} is zero")
            elif resource in valid.get(item.numa_node, {}):
                problems.append(f"{entry} is specified twice")
            else:
                valid.setdefault(item.numa_node, {})[resource] = str(quantity)
    if problems:
        yield reject(
            "reserved-memory-invalid", "; ".join(problems), reservedMemory=_entries(valid)
        )


def _is_memory(resource: str) -> bool:
    return resource == _MEMORY or resource.startswith("hugepages-")


def _whole_reservations(config: KubeletConfig) -> dict[str, object]:
    """Round fractional byte amounts, such as 1.1Gi, up to whole bytes."""
    fields: dict[str, object] = {}
    for name, amounts in (
        ("systemReserved", config.system_reserved),
        ("kubeReserved", config.kube_reserved),
    ):
        quantity = parse_quantity(amounts.get(_MEMORY, "0"))
        if not quantity.is_integer:
            fields[name] = {**amounts, _MEMORY: str(bytes_quantity(quantity.value))}
    return fields


def _matching_entries(
    reserved_memory: Sequence[MemoryReservation], reservation: Mapping[str, Quantity]
) -> list[dict[str, object]]:
    """Adjust the first NUMA node's ``reservedMemory`` so that the totals match."""
    first_node = min((item.numa_node for item in reserved_memory), default=0)
    limits: dict[int, dict[str, str]] = {}
    for resource, total in reservation.items():
        sizes = {
            item.numa_node: item.limits[resource].value
            for item in reserved_memory
            if item.numa_node != first_node and resource in item.limits
        }
        if sum(sizes.values()) > total.value:
            sizes = {}
        if remainder := total.value - sum(sizes.values()):
            sizes[first_node] = remainder
        for node, size in sizes.items():
            limits.setdefault(node, {})[resource] = str(bytes_quantity(size))
    return _entries(limits)


def _entries(limits: Mapping[int, Mapping[str, str]]) -> list[dict[str, object]]:
    return [{"numaNode": node, "limits": limits[node]} for node in sorted(limits)]
