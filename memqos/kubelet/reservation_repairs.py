"""Repair the reserved totals."""

from __future__ import annotations

from collections.abc import Collection, Mapping

from attrs import evolve

from memqos.base.quantity import bytes_quantity, parse_exact_quantity
from memqos.kubelet.config import (
    MEMORY_AVAILABLE,
    KubeletConfig,
    eviction_threshold_bytes,
    reservation_bytes,
    unknown_reservations,
)
from memqos.kubelet.reservations import (
    TALOS_MEMORY,
    TALOS_RESERVED,
    allocatable_reservation,
    capacity_errors,
)


_MIB = 1024 * 1024
# The same as kubelet's default hard eviction threshold.
_DEFAULT_RESERVATION = "100Mi"


def with_excess_removed(
    config: KubeletConfig,
    capacity_bytes: int | None,
    hugepages: Mapping[str, int] | None,
    recorded_bytes: int = 0,
) -> KubeletConfig:
    """Correct those `capacity_errors` that need no guess.

    Hugepages are removed. Memory is lowered only to `recorded_bytes`, the total in the checkpoint,
    which also avoids a drain.
    """
    for resource in capacity_errors(config, capacity_bytes, hugepages):
        if resource != "memory":
            config = without_reservation(config, resource)
        elif config.memory_manager_policy == "Static" and recorded_bytes < (capacity_bytes or 0):
            config = _with_recorded_total(config, capacity_bytes or 0, recorded_bytes)
    return config


def without_reservation(config: KubeletConfig, resource: str) -> KubeletConfig:
    """Remove a resource from ``systemReserved`` and ``kubeReserved``."""
    system, kube = dict(config.system_reserved), dict(config.kube_reserved)
    system.pop(resource, None)
    kube.pop(resource, None)
    return evolve(config, system_reserved=system, kube_reserved=kube)


def oversized_amounts(config: KubeletConfig, capacity_bytes: int) -> dict[str, int]:
    """Return the bytes of each setting that is to blame if too much memory is reserved."""
    amounts = {
        "systemReserved": reservation_bytes(config.system_reserved),
        "kubeReserved": reservation_bytes(config.kube_reserved),
        "evictionHard": eviction_threshold_bytes(config.memory_available, capacity_bytes),
    }
    return {name: amount for name, amount in amounts.items() if amount > capacity_bytes // 8}


def _with_recorded_total(config: KubeletConfig, capacity_bytes: int, total: int) -> KubeletConfig:
    """Let the oversized settings share what the others leave of `total`, if that is anything."""
    large = oversized_amounts(config, capacity_bytes)
    current = allocatable_reservation(config, capacity_bytes, None)["memory"].value
    rest = total - (current - sum(large.values()))
    if rest < len(large):
        return config
    sizes = {name: (rest + index) // len(large) for index, name in enumerate(large)}
    return config.with_fields(memory_fields(config, sizes))


def with_matchable_total(
    config: KubeletConfig, capacity_bytes: int | None, recorded_bytes: int = 0
) -> KubeletConfig:
    """Return reservations whose total ``reservedMemory`` can match, as the Static policy requires.

    If no memory is reserved, ``systemReserved`` gets an amount that matches ``reservedMemory``, or
    else a default. See `with_excess_removed` for the arguments.
    """
    config = config.with_fields(_whole_reservations(config))
    if capacity_bytes is None and config.has_relative_threshold:
        config = _with_threshold(config, _DEFAULT_RESERVATION)
    config = config.with_fields(system_reserved_to_match(config, capacity_bytes, recorded_bytes))
    if "memory" in allocatable_reservation(config, capacity_bytes or 0, None):
        return config
    system = {**config.system_reserved, "memory": _DEFAULT_RESERVATION}
    return evolve(config, system_reserved=system)


def _whole_reservations(config: KubeletConfig) -> dict[str, object]:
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
        fields["evictionHard"] = {**(config.eviction_hard or {}), MEMORY_AVAILABLE: str(rounded)}
    return fields


def system_reserved_to_match(
    config: KubeletConfig, capacity_bytes: int | None, recorded_bytes: int = 0
) -> dict[str, dict[str, str]]:
    """Return the ``systemReserved`` that makes up the total of a stated ``reservedMemory``.

    The result is empty if the input states a reservation of memory or may get one from elsewhere,
    if the total already matches, or if no amount can match. `capacity_bytes` is None if unknown.

    It is also empty if the reservations add up to `recorded_bytes`, the total in the checkpoint.
    Restoring the recorded ``reservedMemory`` then avoids a drain.
    """
    if _states_reservation(config) or unknown_reservations(config):
        return {}
    current = allocatable_reservation(config, capacity_bytes or 0, None).get("memory")
    if current is not None and current.value == recorded_bytes:
        return {}
    limits = (item.limits for item in config.reserved_memory)
    total = sum(amounts["memory"].value for amounts in limits if "memory" in amounts)
    threshold = eviction_threshold_bytes(config.memory_available, capacity_bytes or 0)
    if config.has_relative_threshold:  # the advice replaces it with whole MiB
        threshold = -(-threshold // _MIB) * _MIB
    amount = total - threshold
    fits = capacity_bytes is None or total < capacity_bytes
    if amount <= 0 or amount == reservation_bytes(config.system_reserved) or not fits:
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

    The amount keeps the first existing total that is within 1%, or is rounded up to whole MiB.
    """
    threshold = eviction_threshold_bytes(config.memory_available, capacity_bytes)
    if not (config.has_relative_threshold and threshold):
        return config
    required = allocatable_reservation(config, capacity_bytes, None)["memory"].value
    amounts = (
        threshold + total - required
        for total in existing_totals
        if abs(total - required) <= required // 100 and threshold + total > required
    )
    amount = next(amounts, -(-threshold // _MIB) * _MIB)
    return _with_threshold(config, str(bytes_quantity(amount)))


def _with_threshold(config: KubeletConfig, amount: str) -> KubeletConfig:
    return evolve(config, eviction_hard={**(config.eviction_hard or {}), MEMORY_AVAILABLE: amount})


def split_evenly(required: int, headroom: Mapping[int, int]) -> dict[int, int]:
    """Split `required` bytes evenly across the NUMA nodes, rounding down to whole MiB.

    No NUMA node gets more than its `headroom`. The first node with enough headroom also gets the
    remainder.
    """
    shares: dict[int, int] = {}
    open_nodes = dict(headroom)
    unassigned = required
    while open_nodes:
        even = unassigned // len(open_nodes) // _MIB * _MIB
        small = {node: size for node, size in open_nodes.items() if size < even}
        if not small:
            remainder = unassigned - even * len(open_nodes)
            recipient = next(
                (node for node, size in open_nodes.items() if size >= even + remainder), None
            )
            return shares | {
                node: even + (remainder if node == recipient else 0) for node in open_nodes
            }
        shares |= small
        unassigned -= sum(small.values())
        open_nodes = {node: size for node, size in open_nodes.items() if node not in small}
    return shares


def memory_fields(config: KubeletConfig, sizes: Mapping[str, int]) -> dict[str, object]:
    """Return the settings that are named in `sizes`, with that many bytes of memory."""
    entries = {
        "systemReserved": (config.system_reserved, "memory"),
        "kubeReserved": (config.kube_reserved, "memory"),
        "evictionHard": (config.eviction_hard or {}, MEMORY_AVAILABLE),
    }
    return {
        name: {**current, key: str(bytes_quantity(sizes[name]))}
        for name, (current, key) in entries.items()
        if name in sizes
    }


def changed_reservation_fields(before: KubeletConfig, after: KubeletConfig) -> dict[str, object]:
    """Return the new value of each field that differs, of those that make up the totals."""
    old, new = (
        {
            "systemReserved": dict(config.system_reserved),
            "kubeReserved": dict(config.kube_reserved),
            "evictionHard": dict(config.eviction_hard or {}),
            "reservedMemory": [item.document() for item in config.reserved_memory],
        }
        for config in (before, after)
    )
    if _has_fraction(before) and not _has_fraction(after):
        del old["reservedMemory"]  # kubelet rejects 1.5Gi, whose document has 1536Mi.
    return {name: value for name, value in new.items() if value != old.get(name)}


def _has_fraction(config: KubeletConfig) -> bool:
    return any(item.has_fraction for item in config.reserved_memory)
