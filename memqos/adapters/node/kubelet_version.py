"""Which release of kubelet a node has."""

from __future__ import annotations

import re

from memqos._util import parse_int
from memqos.adapters.fs.host import Host


#: Where a snapshot keeps it, as no other file of a node has it.
VERSION_RECORD = "memqos/kubelet-release"

_PROGRAMS = (
    "/usr/bin/kubelet",
    "/usr/local/bin/kubelet",
    "/opt/bin/kubelet",
    "/usr/local/bin/k3s",
    "/usr/local/bin/rke2",
)


def read_kubelet_version(host: Host) -> tuple[int, str] | None:
    """Return NN of kubelet 1.NN and how it is known; None where it is not.

    Only this machine's own kubelet is asked: another root may hold any program.
    """
    if host.root != "/":
        minor = _parse(host.find_text(VERSION_RECORD))
        return None if minor is None else (minor, "as the snapshot says")
    for program in _PROGRAMS:
        minor = query_version(program)
        if minor is not None:
            return minor, f"as {program} says"
    return None


def query_version(program: str) -> int | None:
    """Run a kubelet for its release; return NN of 1.NN, None when there is no answer."""
    import subprocess  # slow to import, and a snapshot needs none

    try:
        done = subprocess.run(  # noqa: S603  # the node's own kubelet, which root runs anyway
            [program, "--version"], capture_output=True, text=True, timeout=10, check=False
        )
    except (OSError, subprocess.TimeoutExpired):
        return None
    return _parse(done.stdout)


def _parse(text: str) -> int | None:
    match = re.search(r"\bv1\.(\d{1,3})\.", text)
    return parse_int(match[1]) if match else None
