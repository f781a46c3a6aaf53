"""Validate the Memory Manager's policy and ``reservedMemory`` (NewManager in kubelet)."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import NamedTuple

from memqos.base.quantity import Quantity, bytes_quantity, is_hugepages
from memqos.base.wording import intended_name, sentence
from memqos.errors import redact
from memqos.kubelet.config import RESERVABLE, KubeletConfig, MemoryReservation
from memqos.kubelet.reservation_repairs import (
    reserved_memory_field,
)
from memqos.kubelet.reservations import (
    allocatable_reservation,
    listed_memory_bytes,
    unknown_total,
)
from memqos.kubelet.validation.choices import MEMORY_POLICIES
from memqos.kubelet.validation.rejections import (
    REPORTS,
    describe_entries,
    reject,
    reject_choice,
)
from memqos.reporting.advice import MissingInput, MissingInputError
from memqos.reporting.findings import Finding
from memqos.reporting.rules import kubelet as rules


_MEMORY = "memory"
_INVALIDATES_CHECKPOINT = (
    "If a node's Memory Manager checkpoint was written with different settings, you will need "
    "to drain the node and reset the checkpoint."
)


class ManagerError(NamedTuple):
    """An error of the Memory Manager. `reason` is a value of `memqos.Reason`."""

    reason: str
    message: str


def policy_error(policy: str) -> str | None:
    """Return why kubelet on Linux rejects a ``memoryManagerPolicy``, or None."""
    if policy == "BestEffort":
        return 'policy "BestEffort" is not available on this platform'
    return None if policy in MEMORY_POLICIES else f'unknown policy: "{redact(policy)}"'


def unknown_policy_errors(policy: str) -> Iterator[Finding]:
    """Yield the `policy_error` as a finding."""
    if error := policy_error(policy):
        message = f"memoryManagerPolicy is invalid. {REPORTS}{error}"
        yield reject_choice(
            "memoryManagerPolicy", policy, MEMORY_POLICIES, message, [_INVALIDATES_CHECKPOINT]
        )


def reserved_memory_errors(config: KubeletConfig) -> Iterator[Finding]:
    """Validate each entry of ``reservedMemory``.

    kubelet runs these checks regardless of the Memory Manager policy.
    """
    problems, unclear = [], []
    valid: dict[int, dict[str, str]] = {}
    for item in config.reserved_memory:
        for resource, quantity in item.limits.items():
            entry = f"the reservedMemory entry for {resource!r} on NUMA node {item.numa_node}"
            if not _is_memory(resource):
                problems.append(f"{entry} is invalid. Only memory and hugepages-* can be reserved")
                if intended_name(resource, [_MEMORY]) and _MEMORY not in item.limits:
                    valid.setdefault(item.numa_node, {})[_MEMORY] = str(quantity)
                elif resource not in RESERVABLE:
                    unclear.append(resource)
            elif quantity.nanos == 0:
                problems.append(f"{entry} is zero, which kubelet does not allow")
            elif resource in valid.get(item.numa_node, {}):
                problems.append(f"{entry} is specified twice")
                if config.source.is_talos:  # A patch probably meant to replace the first one.
                    valid[item.numa_node][resource] = str(quantity)
            else:
                valid.setdefault(item.numa_node, {})[resource] = str(quantity)
    if problems:
        yield reject(
            rules.RESERVED_MEMORY_INVALID,
            " ".join(map(sentence, problems)),
            {"reservedMemory": reserved_memory_field(valid)},
            instruction=describe_entries("reservedMemory", unclear, "memory: 1Gi"),
        )


def static_policy_error(
    reserved_memory: Sequence[MemoryReservation],
    reservation: Mapping[str, Quantity] | None,
    numa_nodes: Collection[int] | None = None,
) -> ManagerError | None:
    """Validate ``reservedMemory`` as the Static policy does. Return the first error, or None.

    Args:
        reserved_memory: The configured entries.
        reservation: The `allocatable_reservation`, or None if it is unknown.
        numa_nodes: The IDs of the machine's NUMA nodes, or None if they are unknown.
    """
    for item in reserved_memory:
        if numa_nodes is not None and item.numa_node not in numa_nodes:
            return ManagerError(
                "reserved-memory-unknown-node",
                "the reserved memory configuration references a NUMA node "
                f"{item.numa_node} that does not exist on this machine",
            )
    if reservation is not None and (message := _totals_error(reserved_memory, reservation)):
        return ManagerError("reserved-memory-mismatch", message)
    if message := _fraction_error(reserved_memory):
        return ManagerError("reserved-memory-mismatch", message)
    if listed_memory_bytes(reserved_memory) <= 0:
        message = "[memorymanager] you should specify the system reserved memory"
        return ManagerError("no-system-reserved-memory", message)
    return None


def _totals_error(
    reserved_memory: Sequence[MemoryReservation], reservation: Mapping[str, Quantity]
) -> str | None:
    """Return why ``reservedMemory`` does not match the `allocatable_reservation`, or None."""
    if (mismatch := _find_mismatch(reserved_memory, reservation)) is None:
        return None
    resource, total, expected = mismatch
    return (
        f'the total amount "{total}" of type "{resource}" is not equal to the value '
        f'"{expected}" determined by Node Allocatable feature'
    )


def _find_mismatch(
    reserved_memory: Sequence[MemoryReservation], reservation: Mapping[str, Quantity]
) -> tuple[str, Quantity, Quantity] | None:
    """Return the first resource whose totals differ, with its total in each argument."""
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
            return resource, total, expected
    return None


def _fraction_error(reserved_memory: Sequence[MemoryReservation]) -> str | None:
    for item in reserved_memory:
        for resource, quantity in item.limits.items():
            if quantity.is_written_as_fraction or not quantity.is_integer:
                return (
                    f"could not covert a variable of type Quantity to int64. The reserved "
                    f"{resource} on NUMA node {item.numa_node} must be written as a whole number, "
                    f"such as {bytes_quantity(quantity.value)}"
                )
    return None


def static_policy_uncertainty(
    config: KubeletConfig, capacity_bytes: int | None, hugepages: Collection[str] | None = None
) -> MissingInputError | None:
    """Return why the input does not show whether the Static policy accepts ``reservedMemory``.

    Return None if it does, or if the policy is not Static. A total that does not match is an error
    in a complete kubelet or node pool configuration. In a partial one, another file may fix it.
    The arguments are those of `total_errors`.
    """
    if config.memory_manager_policy != "Static":
        return None
    if error := unknown_total(config):
        return error
    if files := config.source.missing_files:
        return MissingInputError(
            MissingInput.COMPLETE_KUBELET_CONFIG,
            f"reservedMemory cannot be checked without {' and '.join(files)}",
        )
    if not config.source.is_overlay:
        return None
    if capacity_bytes is None and config.has_relative_threshold:
        problem = "the total of its reservedMemory depends on the node's memory"
    else:
        reservation = allocatable_reservation(config, capacity_bytes or 0, hugepages)
        mismatch = _find_mismatch(config.reserved_memory, reservation)
        if reservation and not mismatch:
            return None
        resource, total, expected = mismatch or (_MEMORY, 0, 0)
        problem = (
            f"its reservedMemory adds up to {total} of {resource}, while systemReserved, "
            f"kubeReserved and evictionHard add up to {expected}. kubelet starts only if these "
            f"totals are {'equal' if mismatch else 'above 0'}"
        )
    return MissingInputError(
        MissingInput.COMPLETE_KUBELET_CONFIG,
        f"memqos read only a part of kubelet's configuration, and {problem}",
    )


def _is_memory(resource: str) -> bool:
    return resource == _MEMORY or is_hugepages(resource)
