"""Render whether throttling and protection are enabled."""

from __future__ import annotations

from memqos.memory_qos.config import MemoryQOSConfig
from memqos_cli.output.terminal import WIDTH


def version_text(config: MemoryQOSConfig, *, assumed: bool) -> str:
    """Name the kubelet version whose rules were applied."""
    return f"kubelet 1.{config.minor_version}{' (assumed)' if assumed else ''}"


def state_text(
    config: MemoryQOSConfig, cgroup_version: int, *, version_assumed: bool, verbose: bool
) -> str:
    """Format whether throttling and protection are on. If both are off, explain why."""
    state = config.state(cgroup_version)
    throttling = _feature_text(str(config.factor), verbose=verbose, **state["throttling"])
    policy = config.policy if config.has_policy else "memory.min"
    protection = _feature_text(policy, verbose=verbose, **state["protection"])
    version = version_text(config, assumed=version_assumed)
    features = f"{version}: throttling {throttling}, protection {protection}\n"
    if len(features.rstrip()) > WIDTH:
        features = f"{version}: throttling {throttling},\n  protection {protection}\n"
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


def _feature_text(value: str, *, on: bool, explicit: bool, verbose: bool) -> str:
    if not verbose:  # An upgrade can change a default.
        return (value if on else "off") + ("" if explicit else " (default)")
    source = "explicit" if explicit else "default"
    return f"ON ({value}, {source})" if on else f"OFF ({source})"
