"""Validate the Memory Manager's policy and ``reservedMemory`` (NewManager in kubelet)."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence

from memqos.base.quantity import Quantity, bytes_quantity, format_bytes, is_hugepages
from memqos.base.wording import intended_name, join_words, sentence
from memqos.errors import redact
from memqos.kubelet.config import RESERVABLE, RESERVATION_FIELDS, KubeletConfig, MemoryReservation
from memqos.kubelet.reservation_repairs import (
    changed_reservation_fields,
    memory_fields,
    oversized_amounts,
    split_evenly,
    with_absolute_threshold,
    with_excess_removed,
    with_matchable_total,
)
from memqos.kubelet.reservations import (
    allocatable_reservation,
    capacity_errors,
    listed_memory_bytes,
    unknown_total,
)
from memqos.kubelet.sources.flags import flag_name
from memqos.kubelet.validation.choices import MEMORY_POLICIES
from memqos.kubelet.validation.millibytes import ask_for_unit, sizes_in_millibytes
from memqos.kubelet.validation.rejections import (
    POOL_ASSUMPTION,
    REPORTS,
    ManagerError,
    describe_entries,
    placeholder_fields,
    reject,
    reject_choice,
    state_caution,
)
from memqos.reporting.advice import MissingInput, MissingInputError
from memqos.reporting.findings import Finding, Location
from memqos.reporting.rules import kubelet as rules


_MEMORY = "memory"
_MATCH_TOTALS = (
    "Make reservedMemory add up to the sum of systemReserved, kubeReserved and evictionHard."
)
_ADD_HUGEPAGES = "Allocate more hugepages, or remove the reservation."
_INVALIDATES_CHECKPOINT = (
    "If a node's Memory Manager checkpoint was written with different settings, you will need "
    "to drain the node and reset the checkpoint."
)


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


def total_errors(
    config: KubeletConfig,
    capacity_bytes: int | None,
    hugepages: Mapping[str, int] | None = None,
    numa_nodes: Collection[int] | None = None,
) -> Iterator[Finding]:
    """Compare the reserved totals with ``reservedMemory``, and with the node's capacity.

    The totals depend on each other, so every error has the same edit, or none if too much memory
    is reserved. ``reservedMemory`` is not checked if there is a `static_policy_uncertainty`. Its
    total is also not checked if the hard eviction threshold is a percentage and the node's
    capacity is unknown.

    Args:
        config: A configuration that `validate_config` accepts.
        capacity_bytes: The node's memory, or None if it is unknown.
        hugepages: The node's bytes in hugepages by resource name, or None if they are unknown.
        numa_nodes: The IDs of the node's NUMA nodes, or None if they are unknown.
    """
    excess = capacity_errors(config, capacity_bytes, hugepages)
    checks_static_policy = config.memory_manager_policy == "Static" and not (
        static_policy_uncertainty(config, capacity_bytes, hugepages)
    )
    static_error = None
    if checks_static_policy:
        # Only a percentage in evictionHard needs the capacity.
        is_total_known = capacity_bytes is not None or not config.has_relative_threshold
        total = allocatable_reservation(config, capacity_bytes or 0, hugepages)
        static_error = static_policy_error(
            config.reserved_memory, total if is_total_known else None, numa_nodes
        )

    corrected = with_excess_removed(config, capacity_bytes, hugepages)
    instruction, effects = None, []
    if unclear_size := unclear_size_error(config, capacity_bytes):
        # No total can be advised until the operator has chosen another size.
        fields = placeholder_fields(unclear_size)
        instruction = f"{unclear_size.advice.explanation} Then run memqos again."
    else:
        if checks_static_policy and (static_error or excess):
            corrected = _with_matching_totals(corrected, capacity_bytes, hugepages, numa_nodes)
            effects = list(map(sentence, state_caution(config)))
        fields = changed_reservation_fields(config, corrected)

    if static_error:
        yield reject(
            rules.RESERVED_MEMORY_INVALID,
            with_total_sources(f"{REPORTS}{static_error.message}", config),
            fields,
            _MATCH_TOTALS,
            effects,
            setting="reservedMemory",
            instruction=instruction,
        )
    for message in excess.values():
        yield reject(
            rules.RESERVATION_EXCEEDS_CAPACITY,
            message,
            fields,
            _ADD_HUGEPAGES,
            effects,
            instruction=instruction,
        )


def unclear_size_error(config: KubeletConfig, capacity_bytes: int | None) -> Finding | None:
    """Blame a rejected total on a size that cannot have been meant, if there is one."""
    if oversized := oversized_error(config, capacity_bytes):
        return oversized
    # Making reservedMemory match a size such as 512m would hide that typo.
    typos = [name for name in sizes_in_millibytes(config) if name != "evictionSoft"]
    if not typos or config.memory_manager_policy != "Static":
        return None
    return reject(
        rules.RESERVED_MEMORY_INVALID,
        f"the memory in {join_words(typos)} is in millibytes",
        memory_fields(config, dict.fromkeys(typos, 0)),
        instruction=ask_for_unit(join_words(typos)),
    )


def oversized_error(config: KubeletConfig, capacity_bytes: int | None) -> Finding | None:
    """Reject more reserved memory than the node has. Only the operator knows what was meant."""
    message = capacity_errors(config, capacity_bytes, None).get(_MEMORY)
    if message is None:
        return None
    large = oversized_amounts(config, capacity_bytes or 0)
    names = join_words([f"{name} (now {format_bytes(size)})" for name, size in large.items()])
    return reject(
        rules.RESERVATION_EXCEEDS_CAPACITY,
        message,
        memory_fields(config, dict.fromkeys(large, 0)),
        setting=max(large, key=lambda name: large[name], default=None),
        instruction=f"Lower the memory in {names} to what this node needs.",
    )


def _with_matching_totals(
    config: KubeletConfig,
    capacity_bytes: int | None,
    hugepages: Mapping[str, int] | None,
    numa_nodes: Collection[int] | None,
) -> KubeletConfig:
    """Return a configuration that the Static policy accepts, without the NUMA nodes' sizes."""
    entries = [
        item
        for item in config.reserved_memory
        if numa_nodes is None or item.numa_node in numa_nodes
    ]
    listed = listed_memory_bytes(entries)
    config = with_matchable_total(config, capacity_bytes)
    # Only a percentage needs the capacity. If that is unknown, the line above has replaced it.
    config = with_absolute_threshold(config, capacity_bytes or 0, [listed])
    reservation = allocatable_reservation(config, capacity_bytes or 0, hugepages)
    if static_policy_error(config.reserved_memory, reservation, numa_nodes) is None:
        return config
    nodes = sorted({item.numa_node for item in entries}) or [min(numa_nodes or [0])]
    return config.with_fields({"reservedMemory": _matching_entries(entries, reservation, nodes)})


def total_flags(config: KubeletConfig) -> dict[str, Location | None]:
    """Return each flag that sets a part of the reserved total, and its place if that was read."""
    return {
        f"--{flag_name(name)}": config.source.flag_locations.get(name)
        for name in RESERVATION_FIELDS
        if name in config.source.flag_fields
    }


def with_total_sources(message: str, config: KubeletConfig) -> str:
    """Add the flags and the assumption on which a wrong total rests to kubelet's message."""
    by_file: dict[str, list[str]] = {}
    for flag, location in total_flags(config).items():
        by_file.setdefault(f" in {location.file}" if location else "", []).append(flag)
    sentences = [f"This result uses {join_words(flags)}{at}." for at, flags in by_file.items()]
    if config.source.is_pool:
        sentences.append(sentence(POOL_ASSUMPTION))
    return f"{message}. {' '.join(sentences)}" if sentences else message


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
            {"reservedMemory": _entries(valid)},
            instruction=describe_entries("reservedMemory", unclear, "memory: 1Gi"),
        )


def _is_memory(resource: str) -> bool:
    return resource == _MEMORY or is_hugepages(resource)


def _matching_entries(
    reserved_memory: Sequence[MemoryReservation],
    reservation: Mapping[str, Quantity],
    nodes: Sequence[int],
) -> list[dict[str, object]]:
    """Return ``reservedMemory`` entries that add up to `reservation`.

    Quantities that already add up are kept. Otherwise, memory is split evenly across the NUMA
    `nodes`, and hugepages go to the first one.
    """
    limits: dict[int, dict[str, str]] = {}
    for resource, total in reservation.items():
        sizes = {
            item.numa_node: item.limits[resource].value
            for item in reserved_memory
            if resource in item.limits
        }
        if sum(sizes.values()) != total.value:
            recipients = nodes if resource == _MEMORY else nodes[:1]
            sizes = split_evenly(total.value, dict.fromkeys(recipients, total.value))
        for node, size in sizes.items():
            if size:
                limits.setdefault(node, {})[resource] = str(bytes_quantity(size))
    return _entries(limits)


def _entries(limits: Mapping[int, Mapping[str, str]]) -> list[dict[str, object]]:
    return [{"numaNode": node, "limits": limits[node]} for node in sorted(limits)]
