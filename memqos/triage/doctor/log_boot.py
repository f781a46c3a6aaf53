"""Decide whether a log that the user passed is from the node's current boot.

Plain dmesg names no host, and has only seconds since boot. The node's uptime gives a kill in
another machine's log, or in that of an earlier boot, a wrong age.
"""

from __future__ import annotations

from collections.abc import Collection

from memqos.cgroup.paths import find_pod, parent_of
from memqos.cgroup.tree import CgroupTree
from memqos.memory_qos.audit.kill_checks import count_own_kills
from memqos.triage.postmortem.parsing.parser import ParsedLog


#: Setting the clock shifts a node's boot time. An error of this size hardly changes a kill's age.
_CLOCK_TOLERANCE_SECONDS = 300


def is_from_current_boot(
    log: ParsedLog, boot_time: float | None, tree: CgroupTree | None, pod_uids: Collection[str]
) -> bool:
    """Return whether the log's boot time, or one of its victims, ties it to the node.

    Args:
        log: The log.
        boot_time: When the node booted, in seconds since the epoch; None if unknown.
        tree: The node's cgroups, whose counters start at 0 at each boot; None if not read.
        pod_uids: The pods that are known to be on the node.
    """
    victims = [event.cgroup or event.limited_cgroup or "" for event in log.events]
    counters = count_own_kills(tree) if tree else {}
    counted_at = [path for victim in victims if (path := _nearest_counter(victim, counters))]
    if any(map(find_pod, counted_at)):  # This holds even if the clock was wrong during the boot.
        return True
    if log.boot_time is not None and boot_time is not None:
        return abs(log.boot_time - boot_time) <= _CLOCK_TOLERANCE_SECONDS
    pods = filter(None, map(find_pod, victims))
    return bool(counted_at) or any(pod.uid in pod_uids for pod in pods)


def _nearest_counter(path: str, counters: Collection[str]) -> str:
    """Return the cgroup or the nearest ancestor that counts a kill, or "" if there is none."""
    while path and path not in counters:
        path = parent_of(path)
    return path
