"""Calculate the memory that a Talos machine configuration sets aside for hugepages.

Pods cannot request that memory as ``memory``. The kernel creates the pools from its arguments, and
Talos then resizes them through sysctls and sysfs.

Source: Documentation/admin-guide/mm/hugetlbpage.rst of Linux.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable, Sequence
from typing import Final, NamedTuple

from memqos.base._util import parse_int
from memqos.base.quantity import MIB


KERNEL_ARGUMENTS: Final = "extraKernelArgs"
#: The name of a setting that sizes a pool: `vm.nr_hugepages`, or in sysfs,
#: `kernel.mm.hugepages.hugepages-2048kB.nr_hugepages`. Talos also accepts slashes.
POOL_NAME: Final = re.compile(
    r"(?:vm|(?P<scope>.*)[./]hugepages-(?P<kib>[0-9]{1,9})kB)[./]nr_hugepages"
)
#: A kernel argument: `hugepagesz=1G`, `default_hugepagesz=1G`, `hugepages=4`, `hugepages=0:2,1:2`.
POOL_ARGUMENT: Final = re.compile(
    r"(?:default_)?hugepagesz=[0-9]{1,12}(?:[KMGkmg]B?)?"
    r"|hugepages=(?:[0-9]{1,4}:)?[0-9]{1,12}(?:,[0-9]{1,4}:[0-9]{1,12})*"
)
_DEFAULT_PAGE_BYTES: Final = 2 * MIB
_UNITS: Final = {"": 1, "K": 1024, "M": MIB, "G": 1024 * MIB}


class PoolSetting(NamedTuple):
    """One entry of a machine configuration or a patch. Those of later patches come later."""

    section: str  # such as machine.sysctls, or `KERNEL_ARGUMENTS`
    name: str | None  # None if a patch deletes the whole section
    value: str | None  # None if a patch deletes the entry


def hugepage_bytes(settings: Iterable[PoolSetting]) -> int | None:
    """Return the size of all pools, or None if no setting remains after the patches."""
    remaining = _apply_deletions(settings)
    if not remaining:
        return None
    arguments = [item for item in remaining if item.section == KERNEL_ARGUMENTS]
    default_size, pages_by_size = _boot_pools(arguments)
    pages_by_numa_node = {}
    for setting in remaining:
        if match := POOL_NAME.fullmatch(setting.name or ""):
            size = parse_int(match["kib"]) * 1024 if match["kib"] else default_size
            pages = parse_int(setting.value or "0")
            if (match["scope"] or "").startswith("devices"):  # devices.system.node.node0.hugepages
                pages_by_numa_node[match["scope"], size] = pages
            else:
                pages_by_size[size] = pages
    on_numa_nodes: Counter[int] = Counter()
    for (_, size), pages in pages_by_numa_node.items():
        on_numa_nodes[size] += pages
    # The two views count the same pages, so the larger count stands.
    return sum(size * pages for size, pages in (pages_by_size | on_numa_nodes).items())


def _apply_deletions(settings: Iterable[PoolSetting]) -> list[PoolSetting]:
    remaining: list[PoolSetting] = []
    for setting in settings:
        if setting.value is not None:
            remaining.append(setting)
            continue
        remaining = [
            item
            for item in remaining
            if item.section != setting.section or setting.name not in (None, item.name)
        ]
    return remaining


def _boot_pools(arguments: Sequence[PoolSetting]) -> tuple[int, Counter[int]]:
    """Return the default page size, and the number of pages of each size after the boot."""
    defaults = (item.value for item in arguments if item.name == "default_hugepagesz")
    size = default_size = next(map(_page_bytes, defaults), _DEFAULT_PAGE_BYTES)
    pages_by_size: Counter[int] = Counter()
    for _, name, value in arguments:
        if name != "hugepages":
            size = _page_bytes(value)
        elif size not in pages_by_size:  # The kernel ignores a second count for one size.
            counts = (part.rpartition(":")[2] for part in (value or "").split(","))
            pages_by_size[size] = sum(map(parse_int, counts))
    return default_size, pages_by_size


def _page_bytes(text: str | None) -> int:
    """Convert a size in the kernel's notation, such as ``1G`` or ``2048kB``."""
    size = (text or "").upper().removesuffix("B")
    digits = size.rstrip("KMG")
    return parse_int(digits) * _UNITS[size.removeprefix(digits)]
