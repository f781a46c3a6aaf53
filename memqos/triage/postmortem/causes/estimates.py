"""Estimate who used how much memory, where the kernel's OOM report does not say.

The report has *counters* for each kind of memory, and a *task table* with each process's RSS.
Either can be missing. RSS alone misleads, because a shared page counts in every process that
maps it, and only Linux 6.8 and later split it into anonymous and shared memory.
"""

from __future__ import annotations

from functools import partial

from memqos.formats.meminfo import DEFAULT_PAGE_SIZE
from memqos.reporting.missing_inputs import MissingInput, SkippedCheck
from memqos.triage.postmortem.causes.accounting import Consumer, MemoryKind
from memqos.triage.postmortem.causes.incident import Incident
from memqos.triage.postmortem.causes.shares import POSSIBLE_SHARE
from memqos.triage.postmortem.events import KillOutcome


# A process that maps this share of all shared memory is its user.
_MAPPED_SHARE = 0.9


def find_suspect(incident: Incident) -> Consumer | None:
    """Return the process with the most private memory, or the victim if there is no task table."""
    memory = incident.memory
    return max(memory.consumers, key=partial(private_bytes, incident), default=memory.victim)


def private_bytes(incident: Incident, process: Consumer) -> int:
    """Estimate the anonymous memory and swap of a process, to judge whether it is to blame.

    Never print the estimate. Each size in a message must be one that the log shows.
    """
    memory = incident.memory
    if process.anon_bytes is not None:
        size = process.anon_bytes
    elif process.count > 1 and 2 * memory.size_of(MemoryKind.SHMEM) > process.rss_bytes:
        # Processes of the same name may all map one shared region that is most of their RSS.
        size = 0
    else:
        size = process.rss_bytes
    if memory.has_all_counters:  # A process cannot have more than all processes together.
        may_be_anonymous = MemoryKind.ANON, MemoryKind.UNEVICTABLE, MemoryKind.UNEXPLAINED
        size = min(size, memory.size_of(*may_be_anonymous))
    return size + process.swap_bytes


def process_bytes(incident: Incident) -> int:
    """Return the anonymous memory of all processes, plus the swap if most of it is theirs."""
    memory = incident.memory
    anonymous, swap = memory.size_of(MemoryKind.ANON), memory.size_of(MemoryKind.SWAP)
    # Files in tmpfs can use swap too, which the task table does not list.
    listed_swap = sum(process.count * process.swap_bytes for process in memory.consumers)
    return anonymous + swap if 2 * listed_swap > swap else anonymous


def victim_container_bytes(incident: Incident) -> int | None:
    """Estimate the memory of the victim's container, or return None without a full task table.

    The table names no cgroups, but the processes of a container share its oom_score_adj. A process
    can have changed its own, so those with the victim's name count too.
    """
    event, victim = incident.event, incident.event.victim
    if victim is None or lacks_tasks(incident):
        return None
    # The processes probably all map the victim's shared memory, so it counts once.
    size = shared = victim.shmem_bytes or 0
    page_size = event.page_size or DEFAULT_PAGE_SIZE
    for task in event.tasks:
        if task.oom_score_adj != victim.oom_score_adj and task.name != victim.name:
            continue
        if task.anon_pages is None:
            size += max(0, task.rss_pages * page_size - shared)
        else:
            size += task.anon_pages * page_size
    return size


def shared_memory_bytes(incident: Incident) -> int:
    """Return the size of tmpfs and shared memory, or the victim's part if only that is logged."""
    if lacks_user_counters(incident) and incident.event.victim:
        return incident.event.victim.shmem_bytes or 0
    return incident.memory.size_of(MemoryKind.SHMEM)


def shared_memory_user(incident: Incident) -> Consumer | None:
    """Return the process that maps nearly all shared memory, as a virtual machine does."""
    memory = incident.memory
    nearly_all = _MAPPED_SHARE * shared_memory_bytes(incident)
    cache = memory.size_of(MemoryKind.CACHE, MemoryKind.DIRTY)
    not_shared = cache + memory.size_of(MemoryKind.ANON, MemoryKind.UNEVICTABLE)

    # If only the RSS is logged, it is taken for shared memory when it is too large to be anything
    # else. That needs a margin, unless the counters prove that something maps the shared memory.
    is_known_to_be_mapped = memory.mapped_bytes - cache >= nearly_all
    rss_threshold = not_shared if is_known_to_be_mapped else 2 * not_shared

    for process in filter(None, (*memory.consumers, memory.victim)):
        mapped = process.shmem_bytes
        # With a threshold of 0, the RSS of any process would pass.
        if mapped is None and not_shared > 0 and process.rss_bytes > rss_threshold:
            mapped = process.rss_bytes
        if mapped and mapped >= nearly_all:
            return process
    return None


def missing_statistics(incident: Incident) -> tuple[SkippedCheck, ...]:
    """List the memory statistics that are missing from the kernel's report."""
    checks = []
    if not incident.memory.has_all_counters:
        checks.append("memory-breakdown")
    is_truncated = incident.event.outcome is KillOutcome.UNKNOWN
    if is_truncated or (incident.is_shared and lacks_tasks(incident)):
        checks.append("largest-processes")
    return tuple(SkippedCheck(check, MissingInput.KERNEL_REPORT) for check in checks)


def lacks_user_counters(incident: Incident) -> bool:
    """Return whether the log omits the counters of anonymous memory and page cache.

    The breakdown need not be empty then, because cgroup v1 logs kernel memory on another line.
    """
    kinds = MemoryKind.ANON, MemoryKind.CACHE, MemoryKind.DIRTY, MemoryKind.SHMEM
    return not incident.memory.size_of(*kinds)


def lacks_tasks(incident: Incident) -> bool:
    """Return whether the task table is missing or appears to be incomplete."""
    event, memory = incident.event, incident.memory
    listed = sum(task.rss_pages for task in event.tasks) * (event.page_size or DEFAULT_PAGE_SIZE)
    unlisted = memory.size_of(MemoryKind.ANON) - listed
    return not memory.consumers or memory.share(unlisted) > POSSIBLE_SHARE
