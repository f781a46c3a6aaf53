"""Detect active swap."""

from __future__ import annotations

import re

from memqos.adapters.fs.host import Host


SWAPS = "proc/swaps"


def has_swap(host: Host) -> bool | None:
    """Return whether ``/proc/swaps`` lists a device, which is the test that kubelet uses.

    Return None if only ``/proc/meminfo`` shows swap. A view of the node that lacks
    ``/proc/swaps`` also lacks kubelet's flags, which can allow swap.
    """
    if host.exists(SWAPS):
        return len(host.find_text(SWAPS).strip().splitlines()) > 1
    shows_swap = re.search(r"^SwapTotal: *[1-9]", host.find_text("proc/meminfo"), re.MULTILINE)
    return None if shows_swap else False
