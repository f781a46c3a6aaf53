"""Parse the memory interface files of cgroup v2.

Unknown keys are kept. A missing key means that the value is unknown, not 0.
Source: cgroup-v2.rst and mm/memcontrol.c in the Linux kernel.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Mapping
from functools import lru_cache
from typing import TypeVar

from attrs import evolve, frozen

from memqos._util import parse_int
from memqos.errors import InputError, require_items


__all__ = ["CgroupFiles", "CgroupTree", "Pressure", "PressureLine"]

Value = TypeVar("Value")

#: The standard mount point.
MOUNT = "/sys/fs/cgroup"
#: A file with a hexadecimal mask. Bit 0 is set if the multi-generational LRU is enabled.
MGLRU = "sys/kernel/mm/lru_gen/enabled"
#: The numeric value of ``max``.
MAX = 2**63 - 1


@frozen
class CgroupFiles:
    """The interface files of one cgroup.

    Attributes:
        path: The absolute path within the cgroup mount.
        inode: The inode number, which changes if the cgroup is recreated at the same path. It is 0
            if unknown, as in a snapshot.
        files: The content of each file, by name.
    """

    path: str
    inode: int
    files: Mapping[str, str]

    def value(self, name: str, parser: Callable[[str], Value]) -> Value | None:
        """Parse one file, or return None if it is missing or empty.

        Raises:
            InputError: The content is invalid.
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
    """The cgroups of a node at one point in time, with the properties of their mount.

    Attributes:
        cgroups: The cgroups, including all ancestors. The root, ``/``, is optional.
        version: 1 or 2. With cgroup v1, `cgroups` is empty.
        hybrid: Whether cgroup v1 and v2 are both mounted.
        recursive: Whether the mount option memory_recursiveprot is set; None if unknown.
        local_events: Whether the mount option memory_localevents is set.
        mglru: Whether the multi-generational LRU is enabled; None if unknown.
        swap_bytes: The node's swap capacity; None if unknown.
        page_size: The node's page size in bytes, None if unknown.
        captured_at: When it was read, in seconds since the epoch; None if unknown.
        mount: The mount point, for use in suggested commands.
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

    def __attrs_post_init__(self) -> None:
        require_items(self.cgroups, CgroupFiles, "cgroups")

    def ordered(self) -> CgroupTree:
        """Return the tree with parents before their children.

        Raises:
            InputError: A parent is missing.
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
                raise InputError(f"missing cgroup {parent}, the parent of {path}")
        by_path = sorted(self.cgroups, key=lambda cgroup: cgroup.path.split("/"))
        return evolve(self, cgroups=tuple(by_path))

    def locate(self, path: str) -> str:
        """Normalize a cgroup path, which may start with the mount point."""
        relative = path.removeprefix(self.mount) if is_below(path, [self.mount]) else path
        return "/" + relative.strip("/")

    def below(self, roots: Collection[str]) -> CgroupTree:
        """Return a tree with only the cgroups in `roots` and their descendants."""
        cgroups = (cgroup for cgroup in self.cgroups if is_below(cgroup.path, roots))
        return evolve(self, cgroups=tuple(cgroups))

    @property
    def is_subtree(self) -> bool:
        """Whether the tree starts below the real root cgroup, as it does inside a container.

        The real root cgroup has no memory.current.
        """
        return any(
            item.path == "/" and "memory.current" in item.files for item in self.cgroups[:1]
        )

    @property
    def notes(self) -> tuple[str, ...]:
        """The assumptions that memqos makes about this tree."""
        notes = []
        if self.recursive is None:
            notes.append("mount options are unknown; assuming memory_recursiveprot")
        if self.is_subtree:
            notes.append(
                "only part of the cgroup tree is visible, as in a container; hidden parent "
                "cgroups may make the actual memory protection lower than shown"
            )
        return tuple(notes)


def is_below(path: str, roots: Iterable[str]) -> bool:
    """Return whether a cgroup is one of `roots` or a descendant of one."""
    return any(root in (path, "/") or path.startswith(f"{root}/") for root in roots)


def parent_of(path: str) -> str:
    """Return the path of a cgroup's parent, or "" for the root."""
    return path.rpartition("/")[0] or ("/" if path != "/" else "")


@lru_cache(maxsize=4096)  # most of a node's files have one of a few values
def parse_size(text: str) -> int:
    """Parse a single-value file such as ``memory.min`` to bytes. ``max`` becomes `MAX`.

    Raises:
        InputError: The text is neither a number nor ``max``.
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
    """Parse a flat-keyed file such as ``memory.events`` or ``memory.stat``.

    Raises:
        InputError: A line is not a key and a number.
    """
    values = {}
    for line in text.splitlines():
        key, _, value = line.partition(" ")
        value = value.strip()
        if not key or not _is_number(value):
            raise InputError(f"expected a key and a number, found {line[:60]!r}")
        values[key] = parse_int(value)
    return values


@frozen
class PressureLine:
    """One line of a PSI file: average stall percentages, and total stall time in microseconds."""

    avg10: float
    avg60: float
    avg300: float
    total_us: int


@frozen
class Pressure:
    """The content of ``memory.pressure``.

    `some` or `full` is None if the file does not have that line.
    """

    some: PressureLine | None
    full: PressureLine | None


@lru_cache(maxsize=4096)  # most are all zeros
def parse_pressure(text: str) -> Pressure:
    """Parse a pressure stall information (PSI) file.

    Raises:
        InputError: A line is malformed.
    """
    lines: dict[str, PressureLine] = {}
    for line in text.splitlines():
        kind, *pairs = line.split() if re.fullmatch(_PRESSURE, line) else [""]
        fields = dict(pair.split("=") for pair in pairs)
        try:
            lines[kind] = PressureLine(
                float(fields["avg10"]),
                float(fields["avg60"]),
                float(fields["avg300"]),
                parse_int(fields["total"]),
            )
        except (KeyError, ValueError):
            raise InputError(f"expected a line of PSI data, found {line[:60]!r}") from None
    return Pressure(lines.get("some"), lines.get("full"))


_PRESSURE = r"([a-z]+)((?: [a-z0-9_]+=[0-9.]{1,20})+)"


def has_mglru(text: str) -> bool | None:
    """Return whether the multi-generational LRU is enabled, given the text of the `MGLRU` file.

    Return None if the text is malformed.
    """
    match = re.fullmatch(r"0x([0-9a-f]{1,8})\s*", text)
    return None if match is None else bool(parse_int(match[1], 16) & 1)


# The file behind each column of `talosctl cgroups`.
_TALOSCTL_COLUMNS = {
    f"Mem{name.capitalize()}": f"memory.{name}"
    for name in ("current", "peak", "low", "high", "min", "max")
}
# DIRECTORY/FILE:CONTENT, with an optional line number.
_GREP_LINE = r"((?:\S*/)?)(memory\.(?!numa)[\w.]+|cgroup\.events):(?:[0-9]+:)?(.*)"
_TALOSCTL_ROW = r"((?:│   |    ){0,99})[├└]──(\S+)\s+(\S.*)"


def parse_listing(text: str) -> dict[str, str]:
    """Parse the output of ``grep -r . /sys/fs/cgroup``, or of ``tail -n +1`` on cgroup files.

    Returns:
        The content of each file, keyed by its path within the mount. An extra empty entry marks
        the cgroup version: ``memory/cgroup.procs`` for v1, or ``cgroup.controllers`` for v2.
    """
    files: dict[str, list[str]] = defaultdict(list)
    prefix = ""
    for line in text.splitlines():
        if line.startswith("==> "):  # tail's file header
            prefix = f"{line[4:].removesuffix(' <==')}:"
        elif match := re.match(_GREP_LINE, prefix + line):
            files[f"{match[1].rpartition(MOUNT[1:])[2]}/{match[2]}"].append(match[3].strip())
    files["memory/cgroup.procs" if "_in_bytes" in text else "cgroup.controllers"] = []
    return {name: "\n".join(lines) for name, lines in files.items()}


def table_to_listing(text: str) -> str:
    """Convert the output of ``talosctl cgroups --preset memory`` to ``PATH:VALUE`` lines.

    The table has rounded sizes, and pod names instead of UIDs. A slash in a name becomes ``_``.
    """
    columns: list[str | None] = []
    path: list[str] = []
    lines = []
    for line in text.splitlines():
        if "MemCurrent" in line:
            columns = [_TALOSCTL_COLUMNS.get(name) for name in line.split()[1:]]
        elif row := re.match(_TALOSCTL_ROW, line):
            path[len(row[1]) // 4 :] = [row[2].replace("/", "_")]
            for name, cell in zip(columns, re.split(r"\s{2,}", row[3])):
                if name and (value := _parse_table_cell(cell)):
                    lines.append(f"{'/'.join(path)}/{name}:{value}")
    return "\n".join(lines)


def _parse_table_cell(cell: str) -> str | None:
    """Convert a cell such as ``1.5 MiB`` to the content of a cgroup file."""
    size = re.fullmatch(r"([0-9]{1,9}(?:\.[0-9]{1,9})?) ([KMGTPE]?)i?B", cell)
    if size is None:
        return cell if cell == "max" else None
    unit_bytes = 1024 ** " KMGTPE".find(size[2])
    return str(round(float(size[1]) * unit_bytes))
