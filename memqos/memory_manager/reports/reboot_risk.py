"""Warn that a kubelet with the Static policy may stay down after the next reboot.

A reboot can change the size of a NUMA node a little, which is called *drift*. kubelet then rejects
its checkpoint, unless it tolerates the drift (KEP-6232) or memqos-rebaseline.service updates the
checkpoint first. Drift also changes an eviction threshold that is a percentage of the memory.
"""

from __future__ import annotations

from memqos.base.distributions import BootService
from memqos.base.quantity import bytes_quantity, format_bytes, format_compared
from memqos.core.iomem import KernelImage, has_implausible_size
from memqos.kubelet.config import KubeletConfig, eviction_hard_with_memory
from memqos.kubelet.thresholds import eviction_threshold_bytes
from memqos.memory_manager.policy.config import Tolerance, ToleranceSource
from memqos.memory_manager.policy.result import ValidationResult
from memqos.memory_manager.remediation.rebaseline import unknown_field_refusal
from memqos.memory_manager.remediation.reboot_steps import reboot_advice
from memqos.memory_manager.reports.node_context import NodeContext
from memqos.memory_manager.startup.inputs import ValidationInput
from memqos.reporting.advice import KUBELET_CONFIGURATION, Edit, Step, fix
from memqos.reporting.findings import Finding
from memqos.reporting.rules import memory_manager as rules


def find_drift_risk(
    inputs: ValidationInput, result: ValidationResult, node: NodeContext
) -> Finding | None:
    """Warn about a Static node on which nothing tolerates or repairs the drift of a reboot."""
    tolerance = result.tolerance
    if inputs.resolved.settings.policy_name != "Static":
        return None
    if node.access.distribution.deletes_checkpoints_at_boot:
        return None
    if tolerance is None:  # kubelet fails before it works out a tolerance.
        return None
    # This is set if kubelet supports a tolerance, but has none or one that is too small.
    should_set_tolerance = bool(node.access.kubelet_tolerance)
    if _may_tolerate_drift(inputs, tolerance, should_set_tolerance=should_set_tolerance):
        return None

    # The service refuses to rewrite a checkpoint that has fields which memqos does not know.
    service_refusal = unknown_field_refusal(inputs)
    if service_refusal and not should_set_tolerance:  # Neither it nor kubelet can help.
        return _unrepairable_warning(service_refusal, node)
    if _service_needs_size(inputs, node) and not tolerance.bytes:
        return _implausible_kernel_warning(node)
    has_working_service = inputs.coverage.is_rebaselined and not service_refusal
    # If kubelet has a small tolerance, the service by default repairs no more than that.
    if has_working_service and not tolerance.bytes:
        return None
    return _drift_warning(tolerance.bytes, inputs.kernel_image, node)


def _may_tolerate_drift(
    inputs: ValidationInput, tolerance: Tolerance, *, should_set_tolerance: bool
) -> bool:
    """Return whether kubelet has a tolerance that memqos has no reason to doubt."""
    is_simulated = bool(inputs.drift_tolerance)  # The user asked to assume this tolerance.
    if tolerance.bytes and (is_simulated or not should_set_tolerance):
        return True
    # The tolerance "auto" comes from /proc/iomem, which kubelet can read even if memqos cannot.
    image = inputs.kernel_image
    is_image_unknown = image is None or image.is_inconclusive
    return tolerance.source is ToleranceSource.UNDERIVABLE and is_image_unknown


def _unrepairable_warning(service_refusal: str, node: NodeContext) -> Finding:
    return Finding(
        rule=rules.STAYS_DOWN,
        message="kubelet might fail to start after a reboot, and memqos-rebaseline.service "
        f"cannot prevent that, because {service_refusal}.",
        advice=fix("Upgrade memqos to a version that knows every field of this checkpoint."),
        location=node.state_location(),
    )


def _service_needs_size(inputs: ValidationInput, node: NodeContext) -> bool:
    """Return whether the node relies on the service, which refuses the automatic tolerance."""
    can_run = node.access.distribution.boot_service is not BootService.UNSUPPORTED
    return can_run and has_implausible_size(inputs.kernel_image)


def _implausible_kernel_warning(node: NodeContext) -> Finding:
    return Finding(
        rule=rules.STAYS_DOWN,
        message="kubelet might fail to start after a reboot. The kernel's size in /proc/iomem is "
        "not plausible, so memqos-rebaseline.service repairs the checkpoint only if it has a "
        "fixed drift tolerance, which memqos did not check.",
        advice=fix(
            "Before the next reboot, make sure that the service is enabled, and that its command "
            "sets the drift tolerance to a size."
        ),
        location=node.state_location(),
    )


def _drift_warning(tolerance_bytes: int, image: KernelImage | None, node: NodeContext) -> Finding:
    risk = (
        "A reboot can change the size of a NUMA node, and kubelet will not start if a size "
        "differs from its Memory Manager checkpoint"
    )
    if tolerance_bytes:
        if image and image.tolerance_bytes:
            largest_drift, tolerance = format_compared(image.tolerance_bytes, tolerance_bytes)
        else:
            largest_drift = f"the kernel's size plus {format_bytes(KernelImage.GRACE_BYTES)}"
            tolerance = format_bytes(tolerance_bytes)
        risk += (
            f" by more than the configured tolerance of {tolerance}. The change can be as large "
            f"as {largest_drift}"
        )
    return Finding(
        rule=rules.STAYS_DOWN,
        message=f"{risk}. This does not apply if the node deletes the checkpoint at boot.",
        advice=reboot_advice(node.access),
        location=node.state_location(),
    )


def find_threshold_risk(
    inputs: ValidationInput, result: ValidationResult, drift_risk: Finding | None
) -> Finding | None:
    """Warn about a percentage in ``evictionHard``, which no drift tolerance or re-baseline covers.

    If kubelet starts now, the warning includes `drift_risk`, because a safe reboot needs both.
    """
    config = inputs.config
    if not (config and config.has_relative_threshold and config.memory_manager_policy == "Static"):
        return None
    deletes_checkpoint = config.source.distribution.deletes_checkpoints_at_boot
    protection = "without a checkpoint" if deletes_checkpoint else "with memqos-rebaseline.service"
    message = (
        f"memory.available in evictionHard is {config.memory_available} of the node's memory, "
        "which can change in a reboot. kubelet will then reject reservedMemory and fail to "
        f"start, even {protection}."
    )
    explanation, steps = _replace_percentage(config, inputs, result)
    if drift_risk and result.starts:
        message += f" {drift_risk.message}"
        steps += drift_risk.advice.steps or [Step(drift_risk.advice.explanation)]
    return Finding(
        rule=rules.STAYS_DOWN,
        message=message,
        summary="a percentage in evictionHard can stop kubelet after a reboot",
        setting="evictionHard",
        advice=fix(explanation, *steps),
    )


def _replace_percentage(
    config: KubeletConfig, inputs: ValidationInput, result: ValidationResult
) -> tuple[str, list[Step]]:
    """Return the instruction to use a fixed threshold, and its edit if the size is known.

    With the size that the percentage has now, ``reservedMemory`` and the checkpoint stay valid.
    """
    instruction = (
        "Before the next reboot, replace the percentage with the size that it equals now."
    )
    if not inputs.coverage.machine_known:
        return f"{instruction} To get that size, run memqos validate-checkpoint on the node.", []
    if not result.memory_checks_pass:
        return f"{instruction} To get that size, fix the errors and run this check again.", []
    size = eviction_threshold_bytes(config.memory_available, inputs.machine.capacity_bytes)
    thresholds = eviction_hard_with_memory(config, str(bytes_quantity(size)))
    return instruction, [Step(edit=Edit(KUBELET_CONFIGURATION, {"evictionHard": thresholds}))]
