"""Detect active swap."""

from __future__ import annotations

import re

from memqos.adapters.fs.host import Host


SWAPS = "proc/swaps"


def has_swap(host: Host) -> bool | None:
    """Return whether the node has active swap, based on ``/proc/swaps`` as in kubelet.

    If that file is missing, fall back to ``/proc/meminfo``. Return False if SwapTotal is 0.
    Otherwise, return None for unknown. The fallback never returns True, because a snapshot without
    ``/proc/swaps`` also lacks the kubelet flags that could allow swap.
    """
    if host.exists(SWAPS):
        return len(host.find_text(SWAPS).strip().splitlines()) > 1
    # `SwapTotal:             0 kB`
    has_none = re.search(r"^SwapTotal: *0 ", host.find_text("proc/meminfo"), re.MULTILINE)
    return False if has_none else None
