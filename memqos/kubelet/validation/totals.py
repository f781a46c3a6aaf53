"""Report reserved totals that stop kubelet, with one edit that corrects all of them.

The *total* is the sum of ``systemReserved``, ``kubeReserved`` and the hard eviction threshold.
It must fit the node and, with the Static policy, equal the sum of ``reservedMemory``.
Throughout, a fact about the node, such as `capacity_bytes`, is None if it is unknown.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence

from memqos.base.quantity import Quantity, bytes_quantity, format_bytes
from memqos.base.wording import join_words, sentence
from memqos.kubelet.config import RESERVATION_FIELDS, KubeletConfig, MemoryReservation
from memqos.kubelet.reservation_repairs import (
    changed_reservation_fields,
    memory_fields,
    oversized_amounts,
    reserved_memory_field,
    split_evenly,
    with_absolute_threshold,
    with_excess_removed,
    with_matchable_total,
)
from memqos.kubelet.reservations import (
    allocatable_reservation,
    capacity_errors,
    listed_memory_bytes,
)
from memqos.kubelet.sources.flags import flag_name
from memqos.kubelet.validation.memory_manager import (
    static_policy_error,
    static_policy_uncertainty,
)
from memqos.kubelet.validation.millibytes import ask_for_unit, sizes_in_millibytes
from memqos.kubelet.validation.rejections import (
    POOL_ASSUMPTION,
    REPORTS,
    placeholder_fields,
    reject,
    state_caution,
)
from memqos.reporting.findings import Finding, Location
from memqos.reporting.rules import kubelet as rules


_MEMORY = "memory"
_MATCH_TOTALS = (
    "Make reservedMemory add up to the sum of systemReserved, kubeReserved and evictionHard."
)
_ADD_HUGEPAGES = "Allocate more hugepages, or remove the reservation."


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
    return reserved_memory_field(limits)


def with_total_sources(message: str, config: KubeletConfig) -> str:
    """Add the flags and the assumption on which a wrong total rests to kubelet's message."""
    by_file: dict[str, list[str]] = {}
    for flag, location in total_flags(config).items():
        by_file.setdefault(f" in {location.file}" if location else "", []).append(flag)
    sentences = [f"This result uses {join_words(flags)}{at}." for at, flags in by_file.items()]
    if config.source.is_pool:
        sentences.append(sentence(POOL_ASSUMPTION))
    return f"{message}. {' '.join(sentences)}" if sentences else message


def total_flags(config: KubeletConfig) -> dict[str, Location | None]:
    """Return each flag that sets a part of the reserved total, and its place if that was read."""
    return {
        f"--{flag_name(name)}": config.source.flag_locations.get(name)
        for name in RESERVATION_FIELDS
        if name in config.source.flag_fields
    }
