"""Diagnose a kill by the kernel's OOM killer.

Each rule requires positive evidence, so lines that are missing from a log never count as proof of
a cause.
"""

from __future__ import annotations

import re

from attrs import evolve

from memqos._util import counted
from memqos.findings import Finding, Rule, Severity
from memqos.formats.meminfo import DEFAULT_PAGE_SIZE
from memqos.oom.postmortem import remedies, rules
from memqos.oom.postmortem.accounting import Consumer, MemoryKind, anon_ceiling
from memqos.oom.postmortem.events import KillCause, KilledProcess, KillOutcome, Task
from memqos.oom.postmortem.incident import Incident, diagnosis, is_certain
from memqos.oom.postmortem.status_rules import diagnose_termination
from memqos.quantity import format_bytes
from memqos.results import Advice, MissingInput, SkippedCheck


#: The shares of the memory above which a consumer is the cause, or a possible cause.
CERTAIN_SHARE = 0.5
POSSIBLE_SHARE = 0.3
# A victim is a bystander if another process was at least this many times larger.
_BYSTANDER_RATIO = 2
# Without statistics, only a process of this size is suspected of exhausting a node.
_LARGE_PROCESS_BYTES = 1 << 30
_TALOS_SERVICE = re.compile(r"/system/([a-z-]+)")
_KERNEL_MEMORY = {
    MemoryKind.SLAB: ("slab", remedies.KERNEL_MEMORY),
    MemoryKind.OTHER_KERNEL: ("slab and other objects", remedies.KERNEL_MEMORY),
    MemoryKind.PAGE_TABLES: ("page tables", remedies.PAGE_TABLES),
    MemoryKind.SOCKETS: ("socket buffers", remedies.SOCKETS),
}


def diagnose_kernel_kill(incident: Incident) -> tuple[Finding, ...]:
    """Return one or more diagnoses for a kernel OOM kill, with the main cause first."""
    return tuple(
        evolve(finding, advice=remedies.for_node(finding.advice, incident.event))
        for finding in _diagnose(incident)
    )


def _diagnose(incident: Incident) -> tuple[Finding, ...]:
    if finding := diagnose_termination(incident):
        return (finding,)
    if incident.cause is KillCause.SYSRQ:
        evidence = "No allocation failed: order=-1 in the report indicates a manual trigger."
        return (diagnosis(rules.SYSRQ, evidence, remedies.SYSRQ),)
    causes = [finding for check in CAUSE_RULES if (finding := check(incident))]
    causes.sort(key=is_certain, reverse=True)
    factors = [finding for check in FACTOR_RULES if (finding := check(incident))]
    main, *others = (*(causes or [_undetermined(incident)]), *factors)
    findings = (main, *(evolve(finding, severity=Severity.WARNING) for finding in others))
    if incident.event.outcome is KillOutcome.UNKNOWN:  # The rest of the report could disagree.
        return tuple(map(_as_possible, findings))
    return findings


def _as_possible(finding: Finding) -> Finding:
    return evolve(finding, evidence={**finding.evidence, "certain": False})


def _by_share(
    incident: Incident,
    rule: Rule,
    size_bytes: int,
    holder: str,
    advice: Advice,
    detail: str = "",
) -> Finding | None:
    """Return a diagnosis if `size_bytes` is a large enough share of total memory to matter."""
    share = incident.memory.share(size_bytes)
    if share <= POSSIBLE_SHARE:
        return None
    has_total = incident.memory.total_bytes is not None
    percent = int(share * 100)  # Rounding up could make several shares exceed 100%.
    suffix = f" ({percent}%)" if has_total else ""
    finding = diagnosis(
        rule,
        f"{holder} used {format_bytes(size_bytes)}{suffix}. {detail}".rstrip(),
        advice,
        certain=has_total and share > CERTAIN_SHARE,
    )
    usage = {"bytes": size_bytes, "percent": percent if has_total else None}
    return evolve(finding, evidence={**finding.evidence, **usage})


def _by_consumer(
    incident: Incident, rule: Rule, consumer: Consumer, advice: Advice, detail: str = ""
) -> Finding | None:
    if consumer.swap_bytes:
        detail = f"{format_bytes(consumer.swap_bytes)} of that was in swap. {detail}"
    return _by_share(incident, rule, consumer.size_bytes, _describe(consumer), advice, detail)


def _nothing_killable(incident: Incident) -> Finding | None:
    if incident.event.outcome is not KillOutcome.NO_VICTIM:
        return None
    memory = incident.memory
    advice = _undetermined(incident).advice
    # Stopping a small process, such as sshd, frees nothing and can lock the operator out.
    if memory.total_bytes and memory.consumers:
        largest = memory.consumers[0]
        if memory.share(largest.size_bytes) > POSSIBLE_SHARE:
            advice = remedies.stop_unkillable(largest.name)
    return diagnosis(
        rules.NOTHING_KILLABLE,
        "The kernel found no killable process. Every process either had oom_score_adj "
        "-1000 or was already exiting. Allocations stall or fail until memory is freed.",
        advice,
    )


def _talos_service(incident: Incident) -> Finding | None:
    match = _TALOS_SERVICE.fullmatch(incident.event.limited_cgroup or "")
    if match is None:
        return None
    return diagnosis(
        rules.TALOS_SERVICE,
        f"The limit of the {match[1]} service is built into Talos and cannot be set.",
        remedies.TALOS_SERVICE,
    )


def _numa_exhausted(incident: Incident) -> Finding | None:
    if incident.event.numa_nodes is None:
        return None
    return diagnosis(
        rules.NUMA_EXHAUSTED,
        "A cpuset or memory policy prevented the use of other NUMA nodes, which may "
        "have had free memory.",
        remedies.NUMA,
    )


def _hugepages(incident: Incident) -> Finding | None:
    size = incident.memory.size_of(MemoryKind.HUGEPAGES)
    idle = format_bytes(incident.event.free_hugepages_bytes)
    detail = f"{idle} of the hugepage pool was idle, but ordinary allocations cannot use it."
    return _by_share(incident, rules.HUGEPAGES, size, "Hugepages", remedies.HUGEPAGES, detail)


def _kernel_memory(incident: Incident) -> Finding | None:
    size = incident.memory.size_of(*_KERNEL_MEMORY)
    largest, advice = _KERNEL_MEMORY[max(_KERNEL_MEMORY, key=incident.memory.size_of)]
    holder = f"Kernel memory, mainly {largest},"
    detail = ""
    if caches := incident.event.slab_caches:
        name, cache_bytes = max(caches.items(), key=lambda cache: cache[1])
        detail = f"The largest slab cache in the log is {name} ({format_bytes(cache_bytes)})."
    return _by_share(incident, rules.KERNEL_MEMORY, size, holder, advice, detail)


def _tmpfs(incident: Incident) -> Finding | None:
    size = incident.memory.size_of(MemoryKind.SHMEM)
    if not incident.memory.breakdown and incident.event.victim:
        size = incident.event.victim.shmem_bytes or 0
    advice = remedies.POD_TMPFS if incident.pod and not incident.is_shared else remedies.HOST_TMPFS
    detail = "Files in tmpfs survive the kill and container restarts."
    return _by_share(incident, rules.TMPFS, size, "tmpfs and shared memory", advice, detail)


def _dirty_pages(incident: Incident) -> Finding | None:
    size = incident.memory.size_of(MemoryKind.DIRTY)
    holder = "Dirty and writeback pages"
    detail = "The kernel cannot reclaim dirty pages until they are written to disk."
    return _by_share(incident, rules.DIRTY_PAGES, size, holder, remedies.DIRTY_PAGES, detail)


def _bystander(incident: Incident) -> Finding | None:
    """Detect a victim that was much smaller than a process in another container."""
    victim, consumers = incident.event.victim, incident.memory.consumers
    if victim is None or not consumers or incident.cause is KillCause.CONTAINER_LIMIT:
        return None
    own, largest = _victim_consumer(incident, victim), consumers[0]
    is_same_container = not incident.is_shared and largest.oom_score_adj == own.oom_score_adj
    if is_same_container or largest.size_bytes < _BYSTANDER_RATIO * own.size_bytes:
        return None
    advice = remedies.limit_other_process(incident, largest.name, largest.oom_score_adj)
    rival = _largest_process(incident)
    is_spared = rival and rival.name == largest.name and _was_spared_by_score(rival, own)
    detail = f"Its oom_score_adj was {largest.oom_score_adj}." if is_spared else ""
    return _by_consumer(incident, rules.BYSTANDER, largest, advice, detail)


def _bystander_by_next_kill(incident: Incident) -> Finding | None:
    """Detect a victim that probably did not cause the memory shortage.

    The evidence is that the kernel killed a much larger process soon afterward. This rule applies
    only if the log has no task table.
    """
    victim = incident.event.victim
    if victim is None or not victim.rss_bytes or incident.memory.consumers:
        return None
    largest = _largest_next_victim(incident) or victim
    if largest.rss_bytes < max(_BYSTANDER_RATIO * victim.rss_bytes, _LARGE_PROCESS_BYTES):
        return None
    return diagnosis(
        rules.BYSTANDER,
        f"Within a minute the kernel also killed {largest.name}, which used "
        f"{format_bytes(largest.rss_bytes)}.",
        remedies.limit_other_process(incident, largest.name, largest.oom_score_adj),
        certain=False,
    )


def _own_limit(incident: Incident) -> Finding | None:
    """Detect a workload whose own processes used up its memory limit."""
    if incident.is_shared or not incident.event.by_limit:
        return None
    if _talos_service(incident) or _bystander(incident):
        return None
    size = incident.memory.process_bytes
    if "anon" not in incident.event.cgroup_stats:
        killed = (_anon_bytes(incident, process) for process in incident.event.processes)
        size += max(killed, default=0)
    advice = remedies.resize(incident)
    return _by_share(incident, rules.PROCESS_MEMORY, size, "Its processes", advice)


def _victim_filled_node(incident: Incident) -> Finding | None:
    victim = incident.event.victim
    if victim is None or not incident.is_shared or _bystander_by_next_kill(incident):
        return None
    own = _victim_consumer(incident, victim)
    size = own.size_bytes
    advice = remedies.resize(incident)
    if incident.memory.share(size):
        return _by_consumer(incident, rules.PROCESS_MEMORY, own, advice)
    if size < _LARGE_PROCESS_BYTES:
        return None
    return diagnosis(
        rules.PROCESS_MEMORY,
        f"{_describe(own)} used {format_bytes(size)}. The log does not show what else "
        "used memory.",
        advice,
        certain=False,
    )


def _largest_without_victim(incident: Incident) -> Finding | None:
    """If the OOM report names no victim, check whether the largest process used up the memory."""
    if incident.event.victim or not incident.is_shared or not incident.memory.consumers:
        return None
    largest = incident.memory.consumers[0]
    advice = remedies.limit_other_process(incident, largest.name, largest.oom_score_adj)
    return _by_consumer(incident, rules.PROCESS_MEMORY, largest, advice)


def _lacks_tasks(incident: Incident) -> bool:
    """Return whether the task table is missing or appears to be incomplete."""
    memory = incident.memory
    listed_bytes = sum(consumer.anon_bytes for consumer in memory.consumers)
    unlisted_bytes = memory.size_of(MemoryKind.ANON) - listed_bytes
    return not memory.consumers or memory.share(unlisted_bytes) > POSSIBLE_SHARE


def _overcommitted(incident: Incident) -> Finding | None:
    """Detect a node whose memory was exhausted by many processes rather than by one."""
    memory = incident.memory
    if not incident.is_shared or _lacks_tasks(incident) or incident.event.victim is None:
        return None
    if _bystander(incident) or _victim_filled_node(incident):
        return None
    size = memory.process_bytes
    holder = "All processes together"
    detail = "No single process dominated."
    return _by_share(incident, rules.OVERCOMMITTED, size, holder, remedies.OVERCOMMITTED, detail)


def _unaccounted(incident: Incident) -> Finding | None:
    if incident.cause is not KillCause.NODE:
        return None
    size = incident.memory.size_of(MemoryKind.UNEXPLAINED)
    holder = "Allocations that the kernel's report does not list"
    finding = _by_share(incident, rules.UNACCOUNTED, size, holder, remedies.UNACCOUNTED)
    return _as_possible(finding) if finding else None


def _jvm_heap(incident: Incident) -> Finding | None:
    victim = incident.event.victim
    if victim is None or victim.name != "java":
        return None
    lacks_statistics = not incident.is_shared and not incident.memory.breakdown
    if not (lacks_statistics or _own_limit(incident) or _victim_filled_node(incident)):
        return None
    return diagnosis(
        rules.JVM_HEAP,
        "The JVM's maximum heap may exceed the available memory. Older JDKs do not "
        "detect the limit on cgroup v2 and size the heap from the node's memory.",
        remedies.JVM_HEAP,
        certain=False,
    )


def _group_kill(incident: Incident) -> Finding | None:
    event = incident.event
    if not event.is_group or incident.pod is None or len(event.processes) < 2:
        return None
    processes = counted(len(event.processes), "process")
    return diagnosis(
        rules.GROUP_KILL,
        f"memory.oom.group extended the kill to the whole container ({processes}).",
        remedies.GROUP_KILL,
    )


def _undetermined(incident: Incident) -> Finding:
    if missing_statistics(incident):
        evidence = "The input does not show what used the memory."
        advice = remedies.collect_log(incident)
    else:
        evidence = "The statistics do not point to a single cause."
        advice = remedies.COLLECT_STATISTICS
    return diagnosis(rules.UNDETERMINED, evidence, advice, certain=False)


#: Rules for what used the memory, most specific first.
CAUSE_RULES = (
    _nothing_killable,
    _talos_service,
    _numa_exhausted,
    _hugepages,
    _kernel_memory,
    _tmpfs,
    _dirty_pages,
    _bystander,
    _bystander_by_next_kill,
    _own_limit,
    _victim_filled_node,
    _largest_without_victim,
    _unaccounted,
    _overcommitted,
)
#: Rules that add to a cause.
FACTOR_RULES = (_jvm_heap, _group_kill)


def missing_statistics(incident: Incident) -> tuple[SkippedCheck, ...]:
    """List the memory statistics that are missing from the kernel's report."""
    checks = []
    if MemoryKind.UNEXPLAINED not in incident.memory.breakdown:
        checks.append("memory-breakdown")
    is_truncated = incident.event.outcome is KillOutcome.UNKNOWN
    if is_truncated or (incident.is_shared and _lacks_tasks(incident)):
        checks.append("largest-processes")
    return tuple(SkippedCheck(check, MissingInput.KERNEL_REPORT) for check in checks)


def explain_victim_choice(incident: Incident) -> str | None:
    """If the kernel killed a small process instead of the largest one, explain why.

    The kernel kills the process with the highest score. The score is approximately
    ``RSS + swap + page tables + total memory * oom_score_adj / 1000`` (oom_badness in
    mm/oom_kill.c).
    """
    victim, memory = incident.event.victim, incident.memory
    if victim is None:
        return None
    own = _victim_consumer(incident, victim)
    if _overcommitted(incident) and own == memory.consumers[0]:
        return None
    is_small = memory.total_bytes is not None and memory.share(own.size_bytes) <= POSSIBLE_SHARE
    is_minor = incident.is_shared and is_small and incident.event.numa_nodes is None
    if not (is_minor or _bystander(incident) or _bystander_by_next_kill(incident)):
        return None
    rival = _largest_process(incident)
    if rival is not None and rival.pid == victim.pid:
        reason = "it was the largest single process"
    elif rival is None or not _was_spared_by_score(rival, own):
        reason = "it had the highest OOM score"
    elif (own.oom_score_adj or 0) > 0:
        reason = f"its oom_score_adj of {own.oom_score_adj} gave it the highest OOM score"
    else:
        reason = f"an oom_score_adj of {rival.oom_score_adj} protected {rival.name}"
    qualifier = "probably " if memory.total_bytes is None else ""
    return f"The victim was {qualifier}a bystander, chosen because {reason}."


def _largest_process(incident: Incident) -> Task | KilledProcess | None:
    """Return the process that the kernel would have chosen without oom_score_adj, if known."""
    page_size = incident.event.page_size or DEFAULT_PAGE_SIZE

    def size_of(task: Task) -> int:
        return (task.rss_pages + task.swap_pages) * page_size + task.page_table_bytes

    return max(incident.event.tasks, key=size_of, default=None) or _largest_next_victim(incident)


def _largest_next_victim(incident: Incident) -> KilledProcess | None:
    victims = [event.victim for event in incident.next_kills if event.victim]
    return max(victims, key=lambda process: process.rss_bytes, default=None)


def _was_spared_by_score(rival: Task | KilledProcess, victim: Consumer) -> bool:
    if rival.oom_score_adj is None or victim.oom_score_adj is None:
        return False
    return rival.oom_score_adj < victim.oom_score_adj


def _victim_consumer(incident: Incident, victim: KilledProcess) -> Consumer:
    """Return the group of processes that has the victim's name and oom_score_adj."""
    task = next((task for task in incident.event.tasks if task.pid == victim.pid), victim)
    for consumer in incident.memory.consumers:
        if (consumer.name, consumer.oom_score_adj) == (task.name, task.oom_score_adj):
            return consumer
    return Consumer(victim.name, 1, _anon_bytes(incident, victim), victim.oom_score_adj)


def _anon_bytes(incident: Incident, process: KilledProcess) -> int:
    size, ceiling = process.anon_bytes or 0, anon_ceiling(incident.event, incident.memory)
    return size if ceiling is None else min(size, ceiling)


def _describe(consumer: Consumer) -> str:
    if consumer.count == 1:
        return f"Process {consumer.name}"
    return f"{consumer.count} {consumer.name} processes"
