"""Decide whether a cgroup is stuck above memory.high, for an audit, a measurement and a cluster.

Above memory.high, the kernel delays a cgroup's tasks while it reclaims their memory. If there is
too little to reclaim, they can stall for good without ever reaching the limit that would get them
OOM-killed. KEP-2570 calls that a *livelock*.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final


#: The stall percentages at which KEP-2570 reports significant throttling and suspects a livelock.
PRESSURE_SIGNIFICANT: Final = 5.0
PRESSURE_LIVELOCK: Final = 10.0


def stuck_percent(some_percent: float, unreclaimable: int | None, high: int | None) -> float:
    """Return the share of time in which a cgroup was stuck above memory.high, or else 0.

    If reclaim cannot bring it below that value, even one waiting task is stuck. So this takes the
    pressure of `some` tasks. Beside one busy process, that of all tasks can fall to 1%.
    """
    if unreclaimable is None or high is None or unreclaimable <= high:
        return 0
    return some_percent


def unreclaimable_bytes(usage: int | None, stat: Mapping[str, int] | None) -> int | None:
    """Return the part of memory.current that the kernel cannot drop, if memory.stat shows it.

    Besides anonymous and shared memory, that is locked pages, socket buffers and most kernel
    memory, such as BPF maps. Unlike the counter ``file``, the two lists have none of those.
    """
    if usage is None or stat is None or "inactive_file" not in stat:
        return None
    counters = "active_file", "inactive_file", "slab_reclaimable"
    return max(0, usage - sum(stat.get(name, 0) for name in counters))
