"""Estimate what an OOM report does not state."""

from __future__ import annotations

from functools import partial

from memqos.formats.meminfo import DEFAULT_PAGE_SIZE
from memqos.reporting.advice import MissingInput, SkippedCheck
from memqos.triage.postmortem.causes.accounting import Consumer, MemoryKind
from memqos.triage.postmortem.causes.incident import Incident
from memqos.triage.postmortem.events import KillOutcome


#: The shares of the memory above which a consumer is the cause, or a possible cause.
CERTAIN_SHARE = 0.5
POSSIBLE_SHARE = 0.3
# A process that maps this share of all shared memory is its user.
_MAPPED_SHARE = 0.9


def find_suspect(incident: Incident) -> Consumer | None:
    """Return the process that can have had the most memory of its own."""
    memory = incident.memory
    return max(memory.consumers, key=partial(private_bytes, incident), default=memory.victim)


def private_bytes(incident: Incident, process: Consumer) -> int:
    """Return how much of a process's size counts against it. This number is never printed."""
    memory, size = incident.memory, process.anon_bytes
    if size is None:
        may_share = process.count > 1 and 2 * memory.size_of(MemoryKind.SHMEM) > process.rss_bytes
        size = 0 if may_share else process.rss_bytes
    if MemoryKind.UNEXPLAINED in memory.breakdown:
        kinds = MemoryKind.ANON, MemoryKind.UNEVICTABLE, MemoryKind.UNEXPLAINED
        size = min(size, memory.size_of(*kinds))
    return size + process.swap_bytes


def process_bytes(incident: Incident) -> int:
    """Return the counter for anonymous memory, plus that for swap unless tmpfs used the swap."""
    memory = incident.memory
    swap = memory.size_of(MemoryKind.SWAP)
    is_listed = 2 * sum(item.count * item.swap_bytes for item in memory.consumers) > swap
    return memory.size_of(MemoryKind.ANON) + (swap if is_listed else 0)


def shared_memory_bytes(incident: Incident) -> int:
    """Return the size of tmpfs and shared memory, or the victim's part if only that is logged."""
    if lacks_user_counters(incident) and incident.event.victim:
        return incident.event.victim.shmem_bytes or 0
    return incident.memory.size_of(MemoryKind.SHMEM)


def shared_memory_user(incident: Incident) -> Consumer | None:
    """Return the process that maps nearly all shared memory, as a virtual machine does."""
    memory, shared_bytes = incident.memory, shared_memory_bytes(incident)
    cache_bytes = memory.size_of(MemoryKind.CACHE, MemoryKind.DIRTY)
    other_bytes = cache_bytes + memory.size_of(MemoryKind.ANON, MemoryKind.UNEVICTABLE)
    # Before Linux 6.8, the task table has only the RSS. It counts if other kinds of memory cannot
    # explain most of it or, if nearly all shared memory is mapped, all of it.
    is_mapped = memory.mapped_bytes - cache_bytes >= _MAPPED_SHARE * shared_bytes
    min_rss_bytes = other_bytes if is_mapped else 2 * other_bytes
    for process in filter(None, (*memory.consumers, memory.victim)):
        mapped = process.shmem_bytes
        if mapped is None and process.rss_bytes > min_rss_bytes > 0:
            mapped = process.rss_bytes
        if mapped and mapped >= _MAPPED_SHARE * shared_bytes:
            return process
    return None


def missing_statistics(incident: Incident) -> tuple[SkippedCheck, ...]:
    """List the memory statistics that are missing from the kernel's report."""
    checks = []
    if MemoryKind.UNEXPLAINED not in incident.memory.breakdown:
        checks.append("memory-breakdown")
    is_truncated = incident.event.outcome is KillOutcome.UNKNOWN
    if is_truncated or (incident.is_shared and lacks_tasks(incident)):
        checks.append("largest-processes")
    return tuple(SkippedCheck(check, MissingInput.KERNEL_REPORT) for check in checks)


def lacks_user_counters(incident: Incident) -> bool:
    """Return whether the log omits the counters of user memory. cgroup v1 logs kmem apart."""
    kinds = MemoryKind.ANON, MemoryKind.CACHE, MemoryKind.DIRTY, MemoryKind.SHMEM
    return not incident.memory.size_of(*kinds)


def lacks_tasks(incident: Incident) -> bool:
    """Return whether the task table is missing or appears to be incomplete."""
    event, memory = incident.event, incident.memory
    listed = sum(task.rss_pages for task in event.tasks) * (event.page_size or DEFAULT_PAGE_SIZE)
    unlisted = memory.size_of(MemoryKind.ANON) - listed
    return not memory.consumers or memory.share(unlisted) > POSSIBLE_SHARE
