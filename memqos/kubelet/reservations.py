"""Validate and repair ``systemReserved``, ``kubeReserved`` and the reserved totals.

Source: parseResourceList in kubelet's server.go.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping
from typing import Final

from attrs import evolve

from memqos.base.quantity import (
    Quantity,
    QuantityFormat,
    bytes_quantity,
    format_bytes,
    is_hugepages,
    nearest_quantity,
    parse_exact_quantity,
)
from memqos.base.versions import Feature, first_kubelet, kubelet_has
from memqos.base.wording import intended_name
from memqos.errors import InputError, QuantityError
from memqos.kubelet.config import (
    MEMORY_AVAILABLE,
    RESERVABLE,
    KubeletConfig,
    eviction_threshold_bytes,
    reservation_bytes,
    unknown_reservations,
)
from memqos.reporting.advice import MissingInput, MissingInputError


#: What Talos reserves while ``systemReserved`` has no entries, besides memory.
TALOS_RESERVED: Final = {"cpu": "50m", "ephemeral-storage": "256Mi", "pid": "100"}
#: The memory that it then reserves, by machine type.
TALOS_MEMORY: Final = {"controlplane": "512Mi", "worker": "384Mi"}
_HUGEPAGES = "hugepages-"
_MIB = 1024 * 1024
# The same as kubelet's default hard eviction threshold.
_DEFAULT_RESERVATION = "100Mi"


def reservation_error(resource: str, amount: str, minor_version: int) -> str | None:
    """Return why kubelet rejects one reserved quantity, or None if it is valid."""
    if is_hugepages(resource) and not kubelet_has(minor_version, Feature.RESERVED_HUGEPAGES):
        first = first_kubelet(Feature.RESERVED_HUGEPAGES)
        return f'kubelet cannot reserve "{resource}" resource before version 1.{first}'
    if not is_hugepages(resource) and resource not in RESERVABLE:
        similar = intended_name(resource, RESERVABLE)
        hint = f". Did you mean {similar}?" if similar else ""
        return f'kubelet cannot reserve "{resource}" resource{hint}'
    try:
        quantity = parse_exact_quantity(amount)
    except InputError as error:
        return f"for {resource}, {error.message}"
    if quantity.nanos < 0:
        return f'the resource quantity for "{resource}" cannot be negative: {amount}'
    if not is_hugepages(resource):
        return None
    page_size = _page_size(resource)
    if not page_size:
        return f'it has the invalid hugepage resource name "{resource}"'
    if quantity.value % page_size:
        return (
            f'the resource quantity for "{resource}" must be a positive integer multiple of page '
            f"size {bytes_quantity(page_size)}"
        )
    return None


def needs_binary_units(config: KubeletConfig) -> bool:
    """Return whether ``reservedMemory`` is written in binary units, such as Mi.

    The reservations must match its total, so a typo such as ``100MB`` then means ``100Mi``.
    Reading it as ``100M`` would change ``reservedMemory``, which requires a drain.
    """
    sizes = [item.limits["memory"] for item in config.reserved_memory if "memory" in item.limits]
    return {size.format for size in sizes} == {QuantityFormat.BINARY}


def _intended_amount(
    resource: str, text: str, minor_version: int, *, prefer_binary: bool
) -> str | None:
    """Return a quantity as it was probably meant, or None if that is unknown."""
    if reservation_error("memory", text, minor_version) is None:
        return text
    if resource != "cpu":
        return nearest_quantity(text, prefer_binary=prefer_binary)
    # For CPU, "m" means millicores. It is not a misspelled "M", as it would be for memory.
    match = re.fullmatch(r"-?([0-9.]+m?)", text.replace(" ", ""))
    return match[1] if match else None


def repair_reservation(
    amounts: Mapping[str, str], minor_version: int, *, prefer_binary: bool = False
) -> tuple[dict[str, str], list[str]]:
    """Return a corrected ``systemReserved`` or ``kubeReserved``, and the unclear entries it lacks.

    Hugepages are removed if the version cannot reserve them, and so is an empty entry other than
    memory. See `nearest_quantity` for `prefer_binary`.
    """
    repaired: dict[str, str] = {}
    unclear = []
    for name, text in amounts.items():
        if is_hugepages(name) and not kubelet_has(minor_version, Feature.RESERVED_HUGEPAGES):
            continue
        resource = intended_name(name, RESERVABLE) or name
        amount = _intended_amount(resource, text, minor_version, prefer_binary=prefer_binary)
        is_conflict = amounts.get(resource, repaired.get(resource, text)) != text
        if amount and not is_conflict and not reservation_error(resource, amount, minor_version):
            repaired[resource] = amount
        elif text or resource == "memory":
            unclear.append(name)
    return repaired, unclear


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


def allocatable_reservation(
    config: KubeletConfig, capacity_bytes: int, hugepages: Collection[str] | None
) -> Mapping[str, Quantity]:
    """Add up ``systemReserved``, ``kubeReserved`` and the hard eviction threshold.

    The result covers memory and hugepages, and is keyed by resource name.

    `hugepages` has the node's hugepage resource names, or is None if they are unknown.

    Raises:
        InputError: A reservation is not a quantity.
    """
    nanos = 0
    format_ = QuantityFormat.BINARY
    for name, amounts in (("system", config.system_reserved), ("kube", config.kube_reserved)):
        if "memory" in amounts:
            quantity = _quantity(f"{name}Reserved.memory", amounts["memory"])
            nanos += quantity.nanos
            format_ = quantity.format
    threshold = config.memory_available or "0"
    if threshold.endswith("%"):
        nanos += bytes_quantity(eviction_threshold_bytes(threshold, capacity_bytes)).nanos
    else:
        nanos += parse_exact_quantity(threshold).nanos
    reservation = {"memory": Quantity(nanos, format_)} if nanos else {}
    for resource, amount in reserved_hugepages(config).items():
        if hugepages is None or resource in hugepages:  # kubelet skips sizes that the node lacks.
            reservation[resource] = bytes_quantity(amount)
    return reservation


def unknown_total(config: KubeletConfig) -> MissingInputError | None:
    """Return why the memory in `allocatable_reservation` is unknown, or None if it is known."""
    if not unknown_reservations(config):
        return None
    return MissingInputError(
        MissingInput.RESERVATIONS,
        "the required total of reservedMemory is unknown, because the node gets its "
        f"{' and '.join(unknown_reservations(config))} from outside this configuration",
    )


def excess_reservations(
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
    if capacity_bytes is None:
        return problems
    memory = allocatable_reservation(config, capacity_bytes, hugepages).get("memory")
    if memory is not None and memory.value > capacity_bytes:
        problems["memory"] = (
            f"systemReserved, kubeReserved and evictionHard reserve {format_bytes(memory.value)}, "
            f"but the node has {format_bytes(capacity_bytes)}."
        )
    return problems


def fit_reservations(
    config: KubeletConfig,
    capacity_bytes: int | None,
    hugepages: Mapping[str, int] | None,
    recorded_bytes: int = 0,
) -> KubeletConfig:
    """Correct those `excess_reservations` that need no guess.

    Hugepages are removed. Memory is lowered only to `recorded_bytes`, the total in the checkpoint,
    which also avoids a drain.
    """
    for resource in excess_reservations(config, capacity_bytes, hugepages):
        if resource != "memory":
            config = without_reservation(config, resource)
        elif config.memory_manager_policy == "Static" and recorded_bytes < (capacity_bytes or 0):
            config = _with_recorded_total(config, capacity_bytes or 0, recorded_bytes)
    return config


def large_reservations(config: KubeletConfig, capacity_bytes: int) -> dict[str, int]:
    """Return the bytes of each setting that is to blame if too much memory is reserved."""
    amounts = {
        "systemReserved": reservation_bytes(config.system_reserved),
        "kubeReserved": reservation_bytes(config.kube_reserved),
        "evictionHard": eviction_threshold_bytes(config.memory_available, capacity_bytes),
    }
    return {name: amount for name, amount in amounts.items() if amount > capacity_bytes // 8}


def _with_recorded_total(config: KubeletConfig, capacity_bytes: int, total: int) -> KubeletConfig:
    """Let the `large_reservations` share what the others leave of `total`, if that is anything."""
    large = large_reservations(config, capacity_bytes)
    current = allocatable_reservation(config, capacity_bytes, None)["memory"].value
    rest = total - (current - sum(large.values()))
    if rest < len(large):
        return config
    sizes = {name: (rest + index) // len(large) for index, name in enumerate(large)}
    return config.with_fields(memory_fields(config, sizes))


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


def static_reservations(
    config: KubeletConfig, capacity_bytes: int | None, recorded_bytes: int = 0
) -> KubeletConfig:
    """Return reservations whose total ``reservedMemory`` can match, as the Static policy requires.

    If no memory is reserved, ``systemReserved`` gets an amount that matches ``reservedMemory``, or
    else a default. See `fit_reservations` for the arguments.
    """
    config = config.with_fields(_whole_reservations(config))
    if capacity_bytes is None and config.has_relative_threshold:
        config = _with_threshold(config, _DEFAULT_RESERVATION)
    config = config.with_fields(matching_reservations(config, capacity_bytes, recorded_bytes))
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


def changed_reservations(before: KubeletConfig, after: KubeletConfig) -> dict[str, object]:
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


def matching_reservations(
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


def _quantity(name: str, text: str) -> Quantity:
    try:
        return parse_exact_quantity(text)
    except QuantityError as error:
        raise QuantityError(f"{name}: {error.message}") from None


def without_reservation(config: KubeletConfig, resource: str) -> KubeletConfig:
    """Remove a resource from ``systemReserved`` and ``kubeReserved``."""
    system, kube = dict(config.system_reserved), dict(config.kube_reserved)
    system.pop(resource, None)
    kube.pop(resource, None)
    return evolve(config, system_reserved=system, kube_reserved=kube)


def _page_size(resource: str) -> int:
    """Return the page size in a resource name, or 0 if it has no valid one."""
    try:
        return max(0, parse_exact_quantity(resource.partition(_HUGEPAGES)[2]).value)
    except InputError:
        return 0
