"""Report the automatic drift tolerance of a kernel image."""

from __future__ import annotations

from collections.abc import Collection
from typing import Any

from attrs import frozen

from memqos.core.iomem import ImageStatus, KernelImage, why_size_is_unknown
from memqos.findings import Finding, Note, Report
from memqos.rules import memory_manager as rules
from memqos.serialize import document, pick


@frozen
class ToleranceReport:
    """The automatic drift tolerance (KEP-6232), or why it cannot be calculated.

    Attributes:
        image: The result of `parse_iomem`.
        source: The name of the file that was parsed.
    """

    image: KernelImage
    source: str = "/proc/iomem"

    @property
    def report(self) -> Report:
        """An error if the size of the kernel image is unknown."""
        image = self.image
        problem = why_size_is_unknown(image) or image.warning  # The finding gives the advice.
        notes = [Note(f"{self.source}: {problem}")] if problem else []
        if image.size_bytes is not None:
            return Report(notes=notes)
        if image.is_incomplete:
            message = f"{self.source} is not a complete copy of /proc/iomem."
        elif image.status is ImageStatus.HIDDEN:
            message = f"The addresses of the kernel image are hidden in {self.source}."
        else:
            message = (
                f"{self.source} has no entry for the kernel image, so no drift can be tolerated."
            )
        finding = Finding(rule=rules.TOLERANCE_UNAVAILABLE, message=message)
        return Report(findings=[finding], notes=notes)

    def to_dict(self, fail_on: Collection[str] = ()) -> dict[str, Any]:
        """Return the ``DriftTolerance`` document. See `Report.failures` for `fail_on`."""
        fields = {
            "imageStatus": self.image.status,
            "kernelImageBytes": self.image.size_bytes,
            "graceBytes": KernelImage.GRACE_BYTES,
            "toleranceBytes": self.image.tolerance_bytes,
            "segments": [pick(segment, "name start end") for segment in self.image.segments],
        }
        return document("DriftTolerance", self.report.to_dict(fail_on), fields)
