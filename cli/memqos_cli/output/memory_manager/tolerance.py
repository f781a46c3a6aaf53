"""Render the automatic drift tolerance."""

from __future__ import annotations

from memqos.memory_manager import KernelImage
from memqos.quantity import format_bytes
from memqos_cli.output.report import Screen
from memqos_cli.output.screen import sections
from memqos_cli.output.terminal import table


def tolerance_screen(image: KernelImage, *, wide: bool) -> Screen:
    """Build the screen with the automatic drift tolerance and the segments of the kernel image."""
    if image.size_bytes is None or image.tolerance_bytes is None:
        return Screen(headline="cannot calculate the drift tolerance.", has_summary=False)
    size = str if wide else format_bytes
    rows = [
        (segment.name, f"{segment.start:#x}", f"{segment.end:#x}", size(segment.size_bytes))
        for segment in image.segments
    ]
    return Screen(
        headline=f"the automatic drift tolerance is {size(image.tolerance_bytes)}.",
        body=sections(
            table(("SEGMENT", "START", "END", "SIZE"), rows, align_right=(3,)),
            f"{size(image.size_bytes)} kernel image (including gaps) + "
            f"{size(image.GRACE_BYTES)} safety margin",
        ),
        has_summary=False,
    )
