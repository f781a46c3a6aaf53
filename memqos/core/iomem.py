"""Parse ``/proc/iomem`` to measure the kernel image and its drift tolerance (KEP-6232)."""

from __future__ import annotations

import re
from enum import StrEnum
from typing import ClassVar

from attrs import evolve, field, frozen

from memqos.base._util import parse_int
from memqos.base.arguments import (
    plain_int,
    plain_optional_int,
    plain_scalar,
    require_items,
    require_optional,
    require_type,
)
from memqos.errors import InputError


# Kernel images are tens of MiB. A span above this limit indicates a stray entry.
_IMPLAUSIBLE_BYTES = 1024 * 1024 * 1024

_CODE, _DATA, _BSS = "Kernel code", "Kernel data", "Kernel bss"
_NAMES = (_CODE, _DATA, _BSS)
_HOW_TO_REVEAL = "Run memqos as root on the node, or in a privileged container"
_HOW_TO_COPY = "Save the file on the node with 'cat /proc/iomem > FILE' or 'memqos snapshot'"
_CRASH_KERNEL = ("Crash kernel", "Crash kernel (low)")
# The start of any entry, such as `00100000-7fffffff : System RAM`.
_RANGE = r"(?m)^[ \t]*[0-9a-fA-F]+-[0-9a-fA-F]+ : "
# What precedes an entry on its line, such as `node-1: ` or `/proc/iomem:12:  `.
_BEFORE_RANGE = r"(?m)^.*?\b(?=[0-9a-f]{8,16}-[0-9a-f]{8,16} : )"
_HEX = re.compile(r"[0-9a-fA-F]+")


class ImageStatus(StrEnum):
    """The visibility of the kernel image in ``/proc/iomem``.

    Attributes:
        OK: The size is known.
        HIDDEN: Addresses are zero, as they appear to readers without CAP_SYS_ADMIN.
        ABSENT: Some or all of the kernel's entries are missing.
    """

    OK = "ok"
    HIDDEN = "hidden"
    ABSENT = "absent"


@frozen
class Segment:
    """One address range of the kernel image. Both ends are inclusive."""

    name: str
    start: int
    end: int

    @property
    def size_bytes(self) -> int:
        """The size of the range."""
        return self.end - self.start + 1


@frozen(kw_only=True)
class KernelImage:
    """The running kernel's image, as listed in ``/proc/iomem``.

    Attributes:
        status: Whether the size is known.
        size_bytes: The span from the lowest to the highest address, including gaps between
            segments. None unless the status is `OK`.
        segments: The code, data and bss ranges, in file order.
        is_incomplete: Whether the text is empty or truncated. tar and kubectl cp create empty
            copies, because files in ``/proc`` report a size of 0.
        crash_kernel_bytes: The memory reserved for kdump, or 0 if none is visible.
    """

    #: The safety margin that KEP-6232 adds for small variations between boots.
    GRACE_BYTES: ClassVar = 64 * 1024 * 1024

    status: ImageStatus
    size_bytes: int | None = field(converter=plain_optional_int)
    segments: tuple[Segment, ...]
    is_incomplete: bool = field(default=False, converter=plain_scalar)
    crash_kernel_bytes: int = field(default=0, converter=plain_int)

    def __attrs_post_init__(self) -> None:
        require_type(self.status, ImageStatus, "status")
        require_items(self.segments, Segment, "segments")
        for name in ("size_bytes", "crash_kernel_bytes"):
            size = getattr(self, name)
            require_optional(size, int, name)
            if size is not None and size < 0:
                raise InputError(f"{name} must not be negative")

    @property
    def tolerance_bytes(self) -> int | None:
        """The automatic drift tolerance, which is the kernel image size plus 64Mi.

        None if the image size is unknown.
        """
        return None if self.size_bytes is None else self.size_bytes + self.GRACE_BYTES

    def covers(self, drift_bytes: int) -> bool:
        """Return whether a gain or loss is within `tolerance_bytes`. False if that is unknown."""
        return self.tolerance_bytes is not None and abs(drift_bytes) <= self.tolerance_bytes

    @property
    def is_inconclusive(self) -> bool:
        """Whether the image size is unknown only because ``/proc/iomem`` was not fully read.

        Either the addresses were hidden from the reader, or the text is empty or truncated.
        """
        # The kernel hides all addresses from an unprivileged reader. If only some are zero,
        # nothing was hidden, and kubelet would find no size either.
        return self.is_incomplete or (
            self.status is ImageStatus.HIDDEN and not any(segment.end for segment in self.segments)
        )

    @property
    def warning(self) -> str | None:
        """A warning that explains an unknown or implausible kernel image size, if any."""
        if problem := why_size_is_unknown(self):
            is_hidden = self.status is ImageStatus.HIDDEN and not self.is_incomplete
            return f"{problem}. {_HOW_TO_REVEAL if is_hidden else _HOW_TO_COPY}"
        if has_implausible_size(self):
            return (
                f"a span of {self.size_bytes} bytes is not a plausible kernel image, but "
                "kubelet would still calculate the drift tolerance from that size"
            )
        return None


def relative_segments(image: KernelImage) -> tuple[Segment, ...]:
    """Return the segments as if the kernel started at address 0, with the same sizes and gaps.

    The kernel is loaded at a random address to make exploits harder, and shows that address only
    to root. People attach output and snapshots to tickets, so those must have only these offsets.
    """
    # A hidden range is 0-0, and must stay so.
    base = min((segment.start for segment in image.segments if segment.end), default=0)
    return tuple(
        evolve(segment, start=segment.start - base, end=segment.end - base)
        if segment.end
        else segment
        for segment in image.segments
    )


def omits_kernel(image: KernelImage | None) -> bool:
    """Return whether ``/proc/iomem`` was read and does not list the kernel, as on IBM POWER."""
    return image is not None and image.status is ImageStatus.ABSENT and not image.is_incomplete


def has_implausible_size(image: KernelImage | None) -> bool:
    """Return whether the span is far larger than any kernel, as a stray segment can make it."""
    return image is not None and (image.size_bytes or 0) > _IMPLAUSIBLE_BYTES


def why_size_is_unknown(image: KernelImage) -> str | None:
    """Return a clause that says why ``/proc/iomem`` gives no size, or None if it gives one."""
    if image.is_incomplete and image.segments:
        return (
            "this copy of /proc/iomem lacks some of the kernel's entries, so it is probably "
            "truncated within the kernel image"
        )
    if image.is_incomplete:
        return (
            "the file is empty or not a copy of /proc/iomem (tar and kubectl cp create empty "
            "copies)"
        )
    if image.status is ImageStatus.ABSENT:
        return (
            "this copy of /proc/iomem has no entry for the kernel image, so it is probably "
            "truncated (IBM POWER machines never have the entry)"
        )
    if image.status is ImageStatus.HIDDEN:
        return "the kernel's addresses are hidden without CAP_SYS_ADMIN"
    return None


def strip_line_prefixes(text: str) -> str:
    """Remove the line prefixes that email quoting, grep or parallel SSH tools add."""
    return re.sub(_BEFORE_RANGE, "", text)


def parse_iomem(text: str) -> KernelImage:
    """Measure the kernel image in ``/proc/iomem``, as KEP-6232 specifies.

    Malformed lines are skipped. The size is unknown if the addresses of any kernel entry are zero.

    Args:
        text: The contents of ``/proc/iomem``, read as root.

    Returns:
        The image's size and automatic tolerance in bytes. Both are None if the addresses are
            hidden or missing; `KernelImage.warning` then gives the reason.

    Raises:
        TypeError: `text` is not a string.
        InputError: The text lists the kernels of several machines or boots.

    >>> image = parse_iomem("01000000-03bfffff : Kernel code")
    >>> image.size_bytes >> 20, image.tolerance_bytes >> 20
    (44, 108)
    """
    require_type(text, str, "text")
    entries = [
        segment for line in text.split("\n") if (segment := _parse_segment(line)) is not None
    ]
    segments = tuple(entry for entry in entries if entry.name in _NAMES)
    code = [segment for segment in segments if segment.name == _CODE]
    ends = {segment.end for segment in code}
    kernels = sum(segment.start - 1 not in ends for segment in code)  # adjacent ranges are one
    if kernels > 1:  # the combined span would be meaningless
        raise InputError(
            f"the file contains /proc/iomem from {kernels} machines or boots; pass only one"
        )
    if not segments:
        return KernelImage(
            status=ImageStatus.ABSENT,
            size_bytes=None,
            segments=(),
            is_incomplete=not re.search(_RANGE, text),
        )
    if any(segment.start == 0 and segment.end == 0 for segment in segments):
        return KernelImage(status=ImageStatus.HIDDEN, size_bytes=None, segments=segments)
    if _is_truncated(text, {segment.name for segment in segments}):
        return KernelImage(
            status=ImageStatus.ABSENT, size_bytes=None, segments=segments, is_incomplete=True
        )
    lowest = min(segment.start for segment in segments)
    highest = max(segment.end for segment in segments)
    return KernelImage(
        status=ImageStatus.OK,
        size_bytes=highest - lowest + 1,
        segments=segments,
        crash_kernel_bytes=sum(
            entry.size_bytes for entry in entries if entry.name in _CRASH_KERNEL
        ),
    )


def _is_truncated(text: str, names: set[str]) -> bool:
    """Return whether the text is cut off in the middle of the kernel's entries.

    Every kernel lists code and data. arm64 lists neither bss nor rodata.
    """
    # In the whole file, System RAM precedes the kernel. Without it, someone picked the lines by
    # hand, and they are taken as given.
    if ": System RAM" not in text:
        return False
    return not names.issuperset(_NAMES if ": Kernel rodata" in text else (_CODE, _DATA))


def _parse_segment(line: str) -> Segment | None:
    addresses, colon, name = line.rpartition(":")
    if not colon or name.strip() not in (*_NAMES, *_CRASH_KERNEL):
        return None
    low, dash, high = addresses.strip().partition("-")
    start = _parse_address(low.strip())
    end = _parse_address(high.strip())
    if not dash or start is None or end is None or end < start:
        return None
    return Segment(name.strip(), start, end)


def _parse_address(text: str) -> int | None:
    if not _HEX.fullmatch(text):
        return None
    digits = text.lstrip("0")
    return parse_int(digits or "0", 16) if len(digits) <= 16 else None
