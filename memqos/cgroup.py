"""The texts of cgroup v2 memory files as values.

Source: the kernel's cgroup-v2.rst and mm/memcontrol.c. Unknown keys are kept, missing ones are
unknown, never 0.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Mapping
from functools import lru_cache
from typing import NamedTuple, TypeVar

from attrs import evolve, frozen

from memqos._util import parse_int
from memqos.errors import InputError


Value = TypeVar("Value")

#: Where a node has its cgroups.
MOUNT = "/sys/fs/cgroup"
#: Whether the multi-generational LRU is on: bit 0 of a hexadecimal number.
MGLRU = "sys/kernel/mm/lru_gen/enabled"
#: What ``max`` stands for; the kernel reads anything from here on back as ``max``.
MAX = 2**63 - 1
#: The page size that is assumed if the node's is unknown.
DEFAULT_PAGE_SIZE = 4096


class CgroupFiles(NamedTuple):
    """One cgroup: its path (absolute within the mount), inode, and the texts of its files.

    The inode differs for a later cgroup of the same path; 0 where it says nothing, as in a copy.
    """

    path: str
    inode: int
    files: Mapping[str, str]

    def value(self, name: str, parser: Callable[[str], Value]) -> Value | None:
        """Parse one of the files; None where it is missing or empty.

        Raises:
            InputError: it cannot be understood; `source` is its path within the mount.
        """
        text = self.files.get(name)
        if not text:
            return None
        try:
            return parser(text)
        except InputError as error:
            raise error.locate(source=f"{self.path.rstrip('/')}/{name}") from None


@frozen(kw_only=True)
class CgroupTree:
    """A tree as it was read in one pass, and what is known of its mount.

    Attributes:
        cgroups: with all their ancestors; the root's path is ``/`` and may be left out.
        version: 1 or 2; a tree of cgroup v1 has no cgroups here.
        hybrid: cgroup v1 with a cgroup2 mount beside it.
        recursive: mount option memory_recursiveprot, None if unknown.
        local_events: mount option memory_localevents: memory.events counts a cgroup alone.
        mglru: whether the multi-generational LRU is on, None if unknown.
        swap_bytes: what the node has, None if unknown.
        page_size: the node's page size in bytes, None if unknown.
        captured_at: when it was read, in seconds since the epoch; None if unknown.
        mount: the directory in which its files can be written.
    """

    cgroups: tuple[CgroupFiles, ...] = ()
    version: int = 2
    hybrid: bool = False
    recursive: bool | None = None
    local_events: bool = False
    mglru: bool | None = None
    swap_bytes: int | None = None
    page_size: int | None = None
    captured_at: float | None = None
    mount: str = MOUNT

    def ordered(self) -> CgroupTree:
        """Return the tree with parents before their children.

        Raises:
            InputError: a parent is missing.
        """
        seen = {"/"}
        for cgroup in self.cgroups:
            if (cgroup.path.rpartition("/")[0] or "/") not in seen:
                break
            seen.add(cgroup.path)
        else:
            return self
        paths = {"/", *(cgroup.path for cgroup in self.cgroups)}
        for path in paths:
            parent = path.rpartition("/")[0] or "/"
            if parent not in paths:
                raise InputError(f"the tree lacks {parent}, in which {path} lies")
        by_path = sorted(self.cgroups, key=lambda cgroup: cgroup.path.split("/"))
        return evolve(self, cgroups=tuple(by_path))

    def locate(self, path: str) -> str:
        """Return a cgroup's path within the mount; one below the mount is taken as well."""
        inner = path.removeprefix(self.mount) if is_below(path, [self.mount]) else path
        return "/" + inner.strip("/")

    def below(self, tops: Collection[str]) -> CgroupTree:
        """Return the part that is made of some cgroups and all below them."""
        inner = (cgroup for cgroup in self.cgroups if is_below(cgroup.path, tops))
        return evolve(self, cgroups=tuple(inner))

    @property
    def is_part(self) -> bool:
        """Whether its top has ancestors that cannot be seen, as in a container.

        The kernel gives the root of all cgroups no memory.current.
        """
        return any(
            item.path == "/" and "memory.current" in item.files for item in self.cgroups[:1]
        )

    @property
    def notes(self) -> tuple[str, ...]:
        """What is not known of the tree, and what is assumed."""
        found = []
        if self.recursive is None:
            found.append("the mount's options are not known: memory_recursiveprot counts as set")
        if self.is_part:
            found.append(
                "this tree is part of a larger one, as in a container: the cgroups above it "
                "cannot be seen, and may leave it less protection than is shown"
            )
        return tuple(found)


def is_below(path: str, tops: Iterable[str]) -> bool:
    """Return whether a cgroup is one of some, or below one."""
    return any(top in (path, "/") or path.startswith(f"{top}/") for top in tops)


def parent_of(path: str) -> str:
    """Return the parent's path; the root's is empty."""
    return path.rpartition("/")[0] or ("/" if path != "/" else "")


@lru_cache(maxsize=4096)  # a node has tens of thousands, and most are one of a few
def parse_size(text: str) -> int:
    """Read ``memory.min``, ``memory.current`` and their like: bytes, or ``max`` as `MAX`.

    Raises:
        InputError: neither.
    """
    value = text.strip()
    if value == "max":
        return MAX
    if not _is_number(value):
        raise InputError(f"expected bytes or max, found {value[:40]!r}")
    return min(parse_int(value), MAX)


def _is_number(text: str) -> bool:
    return text.isdigit() and text.isascii() and len(text) <= 20


def parse_flat(text: str) -> Mapping[str, int]:
    """Read a flat-keyed file such as ``memory.events`` or ``memory.stat``.

    Raises:
        InputError: a line is not a key and a number.
    """
    values = {}
    for line in text.splitlines():
        key, _, value = line.partition(" ")
        value = value.strip()
        if not key or not _is_number(value):
            raise InputError(f"expected a key and a number, found {line[:60]!r}")
        values[key] = parse_int(value)
    return values


class PressureLine(NamedTuple):
    """One line of a pressure file: percentages, and microseconds since the cgroup was made."""

    avg10: float
    avg60: float
    avg300: float
    total_us: int


class Pressure(NamedTuple):
    """``memory.pressure``; None where the kernel gives no such line."""

    some: PressureLine | None
    full: PressureLine | None


@lru_cache(maxsize=4096)  # most are all zeros
def parse_pressure(text: str) -> Pressure:
    """Read a PSI file.

    Raises:
        InputError: not of the kernel's form.
    """
    lines: dict[str, PressureLine] = {}
    for line in text.splitlines():
        match = re.fullmatch(_PRESSURE, line)
        fields = {} if match is None else dict(pair.split("=") for pair in match[2].split())
        try:
            lines["" if match is None else match[1]] = PressureLine(
                float(fields["avg10"]),
                float(fields["avg60"]),
                float(fields["avg300"]),
                parse_int(fields["total"]),
            )
        except (KeyError, ValueError):
            raise InputError(f"expected a line of PSI, found {line[:60]!r}") from None
    return Pressure(lines.get("some"), lines.get("full"))


_PRESSURE = r"([a-z]+)((?: [a-z0-9_]+=[0-9.]{1,20})+)"


def meminfo_bytes(text: str, name: str) -> int | None:
    """Read a line of ``/proc/meminfo``, such as MemAvailable; None where there is none."""
    match = re.search(rf"^{name}:\s+([0-9]{{1,15}}) kB$", text, re.MULTILINE)
    return None if match is None else parse_int(match[1]) * 1024


def has_mglru(text: str) -> bool | None:
    """Tell from the text of `MGLRU` whether it is on, None where it is not known."""
    match = re.fullmatch(r"0x([0-9a-f]{1,8})\s*", text)
    return None if match is None else bool(parse_int(match[1], 16) & 1)


# How `talosctl cgroups` calls the files.
_COLUMNS = {
    f"Mem{name.capitalize()}": f"memory.{name}"
    for name in ("current", "peak", "low", "high", "min", "max")
}
# What grep prints of a file, with the number of the line or without.
_LISTED = r"((?:\S*/)?)(memory\.(?!numa)[\w.]+|cgroup\.events):(?:[0-9]+:)?(.*)"
_ROW = r"((?:│   |    ){0,99})[├└]──(\S+)\s+(\S.*)"


def read_listing(text: str) -> dict[str, str]:
    """Read what ``grep -r . /sys/fs/cgroup`` prints, or ``tail -n +1`` with files of cgroups.

    Returns:
        The content of each file by its path below the mount, and an empty one that tells cgroup v2
        from v1.
    """
    files: dict[str, list[str]] = defaultdict(list)
    above = ""
    for line in text.splitlines():
        if line.startswith("==> "):  # a name above the lines of its file, as tail has it
            above = f"{line[4:].removesuffix(' <==')}:"
        elif match := re.match(_LISTED, above + line):
            files[f"{match[1].rpartition(MOUNT[1:])[2]}/{match[2]}"].append(match[3].strip())
    files["memory/cgroup.procs" if "_in_bytes" in text else "cgroup.controllers"] = []
    return {name: "\n".join(lines) for name, lines in files.items()}


def list_table(text: str) -> str:
    """Turn what ``talosctl cgroups --preset memory`` prints into the lines that grep would.

    Its sizes are rounded. A pod is there by its name; the slash in it becomes ``_``.
    """
    columns: list[str | None] = []
    path: list[str] = []
    lines = []
    for line in text.splitlines():
        if "MemCurrent" in line:
            columns = [_COLUMNS.get(name) for name in line.split()[1:]]
        elif row := re.match(_ROW, line):
            path[len(row[1]) // 4 :] = [row[2].replace("/", "_")]
            for name, cell in zip(columns, re.split(r"\s{2,}", row[3])):
                size = re.fullmatch(r"([0-9]{1,9}(?:\.[0-9]{1,9})?) ([KMGTPE]?)i?B", cell)
                if name and (size or cell == "max"):
                    value = (
                        round(float(size[1]) * 1024 ** " KMGTPE".find(size[2])) if size else cell
                    )
                    lines.append(f"{'/'.join(path)}/{name}:{value}")
    return "\n".join(lines)
