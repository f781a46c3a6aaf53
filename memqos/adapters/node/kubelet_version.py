"""Detect a node's kubelet version."""

from __future__ import annotations

import re

from memqos._util import parse_int
from memqos.adapters.fs.host import Host


#: The file in which a snapshot records the version.
VERSION_RECORD = "memqos/kubelet-release"

_PROGRAMS = (
    "/usr/bin/kubelet",
    "/usr/local/bin/kubelet",
    "/opt/bin/kubelet",
    "/usr/local/bin/k3s",
    "/usr/local/bin/rke2",
)


def read_kubelet_version(host: Host) -> tuple[int, str] | None:
    """Return kubelet's minor version and a description of its source, or None if unknown.

    Programs under a root other than ``/`` are untrusted, and are never executed.
    """
    if host.root != "/":
        minor_version = _parse(host.find_text(VERSION_RECORD))
        return None if minor_version is None else (minor_version, "from the snapshot")
    for program in _PROGRAMS:
        minor_version = query_version(program)
        if minor_version is not None:
            return minor_version, f"from {program}"
    return None


def query_version(program: str) -> int | None:
    """Run ``program --version``; return the minor version, or None on failure."""
    import subprocess  # noqa: PLC0415  # slow to import

    try:
        result = subprocess.run(  # noqa: S603  # the node's own kubelet, which root runs anyway
            [program, "--version"], capture_output=True, text=True, timeout=10, check=False
        )
    except (OSError, subprocess.TimeoutExpired):
        return None
    return _parse(result.stdout)


def _parse(text: str) -> int | None:
    match = re.search(r"\bv1\.(\d{1,3})\.", text)
    return parse_int(match[1]) if match else None
