"""Calculate corrections for a kubelet configuration that prevents startup."""

from __future__ import annotations

from collections.abc import Mapping

from attrs import evolve

from memqos.base.quantity import bytes_quantity
from memqos.base.versions import Feature, kubelet_has
from memqos.kubelet.config import (
    KubeletConfig,
    unknown_reservations,
)
from memqos.kubelet.reservation_repairs import (
    changed_reservation_fields,
    with_excess_removed,
    with_matchable_total,
    without_reservation,
)
from memqos.kubelet.reservations import reserved_hugepages
from memqos.kubelet.validation.memory_manager import total_errors, unclear_size_error
from memqos.kubelet.validation.policy_options import DRIFT_TOLERANCE, OPTIONS_FIELD
from memqos.kubelet.validation.rejections import (
    combine_edits,
    has_placeholder_memory,
    name_flags,
    with_corrections,
)
from memqos.kubelet.validation.review import ANY_HARDWARE, Hardware, Review, review_config
from memqos.memory_manager.policy.config import (
    excess_reservation,
    recorded_reservations,
    recorded_total,
    reservation_uncertainty,
)
from memqos.memory_manager.reasons import ConfigRejection, Reason
from memqos.memory_manager.remediation.numa_split import image_headroom, split_reservation
from memqos.memory_manager.remediation.tolerances import usual_tolerance
from memqos.memory_manager.startup.validate import (
    ValidationInput,
    evaluate,
    known_hardware,
    uses_kep_6232,
)
from memqos.memory_manager.state import MEMORY
from memqos.reporting.findings import Finding


def repair_config(inputs: ValidationInput) -> dict[str, object]:
    """Return the corrected fields by name, or an empty dict if no valid correction is found."""
    if inputs.config is None or has_placeholder_memory(setting_errors(inputs)):
        return {}
    recorded = recorded_reservations(inputs.resolved.loaded).values()
    has_hugepages = any(size for node in recorded for name, size in node.items() if name != MEMORY)
    if has_hugepages and inputs.version_assumed:
        # A fix for the assumed version would remove them, and invalidate the checkpoint.
        return {}
    # `complete_remedy` adds the corrections for this machine's CPUs and its number of NUMA nodes.
    review = _review(inputs, ANY_HARDWARE)
    corrections = combine_edits(review.setting_errors)
    if inputs.resolved.settings.config_rejection and reservation_uncertainty(
        review.corrected, inputs.machine, machine_known=inputs.coverage.machine_known
    ):
        return corrections  # A reservedMemory for this input could replace a correct one.
    if corrections.get(OPTIONS_FIELD) == {DRIFT_TOLERANCE: "auto"}:
        corrections[OPTIONS_FIELD] = {DRIFT_TOLERANCE: usual_tolerance(inputs)}
    corrected = fixed = review.corrected.with_fields(corrections)
    # If another setting was the only error, the reservations must stay as they are.
    is_corrected = _is_rejected(inputs, inputs.resolved.config) and not _is_rejected(inputs, fixed)
    if not is_corrected or excess_reservation(fixed, inputs.machine):
        fixed = _fix_totals(inputs, fixed)
    if _is_rejected(inputs, fixed):
        return {}
    return corrections | changed_reservation_fields(corrected, fixed)


def _fix_totals(inputs: ValidationInput, config: KubeletConfig) -> KubeletConfig:
    """Correct the totals as `total_errors` does, but with the checkpoint and the NUMA sizes."""
    machine, hardware = inputs.machine, known_hardware(inputs)
    recorded = recorded_reservations(inputs.resolved.loaded)
    total = recorded_total(recorded)
    config = with_excess_removed(config, hardware.capacity_bytes, hardware.hugepages, total)
    if config.memory_manager_policy != "Static":
        return config
    if config.has_relative_threshold and hardware.capacity_bytes is None:
        return with_corrections(config, total_errors(config, None))
    config = _fix_hugepages(inputs, with_matchable_total(config, machine.capacity_bytes, total))
    if unknown_reservations(config):
        return config
    return split_reservation(config, machine, recorded, image_headroom(inputs.kernel_image))


def _fix_hugepages(inputs: ValidationInput, config: KubeletConfig) -> KubeletConfig:
    """Update ``systemReserved`` to match the hugepage reservations in the checkpoint."""
    if not kubelet_has(inputs.minor_version, Feature.RESERVED_HUGEPAGES):
        return config
    recorded = recorded_reservations(inputs.resolved.loaded).values()
    for resource, capacity in (inputs.machine.hugepages_bytes or {}).items():
        total = sum(amounts.get(resource, 0) for amounts in recorded)
        if 0 < total <= capacity and total != reserved_hugepages(config).get(resource):
            config = without_reservation(config, resource)
            system = {**config.system_reserved, resource: str(bytes_quantity(total))}
            config = evolve(config, system_reserved=system)
    return config


def setting_errors(
    inputs: ValidationInput, fields: Mapping[str, object] | None = None
) -> list[Finding]:
    """Return the `Review.setting_errors` of the configuration on this node.

    They include any `unclear_size_error` that neither `fields` nor the checkpoint resolves.
    """
    hardware = known_hardware(inputs)
    review = _review(inputs, hardware)
    errors = review.setting_errors
    if not review.totals.findings:
        return errors
    total = recorded_total(recorded_reservations(inputs.resolved.loaded))
    config = review.corrected.with_fields(fields or {})
    config = with_excess_removed(config, hardware.capacity_bytes, hardware.hugepages, total)
    unclear_size = unclear_size_error(config, hardware.capacity_bytes)
    return [*errors, name_flags(unclear_size, config.source)] if unclear_size else errors


def with_fields(inputs: ValidationInput, fields: Mapping[str, object]) -> ValidationInput:
    """Return the node as it would be with these KubeletConfiguration fields."""
    if inputs.config is None or not fields:
        return inputs
    # The caller's overrides would otherwise take precedence over the new gates.
    gates = {} if "featureGates" in fields else inputs.feature_gates
    return evolve(inputs, config=inputs.config.with_fields(fields), feature_gates=gates)


def _review(inputs: ValidationInput, hardware: Hardware) -> Review:
    config, version = inputs.resolved.config, inputs.minor_version
    return review_config(config, version, hardware, kep_6232=uses_kep_6232(inputs))


def _is_rejected(inputs: ValidationInput, config: KubeletConfig) -> bool:
    """Return whether kubelet rejects a configuration on this node, whatever its checkpoint is."""
    result = evaluate(evolve(inputs, config=config, feature_gates={}, drift_tolerance=None))
    cause = result.cause
    return isinstance(cause, ConfigRejection) and cause.reason is not Reason.POLICY_MISMATCH
