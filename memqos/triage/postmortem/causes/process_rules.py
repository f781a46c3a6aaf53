"""Detect that the victim, another process, or all processes together used up the memory.

The kernel chooses its victim by a score that oom_score_adj can dominate, so the victim can be a
*bystander*: a small process that died for a large one. The *suspect* is the process with the most
private memory. In a *shortage* (`Incident.is_shared`), the node or all pods together ran out of
memory, rather than one workload at its own limit. `blame` chooses among these rules.
"""

from __future__ import annotations

from memqos.base.quantity import format_bytes
from memqos.reporting.advice import Advice
from memqos.reporting.findings import Finding
from memqos.reporting.rules import Rule
from memqos.reporting.rules import postmortem as rules
from memqos.triage.postmortem.causes.accounting import Consumer
from memqos.triage.postmortem.causes.estimates import (
    find_suspect,
    lacks_tasks,
    lacks_user_counters,
    private_bytes,
    process_bytes,
)
from memqos.triage.postmortem.causes.incident import Incident, diagnosis, is_certain
from memqos.triage.postmortem.causes.remedies.processes import limit_other_process, resize_victim
from memqos.triage.postmortem.causes.remedies.shortages import reduce_overcommitment
from memqos.triage.postmortem.causes.shares import (
    CERTAIN_SHARE,
    POSSIBLE_SHARE,
    as_possible,
    diagnose_share,
)
from memqos.triage.postmortem.events import KillCause, KilledProcess


# A victim is a bystander if another process was at least this many times larger.
_BYSTANDER_RATIO = 2
# Without statistics, only a process of this size is suspected of exhausting a node.
_LARGE_PROCESS_BYTES = 1 << 30


def diagnose_bystander(incident: Incident) -> Finding | None:
    """Detect a victim that was much smaller than a process in another container."""
    if incident.cause is KillCause.CONTAINER_LIMIT:
        return None
    victim, suspect = incident.memory.victim, find_suspect(incident)
    if victim is None or suspect is None:
        return None
    # The task table names no cgroups, but the processes of a container share its oom_score_adj.
    is_same_container = not incident.is_shared and suspect.oom_score_adj == victim.oom_score_adj
    killed_bytes = max(victim.size_bytes, incident.memory.group_bytes)
    if is_same_container or private_bytes(incident, suspect) < _BYSTANDER_RATIO * killed_bytes:
        return None

    advice = limit_other_process(incident, suspect.name, suspect.oom_score_adj)
    detail = ""
    if was_spared_by_score(suspect, victim):
        detail = f"Its oom_score_adj was only {suspect.oom_score_adj}."
    return diagnose_process(incident, rules.BYSTANDER, suspect, advice, detail)


def was_spared_by_score(rival: Consumer | KilledProcess, victim: Consumer) -> bool:
    """Return whether another process is known to have had a lower oom_score_adj."""
    if rival.oom_score_adj is None or victim.oom_score_adj is None:
        return False
    return rival.oom_score_adj < victim.oom_score_adj


def diagnose_bystander_by_next_kill(incident: Incident) -> Finding | None:
    """Detect a victim that probably did not cause the memory shortage.

    The evidence is that the kernel killed a much larger process soon afterward. This rule applies
    only if the log lacks the task table or the node's counters.
    """
    victim = incident.event.victim
    if victim is None or not victim.rss_bytes:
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
    """Detect a victim that caused the shortage itself."""
    victim = incident.memory.victim
    if victim is None:
        return None
    group_bytes = blamed_group_bytes(incident)
    share = incident.memory.share(group_bytes or victim.size_bytes)
    if not share:  # The log has nothing to compare the victim with.
        return _large_victim(incident, victim)

    if incident.cause is KillCause.PODS_LIMIT and share <= CERTAIN_SHARE:
        # A higher request for the victim alone would move the kill to the next pod.
        advice = reduce_overcommitment(incident)
    else:
        advice = resize_victim(incident)
    if group_bytes:
        holder = f"The {len(incident.event.processes)} processes of {incident.subject}"
        return diagnose_share(incident, rules.PROCESS_MEMORY, group_bytes, holder, advice)
    return diagnose_process(incident, rules.PROCESS_MEMORY, victim, advice)


def _large_victim(incident: Incident, victim: Consumer) -> Finding | None:
    """Suspect a victim because of its absolute size alone."""
    if private_bytes(incident, victim) < _LARGE_PROCESS_BYTES:
        return None
    # An excerpt that starts at the task table has no total, but can show a much larger process.
    suspect = find_suspect(incident) or victim
    if private_bytes(incident, suspect) >= _BYSTANDER_RATIO * victim.size_bytes:
        return None
    unknown = "the total memory" if incident.memory.consumers else "what else used memory"
    return diagnosis(
        rules.PROCESS_MEMORY,
        f"Process {victim.name} used {format_bytes(victim.rss_bytes)} RSS. The log does not show "
        f"{unknown}.",
        resize_victim(incident),
        certain=False,
    )


def blamed_group_bytes(incident: Incident) -> int:
    """Return the size of a container that was killed whole, or 0 to judge only its victim.

    The container explains a shortage better if it passes a threshold that the victim does not.
    """
    if not incident.is_shared:
        return 0
    memory = incident.memory
    victim_share = memory.share(private_bytes(incident, memory.victim)) if memory.victim else 0
    group_share = memory.share(memory.group_bytes)
    for threshold in (POSSIBLE_SHARE, CERTAIN_SHARE):
        if victim_share <= threshold < group_share:
            return memory.group_bytes
    return 0


def diagnose_other_filled_node(incident: Incident) -> Finding | None:
    """Detect a suspect that caused the shortage, if the victim is large too, or is not named."""
    victim, suspect = incident.memory.victim, find_suspect(incident)
    if suspect is None or suspect == victim:
        return None
    advice = limit_other_process(incident, suspect.name, suspect.oom_score_adj)
    finding = diagnose_process(incident, rules.PROCESS_MEMORY, suspect, advice)
    if finding and victim and not is_certain(finding):
        return None  # Next to a large victim, the suspect must have held most of the memory.
    return finding


def diagnose_overcommitted(incident: Incident) -> Finding | None:
    """Detect a node whose memory was exhausted by many processes rather than by one."""
    event = incident.event
    # If only some NUMA nodes were full, the task table omits the processes bound to others.
    may_omit_processes = event.numa_nodes or lacks_tasks(incident) or not event.victim
    if may_omit_processes:
        return None
    largest_pool = max(
        incident.memory.consumers,
        key=lambda process: process.count * private_bytes(incident, process),
    )
    detail = "No single process used most of the memory."
    if largest_pool.count > 1:
        detail += f" There were {largest_pool.count} processes named {largest_pool.name}."
    size, advice = process_bytes(incident), reduce_overcommitment(incident)
    return diagnose_share(
        incident, rules.OVERCOMMITTED, size, "All processes together", advice, detail
    )


def diagnose_own_limit(incident: Incident) -> Finding | None:
    """Detect a workload whose own processes used up its memory limit."""
    if incident.is_shared or not incident.event.by_limit:
        return None
    advice = resize_victim(incident)
    if finding := _victim_filled_limit(incident, advice):
        return finding
    size = process_bytes(incident)
    if finding := diagnose_share(incident, rules.PROCESS_MEMORY, size, "Processes", advice):
        return finding
    # A filtered log can lack the cgroup's counters, and still show a large process.
    suspect = find_suspect(incident)
    return diagnose_process(incident, rules.PROCESS_MEMORY, suspect, advice) if suspect else None


def _victim_filled_limit(incident: Incident, advice: Advice) -> Finding | None:
    """Detect a victim whose anonymous and shared memory fill the limit only together.

    Without the cgroup's counters, `diagnose_process` judges a victim's private memory, and
    `diagnose_tmpfs` its shared memory. They cover a part that is large enough alone, but neither
    is certain if each part is 45% of the limit.
    """
    victim, memory = incident.event.victim, incident.memory
    if victim is None or not lacks_user_counters(incident):
        return None
    parts = victim.anon_bytes or 0, victim.shmem_bytes or 0
    is_one_part_enough = memory.share(max(parts)) > CERTAIN_SHARE
    if is_one_part_enough or memory.share(sum(parts)) <= CERTAIN_SHARE:
        return None
    holder = f"Process {victim.name}"
    detail = "This is the sum of its anonymous and shared memory."
    return diagnose_share(incident, rules.PROCESS_MEMORY, sum(parts), holder, advice, detail)


def diagnose_process(
    incident: Incident, rule: Rule, process: Consumer, advice: Advice, detail: str = ""
) -> Finding | None:
    """Return a diagnosis if one process used a large share of the memory.

    The message gives the logged RSS. Because that includes shared pages, the process's private
    memory must pass the thresholds too.
    """
    private_share = incident.memory.share(private_bytes(incident, process))
    if private_share <= POSSIBLE_SHARE:
        return None

    holder = f"Process {process.name}"
    if process.count > 1:
        holder = f"The largest of {process.count} {process.name} processes"
    size_text = f"{format_bytes(process.rss_bytes)} RSS"
    if process.swap_bytes:
        size_text += f" and {format_bytes(process.swap_bytes)} of swap"
    finding = diagnose_share(
        incident, rule, process.size_bytes, holder, advice, detail, size_text=size_text
    )
    if finding and private_share <= CERTAIN_SHARE:
        return as_possible(finding)
    return finding
