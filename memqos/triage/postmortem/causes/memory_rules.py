"""Blame a kind of memory."""

from __future__ import annotations

from attrs import evolve

from memqos.base.quantity import format_bytes
from memqos.manifests.pod import Pod
from memqos.reporting.advice import AdviceType
from memqos.reporting.findings import Finding
from memqos.reporting.rules import postmortem as rules
from memqos.triage.postmortem.causes.accounting import MemoryKind
from memqos.triage.postmortem.causes.estimates import (
    CERTAIN_SHARE,
    shared_memory_bytes,
    shared_memory_user,
)
from memqos.triage.postmortem.causes.incident import Incident
from memqos.triage.postmortem.causes.remedies.files import (
    SHRINK_HOST_TMPFS,
    fit_tmpfs,
    lower_request,
    reduce_dirty_pages,
    shrink_shared_memory,
)
from memqos.triage.postmortem.causes.remedies.kernel_memory import (
    FIND_SLAB_CACHE,
    SHRINK_HUGEPAGES,
    SHRINK_PAGE_TABLES,
    find_sockets,
)
from memqos.triage.postmortem.causes.remedies.processes import raise_limit_unless
from memqos.triage.postmortem.causes.shares import as_possible, diagnose_share
from memqos.triage.postmortem.events import KillCause


_KERNEL_MEMORY = {
    MemoryKind.SLAB: ("slab", FIND_SLAB_CACHE),
    MemoryKind.OTHER_KERNEL: ("slab and other objects", FIND_SLAB_CACHE),
    MemoryKind.PAGE_TABLES: ("page tables", SHRINK_PAGE_TABLES),
    MemoryKind.SOCKETS: ("socket buffers", None),  # The advice depends on whose they are.
}


def diagnose_hugepages(incident: Incident) -> Finding | None:
    """Detect a hugepage pool that left too little ordinary memory."""
    size = incident.memory.size_of(MemoryKind.HUGEPAGES)
    idle = format_bytes(incident.event.free_hugepages_bytes)
    detail = f"{idle} of the hugepage pool was idle, but ordinary allocations cannot use it."
    return diagnose_share(incident, rules.HUGEPAGES, size, "Hugepages", SHRINK_HUGEPAGES, detail)


def diagnose_kernel_memory(incident: Incident) -> Finding | None:
    """Detect large kernel allocations. The advice is for their largest kind."""
    size = incident.memory.size_of(*_KERNEL_MEMORY)
    largest, advice = _KERNEL_MEMORY[max(_KERNEL_MEMORY, key=incident.memory.size_of)]
    advice = advice or find_sockets(incident)
    holder = f"Kernel memory, mainly {largest},"
    detail = ""
    if caches := incident.event.slab_caches:
        name, cache_bytes = max(caches.items(), key=lambda cache: cache[1])
        detail = f"The largest slab cache in the log is {name} ({format_bytes(cache_bytes)})."
    return diagnose_share(incident, rules.KERNEL_MEMORY, size, holder, advice, detail)


def diagnose_tmpfs(incident: Incident) -> Finding | None:
    """Detect files in tmpfs or shared memory, for which the kernel has one counter."""
    size = shared_memory_bytes(incident)
    if user := shared_memory_user(incident):
        advice = shrink_shared_memory(incident, user.name)
        detail = f"Process {user.name} ({format_bytes(user.rss_bytes)} RSS) maps most of it."
        return diagnose_share(incident, rules.TMPFS, size, "Shared memory", advice, detail)
    in_pod = incident.pod and not incident.is_shared
    advice = fit_tmpfs(incident) if in_pod else SHRINK_HOST_TMPFS
    detail = "Neither an OOM kill nor a container restart frees tmpfs."
    return diagnose_share(
        incident, rules.TMPFS, size, "Files in tmpfs and shared memory", advice, detail
    )


def diagnose_unaccounted(incident: Incident) -> Finding | None:
    """Detect a node whose counters add up to far less than its memory."""
    if incident.cause is not KillCause.NODE:
        return None
    size = incident.memory.size_of(MemoryKind.UNEXPLAINED)
    holder = "Allocations that the kernel's report does not list"
    finding = diagnose_share(incident, rules.UNACCOUNTED, size, holder)
    return as_possible(finding) if finding else None


def diagnose_dirty_pages(incident: Incident) -> Finding | None:
    """Detect data that was written faster than the disk could take it."""
    if _is_protection_confirmed(incident) and diagnose_protected_page_cache(incident):
        return None  # That cause includes the dirty pages, and a higher limit would not cure it.
    size = incident.memory.size_of(MemoryKind.DIRTY)
    holder = "Dirty and writeback pages"
    detail = "The kernel cannot reclaim dirty pages until they are written to disk."
    advice = reduce_dirty_pages(incident)
    return diagnose_share(incident, rules.DIRTY_PAGES, size, holder, advice, detail)


def diagnose_protected_page_cache(incident: Incident) -> Finding | None:
    """Detect page cache that memory.min kept from being reclaimed at a pod's limit.

    memory.min exists only on cgroup v2, and does not apply at a cgroup's own limit.
    """
    event, cgroup = incident.event, incident.event.limited_cgroup or ""
    if incident.cause is not KillCause.POD_LIMIT or not event.is_cgroup_v2:
        return None
    if not event.cgroup_stats.keys() >= {"shmem", "file_dirty"}:  # The cache may not be clean.
        return None
    is_confirmed = _is_protection_confirmed(incident)
    holder = "Clean page cache"
    size = incident.memory.size_of(MemoryKind.CACHE) - event.cgroup_stats.get("unevictable", 0)
    dirty_bytes = incident.memory.size_of(MemoryKind.DIRTY)
    if is_confirmed and dirty_bytes:  # These pages stay protected after they are written to disk.
        holder = "Page cache"
        size += dirty_bytes
    advice = incident.min_equals_max.get(cgroup, lower_request(incident))
    if advice is None:  # The current cgroups cannot rule out a past cause.
        if incident.memory.share(size) <= CERTAIN_SHARE:
            return None
        advice = raise_limit_unless(incident, "memory.min equaled the limit")
    elif advice.type is AdviceType.NO_ACTION:  # The audit did not see the killed container.
        advice = lower_request(incident)
    elif not is_confirmed and _requests_less_than_limit(incident.manifest):
        return None
    reason = "because memory.min equals" if is_confirmed else "probably because memory.min equaled"
    detail = f"The kernel did not reclaim it, {reason} the limit."
    rule = rules.PROTECTED_PAGE_CACHE
    finding = diagnose_share(incident, rule, size, holder, advice, detail)
    if finding is None:
        return None
    # Even if processes used more, reclaiming the cache would have avoided this kill.
    return evolve(finding, evidence={**finding.evidence, "certain": is_confirmed})


def _is_protection_confirmed(incident: Incident) -> bool:
    """Return whether the node's cgroups show that memory.min equals the limit that was reached."""
    return incident.min_equals_max.get(incident.event.limited_cgroup or "") is not None


def _requests_less_than_limit(pod: Pod | None) -> bool:
    if pod is None or pod.limits:
        return False
    return all(
        (container.requests.memory or 0) < container.limits.memory
        for container in pod.containers
        if container.limits.memory
    )
