"""Decide whether kubelet accepts the Memory Manager's policy and ``reservedMemory``.

kubelet always checks each entry of ``reservedMemory``. With the Static policy, the entries must
also add up to the *reservation*: ``systemReserved``, ``kubeReserved`` and the hard eviction
threshold. The `totals` module proposes the edit if they do not.

Source: NewManager in kubelet's memorymanager package.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import NamedTuple

from memqos.base.quantity import Quantity, bytes_quantity, is_hugepages, shortest_text
from memqos.base.wording import intended_name, sentence
from memqos.errors import redact
from memqos.kubelet.config import RESERVABLE, KubeletConfig, MemoryReservation
from memqos.kubelet.reservation_repairs import reserved_memory_field
from memqos.kubelet.reservations import allocatable_reservation, listed_memory_bytes, unknown_total
from memqos.kubelet.validation.choices import MEMORY_POLICIES
from memqos.kubelet.validation.rejections import REPORTS, describe_entries, reject, reject_choice
from memqos.reporting.findings import Finding
from memqos.reporting.missing_inputs import MissingInputError
from memqos.reporting.rules import kubelet as rules


_MEMORY = "memory"
_INVALIDATES_CHECKPOINT = (
    "If a node's Memory Manager checkpoint was written with different settings, you will need "
    "to drain the node and reset the checkpoint."
)


class ManagerError(NamedTuple):
    """An error with which the Memory Manager stops kubelet."""

    reason: str  # a value of `memqos.Reason`, which this layer cannot import
    message: str  # in kubelet's words


def describe_invalid_policy(policy: str) -> str | None:
    """Return why kubelet on Linux rejects a ``memoryManagerPolicy``, or None."""
    if policy == "BestEffort":
        return 'policy "BestEffort" is not available for platform "linux"'
    return None if policy in MEMORY_POLICIES else f'unknown policy: "{redact(policy)}"'


def unknown_policy_errors(policy: str) -> Iterator[Finding]:
    """Yield a finding if kubelet rejects this ``memoryManagerPolicy``."""
    if error := describe_invalid_policy(policy):
        message = f"memoryManagerPolicy is invalid. {REPORTS}{error}"
        yield reject_choice(
            "memoryManagerPolicy", policy, MEMORY_POLICIES, message, [_INVALIDATES_CHECKPOINT]
        )


def reserved_memory_errors(config: KubeletConfig) -> Iterator[Finding]:
    """Yield one finding for all entries of ``reservedMemory`` that are invalid with any policy."""
    problems = []
    corrected: defaultdict[int, dict[str, str]] = defaultdict(dict)  # by NUMA node and resource
    unclear_resources = []  # Only the operator knows what these names were meant to be.
    for entry in config.reserved_memory:
        node = entry.numa_node
        for resource, quantity in entry.limits.items():
            subject = f"the reservedMemory entry for {resource!r} on NUMA node {node}"
            if not _is_memory(resource):
                problems.append(
                    f"{subject} is invalid. Only memory and hugepages-* can be reserved"
                )
                if intended_name(resource, [_MEMORY]) and _MEMORY not in entry.limits:
                    corrected[node][_MEMORY] = str(quantity)
                elif resource not in RESERVABLE:  # A real resource, such as cpu, is just dropped.
                    unclear_resources.append(resource)
            elif quantity.nanos == 0:
                problems.append(f"{subject} is zero, which kubelet does not allow")
            elif resource in corrected[node]:
                problems.append(f"{subject} is specified twice")
                # Talos appends the list of a patch, which probably meant to replace the entry.
                if config.source.is_talos:
                    corrected[node][resource] = str(quantity)
            else:
                corrected[node][resource] = str(quantity)
    if problems:
        yield reject(
            rules.RESERVED_MEMORY_INVALID,
            " ".join(map(sentence, problems)),
            {"reservedMemory": reserved_memory_field(corrected)},
            instruction=describe_entries("reservedMemory", unclear_resources, "memory: 1Gi"),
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
    for entry in reserved_memory:
        if numa_nodes is not None and entry.numa_node not in numa_nodes:
            return ManagerError(
                "reserved-memory-unknown-node",
                "the reserved memory configuration references a NUMA node "
                f"{entry.numa_node} that does not exist on this machine",
            )
    if reservation is not None and (mismatch := _find_mismatch(reserved_memory, reservation)):
        resource, listed, required = mismatch
        return ManagerError(
            "reserved-memory-mismatch",
            f'the total amount "{listed}" of type "{resource}" is not equal to the value '
            f'"{required}" determined by Node Allocatable feature',
        )
    if message := _describe_fraction(reserved_memory):
        return ManagerError("reserved-memory-mismatch", message)
    if listed_memory_bytes(reserved_memory) <= 0:
        message = "[memorymanager] you should specify the system reserved memory"
        return ManagerError("no-system-reserved-memory", message)
    return None


def _find_mismatch(
    reserved_memory: Sequence[MemoryReservation], reservation: Mapping[str, Quantity]
) -> tuple[str, Quantity, Quantity] | None:
    """Return the first resource whose totals differ, with the listed and the required one."""
    totals: dict[str, Quantity] = {}
    for entry in reserved_memory:
        for resource, quantity in entry.limits.items():
            # kubelet adds the total so far to each entry, so the last one decides the notation.
            total = totals.get(resource, Quantity(0))
            totals[resource] = Quantity(total.nanos + quantity.nanos, quantity.format)
    reserved_resources = {resource for resource in reservation if _is_memory(resource)}
    for resource in sorted(reserved_resources | totals.keys()):
        listed = totals.get(resource, Quantity(0))
        required = reservation.get(resource, Quantity(0))
        if listed.nanos != required.nanos:
            return resource, listed, required
    return None


def _describe_fraction(reserved_memory: Sequence[MemoryReservation]) -> str | None:
    """Describe the first quantity such as 1.5Gi. The typo "covert" is kubelet's."""
    for entry in reserved_memory:
        for resource, quantity in entry.limits.items():
            if quantity.is_written_as_fraction or not quantity.is_integer:
                return (
                    f"could not covert a variable of type Quantity to int64. The reserved "
                    f"{resource} on NUMA node {entry.numa_node} must be written as a whole "
                    f"number, such as {bytes_quantity(quantity.value)}"
                )
    return None


def static_policy_uncertainty(
    config: KubeletConfig, capacity_bytes: int | None, hugepages: Collection[str] | None = None
) -> MissingInputError | None:
    """Return why the input does not show whether the Static policy accepts ``reservedMemory``.

    None means that the input decides the question, either way, or that the policy is not Static. A
    total that does not match is an error in a complete kubelet or node pool configuration. In a
    partial one, another file may fix it. The node's memory and the names of its hugepage resources
    are None if they are unknown.
    """
    if config.memory_manager_policy != "Static":
        return None
    if error := unknown_total(config):
        return error
    if _flags_decide_totals(config, capacity_bytes) and _describe_doubt(
        config, capacity_bytes, hugepages
    ):
        return None  # The totals are wrong, and no other file can correct them.
    if files := config.source.missing_files:
        return MissingInputError(
            config.source.completing_input,
            f"reservedMemory cannot be checked without {' and '.join(files)}",
        )
    if config.source.is_overlay and (doubt := _describe_doubt(config, capacity_bytes, hugepages)):
        return MissingInputError(
            config.source.completing_input,
            f"memqos read only a part of kubelet's configuration, and {doubt}",
        )
    return None


def _flags_decide_totals(config: KubeletConfig, capacity_bytes: int | None) -> bool:
    """Return whether flags give both totals. A flag replaces the whole field of any file."""
    if config.source.lacks_flag_file or (capacity_bytes is None and config.has_relative_threshold):
        return False
    terms = {"reservedMemory", "systemReserved", "kubeReserved", "evictionHard"}
    return terms <= config.source.flag_fields


def _describe_doubt(
    config: KubeletConfig, capacity_bytes: int | None, hugepages: Collection[str] | None
) -> str | None:
    """Say why a partial configuration's totals do not pass by themselves, or return None."""
    if capacity_bytes is None and config.has_relative_threshold:
        return "the total of its reservedMemory depends on the node's memory"
    reservation = allocatable_reservation(config, capacity_bytes, hugepages)
    if mismatch := _find_mismatch(config.reserved_memory, reservation):
        resource, listed, required = mismatch
        return (
            f"its reservedMemory adds up to {shortest_text(listed)} of {resource}, while "
            f"systemReserved, kubeReserved and evictionHard add up to {shortest_text(required)}. "
            "kubelet starts only if these totals are equal"
        )
    if not reservation:
        return (
            "its reservedMemory adds up to 0 of memory, while systemReserved, kubeReserved and "
            "evictionHard add up to 0. kubelet starts only if these totals are above 0"
        )
    return None


def _is_memory(resource: str) -> bool:
    return resource == _MEMORY or is_hugepages(resource)
