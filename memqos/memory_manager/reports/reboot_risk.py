"""Warn that a kubelet with the Static policy may stay down after the next reboot.

A reboot can change the size of a NUMA node a little, which is called *drift*. kubelet then rejects
its checkpoint, unless it tolerates the drift (KEP-6232) or memqos-rebaseline.service updates the
checkpoint first. Drift also changes an eviction threshold that is a percentage of the memory.
"""

from __future__ import annotations

from memqos.base.quantity import bytes_quantity, format_bytes
from memqos.core.iomem import KernelImage
from memqos.kubelet.config import MEMORY_AVAILABLE, eviction_threshold_bytes
from memqos.memory_manager.policy.config import ToleranceSource
from memqos.memory_manager.policy.result import ValidationResult
from memqos.memory_manager.remediation.rebaseline import unknown_field_refusal
from memqos.memory_manager.remediation.steps import reboot_advice
from memqos.memory_manager.reports.node_context import NodeContext
from memqos.memory_manager.startup.validate import ValidationInput
from memqos.reporting.advice import KUBELET_CONFIGURATION, Edit, Step, fix
from memqos.reporting.findings import Finding
from memqos.reporting.rules import memory_manager as rules


def find_drift_risk(
    inputs: ValidationInput, result: ValidationResult, node: NodeContext
) -> Finding | None:
    """Warn about a Static node on which nothing tolerates or repairs the drift of a reboot."""
    if inputs.resolved.settings.policy_name != "Static":
        return None
    if node.access.distribution.deletes_checkpoints_at_boot:
        return None
    tolerance, image = result.tolerance, inputs.kernel_image
    if tolerance is None:
        return None
    if tolerance.bytes and (inputs.drift_tolerance or not node.access.kubelet_tolerance):
        return None
    if tolerance.source is ToleranceSource.UNDERIVABLE and (not image or image.is_inconclusive):
        return None  # kubelet can read /proc/iomem, although memqos could not.
    refusal = unknown_field_refusal(inputs)
    if refusal and not node.access.kubelet_tolerance:
        return Finding(
            rule=rules.STAYS_DOWN,
            message="kubelet might fail to start after a reboot, and memqos-rebaseline.service "
            f"cannot prevent that, because {refusal}.",
            advice=fix("Upgrade memqos to a version that knows every field of this checkpoint."),
            location=node.state_location(),
        )
    # By default, the service repairs no more than kubelet's own tolerance.
    if inputs.coverage.is_rebaselined and not (refusal or tolerance.bytes):
        return None
    return Finding(
        rule=rules.STAYS_DOWN,
        message="A reboot can change the size of a NUMA node, and kubelet will not start if a "
        f"size differs from its Memory Manager checkpoint{_small_limit(tolerance.bytes, image)}. "
        "This does not apply if the node deletes the checkpoint at boot.",
        advice=reboot_advice(node.access),
        location=node.state_location(),
    )


def _small_limit(tolerance_bytes: int, image: KernelImage | None) -> str:
    """Return the clause that compares a configured tolerance with the largest possible drift."""
    if not tolerance_bytes:
        return ""
    bound = f"the kernel's size plus {format_bytes(KernelImage.GRACE_BYTES)}"
    if image and image.tolerance_bytes:
        bound = format_bytes(image.tolerance_bytes)
    return (
        f" by more than the configured tolerance of {format_bytes(tolerance_bytes)}. The change "
        f"can be as large as {bound}"
    )


def find_threshold_risk(
    inputs: ValidationInput, result: ValidationResult, drift_risk: Finding | None
) -> Finding | None:
    """Warn about a percentage in ``evictionHard``, which no drift tolerance or re-baseline covers.

    The fix sets the amount that the percentage has now, so ``reservedMemory`` and the checkpoint
    stay valid. It also includes the fix of `drift_risk`, because a safe reboot needs both.
    """
    config = inputs.config
    if not (config and config.has_relative_threshold and config.memory_manager_policy == "Static"):
        return None
    is_deleted = config.source.distribution.deletes_checkpoints_at_boot
    measure = "without a checkpoint" if is_deleted else "with memqos-rebaseline.service"
    message = (
        f"memory.available in evictionHard is {config.memory_available} of the node's memory, "
        "which can change in a reboot. kubelet will then reject reservedMemory and fail to "
        f"start, even {measure}."
    )
    explanation = (
        "Before the next reboot, replace the percentage with the size that it equals now."
    )
    steps = []
    if result.memory_checks_pass and inputs.coverage.machine_known:
        size = eviction_threshold_bytes(config.memory_available, inputs.machine.capacity_bytes)
        thresholds = {**(config.eviction_hard or {}), MEMORY_AVAILABLE: str(bytes_quantity(size))}
        steps.append(Step(edit=Edit(KUBELET_CONFIGURATION, {"evictionHard": thresholds})))
    elif inputs.coverage.machine_known:
        explanation += " To get that size, fix the errors and run this check again."
    else:
        explanation += " To get that size, run memqos validate-checkpoint on the node."
    if drift_risk:
        message += f" {drift_risk.message}"
        steps += drift_risk.advice.steps or [Step(drift_risk.advice.explanation)]
    return Finding(
        rule=rules.STAYS_DOWN,
        message=message,
        summary="a percentage in evictionHard can stop kubelet after a reboot",
        setting="evictionHard",
        advice=fix(explanation, *steps),
    )
