"""Report reserved totals that stop kubelet, with one edit that corrects all of them.

The *total* is the sum of ``systemReserved``, ``kubeReserved`` and the hard eviction threshold.
It must fit the node and, with the Static policy, equal the sum of ``reservedMemory``.
Throughout, a fact about the node, such as `capacity_bytes`, is None if it is unknown.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from functools import partial

from attrs import evolve

from memqos.base.quantity import Quantity, bytes_quantity, format_bytes
from memqos.base.wording import join_words, sentence
from memqos.formats.fields import lookup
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
from memqos.kubelet.sources.flags.conversion import flag_name
from memqos.kubelet.talos_resources import WORKLOAD_KIND
from memqos.kubelet.validation.memory_manager import static_policy_error, static_policy_uncertainty
from memqos.kubelet.validation.millibytes import ask_for_unit, sizes_in_millibytes
from memqos.kubelet.validation.rejections import (
    POOL_ASSUMPTION,
    REPORTS,
    Rejection,
    placeholder_fields,
    reject,
    state_caution,
)
from memqos.kubelet.validation.talos_resources import pods_limit_error
from memqos.reporting.findings import Finding, Location
from memqos.reporting.rules import kubelet as rules


_MEMORY = "memory"
#: Stands in for a size that the operator must choose, so that later checks can run.
_PLACEHOLDER_BYTES = 0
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

    The totals depend on each other, so every error has the same correction.

    Args:
        config: A configuration that `validate_config` accepts.
        capacity_bytes: The node's memory.
        hugepages: The node's bytes in hugepages by resource name.
        numa_nodes: The IDs of the node's NUMA nodes.
    """
    excess_by_resource = capacity_errors(config, capacity_bytes, hugepages)
    is_static = config.memory_manager_policy == "Static"
    must_match = is_static and not static_policy_uncertainty(config, capacity_bytes, hugepages)
    static_error = None
    if must_match:
        reservation = _known_reservation(config, capacity_bytes, hugepages)
        static_error = static_policy_error(config.reserved_memory, reservation, numa_nodes)
    if not static_error and not excess_by_resource:
        return
    if limit_error := pods_limit_error(config, capacity_bytes):
        yield limit_error
        return

    instruction = None
    side_effects = []
    if unclear_size := unclear_size_error(config, capacity_bytes):
        # No total can be advised until the operator has chosen another size.
        fields = placeholder_fields(unclear_size)
        instruction = f"{unclear_size.advice.explanation} Then run memqos again."
    else:
        corrected = with_excess_removed(config, capacity_bytes, hugepages)
        if must_match:
            corrected = _with_matching_totals(corrected, capacity_bytes, hugepages, numa_nodes)
            side_effects = [sentence(caution) for caution in state_caution(config)]
        fields = changed_reservation_fields(config, corrected)

    reject_total = partial(
        reject, fields=fields, side_effects=side_effects, instruction=instruction
    )
    if static_error:
        yield reject_total(
            rules.RESERVED_MEMORY_INVALID,
            with_total_sources(f"{REPORTS}{static_error.message}", config),
            explanation=_MATCH_TOTALS,
            setting="reservedMemory",
        )
    for message in excess_by_resource.values():
        # Too much memory has led to an instruction above, which `reject` advises instead of the
        # explanation. The explanation therefore appears only for too many hugepages.
        error = reject_total(
            rules.RESERVATION_EXCEEDS_CAPACITY, message, explanation=_ADD_HUGEPAGES
        )
        yield evolve(error, location=unclear_size.location if unclear_size else None)


def _known_reservation(
    config: KubeletConfig, capacity_bytes: int | None, hugepages: Mapping[str, int] | None
) -> Mapping[str, Quantity] | None:
    """Return the total of each resource, or None if it has a percentage of an unknown size."""
    reservation = allocatable_reservation(config, capacity_bytes, hugepages)
    return None if capacity_bytes is None and config.has_relative_threshold else reservation


def unclear_size_error(config: KubeletConfig, capacity_bytes: int | None) -> Rejection | None:
    """Blame a rejected total on a size that cannot have been meant, if there is one."""
    if oversized := oversized_error(config, capacity_bytes):
        return oversized
    # Making reservedMemory match a size such as 512m would hide that typo. The soft eviction
    # threshold is not a part of the total.
    typos = [name for name in sizes_in_millibytes(config) if name != "evictionSoft"]
    if not typos or config.memory_manager_policy != "Static":
        return None
    return reject(
        rules.RESERVED_MEMORY_INVALID,
        f"the memory in {join_words(typos)} is in millibytes",
        memory_fields(config, dict.fromkeys(typos, _PLACEHOLDER_BYTES)),
        instruction=ask_for_unit(join_words(typos)),
    )


def oversized_error(config: KubeletConfig, capacity_bytes: int | None) -> Rejection | None:
    """Reject more reserved memory than the node has. Only the operator knows what was meant."""
    if limit_error := pods_limit_error(config, capacity_bytes):
        return limit_error
    message = capacity_errors(config, capacity_bytes, None).get(_MEMORY)
    if capacity_bytes is None or message is None:
        return None
    large = oversized_amounts(config, capacity_bytes)
    setting = max(large, key=lambda name: large[name], default=None)
    labels, location = {name: name for name in large}, None
    if _reserves_by_document(config):
        labels["systemReserved"] = f"the reserved section of the {WORKLOAD_KIND}"
        if setting == "systemReserved":
            location = config.source.talos_resources.reserved_location
    names = [f"{labels[name]} (now {format_bytes(size)})" for name, size in large.items()]
    error = reject(
        rules.RESERVATION_EXCEEDS_CAPACITY,
        message,
        memory_fields(config, dict.fromkeys(large, _PLACEHOLDER_BYTES)),
        setting=setting,
        instruction=f"Lower the memory in {join_words(names)} to what this node needs.",
    )
    return evolve(error, location=location)


def _reserves_by_document(config: KubeletConfig) -> bool:
    """Return whether the memory in ``systemReserved`` is from Talos' WorkloadResourceConfig."""
    source = config.source
    is_overridden = "systemReserved" in source.flag_fields or lookup(
        source.talos_settings, "systemReserved", "memory"
    )
    return bool(source.talos_resources.reserved_bytes) and not is_overridden


def _with_matching_totals(
    config: KubeletConfig,
    capacity_bytes: int | None,
    hugepages: Mapping[str, int] | None,
    numa_nodes: Collection[int] | None,
) -> KubeletConfig:
    """Return a configuration that the Static policy accepts, without the NUMA nodes' sizes."""
    entries = list(config.reserved_memory)
    if numa_nodes is not None:
        entries = [entry for entry in entries if entry.numa_node in numa_nodes]

    # reservedMemory can only match a total that is known, above zero and in whole bytes, so ensure
    # that first. Then replace a threshold such as 5%, which changes with MemTotal, by an amount.
    # If reservedMemory is within 1% of the total, that amount absorbs the difference. These steps
    # can be enough to make the present reservedMemory valid.
    config = with_matchable_total(config, capacity_bytes)
    if capacity_bytes is not None:
        config = with_absolute_threshold(config, capacity_bytes, [listed_memory_bytes(entries)])
    reservation = allocatable_reservation(config, capacity_bytes, hugepages)
    if static_policy_error(config.reserved_memory, reservation, numa_nodes) is None:
        return config

    listed_nodes = sorted({entry.numa_node for entry in entries})
    first_node = min(numa_nodes) if numa_nodes else 0
    new_entries = _matching_entries(entries, reservation, listed_nodes or [first_node])
    return config.with_fields({"reservedMemory": new_entries})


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
            entry.numa_node: entry.limits[resource].value
            for entry in reserved_memory
            if resource in entry.limits
        }
        if sum(sizes.values()) != total.value:
            recipients = nodes if resource == _MEMORY else nodes[:1]
            # The sizes of the NUMA nodes are unknown, so each is taken to have room for all of it.
            sizes = split_evenly(total.value, headroom=dict.fromkeys(recipients, total.value))
        for node, size in sizes.items():
            if size:
                limits.setdefault(node, {})[resource] = str(bytes_quantity(size))
    return reserved_memory_field(limits)


def with_total_sources(message: str, config: KubeletConfig) -> str:
    """Add the flags and the assumption on which a wrong total rests to kubelet's message."""
    flags_by_file: dict[str | None, list[str]] = {}
    for flag, location in total_flags(config).items():
        flags_by_file.setdefault(location.file if location else None, []).append(flag)
    sentences = []
    for file, flags in flags_by_file.items():
        place = "" if file is None else f" in {file}"
        sentences.append(f"This result uses {join_words(flags)}{place}.")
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
