"""Choose the drift tolerance to advise, for a repair by memqos or for kubelet (KEP-6232)."""

from __future__ import annotations

from attrs import evolve

from memqos.base.quantity import bytes_quantity
from memqos.core.iomem import ImageStatus, KernelImage, omits_kernel
from memqos.memory_manager.policy.config import Tolerance, ToleranceSource, resolve_tolerance
from memqos.memory_manager.policy.result import STARTING, ValidationResult
from memqos.memory_manager.remediation.remedy import ToleranceOutcome
from memqos.memory_manager.startup.inputs import ValidationInput
from memqos.memory_manager.startup.validate import evaluate


#: Kernel images reach about 130Mi. A much larger tolerance could hide failed memory.
MAX_TOLERANCE_BYTES = 256 * 1024 * 1024
#: Every automatic tolerance includes this much, whatever the size of the kernel is.
_MARGIN = str(bytes_quantity(KernelImage.GRACE_BYTES))


def repair_tolerance(inputs: ValidationInput) -> str | None:
    """Return the tolerance that a repair needs because the node has no automatic one, if any."""
    if not omits_kernel(inputs.kernel_image):
        return None
    own = _own_tolerance(inputs)
    if own and (own.source is ToleranceSource.OFF or own.bytes >= KernelImage.GRACE_BYTES):
        return None
    return _MARGIN


def kubelet_tolerance(inputs: ValidationInput) -> str | None:
    """Return the ``memory-drift-tolerance`` to set, if kubelet has that option and needs it."""
    own, image = _own_tolerance(inputs), inputs.kernel_image
    if own and own.source is ToleranceSource.EXPLICIT and len(inputs.machine.nodes) > 1:
        # The kernel can exceed a smaller size by moving to another NUMA node.
        bound = (image.tolerance_bytes if image else None) or KernelImage.GRACE_BYTES
        return usual_tolerance(inputs) if own.bytes < bound else None
    return usual_tolerance(inputs) if own and own.source is ToleranceSource.UNSET else None


def usual_tolerance(inputs: ValidationInput) -> str:
    """Return ``auto``, or a size if kubelet would take ``auto`` to mean 0."""
    return _MARGIN if omits_kernel(inputs.kernel_image) else "auto"


def _own_tolerance(inputs: ValidationInput) -> Tolerance | None:
    """Return kubelet's own tolerance. None if its gate is off, or its options are invalid."""
    if inputs.drift_tolerance is not None:  # A simulated tolerance also turns on the gate.
        inputs = evolve(inputs, drift_tolerance=None)
    settings = inputs.resolved.settings
    own = resolve_tolerance(settings.policy_options, gate=True, image=inputs.kernel_image)
    return own if settings.drift_tolerance_gate and isinstance(own, Tolerance) else None


def try_tolerances(inputs: ValidationInput) -> tuple[ToleranceOutcome, ...]:
    """Return the verdicts for the tolerances ``off``, ``auto`` and the exact size of the drift."""
    if inputs.resolved.settings.policy_name != "Static":
        return ()
    results = {"off": evaluate_with_tolerance(inputs, "off")}
    image = inputs.kernel_image
    if image is not None and image.status is not ImageStatus.HIDDEN and not image.is_incomplete:
        results["auto"] = evaluate_with_tolerance(inputs, "auto")
    drift_bytes = abs(results["off"].largest_drift_bytes)
    if 0 < drift_bytes <= MAX_TOLERANCE_BYTES:
        tolerant = evaluate_with_tolerance(inputs, str(drift_bytes))
        if tolerant.verdict in STARTING:
            results[str(drift_bytes)] = tolerant
    return tuple(
        ToleranceOutcome(option, result.verdict, result.reason)
        for option, result in results.items()
    )


def evaluate_with_tolerance(inputs: ValidationInput, option: str) -> ValidationResult:
    """Run kubelet's startup checks as if ``memory-drift-tolerance`` were `option`."""
    return evaluate(inputs, inputs.resolved.settings.with_tolerance(option))
