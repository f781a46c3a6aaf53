"""Calculate corrections for a kubelet configuration that prevents startup."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from attrs import evolve

from memqos.base.quantity import bytes_quantity
from memqos.base.versions import Feature, kubelet_has
from memqos.kubelet.config import (
    MEMORY_AVAILABLE,
    KubeletConfig,
    eviction_threshold_bytes,
    smaller_reservations,
    unknown_reservations,
)
from memqos.kubelet.edits import edited_fields
from memqos.kubelet.reservations import (
    matching_reservations,
    reserved_hugepages,
    without_reservation,
)
from memqos.kubelet.validation import cpu_and_topology_errors, validate_config
from memqos.kubelet.validation.memory_manager import (
    memory_manager_errors,
    unknown_policy_errors,
    whole_reservations,
)
from memqos.kubelet.validation.policy_options import (
    DRIFT_TOLERANCE,
    OPTIONS_FIELD,
    policy_option_errors,
    repair_options,
)
from memqos.kubelet.validation.rejections import (
    VALIDATION_STAGES,
    has_unclear_memory,
    with_corrections,
)
from memqos.memory_manager.policy.config import (
    excess_reservation,
    node_reservation,
    recorded_reservations,
    reservation_uncertainty,
    settings_from_config,
)
from memqos.memory_manager.policy.machine import Machine, SystemReserved
from memqos.memory_manager.reasons import ConfigRejection, Reason
from memqos.memory_manager.remediation.numa_split import image_headroom, split_reservation
from memqos.memory_manager.remediation.tolerances import usual_tolerance
from memqos.memory_manager.startup.other_managers import check_cpu_settings, check_numa_limit
from memqos.memory_manager.startup.validate import ValidationInput, evaluate, uses_kep_6232
from memqos.memory_manager.state import MEMORY
from memqos.reporting.findings import Finding


# The same as kubelet's default hard eviction threshold.
_DEFAULT_RESERVATION = "100Mi"


def loses_pinning(inputs: ValidationInput, policy: str) -> bool:
    """Return whether switching to `policy` disables NUMA pinning."""
    return inputs.resolved.content.policy_name == "Static" and policy != "Static"


def setting_errors(inputs: ValidationInput) -> list[Finding]:
    """Return the errors of each check that can reject a setting without an edit.

    They include the errors that the edits of earlier ones reveal.
    """
    config, version, has_kep = inputs.resolved.config, inputs.minor_version, uses_kep_6232(inputs)
    errors: list[Finding] = []
    for _ in range(VALIDATION_STAGES):
        before = config
        errors += validate_config(config, version, kep_6232=has_kep).findings
        errors += unknown_policy_errors(config.memory_manager_policy)
        config = with_corrections(config, errors)
        if has_kep and config.memory_manager_policy == "Static":
            errors += policy_option_errors(config, version, gate=True)
        errors += check_numa_limit(config, len(inputs.machine.nodes), version).findings
        errors += check_cpu_settings(config, inputs.online_cpus, version).findings
        config = with_corrections(config, errors)
        if config == before:
            break
    return errors


def repair_config(inputs: ValidationInput) -> dict[str, object]:
    """Return the corrected fields by name, or an empty dict if no valid correction is found."""
    config = inputs.config
    if config is None or has_unclear_memory(setting_errors(inputs)):
        return {}
    recorded = recorded_reservations(inputs.resolved.loaded).values()
    has_hugepages = any(size for node in recorded for name, size in node.items() if name != MEMORY)
    if has_hugepages and inputs.version_assumed:
        # A fix for the assumed version would remove them, and invalidate the checkpoint.
        return {}
    fixed = evolve(config, feature_gates=inputs.gates)
    corrections: dict[str, object] = {}
    has_kep = inputs.configured_assumption is not None
    for _ in range(VALIDATION_STAGES):
        for error in validate_config(fixed, inputs.minor_version, kep_6232=has_kep).findings:
            corrections.update(edited_fields(error.advice))
        fixed = fixed.with_fields(corrections)
    rejection = inputs.resolved.settings.config_rejection
    if rejection and reservation_uncertainty(
        fixed, inputs.machine, machine_known=inputs.coverage.machine_known
    ):
        # A reservedMemory for the amounts in this input could replace a correct one.
        for error in cpu_and_topology_errors(fixed, inputs.minor_version).findings:
            corrections.update(edited_fields(error.advice))
        return corrections
    fixed = with_corrections(fixed, unknown_policy_errors(fixed.memory_manager_policy))
    fixed = _fix_options(inputs, fixed)
    # If another setting was the only error, the reservations must stay as they are.
    is_corrected = _is_rejected(
        inputs, evolve(config, feature_gates=inputs.gates)
    ) and not _is_rejected(inputs, fixed)
    if not is_corrected or excess_reservation(fixed, inputs.machine):
        for repair in (_fix_reservations, _fix_hugepages, _fix_reserved_memory):
            fixed = repair(inputs, fixed)
    if _is_rejected(inputs, fixed):
        return {}
    before = _repairable_fields(config)
    after = _repairable_fields(fixed)
    if not is_corrected and any(item.has_fraction for item in config.reserved_memory):
        corrections["reservedMemory"] = after["reservedMemory"]
    return corrections | {name: value for name, value in after.items() if value != before[name]}


def _is_rejected(inputs: ValidationInput, config: KubeletConfig) -> bool:
    """Return whether kubelet rejects a configuration on this node, whatever its checkpoint is."""
    result = evaluate(evolve(inputs, config=config, feature_gates={}, drift_tolerance=None))
    cause = result.cause
    return isinstance(cause, ConfigRejection) and cause.reason is not Reason.POLICY_MISMATCH


def _repairable_fields(config: KubeletConfig) -> dict[str, object]:
    return {
        "memoryManagerPolicy": config.memory_manager_policy,
        "memoryManagerPolicyOptions": dict(config.memory_manager_policy_options),
        "featureGates": dict(config.feature_gates),
        "systemReserved": dict(config.system_reserved),
        "kubeReserved": dict(config.kube_reserved),
        "evictionHard": dict(config.eviction_hard or {}),
        "reservedMemory": [item.document() for item in config.reserved_memory],
    }


def _fix_options(inputs: ValidationInput, config: KubeletConfig) -> KubeletConfig:
    if not uses_kep_6232(inputs):
        return config
    fields = repair_options(config, inputs.minor_version)
    if fields.get(OPTIONS_FIELD) == {DRIFT_TOLERANCE: "auto"}:
        fields[OPTIONS_FIELD] = {DRIFT_TOLERANCE: usual_tolerance(inputs)}
    return config.with_fields(fields)


def _fix_reservations(inputs: ValidationInput, config: KubeletConfig) -> KubeletConfig:
    """Reduce or remove reservations that exceed the machine's capacity.

    If the policy is Static and no memory is reserved, add an amount to ``systemReserved``: one
    that matches ``reservedMemory``, or else a default.
    """
    hugepages = reserved_hugepages(config)
    for resource, capacity in (inputs.machine.hugepages_bytes or {}).items():
        if hugepages.get(resource, 0) > capacity:
            config = without_reservation(config, resource)
    if excess_reservation(config, inputs.machine):
        # The recorded total keeps the checkpoint valid, which avoids a drain.
        total = recorded_total(inputs)
        is_static = config.memory_manager_policy == "Static"
        fields = smaller_reservations(
            config, inputs.machine.capacity_bytes, total if is_static else 0
        )
        config = evolve(
            config,
            system_reserved=fields.get("systemReserved", config.system_reserved),
            kube_reserved=fields.get("kubeReserved", config.kube_reserved),
            eviction_hard=fields.get("evictionHard", config.eviction_hard),
        )
    if config.memory_manager_policy == "Static":
        config = config.with_fields(whole_reservations(config))
        # Without the node's memory, `_fix_reserved_memory` first replaces a percentage.
        if inputs.coverage.machine_known or not config.has_relative_threshold:
            config = config.with_fields(
                keep_reserved_memory(
                    config, inputs.machine, recorded_reservations(inputs.resolved.loaded)
                )
            )
    reserves_memory = MEMORY in node_reservation(config, inputs.machine)
    if config.memory_manager_policy == "Static" and not reserves_memory:
        config = evolve(
            config, system_reserved={**config.system_reserved, MEMORY: _DEFAULT_RESERVATION}
        )
    return config


def keep_reserved_memory(
    config: KubeletConfig, machine: Machine, recorded: SystemReserved
) -> dict[str, dict[str, str]]:
    """Return the `matching_reservations`, unless the checkpoint matches the current ones.

    Restoring the ``reservedMemory`` that the checkpoint records then avoids a drain.
    """
    total = sum(amounts.get(MEMORY, 0) for amounts in recorded.values())
    current = node_reservation(config, machine).get(MEMORY)
    if current is not None and current.value == total:
        return {}
    return matching_reservations(config, machine.capacity_bytes)


def recorded_total(inputs: ValidationInput) -> int:
    """Return the bytes of memory that the checkpoint reserves on all NUMA nodes."""
    recorded = recorded_reservations(inputs.resolved.loaded).values()
    return sum(amounts.get(MEMORY, 0) for amounts in recorded)


def with_total(config: KubeletConfig, total: int) -> KubeletConfig:
    """Return a configuration whose memory reservations add up to `total` bytes."""
    # The checkpoint does not record which setting changed, and only their sum matters.
    return evolve(
        config,
        system_reserved={**config.system_reserved, MEMORY: str(total)},
        kube_reserved={**config.kube_reserved, MEMORY: "0"},
        eviction_hard={**(config.eviction_hard or {}), MEMORY_AVAILABLE: "0%"},
    )


def _fix_hugepages(inputs: ValidationInput, config: KubeletConfig) -> KubeletConfig:
    """Update ``systemReserved`` to match the hugepage reservations in the checkpoint."""
    is_static = config.memory_manager_policy == "Static"
    if not is_static or not kubelet_has(inputs.minor_version, Feature.RESERVED_HUGEPAGES):
        return config
    recorded = recorded_reservations(inputs.resolved.loaded).values()
    for resource, capacity in (inputs.machine.hugepages_bytes or {}).items():
        total = sum(amounts.get(resource, 0) for amounts in recorded)
        if 0 < total <= capacity and total != reserved_hugepages(config).get(resource):
            config = without_reservation(config, resource)
            system = {**config.system_reserved, resource: str(bytes_quantity(total))}
            config = evolve(config, system_reserved=system)
    return config


def _fix_reserved_memory(inputs: ValidationInput, config: KubeletConfig) -> KubeletConfig:
    """Adjust ``reservedMemory`` to the sum that Node Allocatable requires, if that is known."""
    if unknown_reservations(config):
        return config
    if config.memory_manager_policy != "Static" or not inputs.machine.nodes:
        settings = settings_from_config(
            config, inputs.machine, minor_version=inputs.minor_version, kep_6232=True
        )
        return config if settings.config_rejection is None else evolve(config, reserved_memory=())
    if config.has_relative_threshold and not inputs.coverage.machine_known:
        error = next(memory_manager_errors(config, None), None)
        return config.with_fields(edited_fields(error.advice)) if error else config
    recorded = recorded_reservations(inputs.resolved.loaded)
    return split_reservation(config, inputs.machine, recorded, image_headroom(inputs.kernel_image))


def explain_reservation(config: KubeletConfig, machine: Machine) -> str:
    """Describe the required sum of ``reservedMemory`` and its components."""
    threshold = config.memory_available
    parts = _describe_memory_amounts(
        ("systemReserved", config.system_reserved), ("kubeReserved", config.kube_reserved)
    )
    if threshold is not None:
        amount = bytes_quantity(eviction_threshold_bytes(threshold, machine.capacity_bytes))
        name = "evictionHard memory.available"
        is_explicit = config.eviction_hard is not None and MEMORY_AVAILABLE in config.eviction_hard
        parts.append(f"{amount} {name}{'' if is_explicit else ' (kubelet default)'}")
    total = node_reservation(config, machine).get(MEMORY, 0)
    text = f"reservedMemory must add up to {total}: {' + '.join(parts) or 'nothing is reserved'}"
    if config.has_relative_threshold:
        text += (
            f". A threshold of {threshold} depends on MemTotal, which can change slightly at "
            "each boot, but the sum must match exactly. Use a fixed size instead"
        )
    reservation = node_reservation(config, machine)
    listed = {resource for item in config.reserved_memory for resource in item.limits}
    for resource in sorted({*listed, *reservation} - {MEMORY}):
        text += (
            f". In reservedMemory, {resource} must add up to {reservation.get(resource, 0)}, the "
            "total in systemReserved and kubeReserved"
        )
    return text


def _describe_memory_amounts(*named: tuple[str, Mapping[str, Any]]) -> list[str]:
    return [f"{amounts[MEMORY]} {name}" for name, amounts in named if MEMORY in amounts]
