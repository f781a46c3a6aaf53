"""Propose reservations whose total kubelet accepts.

The *total* is the memory in ``systemReserved``, ``kubeReserved`` and the hard eviction threshold.
It must fit the node and, with the Static policy, equal the sum of ``reservedMemory``. The Memory
Manager's checkpoint records that sum, and changing it requires a drain, so a repair keeps it if it
can. Throughout, `recorded_bytes` is that recorded sum, or 0 without a checkpoint, and
`capacity_bytes` is the node's memory, or None if that is unknown.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping

from attrs import evolve

from memqos.base.quantity import MIB, bytes_quantity, parse_exact_quantity, round_up_to_mib
from memqos.kubelet.config import (
    MEMORY_AVAILABLE,
    KubeletConfig,
    eviction_hard_or_default,
    eviction_hard_with_memory,
    unknown_reservations,
)
from memqos.kubelet.reservations import (
    TALOS_MEMORY,
    TALOS_RESERVED,
    allocatable_reservation,
    capacity_errors,
    listed_memory_bytes,
    reservation_bytes,
)
from memqos.kubelet.thresholds import eviction_threshold_bytes


#: The amount to propose if nothing suggests another. It is kubelet's default eviction threshold.
_DEFAULT_RESERVATION = "100Mi"

# A total that exceeds the node's capacity


def with_excess_removed(
    config: KubeletConfig,
    capacity_bytes: int | None,
    hugepages: Mapping[str, int] | None,
    recorded_bytes: int = 0,
) -> KubeletConfig:
    """Correct the reservations that exceed the node's capacity, as far as that needs no guess.

    Hugepages are removed. Memory is lowered only if the checkpoint shows a total that fits.
    `hugepages` is the node's capacity in bytes by resource name, or None if it is unknown.
    """
    is_static = config.memory_manager_policy == "Static"
    for resource in capacity_errors(config, capacity_bytes, hugepages):
        if resource != "memory":
            config = without_reservation(config, resource)
        elif is_static and capacity_bytes is not None and recorded_bytes < capacity_bytes:
            config = _with_recorded_total(config, capacity_bytes, recorded_bytes)
    return config


def without_reservation(config: KubeletConfig, resource: str) -> KubeletConfig:
    """Remove a resource from ``systemReserved`` and ``kubeReserved``."""
    system, kube = dict(config.system_reserved), dict(config.kube_reserved)
    system.pop(resource, None)
    kube.pop(resource, None)
    return evolve(config, system_reserved=system, kube_reserved=kube)


def oversized_amounts(config: KubeletConfig, capacity_bytes: int) -> dict[str, int]:
    """Return the bytes of each setting that is to blame if too much memory is reserved.

    As a rule of thumb, that is any setting above an eighth of the node. Smaller ones are left
    alone, since all three together would take less than half of it.
    """
    amounts = {
        "systemReserved": reservation_bytes(config.system_reserved),
        "kubeReserved": reservation_bytes(config.kube_reserved),
        "evictionHard": eviction_threshold_bytes(config.memory_available, capacity_bytes),
    }
    return {name: amount for name, amount in amounts.items() if amount > capacity_bytes // 8}


def _with_recorded_total(
    config: KubeletConfig, capacity_bytes: int, recorded_bytes: int
) -> KubeletConfig:
    """Lower the oversized settings to equal shares of what the others leave of the old total."""
    oversized = oversized_amounts(config, capacity_bytes)
    total = allocatable_reservation(config, capacity_bytes, None)["memory"].value
    kept_bytes = total - sum(oversized.values())
    bytes_to_share = recorded_bytes - kept_bytes
    count = len(oversized)
    if bytes_to_share < count:  # Not even one byte is left for each.
        return config
    # Adding the index spreads the remainder, so that the sum is exact: 11 becomes 3, 4 and 4.
    sizes = {name: (bytes_to_share + index) // count for index, name in enumerate(oversized)}
    return config.with_fields(memory_fields(config, sizes))


# A total that reservedMemory can match


def with_matchable_total(
    config: KubeletConfig, capacity_bytes: int | None, recorded_bytes: int = 0
) -> KubeletConfig:
    """Return reservations whose total ``reservedMemory`` can match, as the Static policy requires.

    That total must be a whole number of bytes, known, and above zero. The steps ensure this in
    that order, because the amount for ``systemReserved`` depends on the final threshold.
    """
    config = config.with_fields(_fields_in_whole_bytes(config))
    if capacity_bytes is None and config.has_relative_threshold:
        config = _with_threshold(config, _DEFAULT_RESERVATION)
    config = config.with_fields(system_reserved_to_match(config, capacity_bytes, recorded_bytes))
    if "memory" in allocatable_reservation(config, capacity_bytes, None):
        return config
    system = {**config.system_reserved, "memory": _DEFAULT_RESERVATION}
    return evolve(config, system_reserved=system)


def _fields_in_whole_bytes(config: KubeletConfig) -> dict[str, object]:
    """Return new values for the reservation fields that are not a whole number of bytes.

    A quantity such as 1.1Gi is rounded up to the next byte.
    """
    fields: dict[str, object] = {}
    for name, amounts in (
        ("systemReserved", config.system_reserved),
        ("kubeReserved", config.kube_reserved),
    ):
        quantity = parse_exact_quantity(amounts.get("memory", "0"))
        if not quantity.is_integer:
            fields[name] = {**amounts, "memory": str(bytes_quantity(quantity.value))}
    threshold = config.memory_available or "0"
    if not threshold.endswith("%") and not parse_exact_quantity(threshold).is_integer:
        rounded = bytes_quantity(parse_exact_quantity(threshold).value)
        fields["evictionHard"] = eviction_hard_with_memory(config, str(rounded))
    return fields


def system_reserved_to_match(
    config: KubeletConfig, capacity_bytes: int | None, recorded_bytes: int = 0
) -> dict[str, dict[str, str]]:
    """Propose ``systemReserved`` for a user who has set ``reservedMemory``, but no reservation.

    Return the field by its name, or an empty mapping if that is not the right repair.
    """
    if _states_reservation(config) or unknown_reservations(config):
        return {}
    total = allocatable_reservation(config, capacity_bytes, None).get("memory")
    if total is not None and total.value == recorded_bytes:
        return {}  # Restoring the recorded reservedMemory instead avoids a drain.

    wanted_total = listed_memory_bytes(config.reserved_memory)
    threshold = eviction_threshold_bytes(config.memory_available, capacity_bytes or 0)
    if config.has_relative_threshold:  # `with_absolute_threshold` will replace the percentage.
        threshold = round_up_to_mib(threshold)
    amount = wanted_total - threshold
    fits_node = capacity_bytes is None or wanted_total < capacity_bytes
    # Any memory in systemReserved is Talos' default here, and may already be the right amount.
    is_unchanged = amount == reservation_bytes(config.system_reserved)
    if amount <= 0 or is_unchanged or not fits_node:
        return {}
    return {"systemReserved": {**config.system_reserved, "memory": str(bytes_quantity(amount))}}


def _states_reservation(config: KubeletConfig) -> bool:
    """Return whether memory is reserved, other than by the default of Talos."""
    is_default = config.source.is_talos and any(
        config.system_reserved == {**TALOS_RESERVED, "memory": amount}
        for amount in TALOS_MEMORY.values()
    )
    return "memory" in config.kube_reserved or (
        "memory" in config.system_reserved and not is_default
    )


def with_absolute_threshold(
    config: KubeletConfig, capacity_bytes: int, existing_totals: Collection[int]
) -> KubeletConfig:
    """Replace a percentage, which changes with MemTotal at each boot, by an amount.

    `existing_totals` are sums of ``reservedMemory`` that are worth keeping, the best one first.
    If one is within 1% of the total, the threshold absorbs the difference.
    """
    threshold = eviction_threshold_bytes(config.memory_available, capacity_bytes)
    if not config.has_relative_threshold or threshold == 0:
        return config
    total = allocatable_reservation(config, capacity_bytes, None)["memory"].value
    for existing_total in existing_totals:
        difference = existing_total - total
        if abs(difference) <= total // 100 and threshold + difference > 0:
            return _with_threshold(config, str(bytes_quantity(threshold + difference)))
    return _with_threshold(config, str(bytes_quantity(round_up_to_mib(threshold))))


def _with_threshold(config: KubeletConfig, amount: str) -> KubeletConfig:
    return evolve(config, eviction_hard=eviction_hard_with_memory(config, amount))


def split_evenly(required: int, headroom: Mapping[int, int]) -> dict[int, int]:
    """Split `required` bytes evenly across the NUMA nodes, rounding down to whole MiB.

    No NUMA node gets more than its `headroom`. The first node with enough headroom also gets the
    remainder. If there is none, the shares add up to less than `required`.
    """
    shares: dict[int, int] = {}
    open_nodes = dict(headroom)
    unassigned = required
    while open_nodes:
        even_share = unassigned // len(open_nodes) // MIB * MIB
        too_small = {node: size for node, size in open_nodes.items() if size < even_share}
        if not too_small:
            shares |= dict.fromkeys(open_nodes, even_share)
            unassigned -= even_share * len(open_nodes)
            break
        # These nodes give all that they have, and the others share the rest in the next round.
        shares |= too_small
        unassigned -= sum(too_small.values())
        open_nodes = {node: size for node, size in open_nodes.items() if node not in too_small}
    for node, size in open_nodes.items():
        if shares[node] + unassigned <= size:
            shares[node] += unassigned
            break
    return shares


# A repair as KubeletConfiguration fields


def memory_fields(config: KubeletConfig, sizes: Mapping[str, int]) -> dict[str, object]:
    """Return the settings that are named in `sizes`, with that many bytes of memory."""
    entries = {
        "systemReserved": (config.system_reserved, "memory"),
        "kubeReserved": (config.kube_reserved, "memory"),
        "evictionHard": (eviction_hard_or_default(config), MEMORY_AVAILABLE),
    }
    return {
        name: {**current, key: str(bytes_quantity(sizes[name]))}
        for name, (current, key) in entries.items()
        if name in sizes
    }


def reserved_memory_field(limits: Mapping[int, Mapping[str, str]]) -> list[dict[str, object]]:
    """Return the value of ``reservedMemory`` for quantities by NUMA node ID and resource."""
    return [{"numaNode": node, "limits": limits[node]} for node in sorted(limits)]


def changed_reservation_fields(before: KubeletConfig, after: KubeletConfig) -> dict[str, object]:
    """Return the new value of each field that differs, of those that make up the totals."""
    old, new = _reservation_fields(before), _reservation_fields(after)
    changed = {name: value for name, value in new.items() if value != old[name]}
    # kubelet rejects 1.5Gi but accepts 1536Mi. The comparison misses that edit, because both
    # sides are in canonical form.
    if _has_fraction(before) and not _has_fraction(after):
        changed["reservedMemory"] = new["reservedMemory"]
    return changed


def _reservation_fields(config: KubeletConfig) -> dict[str, object]:
    return {
        "systemReserved": dict(config.system_reserved),
        "kubeReserved": dict(config.kube_reserved),
        "evictionHard": dict(config.eviction_hard or {}),
        "reservedMemory": [item.document() for item in config.reserved_memory],
    }


def _has_fraction(config: KubeletConfig) -> bool:
    return any(item.has_fraction for item in config.reserved_memory)
