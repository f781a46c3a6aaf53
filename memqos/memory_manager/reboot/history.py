"""Parse and update the history of kernel placement and NUMA memory across boots.

The history is a JSON Lines file with one boot per line, oldest first.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, NamedTuple

from memqos._util import parse_int
from memqos.errors import InputError
from memqos.formats import fields
from memqos.memory_manager.iomem import KernelImage
from memqos.memory_manager.state import UINT64


#: The number of boots to keep. Each takes about 300 bytes.
MAX_BOOTS = 100

_IMAGE_FIELDS = ("image_bytes", "image_parts_bytes", "image_node")
_ZONE = re.compile(r"^Node (\d+), zone", re.MULTILINE)
_LIMITS = re.compile(r"^\s+spanned\s+(\d+)$.*?^\s+start_pfn:\s+(\d+)$", re.MULTILINE | re.DOTALL)


class Boot(NamedTuple):
    """One boot of a node.

    Attributes:
        boot_id: The contents of ``/proc/sys/kernel/random/boot_id``.
        booted: The boot time in Unix seconds, if known.
        kernel: The output of ``uname -r``.
        image_bytes: The size of the kernel image, including gaps between segments, if known.
        image_parts_bytes: The sum of the image's segments, if known.
        image_node: The kernel's NUMA node. None if it is unknown or the kernel spans several.
        image_moves: False if the kernel was booted with ``nokaslr``.
        memory_bytes: MemTotal by NUMA node ID.
    """

    boot_id: str
    booted: int | None
    kernel: str
    image_bytes: int | None
    image_parts_bytes: int | None
    image_node: int | None
    image_moves: bool
    memory_bytes: Mapping[int, int]


class BootRecord(NamedTuple):
    """A node's boot history.

    Attributes:
        boots: The boots, oldest first.
        warning: A problem with the history file, if any.
    """

    boots: tuple[Boot, ...]
    warning: str | None = None


def parse_boots(text: str) -> BootRecord:
    """Parse a boot history. Ignore unknown fields, and skip damaged lines with a warning."""
    boots = []
    damaged = 0
    warning = None
    for number, line in enumerate(text.splitlines(), 1):
        try:
            boots.append(_boot(json.loads(line)))
            continue
        except InputError as error:
            reason = str(error)
        except (ValueError, RecursionError):
            reason = "not JSON"
        damaged += 1
        warning = warning or f"line {number} is damaged and was skipped: {reason}"
    if damaged > 1:
        warning = f"{warning} (and {damaged - 1} more)"
    return BootRecord(tuple(boots), warning)


def encode_boots(boots: Iterable[Boot]) -> str:
    """Encode a boot history as JSON Lines."""
    return "".join(json.dumps(_document(boot)) + "\n" for boot in boots)


def add_boot(boots: Iterable[Boot], boot: Boot) -> tuple[Boot, ...]:
    """Append a boot, replacing any entry with the same ID, and keep the last `MAX_BOOTS`.

    If `boot` lacks a kernel image field, the value from the replaced entry is kept. This prevents
    an unprivileged run of memqos from erasing values that an earlier run read as root.
    """
    others = []
    for other in boots:
        if other.boot_id != boot.boot_id:
            others.append(other)
        else:
            unknown = [name for name in _IMAGE_FIELDS if getattr(boot, name) is None]
            boot = boot._replace(**{name: getattr(other, name) for name in unknown})
    return (*others, boot)[-MAX_BOOTS:]


def largest_move(boots: Sequence[Boot]) -> int | None:
    """Return the most bytes that a NUMA node gained or lost in one reboot, or None if unknown."""
    return max(
        (
            abs(size - before.memory_bytes[node])
            for before, after in zip(boots, boots[1:])
            for node, size in after.memory_bytes.items()
            if node in before.memory_bytes
        ),
        default=None,
    )


def find_image_node(image: KernelImage, zoneinfo: str, page_size: int) -> int | None:
    """Find the NUMA node that holds the kernel image.

    Args:
        image: The running kernel's image.
        zoneinfo: The contents of ``/proc/zoneinfo``, which lists each zone's address range.
        page_size: The page size in bytes.

    Returns:
        The node ID, or None if the addresses are unknown or span several nodes.
    """
    if image.size_bytes is None:
        return None
    start = min(segment.start for segment in image.segments)
    end = start + image.size_bytes
    covered: dict[int, int] = {}
    pieces = _ZONE.split(zoneinfo)
    for node, zone in zip(pieces[1::2], pieces[2::2]):
        limits = _LIMITS.search(zone)
        if limits is None:  # an empty zone
            continue
        spanned = parse_int(limits[1]) * page_size
        first = parse_int(limits[2]) * page_size
        overlap = min(end, first + spanned) - max(start, first)
        if overlap > 0:
            covered[parse_int(node)] = covered.get(parse_int(node), 0) + overlap
    return next(iter(covered)) if len(covered) == 1 else None


def _document(boot: Boot) -> dict[str, Any]:
    return {
        "bootID": boot.boot_id,
        "booted": boot.booted,
        "kernelRelease": boot.kernel,
        "kernelImageBytes": boot.image_bytes,
        "kernelImagePartsBytes": boot.image_parts_bytes,
        "kernelImageNode": boot.image_node,
        "kernelImageMoves": boot.image_moves,
        "memoryBytes": {str(node): size for node, size in boot.memory_bytes.items()},
    }


def _boot(document: object) -> Boot:
    if not isinstance(document, dict):
        raise InputError("expected an object that describes a boot", path="$")

    def size(name: str) -> int | None:
        value = document.get(name)
        return None if value is None else fields.integer(value, f"$.{name}", low=0, high=UINT64)

    memory = fields.mapping(document.get("memoryBytes"), "$.memoryBytes")
    if not memory:
        raise InputError(
            "no NUMA nodes are listed; expected a map of NUMA node IDs to memory sizes in bytes",
            path="$.memoryBytes",
        )
    for node in memory:
        if not re.fullmatch("[0-9]{1,9}", node):
            raise InputError(f"{node!r} is not a NUMA node ID", path="$.memoryBytes")
    return Boot(
        boot_id=fields.string(document.get("bootID"), "$.bootID"),
        booted=size("booted"),
        kernel=fields.string(document.get("kernelRelease"), "$.kernelRelease"),
        image_bytes=size("kernelImageBytes"),
        image_parts_bytes=size("kernelImagePartsBytes"),
        image_node=size("kernelImageNode"),
        image_moves=fields.boolean(document.get("kernelImageMoves"), "$.kernelImageMoves"),
        memory_bytes={
            parse_int(node): fields.integer(value, f"$.memoryBytes.{node}", low=0, high=UINT64)
            for node, value in memory.items()
        },
    )
