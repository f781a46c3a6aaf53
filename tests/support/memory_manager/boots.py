"""Boots captured in tests/data/boots, each laid out as a host root.

The files are parsed without the library, so that the values can serve as expected results.
"""

import re
from functools import cache
from pathlib import Path

from attrs import frozen

from tests.support.paths import DATA, ROOT


BOOTS_DIR = DATA / "boots"
EXAMPLE = ROOT / "examples" / "kep-6232"
GRACE_BYTES = 64 << 20

_SIZES = {64: "64Ki", 2048: "2Mi", 32768: "32Mi", 1048576: "1Gi"}

type Table = dict[str, int]


@frozen
class Boot:
    """One boot of a machine.

    Attributes:
        root: The host's root directory.
        memory: NUMA node to MemTotal in bytes.
        hugepages: NUMA node to page size in KiB to number of pages.
        bound: The automatic drift tolerance in bytes, or None if iomem lists no kernel image.
    """

    root: Path
    memory: dict[int, int]
    hugepages: dict[int, dict[int, int]]
    bound: int | None

    @property
    def name(self) -> str:
        """The machine configuration and boot number."""
        return f"{self.root.parent.name}/{self.root.name}"

    @property
    def sizes(self) -> dict[int, frozenset[int]]:
        """The hugepage directories per node."""
        return {node: frozenset(pages) for node, pages in self.hugepages.items()}

    def tables(self, node: int, reserved: int) -> dict[str, Table]:
        """Build the memory map of a NUMA node with no assignments and `reserved` bytes."""
        result = {}
        hugepage_bytes = 0
        for kib, pages in self.hugepages[node].items():
            size = kib * 1024 * pages
            hugepage_bytes += size
            result[f"hugepages-{_SIZES[kib]}"] = _table(size, 0, size)
        total = self.memory[node]
        result["memory"] = _table(total, reserved, (total - reserved - hugepage_bytes) % 2**64)
        return result

    def document(self, reserved: dict[int, int]) -> dict[str, object]:
        """Build the checkpoint content that kubelet writes on this boot when it has no pods."""
        return {
            "policyName": "Static",
            "machineState": {
                str(node): {
                    "numberOfAssignments": 0,
                    "memoryMap": self.tables(node, reserved.get(node, 0)),
                    "cells": [node],
                }
                for node in self.memory
            },
        }


def _table(total: int, reserved: int, allocatable: int) -> Table:
    return {
        "total": total,
        "systemReserved": reserved,
        "allocatable": allocatable,
        "reserved": 0,
        "free": allocatable,
    }


@cache
def configs() -> tuple[str, ...]:
    """List the captured machines."""
    return tuple(sorted(path.name for path in BOOTS_DIR.iterdir()))


@cache
def boots(config: str) -> tuple[Boot, ...]:
    """Read all boots of one machine."""
    return tuple(_boot(root) for root in sorted((BOOTS_DIR / config).iterdir()))


def _boot(root: Path) -> Boot:
    memory, hugepages = {}, {}
    for directory in sorted((root / "sys/devices/system/node").glob("node[0-9]*")):
        node = int(directory.name.removeprefix("node"))
        match = re.search(r"MemTotal: +(\d+) kB", (directory / "meminfo").read_text())
        assert match
        memory[node] = int(match[1]) * 1024
        hugepages[node] = {
            int(size.name.removeprefix("hugepages-").removesuffix("kB")): int(
                (size / "nr_hugepages").read_text()
            )
            for size in sorted(directory.glob("hugepages/*"))
        }
    lines = re.findall(
        r"^ *([0-9a-f]+)-([0-9a-f]+) : Kernel (?:code|data|bss)$",
        (root / "proc/iomem").read_text(),
        re.MULTILINE,
    )
    ends = [int(end, 16) for _, end in lines]
    starts = [int(start, 16) for start, _ in lines]
    bound = max(ends) - min(starts) + 1 + GRACE_BYTES if lines else None
    return Boot(root, memory, hugepages, bound)
