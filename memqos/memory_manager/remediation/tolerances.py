"""Choose the drift tolerance to advise, for a repair by memqos or for kubelet (KEP-6232)."""

from __future__ import annotations

from attrs import evolve

from memqos.base.quantity import bytes_quantity
from memqos.core.iomem import KernelImage, omits_kernel
from memqos.memory_manager.policy.config import Tolerance, ToleranceSource, resolve_tolerance
from memqos.memory_manager.startup.validate import ValidationInput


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
