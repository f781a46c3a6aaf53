"""Parse cgroup trees that were printed as text, by grep, tail or talosctl."""

from __future__ import annotations

import re
from collections import defaultdict

from memqos.cgroup.paths import MOUNT


# The file behind each column of `talosctl cgroups`.
_TALOSCTL_COLUMNS = {
    f"Mem{name.capitalize()}": f"memory.{name}"
    for name in ("current", "peak", "low", "high", "min", "max")
}
# DIRECTORY/FILE:CONTENT, with an optional line number: `./kubepods/memory.max:4096`
_GREP_LINE = r"((?:\S*/)?)(memory\.(?!numa)[\w.]+|cgroup\.events):(?:[0-9]+:)?(.*)"
# The indentation, the name and the cells: `│   ├──besteffort      12 MiB       22 MiB`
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
            for name, cell in zip(columns, re.split(r"\s{2,}", row[3]), strict=False):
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
