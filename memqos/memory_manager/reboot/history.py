"""The record of a node's boots: where the kernel image lay, and what each NUMA node had left.

It has one JSON object a line, one for each boot, the newest last.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, NamedTuple

from attrs import evolve, frozen

from memqos._util import parse_int
from memqos.errors import InputError
from memqos.formats import fields
from memqos.memory_manager.iomem import KernelImage
from memqos.memory_manager.state import UINT64


#: The record keeps this many boots. One takes about 300 bytes.
MAX_BOOTS = 100

_IMAGE_FIELDS = ("image_bytes", "image_parts_bytes", "image_node")
_ZONE = re.compile(r"^Node (\d+), zone", re.MULTILINE)
_LIMITS = re.compile(r"^\s+spanned\s+(\d+)$.*?^\s+start_pfn:\s+(\d+)$", re.MULTILINE | re.DOTALL)


@frozen(kw_only=True)
class Boot:
    """One boot of a node.

    Attributes:
        boot_id: ``/proc/sys/kernel/random/boot_id``.
        booted: when, in seconds since 1970; None when it is not known.
        kernel: the kernel's release, as ``uname -r`` prints it.
        image_bytes: from the start of the kernel image to its end; None when it is not known.
        image_parts_bytes: the sum of its named parts; None when it is not known.
        image_node: the NUMA node on which the whole image lies; None when it is not known, or the
            image lies on several.
        image_moves: False where ``nokaslr`` keeps the image in its place.
        memory_bytes: NUMA node to its MemTotal.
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
    """The record of a node's boots.

    Attributes:
        boots: the newest last.
        warning: what is wrong with the record, None if nothing is.
    """

    boots: tuple[Boot, ...]
    warning: str | None = None


def parse_boots(text: str) -> BootRecord:
    """Read the record of a node's boots. Fields that are not known here are left out.

    So is a damaged line, as a power failure can leave one: the other boots still count.
    """
    boots = []
    damaged, warning = 0, None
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
    """Write the record of a node's boots, as `parse_boots` reads it."""
    return "".join(json.dumps(_document(boot)) + "\n" for boot in boots)


def add_boot(boots: Iterable[Boot], boot: Boot) -> tuple[Boot, ...]:
    """Add a boot to a record, in place of an entry of the same boot; the oldest ones go.

    What that entry knows of the kernel image stays known: a second reading may be less privileged.
    """
    others = []
    for other in boots:
        if other.boot_id != boot.boot_id:
            others.append(other)
        else:
            unknown = [name for name in _IMAGE_FIELDS if getattr(boot, name) is None]
            boot = evolve(boot, **{name: getattr(other, name) for name in unknown})
    return (*others, boot)[-MAX_BOOTS:]


def largest_move(boots: Sequence[Boot]) -> int | None:
    """Return by how many bytes a reboot changed a NUMA node at most; None without a reboot."""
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
    """Find the NUMA node on which the kernel image lies.

    Args:
        image: the running kernel's.
        zoneinfo: the text of ``/proc/zoneinfo``, which has the address range of each zone.
        page_size: the kernel's page in bytes.

    Returns:
        None when the image's place is not known, or is no single node.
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
        spanned, first = parse_int(limits[1]) * page_size, parse_int(limits[2]) * page_size
        common = min(end, first + spanned) - max(start, first)
        if common > 0:
            covered[parse_int(node)] = covered.get(parse_int(node), 0) + common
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
        raise InputError("no NUMA node; expected its memory in bytes", path="$.memoryBytes")
    for node in memory:
        if not re.fullmatch("[0-9]{1,9}", node):
            raise InputError(f"{node!r} is not a NUMA node", path="$.memoryBytes")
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
