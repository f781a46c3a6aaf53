"""Detect active swap."""

from __future__ import annotations

import re

from memqos.adapters.fs.host import Host


SWAPS = "proc/swaps"


def has_swap(host: Host) -> bool | None:
    """Return whether the node has active swap, based on ``/proc/swaps`` as in kubelet.

    Return None if that file is unavailable but ``/proc/meminfo`` shows swap. kubelet's flags are
    then unavailable too, and they could allow swap.
    """
    if host.exists(SWAPS):
        return len(host.find_text(SWAPS).strip().splitlines()) > 1
    shows_swap = re.search(r"^SwapTotal: *[1-9]", host.find_text("proc/meminfo"), re.MULTILINE)
    return None if shows_swap else False
