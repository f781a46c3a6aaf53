"""Correct a configuration that stops kubelet, and keep the checkpoint valid if possible.

A repair first corrects each setting that is wrong by itself, and then the *totals*: the sum of the
reservations must fit the node, and ``reservedMemory`` must add up to it. The totals that the
checkpoint records are preferred, because any others require a drain.
"""

from __future__ import annotations

from collections.abc import Mapping

from attrs import evolve

from memqos.base.quantity import bytes_quantity
from memqos.base.versions import Feature, kubelet_has
from memqos.kubelet.config import KubeletConfig, unknown_reservations
from memqos.kubelet.reservation_repairs import (
    changed_reservation_fields,
    with_excess_removed,
    with_matchable_total,
    without_reservation,
)
from memqos.kubelet.reservations import reserved_hugepages
from memqos.kubelet.validation.policy_options import DRIFT_TOLERANCE, OPTIONS_FIELD
from memqos.kubelet.validation.rejections import name_flags
from memqos.kubelet.validation.review import (
    ANY_HARDWARE,
    Hardware,
    Review,
    combine_edits,
    has_placeholder_memory,
    review_config,
    with_corrections,
)
from memqos.kubelet.validation.totals import total_errors, unclear_size_error
from memqos.memory_manager.policy.config import (
    excess_reservation,
    recorded_reservations,
    recorded_total,
    reservation_uncertainty,
)
from memqos.memory_manager.policy.machine import Machine, SystemReserved
from memqos.memory_manager.reasons import ConfigRejection, Reason
from memqos.memory_manager.remediation.numa_split import (
    image_headroom,
    nonzero_amounts,
    split_reservation,
)
from memqos.memory_manager.remediation.tolerances import usual_tolerance
from memqos.memory_manager.startup.inputs import ValidationInput, known_hardware, uses_kep_6232
from memqos.memory_manager.startup.validate import evaluate
from memqos.memory_manager.state import MEMORY
from memqos.reporting.findings import Finding


def repair_config(inputs: ValidationInput) -> dict[str, object]:
    """Return the corrected fields by name, or an empty dict if no valid correction is found."""
    if inputs.config is None:
        return {}
    if has_placeholder_memory(setting_errors(inputs)):
        return {}  # The totals depend on a value that only the operator can choose.
    if inputs.version_assumed and _checkpoint_reserves_hugepages(inputs):
        # Only newer kubelets can reserve hugepages. If memqos has assumed an older one, its fix
        # would remove that reservation, and so invalidate the checkpoint.
        return {}

    # The corrections for this machine's CPUs and number of NUMA nodes are left to
    # `advisor.complete_remedy`.
    review = _review(inputs, ANY_HARDWARE)
    setting_edits = combine_edits(review.setting_errors)
    fails_before_memory_manager = inputs.resolved.settings.config_rejection is not None
    if fails_before_memory_manager and _has_uncertain_totals(inputs, review.corrected):
        # A drop-in with an invalid feature gate, for example, stops kubelet whatever the totals
        # are. Correct only such settings, because a new reservedMemory could replace a correct one
        # in a file that memqos has not seen.
        return setting_edits

    # `_review` can propose the drift tolerance "auto", which KEP-6232 derives from the size of the
    # kernel in /proc/iomem. Where that file omits the kernel, as on IBM POWER, "auto" means 0.
    setting_edits = _with_usable_tolerance(inputs, setting_edits)
    after_settings = review.corrected.with_fields(setting_edits)
    if _settings_were_the_only_cause(inputs, after_settings):
        return setting_edits

    after_totals = _with_valid_totals(inputs, after_settings)
    if _is_rejected(inputs, after_totals):
        return {}
    return setting_edits | changed_reservation_fields(after_settings, after_totals)


def _checkpoint_reserves_hugepages(inputs: ValidationInput) -> bool:
    recorded = recorded_reservations(inputs.resolved.loaded)
    return any(resource != MEMORY for _node, resource, _size in nonzero_amounts(recorded))


def _has_uncertain_totals(inputs: ValidationInput, config: KubeletConfig) -> bool:
    """Return whether the totals depend on a file or a node size that memqos has not seen."""
    machine_known = inputs.coverage.machine_known
    return reservation_uncertainty(config, inputs.machine, machine_known=machine_known) is not None


def _with_usable_tolerance(inputs: ValidationInput, edits: dict[str, object]) -> dict[str, object]:
    """Replace a proposed drift tolerance of ``auto`` by a size, if it means 0 on this node."""
    if edits.get(OPTIONS_FIELD) != {DRIFT_TOLERANCE: "auto"}:
        return edits
    return {**edits, OPTIONS_FIELD: {DRIFT_TOLERANCE: usual_tolerance(inputs)}}


def _settings_were_the_only_cause(inputs: ValidationInput, corrected: KubeletConfig) -> bool:
    """Return whether kubelet rejects the original configuration, but accepts the corrected one."""
    return (
        _is_rejected(inputs, inputs.resolved.config)
        and not _is_rejected(inputs, corrected)
        # Reserving 20Gi on a node of 16Gi can pass `_is_rejected`, because kubelet compares the
        # total with the capacity only after the Memory Manager has started. It still exits then.
        and not excess_reservation(corrected, inputs.machine)
    )


def _with_valid_totals(inputs: ValidationInput, config: KubeletConfig) -> KubeletConfig:
    """Make the reservations fit the node, and then make ``reservedMemory`` add up to them."""
    config = _without_excess(inputs, config)
    if config.memory_manager_policy != "Static":
        return config  # Only that policy compares reservedMemory with the reservations.
    if config.has_relative_threshold and not inputs.coverage.machine_known:
        # A percentage of an unknown size cannot be split, so use the edit that suits any node.
        return with_corrections(config, total_errors(config, capacity_bytes=None))

    machine = inputs.machine
    recorded = recorded_reservations(inputs.resolved.loaded)
    # reservedMemory can match only a total that is a whole number of bytes and above zero. So
    # first round any fraction of a byte, and add memory to systemReserved if that is needed.
    config = with_matchable_total(config, machine.capacity_bytes, recorded_total(recorded))
    if kubelet_has(inputs.minor_version, Feature.RESERVED_HUGEPAGES):
        config = _with_recorded_hugepages(config, machine, recorded)
    if unknown_reservations(config):
        return config  # A tool or a missing file sets a part of the total to split.
    return split_reservation(config, machine, recorded, image_headroom(inputs.kernel_image))


def _without_excess(inputs: ValidationInput, config: KubeletConfig) -> KubeletConfig:
    """Lower the reservations that exceed the node's capacity, as far as that needs no guess."""
    hardware = known_hardware(inputs)
    recorded_bytes = recorded_total(recorded_reservations(inputs.resolved.loaded))
    return with_excess_removed(config, hardware.capacity_bytes, hardware.hugepages, recorded_bytes)


def _with_recorded_hugepages(
    config: KubeletConfig, machine: Machine, recorded: SystemReserved
) -> KubeletConfig:
    """Reserve the checkpoint's hugepages in ``systemReserved``, if the node still has them."""
    for resource, capacity_bytes in (machine.hugepages_bytes or {}).items():
        recorded_bytes = sum(amounts.get(resource, 0) for amounts in recorded.values())
        configured_bytes = reserved_hugepages(config).get(resource)
        if 0 < recorded_bytes <= capacity_bytes and recorded_bytes != configured_bytes:
            config = without_reservation(config, resource)
            system = {**config.system_reserved, resource: str(bytes_quantity(recorded_bytes))}
            config = evolve(config, system_reserved=system)
    return config


def setting_errors(
    inputs: ValidationInput, planned_edits: Mapping[str, object] | None = None
) -> list[Finding]:
    """Return an error for each setting that is wrong by itself on this node.

    A wrong total is not among them, unless its cause is a size that cannot have been meant, such
    as 100Gi on a node of 16Gi, and neither `planned_edits` nor the checkpoint has a better one.
    """
    hardware = known_hardware(inputs)
    review = _review(inputs, hardware)
    errors = list(review.setting_errors)
    if review.totals.findings:
        # Apply every correction that needs no guess. If a size is still too large, or is a typo
        # such as 512m, only the operator knows what was meant.
        config = _without_excess(inputs, review.corrected.with_fields(planned_edits or {}))
        if unclear_size := unclear_size_error(config, hardware.capacity_bytes):
            errors.append(name_flags(unclear_size, config.source))
    return errors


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
    # The caller's simulated gates and tolerance would override those of `config`.
    cause = evaluate(evolve(inputs, config=config, feature_gates={}, drift_tolerance=None)).cause
    # A policy mismatch is a conflict with the checkpoint, which a valid configuration can have.
    return isinstance(cause, ConfigRejection) and cause.reason is not Reason.POLICY_MISMATCH
