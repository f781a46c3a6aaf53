"""Detect memory that is lost gradually over several boots.

The loss at each boot can stay within the drift tolerance while the total exceeds it.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import pairwise

from attrs import evolve

from memqos.base.quantity import format_bytes
from memqos.core.iomem import KernelImage
from memqos.memory_manager.startup.inputs import ValidationInput
from memqos.memory_manager.state import memory_totals


#: Total memory varies slightly between boots, even with the same hardware and kernel.
_NOISE_BYTES = 16 << 20
#: Stands in for the automatic tolerance when the size of the kernel image is unknown.
_FALLBACK_TOLERANCE_BYTES = 128 << 20


def memory_loss_warnings(inputs: ValidationInput, backups: Sequence[bytes]) -> tuple[str, ...]:
    """Return a warning if small memory losses have added up over several boots.

    Source: KEP-6232 for the tolerance. kubelet has no such check.

    Args:
        inputs: The node in its current state.
        backups: The contents of earlier checkpoints, oldest first.

    Returns:
        One warning if the total loss exceeds the automatic tolerance, otherwise none.
    """
    states = [evolve(inputs, checkpoint=backup).resolved.stored_state for backup in backups]
    states.append(inputs.resolved.stored_state)
    totals = [sum(memory_totals(state).values()) for state in states if state]
    current = sum(node.memory_bytes for node in inputs.machine.nodes)
    loss = cumulative_loss([*totals, current], inputs.kernel_image)
    if not loss:
        return ()
    warning = (
        f"the node has lost {format_bytes(loss)} of memory in total over several boots; "
        "check for failing memory and for new kernel or firmware reservations"
    )
    return (warning,)


def cumulative_loss(totals: Sequence[int], image: KernelImage | None) -> int:
    """Return the total bytes lost over several boots, or 0 if that is within the tolerance.

    Re-baselining a checkpoint compares the memory only with that of the previous boot, so a series
    of small losses goes unnoticed. If nearly all of the loss occurred in one reboot, return 0,
    because checkpoint validation already reports such a loss.

    Args:
        totals: The memory of all NUMA nodes together, in bytes, at each boot; oldest first, and
            not empty. Moving the kernel image between NUMA nodes does not change this sum.
        image: The running kernel's image, if known.
    """
    peak = max(totals)
    last_peak = max(index for index, total in enumerate(totals) if total == peak)
    since_peak = totals[last_peak:]
    steps = [before - after for before, after in pairwise(since_peak)]
    loss = sum(steps)
    is_gradual = loss - max(steps, default=0) > _NOISE_BYTES
    tolerance = (image.tolerance_bytes if image else None) or _FALLBACK_TOLERANCE_BYTES
    return loss if is_gradual and loss > tolerance else 0
