"""Detect active swap."""

from __future__ import annotations

import re

from memqos.adapters.fs.host import Host


SWAPS = "proc/swaps"


def has_swap(host: Host) -> bool | None:
    """Return whether the node has active swap, based on ``/proc/swaps`` as in kubelet.

    A copy of a node or a pod's mounts can lack that file, and then ``/proc/meminfo`` decides.
    Return None if neither shows it.
    """
    if swaps := host.find_text(SWAPS).strip():
        return len(swaps.splitlines()) > 1  # The first line is a header.
    # `SwapTotal:       2097148 kB`
    total = re.search(r"^SwapTotal:\s*([0-9]+) ", host.find_text("proc/meminfo"), re.MULTILINE)
    return None if total is None else total[1] != "0"
