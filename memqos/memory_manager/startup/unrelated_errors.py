"""Separate the configuration errors that cannot change an updated checkpoint from the others."""

from __future__ import annotations

import re
from itertools import groupby
from typing import NamedTuple

from memqos.kubelet.config import POD_LEVEL_GATE, KubeletConfig, with_source
from memqos.kubelet.feature_gates import DRIFT_TOLERANCE_GATE, effective_gates, resolve_gates
from memqos.kubelet.validation import validate_config
from memqos.kubelet.validation.rejections import placeholder_fields
from memqos.kubelet.validation.review import MAX_CORRECTIONS
from memqos.reporting.advice import edited_fields
from memqos.reporting.findings import Finding


#: The name of an entry that is about memory, or may be meant to be.
_MEMORY_ENTRY = re.compile("mem|ram|huge", re.IGNORECASE)


class Correction(NamedTuple):
    """A corrected configuration, and the errors of the original that it no longer has."""

    config: KubeletConfig
    errors: tuple[Finding, ...] = ()


def correct_unrelated(config: KubeletConfig, minor_version: int, *, kep_6232: bool) -> Correction:
    """Apply the fix of each error, unless it changes a setting that the checkpoint depends on.

    An error without an edit gets its `placeholder_fields`. The arguments are those of
    `validate_config`.
    """

    def errors_of(candidate: KubeletConfig) -> tuple[Finding, ...]:
        return validate_config(candidate, minor_version, kep_6232=kep_6232).findings

    original = errors_of(config)
    if not original:
        return Correction(config)
    faults = (fault for fault in config.source.flag_faults if fault.affects_checkpoint)
    config = with_source(config, flag_faults=tuple(faults), gate_stages=())
    settings = _checkpoint_settings(config, minor_version)
    for _ in range(MAX_CORRECTIONS):
        before = config
        # All rejected feature gates have the same fix.
        for fields, _errors in groupby(
            errors_of(config),
            lambda error: edited_fields(error.advice) or placeholder_fields(error),
        ):
            corrected = config.with_fields(fields)
            if _checkpoint_settings(corrected, minor_version) == settings:
                config = corrected
        if config == before:
            break
    remaining = errors_of(config)
    return Correction(config, tuple(error for error in original if error not in remaining))


def _checkpoint_settings(config: KubeletConfig, minor_version: int) -> tuple[object, ...]:
    """Return the settings with which the Memory Manager calculates or compares its state."""
    configured = effective_gates(config, minor_version)
    enabled = resolve_gates(configured, minor_version).on
    gates = [
        configured.get(name, name in enabled) for name in (POD_LEVEL_GATE, DRIFT_TOLERANCE_GATE)
    ]
    reservations = [
        {name: size for name, size in reserved.items() if _MEMORY_ENTRY.match(name)}
        for reserved in (config.system_reserved, config.kube_reserved, config.eviction_hard or {})
    ]
    return (
        config.memory_manager_policy,
        config.memory_manager_policy_options,
        config.reserved_memory,
        config.memory_available,
        reservations,
        gates,
    )
