"""Detect a node's kubelet version."""

from __future__ import annotations

import os
import re

from memqos.adapters.fs.host import Host
from memqos.adapters.node.kubelet.service.discovery import RANCHER_UNITS
from memqos.adapters.node.kubelet.service.unit_files import read_unit_programs
from memqos.adapters.node.records import VERSION_RECORD
from memqos.base._util import parse_int


_PROGRAMS = (
    "/usr/bin/kubelet",
    "/usr/local/bin/kubelet",
    "/opt/bin/kubelet",
    "/usr/local/bin/k3s",
    "/usr/local/bin/rke2",
)
_NAMES = ("kubelet", "k3s", "rke2")
_ELF_MAGIC = b"\x7fELF"


def read_kubelet_version(host: Host) -> tuple[int, str] | None:
    """Return kubelet's minor version and a description of its source, or None if unknown.

    Runs the program of kubelet's unit, or one at a standard path, but never that of a process.
    Programs under a root other than ``/``, and those that a user other than root can change, are
    untrusted, and are never executed.
    """
    if not host.is_local:
        minor_version = _parse(host.find_text(VERSION_RECORD))
        return None if minor_version is None else (minor_version, "from the snapshot")
    for program in dict.fromkeys((*_unit_programs(host), *filter(_is_trusted, _PROGRAMS))):
        minor_version = query_version(program)
        if minor_version is not None:
            return minor_version, f"from {program}"
    return None


def _unit_programs(host: Host) -> list[str]:
    """List the programs that systemd starts as kubelet, if they are safe to run."""
    programs = read_unit_programs(host, ("kubelet", *RANCHER_UNITS))
    return [program for program in programs if _is_trusted(program) and _is_kubelet(program)]


def _is_trusted(program: str) -> bool:
    """Return whether a program exists, and only root can change it."""
    from pathlib import Path  # noqa: PLC0415  # not needed for a snapshot

    from memqos.adapters.fs.ownership import is_replaceable, traverse  # noqa: PLC0415  # likewise

    path = Path(program)
    try:
        if not path.is_absolute() or not path.is_file():
            return False
        # Below /proc, a link such as exe or root leads to files that a pod chooses.
        return not any(
            entry == Path("/proc") or is_replaceable(entry.lstat()) for entry in traverse(path)
        )
    except OSError:
        return False


def _is_kubelet(program: str) -> bool:
    """Return whether a program is kubelet itself.

    A wrapper script might ignore ``--version``, and start a second kubelet.
    """
    if os.path.basename(program) not in _NAMES:
        return False
    try:
        with open(program, "rb") as file:
            return file.read(len(_ELF_MAGIC)) == _ELF_MAGIC
    except OSError:
        return False


def query_version(program: str) -> int | None:
    """Run ``program --version``; return the minor version, or None on failure."""
    import subprocess  # noqa: PLC0415  # slow to import

    try:
        result = subprocess.run(  # noqa: S603  # the node's own kubelet, which root runs anyway
            [program, "--version"], capture_output=True, text=True, timeout=10, check=False
        )
    except OSError, subprocess.TimeoutExpired:
        return None
    return _parse(result.stdout)


def _parse(text: str) -> int | None:
    match = re.search(r"\bv1\.(\d{1,3})\.", text)  # "Kubernetes v1.37.2"
    return parse_int(match[1]) if match else None
