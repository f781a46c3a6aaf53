"""The fields of a KubeletConfiguration that keep kubelet from starting, with values that fit."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any

from attrs import evolve

from memqos._util import nearest, parse_int
from memqos.errors import InputError
from memqos.kubelet.config import (
    MEMORY_AVAILABLE,
    RESERVABLE,
    KubeletConfig,
    MemoryReservation,
    eviction_threshold_bytes,
    smaller_reservations,
)
from memqos.kubelet.feature_gates import repair_gates
from memqos.memory_manager.checkpoint.loader import LoadedCheckpoint
from memqos.memory_manager.config import (
    DRIFT_TOLERANCE,
    FIRST_MINOR_WITH_DRIFT_TOLERANCE,
    GATE,
    excess_reservation,
    node_reservation,
    recorded_reservations,
    resolve_tolerance,
    settings_from_config,
)
from memqos.memory_manager.machine import Machine
from memqos.memory_manager.reasons import Reason, Refusal
from memqos.memory_manager.state import MEMORY
from memqos.memory_manager.validate import Start
from memqos.quantity import bytes_quantity, nearest_quantity, parse_quantity


# What kubelet itself sets aside by default.
_SMALLEST_RESERVATION = "100Mi"


def repair_config(start: Start) -> dict[str, object]:
    """Return the fields to set, by name; none when no values were found that kubelet takes."""
    config = start.config
    if config is None:
        return {}
    fixed = config._replace(feature_gates=start.gates)
    for repair in (_gates, _policy, _options, _reservations, _reserved_memory):
        fixed = repair(start, fixed)
    again = evolve(start, config=fixed, feature_gates={}, drift_tolerance=None)
    cause = again.decision.cause
    if isinstance(cause, Refusal) and cause.reason is not Reason.POLICY_MISMATCH:
        return {}
    before, after = _fields(config), _fields(fixed)
    return {name: value for name, value in after.items() if value != before[name]}


def _fields(config: KubeletConfig) -> dict[str, object]:
    return {
        "memoryManagerPolicy": config.memory_manager_policy,
        "memoryManagerPolicyOptions": dict(config.memory_manager_policy_options),
        "featureGates": dict(config.feature_gates),
        "systemReserved": dict(config.system_reserved),
        "kubeReserved": dict(config.kube_reserved),
        "evictionHard": dict(config.eviction_hard or {}),
        "reservedMemory": [
            {"numaNode": item.numa_node, "limits": {k: str(v) for k, v in item.limits.items()}}
            for item in config.reserved_memory
        ],
    }


def _gates(start: Start, config: KubeletConfig) -> KubeletConfig:
    return config._replace(feature_gates=repair_gates(config.feature_gates, start.release))


def _policy(start: Start, config: KubeletConfig) -> KubeletConfig:
    """Spell the policy as kubelet does, or take that of the checkpoint."""
    names = {"static": "Static", "none": "None"}
    loaded = start.loaded
    recorded = loaded.content.policy_name if isinstance(loaded, LoadedCheckpoint) else ""
    name = names.get(config.memory_manager_policy.lower()) or names.get(recorded.lower(), "None")
    return config._replace(memory_manager_policy=name)


def _options(start: Start, config: KubeletConfig) -> KubeletConfig:
    given = config.memory_manager_policy_options
    near = nearest(DRIFT_TOLERANCE, given)  # it may be misspelt
    value = given[near] if near else None
    if start.release < FIRST_MINOR_WITH_DRIFT_TOLERANCE:
        return config
    if value is None or config.memory_manager_policy != "Static":
        return config._replace(memory_manager_policy_options={})
    options = {DRIFT_TOLERANCE: value}
    if isinstance(resolve_tolerance(options, gate=True, image=None), Refusal):
        options = {DRIFT_TOLERANCE: _nearest_tolerance(value)}
    gates = {**config.feature_gates, GATE: True}
    return config._replace(memory_manager_policy_options=options, feature_gates=gates)


def _nearest_tolerance(value: str) -> str:
    """Spell a tolerance as kubelet reads it: ``off`` for zero, ``auto`` for what means nothing."""
    text = value.strip().lower()
    size = re.fullmatch(r"(\d+)\s*([kmgt])i?b?", text)
    if size and parse_int(size[1]):
        return f"{size[1]}{size[2].upper()}i"
    return "off" if text == "off" or not text.strip("+-.0kmgtib ") else "auto"


def _reservations(start: Start, config: KubeletConfig) -> KubeletConfig:
    """Correct names, leave out what cannot be reserved; set something aside where nothing is."""
    system, kube = (
        {
            near: amount
            for name, text in amounts.items()
            if (near := nearest(name, RESERVABLE))
            and (amount := text if _is_amount(text) else nearest_quantity(text))
        }
        for amounts in (config.system_reserved, config.kube_reserved)
    )
    eviction = config.eviction_hard
    try:
        eviction_threshold_bytes(config.memory_available, start.machine.capacity_bytes)
    except InputError:
        near = nearest_quantity(config.memory_available or "") or _SMALLEST_RESERVATION
        eviction = {**(eviction or {}), MEMORY_AVAILABLE: near}
    config = config._replace(system_reserved=system, kube_reserved=kube, eviction_hard=eviction)
    if excess_reservation(config, start.machine):
        fields = smaller_reservations(config, start.machine.capacity_bytes)
        config = config._replace(
            system_reserved=fields.get("systemReserved", config.system_reserved),
            kube_reserved=fields.get("kubeReserved", config.kube_reserved),
            eviction_hard=fields.get("evictionHard", config.eviction_hard),
        )
    if config.memory_manager_policy == "Static" and not node_reservation(config, start.machine):
        config = config._replace(system_reserved={**system, MEMORY: _SMALLEST_RESERVATION})
    return config


def _is_amount(text: str) -> bool:
    try:
        return parse_quantity(text).nanos >= 0
    except InputError:
        return False


def _reserved_memory(start: Start, config: KubeletConfig) -> KubeletConfig:
    """Make the sum of ``reservedMemory`` that of Node Allocatable.

    The amounts of the checkpoint are best, for then the machine states are equal as well. Else the
    amounts stay as they are, but for one NUMA node, which takes the difference.
    """
    if config.memory_manager_policy != "Static" or not start.machine.nodes:
        read = settings_from_config(config, start.machine, release=start.release)
        return config if read.config_refusal is None else config._replace(reserved_memory=())
    nodes = [node.id for node in start.machine.nodes]
    wanted = node_reservation(config, start.machine)[MEMORY].value
    given = dict.fromkeys(nodes, 0)
    for item in config.reserved_memory:
        if item.numa_node in given and MEMORY in item.limits:
            given[item.numa_node] += max(0, item.limits[MEMORY].value)
    threshold = config.memory_available or ""
    if threshold.endswith("%"):  # it moves with MemTotal, at each boot
        share = eviction_threshold_bytes(threshold, start.machine.capacity_bytes)
        difference = sum(given.values()) - wanted
        if abs(difference) <= wanted // 100 and share + difference > 0:
            share, wanted = share + difference, wanted + difference
        eviction = {**(config.eviction_hard or {}), MEMORY_AVAILABLE: str(bytes_quantity(share))}
        config = config._replace(eviction_hard=eviction)
    recorded = {
        node: amounts.get(MEMORY, 0)
        for node, amounts in recorded_reservations(start.loaded).items()
    }
    if recorded.keys() == given.keys() and sum(recorded.values()) == wanted:
        given = recorded
    difference = wanted - sum(given.values())
    if difference:
        taker = next((node for node in nodes if given[node] + difference > 0), None)
        if taker is None:
            given = dict.fromkeys(nodes, 0)
            taker, difference = nodes[0], wanted
        given[taker] += difference
    reserved = tuple(
        MemoryReservation(node, {MEMORY: bytes_quantity(amount)})
        for node, amount in given.items()
        if amount
    )
    return config._replace(reserved_memory=reserved)


def explain_reservation(config: KubeletConfig, machine: Machine) -> str:
    """Say what ``reservedMemory`` must add up to, part by part."""
    threshold = config.memory_available
    parts = _parts(
        ("systemReserved", config.system_reserved), ("kubeReserved", config.kube_reserved)
    )
    if threshold is not None:
        amount = bytes_quantity(eviction_threshold_bytes(threshold, machine.capacity_bytes))
        name = "evictionHard memory.available"
        given = config.eviction_hard is not None and MEMORY_AVAILABLE in config.eviction_hard
        parts.append(f"{amount} {name}{'' if given else ' (kubelet default)'}")
    total = node_reservation(config, machine).get(MEMORY, 0)
    text = f"reservedMemory must add up to {total}: {' + '.join(parts) or 'nothing is reserved'}"
    if threshold is not None and threshold.endswith("%"):
        text += (
            f"; {threshold} is a share of MemTotal, which moves at each boot, and no drift "
            "tolerance covers that: use an absolute threshold"
        )
    if any(name != MEMORY for item in config.reserved_memory for name in item.limits):
        text += "; hugepages cannot be reserved, because no other field reserves any"
    return text


def _parts(*named: tuple[str, Mapping[str, Any]]) -> list[str]:
    return [f"{amounts[MEMORY]} {name}" for name, amounts in named if MEMORY in amounts]
