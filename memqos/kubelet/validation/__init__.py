"""Validate the memory settings of a KubeletConfiguration as kubelet does at startup."""

from __future__ import annotations

from memqos.kubelet.config import KubeletConfig
from memqos.kubelet.feature_gates import resolve_gates
from memqos.kubelet.validation.allocatable import (
    enforce_errors,
    qos_reserved_errors,
    reservation_errors,
)
from memqos.kubelet.validation.error import ConfigError
from memqos.kubelet.validation.eviction import eviction_errors
from memqos.kubelet.validation.features import gate_errors, gated_field_errors, swap_errors
from memqos.kubelet.validation.memory_manager import (
    memory_manager_errors,
    reserved_memory_errors,
)
from memqos.kubelet.validation.topology import topology_errors


__all__ = ["ConfigError", "memory_manager_errors", "validate_config"]


def validate_config(
    config: KubeletConfig, minor_version: int, *, kep_6232: bool = False
) -> tuple[ConfigError, ...]:
    """Return the configuration errors that prevent kubelet from starting on any machine.

    If there are none, kubelet goes on to the checks of `memory_manager_errors`. With `kep_6232`,
    kubelet is assumed to know that KEP's feature gate.

    >>> [error.code for error in validate_config(KubeletConfig(memory_throttling_factor=90), 37)]
    ['factor-range']
    """
    gates = resolve_gates(config.feature_gates, minor_version, kep_6232=kep_6232)
    if gates.errors:
        feature_errors = gate_errors(config, gates.errors, minor_version)
    else:
        feature_errors = gated_field_errors(config, minor_version)
    return (
        *feature_errors,
        *enforce_errors(config),
        *reserved_memory_errors(config),
        *reservation_errors(config, minor_version),
        *eviction_errors(config),
        *swap_errors(config, gates.on, minor_version),
        *topology_errors(config, gates.on, minor_version),
        *qos_reserved_errors(config),
    )
