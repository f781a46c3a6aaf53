"""Decide whether a log that the user passed is from the node's current boot.

Plain dmesg names no host, and has only seconds since boot. The node's uptime gives a kill in
another machine's log, or in that of an earlier boot, a wrong age.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import NamedTuple

from memqos.cgroup.paths import find_pod, parent_of
from memqos.cgroup.tree import CgroupTree
from memqos.memory_qos.audit.kill_checks import count_own_kills
from memqos.memory_qos.hierarchy import CgroupNames, name_cgroups
from memqos.triage.doctor.kill_analysis import KillRecords
from memqos.triage.doctor.kill_times import RECENT_SECONDS, ReadTime
from memqos.triage.postmortem.current_node import CurrentNode
from memqos.triage.postmortem.parsing.log_period import UPTIME
from memqos.triage.postmortem.parsing.parser import ParsedLog


#: Setting the clock shifts a node's boot time. An error of this size hardly changes a kill's age.
_CLOCK_TOLERANCE_SECONDS = 300


class FactsForLog(NamedTuple):
    """What the kills in a log are compared with. Each is None if unknown, or not comparable."""

    uptime: float | None
    node: CurrentNode | None


def facts_for_log(
    records: KillRecords,
    read_time: ReadTime,
    node: CurrentNode | None,
    tree: CgroupTree | None,
    names: CgroupNames | None,
) -> FactsForLog:
    """Return the node's uptime and current state, as far as they apply to the log.

    Args:
        records: The log, and the node's directories of pod logs.
        read_time: When the node was read.
        node: The node's current pods and limits.
        tree: The node's cgroups, whose counters start at 0 at each boot; None if not read.
        names: The names of those cgroups.
    """
    if _is_from_current_boot(records, read_time, tree, names):
        return FactsForLog(read_time.since_boot, node)
    if records.log is not None and read_time.since_boot is not None and _kill_uptimes(records.log):
        # The pods of another machine would all seem to be gone.
        return FactsForLog(uptime=None, node=None)
    return FactsForLog(uptime=None, node=node)


def _is_from_current_boot(
    records: KillRecords, read_time: ReadTime, tree: CgroupTree | None, names: CgroupNames | None
) -> bool:
    """Return whether the log's boot time, or one of its victims, ties it to the node."""
    log, (now, uptime) = records.log, read_time
    if log is None or uptime is None:
        return False
    victims = [event.cgroup or event.limited_cgroup or "" for event in log.events]
    counters = count_own_kills(tree) if tree else {}
    counted_at = [path for victim in victims if (path := _nearest_counter(victim, counters))]
    times = _kill_uptimes(log)
    # The clock can be wrong during a boot. A pod's own counter proves more than the boot time, and
    # any other counter is enough for a kill that the uptime does not excuse as old.
    is_recent = any(0 <= uptime - time <= RECENT_SECONDS for time in times)
    if any(map(find_pod, counted_at)) or (counted_at and is_recent):
        return True
    if log.boot_time is not None and now is not None:
        return abs(log.boot_time - (now - uptime)) <= _CLOCK_TOLERANCE_SECONDS

    # A log is often saved after the snapshot, which cannot know a later victim. Such a kill never
    # counts as old.
    if times and min(times) > uptime:
        return not records.is_live
    pods = {pod.uid for pod in map(find_pod, victims) if pod}
    return bool(counted_at or pods & _pods_of_node(records, names))


def _kill_uptimes(log: ParsedLog) -> list[float]:
    """Return the times of the kills that the log gives in seconds since boot."""
    return [float(event.when) for event in log.events if UPTIME.fullmatch(event.when)]


def _pods_of_node(records: KillRecords, names: CgroupNames | None) -> set[str]:
    uids = set(name_cgroups((), logs=records.log_names).pods)
    if names:
        uids.update(item.uid for item in names.identities.values() if item.uid)
    return uids


def _nearest_counter(path: str, counters: Collection[str]) -> str:
    """Return the cgroup or the nearest ancestor that counts a kill, or "" if there is none."""
    while path and path not in counters:
        path = parent_of(path)
    return path
