"""Blame a process."""

from __future__ import annotations

import re

from memqos.base.quantity import format_bytes
from memqos.reporting.findings import Finding
from memqos.reporting.rules import postmortem as rules
from memqos.triage.postmortem.causes.accounting import Consumer
from memqos.triage.postmortem.causes.estimates import (
    CERTAIN_SHARE,
    POSSIBLE_SHARE,
    find_suspect,
    lacks_tasks,
    lacks_user_counters,
    private_bytes,
    process_bytes,
)
from memqos.triage.postmortem.causes.incident import Incident, diagnosis, is_certain
from memqos.triage.postmortem.causes.remedies.processes import limit_other_process, resize_victim
from memqos.triage.postmortem.causes.remedies.shortages import reduce_overcommitment
from memqos.triage.postmortem.causes.shares import diagnose_process, diagnose_share
from memqos.triage.postmortem.events import KillCause, KilledProcess


# A victim is a bystander if another process was at least this many times larger.
_BYSTANDER_RATIO = 2
# Without statistics, only a process of this size is suspected of exhausting a node.
_LARGE_PROCESS_BYTES = 1 << 30
_TALOS_SERVICE = re.compile(r"/system/([a-z-]+)")


def diagnose_bystander(incident: Incident) -> Finding | None:
    """Detect a victim that was much smaller than a process in another container."""
    own, largest = incident.memory.victim, find_suspect(incident)
    if own is None or largest is None or incident.cause is KillCause.CONTAINER_LIMIT:
        return None
    is_same_container = not incident.is_shared and largest.oom_score_adj == own.oom_score_adj
    size = max(own.size_bytes, incident.memory.group_bytes)
    if is_same_container or private_bytes(incident, largest) < _BYSTANDER_RATIO * size:
        return None
    advice = limit_other_process(incident, largest.name, largest.oom_score_adj)
    is_spared = was_spared_by_score(largest, own)
    detail = f"Its oom_score_adj was only {largest.oom_score_adj}." if is_spared else ""
    return diagnose_process(incident, rules.BYSTANDER, largest, advice, detail)


def was_spared_by_score(rival: Consumer | KilledProcess, victim: Consumer) -> bool:
    """Return whether another process is known to have had a lower oom_score_adj."""
    if rival.oom_score_adj is None or victim.oom_score_adj is None:
        return False
    return rival.oom_score_adj < victim.oom_score_adj


def diagnose_bystander_by_next_kill(incident: Incident) -> Finding | None:
    """Detect a victim that probably did not cause the memory shortage.

    The evidence is that the kernel killed a much larger process soon afterward. This rule applies
    only if the log has no task table.
    """
    victim = incident.event.victim
    if victim is None or not victim.rss_bytes or incident.memory.consumers:
        return None
    largest = largest_next_victim(incident) or victim
    if largest.rss_bytes < max(_BYSTANDER_RATIO * victim.rss_bytes, _LARGE_PROCESS_BYTES):
        return None
    return diagnosis(
        rules.BYSTANDER,
        f"Within a minute, the kernel also killed process {largest.name}, which used "
        f"{format_bytes(largest.rss_bytes)} RSS.",
        limit_other_process(incident, largest.name, largest.oom_score_adj),
        certain=False,
    )


def largest_next_victim(incident: Incident) -> KilledProcess | None:
    """Return the largest process that the kernel killed later in the same shortage, if any."""
    victims = [event.victim for event in incident.next_kills if event.victim]
    return max(victims, key=lambda process: process.rss_bytes, default=None)


def diagnose_victim_filled_node(incident: Incident) -> Finding | None:
    """Detect a victim that itself used up the memory that workloads share."""
    own = incident.memory.victim
    if own is None or not incident.is_shared or diagnose_bystander_by_next_kill(incident):
        return None
    advice, group = resize_victim(incident), blamed_group_bytes(incident)
    if share := incident.memory.share(group or own.size_bytes):
        if incident.cause is KillCause.PODS_LIMIT and share <= CERTAIN_SHARE:
            # A higher request for the victim alone would move the kill to the next pod.
            advice = reduce_overcommitment(incident)
        if group:
            holder = f"The {len(incident.event.processes)} processes of {incident.subject}"
            return diagnose_share(incident, rules.PROCESS_MEMORY, group, holder, advice)
        return diagnose_process(incident, rules.PROCESS_MEMORY, own, advice)
    if private_bytes(incident, own) < _LARGE_PROCESS_BYTES:
        return None
    return diagnosis(
        rules.PROCESS_MEMORY,
        f"Process {own.name} used {format_bytes(own.rss_bytes)} RSS. The log does not show what "
        "else used memory.",
        advice,
        certain=False,
    )


def blamed_group_bytes(incident: Incident) -> int:
    """Return the size of a killed group if it explains a shortage better than one process."""
    memory = incident.memory
    own = memory.share(private_bytes(incident, memory.victim)) if memory.victim else 0
    group = memory.share(memory.group_bytes)
    is_better = any(own <= share < group for share in (POSSIBLE_SHARE, CERTAIN_SHARE))
    return memory.group_bytes if incident.is_shared and is_better else 0


def diagnose_other_filled_node(incident: Incident) -> Finding | None:
    """Detect a process that used up the memory, if the victim is large too, or is not named."""
    own, largest = incident.memory.victim, find_suspect(incident)
    if largest is None or largest == own or not incident.is_shared or diagnose_bystander(incident):
        return None
    advice = limit_other_process(incident, largest.name, largest.oom_score_adj)
    finding = diagnose_process(incident, rules.PROCESS_MEMORY, largest, advice)
    return finding if finding and (own is None or is_certain(finding)) else None


def diagnose_overcommitted(incident: Incident) -> Finding | None:
    """Detect a node whose memory was exhausted by many processes rather than by one."""
    event = incident.event
    if not incident.is_shared or event.numa_nodes or lacks_tasks(incident) or not event.victim:
        return None
    if (
        diagnose_bystander(incident)
        or diagnose_victim_filled_node(incident)
        or diagnose_other_filled_node(incident)
    ):
        return None
    size, holder = process_bytes(incident), "All processes together"
    detail = "No single process used most of the memory."
    pool = max(incident.memory.consumers, key=lambda it: it.count * private_bytes(incident, it))
    if pool.count > 1:
        detail += f" There were {pool.count} processes named {pool.name}."
    advice = reduce_overcommitment(incident)
    return diagnose_share(incident, rules.OVERCOMMITTED, size, holder, advice, detail)


def diagnose_own_limit(incident: Incident) -> Finding | None:
    """Detect a workload whose own processes used up its memory limit."""
    if incident.is_shared or not incident.event.by_limit:
        return None
    if diagnose_talos_service(incident) or diagnose_bystander(incident):
        return None
    rule, advice, largest = rules.PROCESS_MEMORY, resize_victim(incident), find_suspect(incident)
    finding = diagnose_share(incident, rule, process_bytes(incident), "Processes", advice)
    if not finding and largest:
        finding = diagnose_process(incident, rule, largest, advice)
    return _victim_filled_limit(incident) or finding


def _victim_filled_limit(incident: Incident) -> Finding | None:
    """Detect a victim whose anonymous and shared memory fill the limit only together."""
    victim, share = incident.event.victim, incident.memory.share
    if victim is None or not lacks_user_counters(incident):
        return None
    sizes = victim.anon_bytes or 0, victim.shmem_bytes or 0
    if not share(max(sizes)) <= CERTAIN_SHARE < share(sum(sizes)):
        return None
    holder = f"Process {victim.name}"
    detail = "This is the sum of its anonymous and shared memory."
    advice = resize_victim(incident)
    return diagnose_share(incident, rules.PROCESS_MEMORY, sum(sizes), holder, advice, detail)


def diagnose_talos_service(incident: Incident) -> Finding | None:
    """Detect one of Talos' own services that reached its limit."""
    match = _TALOS_SERVICE.fullmatch(incident.event.limited_cgroup or "")
    if match is None:
        return None
    evidence = f"The limit of the {match[1]} service is built into Talos and cannot be changed."
    return diagnosis(rules.TALOS_SERVICE, evidence)
