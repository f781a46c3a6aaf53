"""Render the automatic drift tolerance."""

from __future__ import annotations

from collections.abc import Mapping

from memqos.advice import MissingInput
from memqos.core import KernelImage
from memqos.core.iomem import ImageStatus
from memqos.memory_manager import Reason, ValidationResult
from memqos.quantity import format_bytes
from memqos_cli.output.advice import HINTS
from memqos_cli.output.model import Screen
from memqos_cli.output.screen import paragraph, sections
from memqos_cli.output.terminal import table


NO_TOLERANCE = (
    "KEP-6232's automatic tolerance cannot be derived without the size of the kernel image. "
    "To set a bound, pass --drift-tolerance, which is memory-drift-tolerance in kubelet."
)


def tolerance_text(result: ValidationResult, image: KernelImage | None) -> str:
    """If drift fails the exact comparison, say whether the automatic tolerance would cover it."""
    drift_bytes = result.largest_drift_bytes
    if result.reason is not Reason.TOTAL_DIFFERS or not drift_bytes:
        return ""
    if image is None or image.size_bytes is None or image.tolerance_bytes is None:
        return paragraph(NO_TOLERANCE)
    covers = "would cover" if image.covers(drift_bytes) else "would not cover"
    return paragraph(
        f"KEP-6232's bound {covers} the drift: "
        f"{format_bytes(image.tolerance_bytes)} ({format_bytes(image.size_bytes)} kernel + "
        f"{format_bytes(image.GRACE_BYTES)} margin)."
    )


def image_hints(image: KernelImage | None) -> Mapping[MissingInput, str]:
    """Return the hints for missing inputs. They suggest root only if it reveals the image."""
    if image is not None and image.status is ImageStatus.HIDDEN and image.is_inconclusive:
        return HINTS
    return HINTS | {MissingInput.IOMEM: "Pass a complete copy of /proc/iomem with --iomem."}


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
