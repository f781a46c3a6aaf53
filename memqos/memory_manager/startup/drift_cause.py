"""Identify the cause of a memory drift from the measured sizes."""

from __future__ import annotations

from collections.abc import Sequence

from memqos.base.quantity import format_bytes
from memqos.core.iomem import KernelImage
from memqos.memory_manager.policy.result import BOOT_NOISE_BYTES, NodeDrift


def is_crash_kernel_loss(drifts: Sequence[NodeDrift], image: KernelImage | None) -> bool:
    """Return whether the machine lost as much memory as is reserved for kdump.

    ``/proc/iomem`` lists that reservation as ``Crash kernel`` ranges.
    """
    if image is None or not image.crash_kernel_bytes:
        return False
    changes = [drift.drift_bytes for drift in drifts]
    # The kernel image can move in the same boot, but nothing else adds memory to a NUMA node.
    if max(changes, default=0) > (image.size_bytes or 0) + BOOT_NOISE_BYTES:
        return False
    return abs(sum(changes) + image.crash_kernel_bytes) <= BOOT_NOISE_BYTES


def explain_drift(drifts: Sequence[NodeDrift], image: KernelImage | None) -> str:
    """Describe the likely cause of a memory drift, such as KASLR or a kdump reservation.

    Source: KEP-6232 for KASLR, and the ``Crash kernel`` ranges in ``/proc/iomem`` for kdump.

    Args:
        drifts: The drift of every NUMA node.
        image: The running kernel's image, or None if it is unknown.

    Returns:
        The explanation, as text for the user.
    """
    net_bytes = sum(drift.drift_bytes for drift in drifts)
    moved_bytes = sum(abs(drift.drift_bytes) for drift in drifts) // 2
    largest_bytes = max((abs(drift.drift_bytes) for drift in drifts), default=0)
    if not largest_bytes:
        return (
            "no NUMA node changed its size, and only the recorded free and reserved memory differs"
        )
    if largest_bytes <= BOOT_NOISE_BYTES:
        return f"a drift of {format_bytes(largest_bytes)} is normal variation between boots"
    if is_crash_kernel_loss(drifts, image):
        return (
            f"the loss of {format_bytes(-net_bytes)} equals the Crash kernel reservation in "
            "/proc/iomem, so kdump has been enabled since the checkpoint was written"
        )
    if abs(net_bytes) > BOOT_NOISE_BYTES:
        return (
            f"total memory {'fell' if net_bytes < 0 else 'grew'} by "
            f"{format_bytes(abs(net_bytes))}, and the cause is unknown. The kernel's random load "
            "address (KASLR) does not change the total, so check for changes to the hardware, "
            "firmware, kernel, or boot parameters"
        )
    image_bytes = (image.size_bytes or 0) if image else 0
    # The kernel frees parts of its image during boot, but keeps far more than half.
    if moved_bytes < image_bytes // 2:
        return (
            f"{format_bytes(moved_bytes)} moved between NUMA nodes, and the cause is unknown. "
            "The kernel's random load address (KASLR) would have moved most of the "
            f"{format_bytes(image_bytes)} that the kernel occupies"
        )
    if image_bytes and moved_bytes <= image_bytes + BOOT_NOISE_BYTES:
        return (
            "the kernel loads at a random address on each boot (KASLR), which moved "
            f"{format_bytes(moved_bytes)} between NUMA nodes. Total memory is "
            f"{'almost unchanged' if net_bytes else 'unchanged'}"
        )
    return f"{format_bytes(moved_bytes)} moved between NUMA nodes, and the cause is unknown"
