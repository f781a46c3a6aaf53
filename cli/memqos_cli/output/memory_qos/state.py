"""Render whether throttling and protection are enabled."""

from __future__ import annotations

from typing import Any

from memqos.memory_qos import MemoryQOSConfig
from memqos_cli.output.terminal import WIDTH


def version_text(config: MemoryQOSConfig, *, assumed: bool) -> str:
    """Name the kubelet version whose rules were applied."""
    return f"kubelet 1.{config.minor_version}{' (assumed)' if assumed else ''}"


def version_warnings(config: MemoryQOSConfig) -> list[str]:
    """Return version-dependent warnings, with a hint if the kubelet version is unknown."""
    hint = ". Pass --kubelet-version to check your version" if config.version_assumed else ""
    return [warning + hint for warning in config.warnings]


def state_fields(config: MemoryQOSConfig, cgroup_version: int) -> dict[str, Any]:
    """Convert the Memory QoS state to JSON, including whether each setting is a default."""
    kubelet = config.kubelet
    gate_is_set = "MemoryQoS" in kubelet.feature_gates
    factor_is_set = policy_is_set = gate_is_set
    if config.enabled:
        factor_is_set = kubelet.memory_throttling_factor is not None
        policy_is_set = config.has_policy and bool(kubelet.memory_reservation_policy)
    is_v2 = cgroup_version == 2
    return {
        "gate": {"on": config.enabled, "explicit": gate_is_set},
        "throttling": {"on": is_v2 and config.throttles, "explicit": factor_is_set},
        "protection": {"on": is_v2 and config.protects, "explicit": policy_is_set},
    }


def state_text(config: MemoryQOSConfig, cgroup_version: int, *, version_assumed: bool) -> str:
    """Format whether throttling and protection are on. If both are off, explain why."""
    state = state_fields(config, cgroup_version)
    throttling = _feature_text(str(config.factor), **state["throttling"])
    policy = config.policy if config.has_policy else "memory.min"
    protection = _feature_text(policy, **state["protection"])
    version = version_text(config, assumed=version_assumed)
    features = f"{version}: throttling {throttling}, protection {protection}\n"
    if len(features.rstrip()) > WIDTH:
        features = features.replace(", protection", ",\n  protection")
    if cgroup_version != 2:
        reason = "the node uses cgroup v1"
    elif not config.enabled:
        reason = "the MemoryQoS gate is off"
    elif config.throttles or config.protects:
        return features
    else:
        reason = (
            "the gate is on, but throttling and protection are off.\n"
            "They are controlled by memoryThrottlingFactor and memoryReservationPolicy"
        )
    return f"Memory QoS is INACTIVE: {reason}.\n{features}"


def _feature_text(value: str, *, on: bool, explicit: bool) -> str:
    source = "explicit" if explicit else "default"
    return f"ON ({value}, {source})" if on else f"OFF ({source})"
