"""Render whether throttling and protection are enabled."""

from __future__ import annotations

from collections.abc import Collection, Iterator

from memqos.memory_qos.config import MemoryQOSConfig
from memqos_cli.output.screen import paragraph


_FACTOR, _POLICY = "memoryThrottlingFactor", "memoryReservationPolicy"


def version_text(config: MemoryQOSConfig, *, assumed: bool) -> str:
    """Name the kubelet version whose rules were applied."""
    return f"kubelet 1.{config.minor_version}{' (assumed)' if assumed else ''}"


def version_sentence(config: MemoryQOSConfig, *, assumed: bool) -> str:
    """Say which kubelet version the result is for, and whether that is an assumption."""
    return f"This result {'assumes' if assumed else 'is for'} kubelet 1.{config.minor_version}."


def state_text(
    config: MemoryQOSConfig,
    cgroup_version: int,
    *,
    version_assumed: bool,
    overridden: Collection[str] = (),
    names_version: bool = True,
) -> str:
    """Format whether throttling and protection are on. If both are off, explain why.

    The fields in `overridden` are left out, because the caller names their values.
    """
    if cgroup_version != 2:
        state = "Memory QoS is inactive because the node uses cgroup v1."
    elif not config.enabled:
        default = "" if config.state(cgroup_version)["gate"]["explicit"] else " by default"
        state = f"Memory QoS is inactive because the MemoryQoS feature gate is off{default}."
    elif config.is_on:
        state = " ".join(_settings(config, overridden))
    elif config.kubelet.memory_reservation_policy:
        state = (
            f"Memory QoS is inactive because {_FACTOR} is not set and {_POLICY} is "
            f"{config.policy}."
        )
    else:
        state = f"Memory QoS is inactive because neither {_FACTOR} nor {_POLICY} is set."
    version = version_sentence(config, assumed=version_assumed) if names_version else ""
    return paragraph(f"{version} {state}".strip())


def _settings(config: MemoryQOSConfig, overridden: Collection[str]) -> Iterator[str]:
    """Describe the settings. Defaults are named as such, because an upgrade can change them."""
    values = {
        _FACTOR: config.factor if config.kubelet.memory_throttling_factor is not None else None,
        _POLICY: config.policy if config.has_policy and config.protects else None,
    }
    explicit = [
        f"{name} to {value}"
        for name, value in values.items()
        if value is not None and name not in overridden
    ]
    if explicit:
        yield f"The configuration sets {' and '.join(explicit)}."
    if not config.throttles:
        yield f"Throttling is off because {_FACTOR} is not set."
    elif values[_FACTOR] is None:
        yield f"Throttling is on because {_FACTOR} defaults to {config.factor}."
    if not config.has_policy:
        yield "This kubelet version protects every memory request with memory.min."
    elif not config.protects:
        policy = config.policy if config.kubelet.memory_reservation_policy else "not set"
        yield f"Memory protection is off because {_POLICY} is {policy}."
