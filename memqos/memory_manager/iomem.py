"""The kernel image's span, from the text of ``/proc/iomem`` (KEP-6232)."""

from __future__ import annotations

import re
from typing import ClassVar, NamedTuple

from attrs import frozen

from memqos._util import StrEnum, parse_int
from memqos.errors import InputError, require_type


# Kernel images are tens of MiB. A span above this comes from a stray entry: kubelet takes it,
# memqos says so.
_IMPLAUSIBLE_BYTES = 1024 * 1024 * 1024

_NAMES = ("Kernel code", "Kernel data", "Kernel bss")
_NOT_WHOLE = "save it on the node with 'cat /proc/iomem > FILE' or 'memqos snapshot'"
_PARTS = (*_NAMES, "Kernel rodata")
_CRASH_KERNEL = ("Crash kernel", "Crash kernel (low)")
_RANGE = r"(?m)^[ \t]*[0-9a-fA-F]+-[0-9a-fA-F]+ : "
_BEFORE_RANGE = r"(?m)^.*?\b(?=[0-9a-f]{8,16}-[0-9a-f]{8,16} : )"
_HEX = re.compile(r"[0-9a-fA-F]+")


class ImageStatus(StrEnum):
    """Whether the size is known.

    `HIDDEN`: the kernel shows addresses as zero to a reader without CAP_SYS_ADMIN, for all
    entries or some. `ABSENT`: there is no entry for the kernel image, or not for all of it.
    """

    OK = "ok"
    HIDDEN = "hidden"
    ABSENT = "absent"


class Segment(NamedTuple):
    """One entry of the kernel image; addresses are inclusive."""

    name: str
    start: int
    end: int

    @property
    def size_bytes(self) -> int:
        """Bytes from start to end, both included."""
        return self.end - self.start + 1


@frozen(kw_only=True)
class KernelImage:
    """What ``/proc/iomem`` says of the running kernel's image.

    Attributes:
        status: whether the size is known.
        size_bytes: lowest start to highest end, None unless the status is `OK`. The span is what
            bounds the drift: gaps between the segments stay reserved as well.
        segments: the entries that count, in file order.
        is_incomplete: the text is not all that a kernel serves, so nothing follows from it. It is
            cut, or empty: tar and kubectl cp believe the size of 0 that files of /proc claim to
            have.
        parts_bytes: the sum of all named parts, the read-only data included. This much at least
            stays occupied, and at most `size_bytes`; None unless the status is `OK`.
        crash_kernel_bytes: the memory that is reserved for kdump; 0 if none is visible.
    """

    #: KEP-6232's grace above the size, for the KiB-scale effects beside it.
    GRACE_BYTES: ClassVar = 64 * 1024 * 1024

    status: ImageStatus
    size_bytes: int | None
    segments: tuple[Segment, ...]
    is_incomplete: bool = False
    parts_bytes: int | None = None
    crash_kernel_bytes: int = 0

    @property
    def tolerance_bytes(self) -> int | None:
        """The bound that ``auto`` gives: the size plus the grace; None when it is unknown."""
        return None if self.size_bytes is None else self.size_bytes + self.GRACE_BYTES

    @property
    def is_inconclusive(self) -> bool:
        """Whether kubelet, which runs as root, sees more than this text shows."""
        return self.is_incomplete or (
            self.status is ImageStatus.HIDDEN and not any(segment.end for segment in self.segments)
        )

    @property
    def warning(self) -> str | None:
        """What is odd about it, None for nothing."""
        if self.is_incomplete and self.segments:
            return f"this copy of /proc/iomem is truncated within the kernel image; {_NOT_WHOLE}"
        if self.is_incomplete:
            return (
                "the input is empty or not a copy of /proc/iomem (tar and kubectl cp "
                f"create empty copies); {_NOT_WHOLE}"
            )
        if self.status is ImageStatus.ABSENT:
            return (
                "no entry for the kernel image. Except on POWER, this means that the copy"
                f" is truncated; {_NOT_WHOLE}"
            )
        if self.status is ImageStatus.HIDDEN:
            return (
                "addresses are hidden without CAP_SYS_ADMIN; run memqos as root on the "
                "node, or in a privileged container"
            )
        if self.size_bytes is not None and self.size_bytes > _IMPLAUSIBLE_BYTES:
            return (
                f"a span of {self.size_bytes} bytes is not a plausible kernel image, but "
                "kubelet would use it"
            )
        return None


def strip_line_prefixes(text: str) -> str:
    """Leave out what a mail, grep or a tool for many nodes puts before each line."""
    return re.sub(_BEFORE_RANGE, "", text)


def parse_iomem(iomem: str) -> KernelImage:
    """Find the kernel image in the text of ``/proc/iomem``.

    Lines that do not parse are skipped. One zeroed entry makes the whole size unknown, as the KEP
    has it (an early kubelet revision only looked for all of them being zero).

    Raises:
        InputError: it has the kernels of several machines.
    """
    require_type(iomem, str, "iomem")
    entries = [segment for line in iomem.split("\n") if (segment := _segment(line)) is not None]
    parts = [entry for entry in entries if entry.name in _PARTS]
    segments = tuple(segment for segment in parts if segment.name in _NAMES)
    kernels = sum(segment.name == _NAMES[0] for segment in segments)
    if kernels > 1 and ": System RAM" in iomem:  # their span would be a bound of any size
        raise InputError(f"input contains /proc/iomem from {kernels} machines; expected one")
    if not segments:
        return KernelImage(
            status=ImageStatus.ABSENT,
            size_bytes=None,
            segments=(),
            is_incomplete=not re.search(_RANGE, iomem),
        )
    if any(segment.start == 0 and segment.end == 0 for segment in segments):
        return KernelImage(status=ImageStatus.HIDDEN, size_bytes=None, segments=segments)
    if _is_cut(iomem, {segment.name for segment in segments}):
        return KernelImage(
            status=ImageStatus.ABSENT, size_bytes=None, segments=segments, is_incomplete=True
        )
    lowest = min(segment.start for segment in segments)
    highest = max(segment.end for segment in segments)
    return KernelImage(
        status=ImageStatus.OK,
        size_bytes=highest - lowest + 1,
        segments=segments,
        parts_bytes=sum(part.size_bytes for part in parts),
        crash_kernel_bytes=sum(
            entry.size_bytes for entry in entries if entry.name in _CRASH_KERNEL
        ),
    )


def _is_cut(iomem: str, names: set[str]) -> bool:
    """Tell a copy that ends within the kernel; lines that were picked by hand are taken as given.

    Every kernel has code and data. arm64 shows no bss, and no rodata either.
    """
    if ": System RAM" not in iomem:
        return False
    return not names.issuperset(_NAMES if ": Kernel rodata" in iomem else _NAMES[:2])


def _segment(line: str) -> Segment | None:
    addresses, colon, name = line.rpartition(":")
    if not colon or name.strip() not in (*_PARTS, *_CRASH_KERNEL):
        return None
    low, dash, high = addresses.strip().partition("-")
    start, end = _address(low.strip()), _address(high.strip())
    if not dash or start is None or end is None or end < start:
        return None
    return Segment(name.strip(), start, end)


def _address(text: str) -> int | None:
    if not _HEX.fullmatch(text):
        return None
    digits = text.lstrip("0")
    return parse_int(digits or "0", 16) if len(digits) <= 16 else None
