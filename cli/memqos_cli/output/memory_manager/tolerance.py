"""Render the automatic drift tolerance."""

from __future__ import annotations

from memqos.memory_manager import KernelImage
from memqos.quantity import format_bytes
from memqos_cli.output.screen import paragraph, sections, verdict_line
from memqos_cli.output.terminal import table


def tolerance_fields(image: KernelImage) -> dict[str, object]:
    """Convert a kernel image to the fields of a DriftTolerance document."""
    return {
        "status": image.status,
        "kernelImageBytes": image.size_bytes,
        "graceBytes": KernelImage.GRACE_BYTES,
        "toleranceBytes": image.tolerance_bytes,
        "segments": [
            {"name": segment.name, "start": segment.start, "end": segment.end}
            for segment in image.segments
        ],
    }


def tolerance_text(image: KernelImage, source: str, *, wide: bool) -> str:
    """Format the automatic drift tolerance, and list the segments of the kernel image.

    If the tolerance cannot be calculated, explain why instead.
    """
    if image.size_bytes is None or image.tolerance_bytes is None:
        return _failure_text(image, source)
    size = str if wide else format_bytes
    rows = [
        (segment.name, f"{segment.start:#x}", f"{segment.end:#x}", size(segment.size_bytes))
        for segment in image.segments
    ]
    return sections(
        verdict_line(True, f"the automatic drift tolerance is {size(image.tolerance_bytes)}."),
        table(("SEGMENT", "START", "END", "SIZE"), rows, align_right=(3,)),
        f"{size(image.size_bytes)} kernel image (including gaps) + "
        f"{size(image.GRACE_BYTES)} safety margin",
    )


def _failure_text(image: KernelImage, source: str) -> str:
    if image.is_incomplete:
        reason = f"{source} is not a complete /proc/iomem."
    elif image.status == "hidden":
        reason = f"The addresses of the kernel image are hidden in {source}."
    else:
        reason = f"{source} has no entry for the kernel image, so no drift can be tolerated."
    return verdict_line(False, "cannot calculate the drift tolerance.") + paragraph(reason, 2)
