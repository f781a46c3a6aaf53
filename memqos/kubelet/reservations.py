"""Add up the memory and hugepages that kubelet withholds from pods.

The *total* is the sum of ``systemReserved``, ``kubeReserved`` and the hard eviction threshold.
kubelet exits if it exceeds the node's capacity. With the Memory Manager's Static policy, it must
also equal the sum of ``reservedMemory``, which divides it among the NUMA nodes.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from typing import Final

from memqos.base.quantity import (
    Quantity,
    QuantityFormat,
    bytes_quantity,
    format_bytes,
    is_hugepages,
    parse_exact_quantity,
)
from memqos.errors import QuantityError
from memqos.kubelet.config import KubeletConfig, MemoryReservation, unknown_reservations
from memqos.kubelet.thresholds import eviction_threshold_bytes
from memqos.reporting.missing_inputs import MissingInput, MissingInputError


#: What Talos reserves while ``systemReserved`` has no entries, besides memory.
TALOS_RESERVED: Final = {"cpu": "50m", "ephemeral-storage": "256Mi", "pid": "100"}
#: The memory that it then reserves, by machine type.
TALOS_MEMORY: Final = {"controlplane": "512Mi", "worker": "384Mi"}


def allocatable_reservation(
    config: KubeletConfig, capacity_bytes: int | None, hugepages: Collection[str] | None
) -> Mapping[str, Quantity]:
    """Add up ``systemReserved``, ``kubeReserved`` and the hard eviction threshold.

    The result covers memory and hugepages, and is keyed by resource name.

    Only a threshold in percent needs `capacity_bytes`, and it counts as zero if that is None.
    `hugepages` has the node's hugepage resource names, or is None if they are unknown.

    Raises:
        InputError: A reservation is not a quantity.
    """
    memory = _total_memory(config, capacity_bytes or 0)
    reservation = {"memory": memory} if memory.nanos else {}
    for resource, amount in reserved_hugepages(config).items():
        if hugepages is None or resource in hugepages:  # kubelet skips sizes that the node lacks.
            reservation[resource] = bytes_quantity(amount)
    return reservation


def _total_memory(config: KubeletConfig, capacity_bytes: int) -> Quantity:
    """Return the exact sum, which can have a fraction of a byte, as 1.1Gi does."""
    terms = []
    reservations = {"systemReserved": config.system_reserved, "kubeReserved": config.kube_reserved}
    for name, amounts in reservations.items():
        if "memory" in amounts:
            terms.append(_parse_setting(f"{name}.memory", amounts["memory"]))
    threshold = config.memory_available or "0"
    if threshold.endswith("%"):
        terms.append(bytes_quantity(eviction_threshold_bytes(threshold, capacity_bytes)))
    else:
        terms.append(parse_exact_quantity(threshold))
    # kubelet prints the sum like its first term that is not zero, such as in Mi or in M.
    notation = next((term.format for term in terms if term.nanos), QuantityFormat.BINARY)
    return Quantity(sum(term.nanos for term in terms), notation)


def _parse_setting(name: str, text: str) -> Quantity:
    try:
        return parse_exact_quantity(text)
    except QuantityError as error:
        raise QuantityError(f"{name}: {error.message}") from None


def reserved_hugepages(config: KubeletConfig) -> dict[str, int]:
    """Return the total bytes of hugepages in ``systemReserved`` and ``kubeReserved``.

    The result is keyed by resource name, such as ``hugepages-2Mi``.

    Raises:
        InputError: A reservation is not a quantity.
    """
    totals: dict[str, int] = {}
    for resource, amount in (*config.system_reserved.items(), *config.kube_reserved.items()):
        if is_hugepages(resource):
            totals[resource] = totals.get(resource, 0) + parse_exact_quantity(amount).value
    return {resource: total for resource, total in totals.items() if total}


def listed_memory_bytes(entries: Iterable[MemoryReservation]) -> int:
    """Add up the memory in entries of ``reservedMemory``, without their hugepages."""
    return sum(entry.limits["memory"].value for entry in entries if "memory" in entry.limits)


def unknown_total(config: KubeletConfig) -> MissingInputError | None:
    """Return why the memory in `allocatable_reservation` is unknown, or None if it is known."""
    if not unknown_reservations(config):
        return None
    # A patch that sets reservedMemory cannot be merged into configz.
    is_talos_patch = config.source.is_talos_patch
    return MissingInputError(
        MissingInput.TALOS_MACHINE_CONFIG if is_talos_patch else MissingInput.RESERVATIONS,
        "the required total of reservedMemory is unknown, because the node gets its "
        f"{' and '.join(unknown_reservations(config))} from outside this configuration",
    )


def capacity_errors(
    config: KubeletConfig, capacity_bytes: int | None, hugepages: Mapping[str, int] | None
) -> dict[str, str]:
    """Describe each resource of which more is reserved than the node has, by resource name.

    Source: validateNodeAllocatable in kubelet. `capacity_bytes` and `hugepages` are the node's
    capacity, or None if it is unknown.
    """
    reserved = reserved_hugepages(config)
    problems = {
        resource: f"systemReserved and kubeReserved reserve {bytes_quantity(reserved[resource])} "
        f"of {resource}, but the node has {bytes_quantity(capacity)}."
        for resource, capacity in (hugepages or {}).items()
        if reserved.get(resource, 0) > capacity
    }
    if config.source.talos_resources.pods_limit:
        problem = pods_limit_problem(config, capacity_bytes)
        return problems | {"memory": problem} if problem else problems
    if capacity_bytes is None:
        return problems
    memory = allocatable_reservation(config, capacity_bytes, hugepages).get("memory")
    if memory is not None and memory.value > capacity_bytes:
        problems["memory"] = (
            f"systemReserved, kubeReserved and evictionHard reserve {format_bytes(memory.value)}, "
            f"but the node has {format_bytes(capacity_bytes)}."
        )
    return problems


def pods_limit_bytes(config: KubeletConfig, capacity_bytes: int | None) -> int | None:
    """Return the limit that Talos sets for kubepods, or None if it is unset or unknown.

    Talos then reserves the rest of the machine's memory, which `config` does not show.
    """
    limit = config.source.talos_resources.pods_limit
    return limit.resolve(capacity_bytes) if limit else None


def pods_limit_problem(config: KubeletConfig, capacity_bytes: int | None) -> str | None:
    """Say why Talos cannot derive a reservation from its limit for kubepods, if it cannot."""
    limit = pods_limit_bytes(config, capacity_bytes)
    if limit is None:
        return None
    threshold = eviction_threshold_bytes(config.memory_available, capacity_bytes or 0)
    if capacity_bytes is not None and limit > capacity_bytes:
        problem = f"but the node has {format_bytes(capacity_bytes)}"
    elif limit == 0:
        problem = "because reserved.memory takes all of the node's memory"
    elif limit < threshold:
        problem = f"which is below the hard eviction threshold of {format_bytes(threshold)}"
    else:
        return None
    return (
        f"The WorkloadResourceConfig limits kubepods to {format_bytes(limit)}, {problem}. "
        "Talos cannot build kubelet's configuration from that."
    )


def reservation_bytes(amounts: Mapping[str, str]) -> int:
    """Return the memory in ``systemReserved`` or ``kubeReserved`` in bytes, or 0 if unset.

    Raises:
        InputError: The reservation is negative or not a quantity.
    """
    if "memory" not in amounts:
        return 0
    quantity = parse_exact_quantity(amounts["memory"])
    if quantity.nanos < 0:
        raise QuantityError(f"{amounts['memory']} is negative")
    return quantity.value
