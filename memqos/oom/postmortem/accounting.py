"""Break down memory usage at the time of an OOM event."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from attrs import frozen

from memqos._util import StrEnum
from memqos.formats.meminfo import DEFAULT_PAGE_SIZE
from memqos.oom.postmortem.events import OOMEvent


# Without one of these Mem-Info counters, the remainder would include known memory.
_REQUIRED_COUNTERS = {"active_anon", "active_file", "slab_unreclaimable", "shmem", "free", "RAM"}


class MemoryKind(StrEnum):
    """The categories of memory usage. The categories do not overlap.

    `CACHE` is clean page cache. `DIRTY` includes pages that are being written to disk.
    """

    ANON = "anonymous"
    CACHE = "page-cache"
    DIRTY = "dirty"
    SHMEM = "shmem"
    UNEVICTABLE = "unevictable"
    SLAB = "slab"
    PAGE_TABLES = "page-tables"
    SOCKETS = "sockets"
    OTHER_KERNEL = "other-kernel"
    HUGEPAGES = "hugepages"
    SWAP = "swap"
    FREE = "free"
    UNEXPLAINED = "unexplained"


@frozen
class Consumer:
    """A group of processes with the same name and oom_score_adj.

    Attributes:
        name: The process name.
        count: The number of processes.
        anon_bytes: Their resident anonymous memory. A page that they share is counted once.
            Before Linux 6.8, the log has only each process's RSS, so this is an estimate.
        oom_score_adj: Their OOM score adjustment, or None if it was not logged.
        swap_bytes: Their memory in swap.
    """

    name: str
    count: int
    anon_bytes: int
    oom_score_adj: int | None
    swap_bytes: int = 0

    @property
    def size_bytes(self) -> int:
        """The memory and swap that killing these processes would free."""
        return self.anon_bytes + self.swap_bytes


@frozen(kw_only=True)
class MemoryAccount:
    """A breakdown of the memory usage of a node, or of the cgroup that reached its limit.

    Attributes:
        total_bytes: The node's usable memory or the cgroup's usage, plus the swap in use; None if
            it was not logged.
        breakdown: Bytes by kind; empty if the log has no statistics.
        consumers: The processes in the kernel's task table, grouped by name and oom_score_adj,
            largest first. Mapped files and shared memory are only in `breakdown`.
    """

    total_bytes: int | None
    breakdown: Mapping[MemoryKind, int]
    consumers: tuple[Consumer, ...]

    def size_of(self, *kinds: MemoryKind) -> int:
        """Return the combined size of some kinds of memory, in bytes."""
        return sum(self.breakdown.get(kind, 0) for kind in kinds)

    @property
    def process_bytes(self) -> int:
        """The anonymous memory of all processes, including what the task table shows in swap."""
        return self.size_of(MemoryKind.ANON) + sum(item.swap_bytes for item in self.consumers)

    def share(self, size_bytes: int) -> float:
        """Return a size as a fraction of total memory, estimating the total if it is unknown."""
        listed_bytes = sum(consumer.size_bytes for consumer in self.consumers)
        total = self.total_bytes or max(sum(self.breakdown.values()), listed_bytes)
        return min(size_bytes / total, 1.0) if total else 0.0


def account_memory(event: OOMEvent) -> MemoryAccount:
    """Break down the memory usage in a kernel OOM report by kind of memory and by process.

    If a cgroup reached its limit, the breakdown uses that cgroup's statistics. Otherwise, it uses
    the node-wide Mem-Info section of the report. Neither the kinds nor the processes add up to
    more than the total.
    """
    page_size = event.page_size or DEFAULT_PAGE_SIZE
    if event.by_limit:
        total = event.usage_bytes or 0
        breakdown = _cgroup_breakdown(event.cgroup_stats)
        is_complete = {"anon", "file"} <= event.cgroup_stats.keys()
    else:
        sizes = {name: pages * page_size for name, pages in event.node_pages.items()}
        total = sizes.get("RAM", 0) - sizes.get("reserved", 0)
        breakdown = {**_node_breakdown(sizes), MemoryKind.HUGEPAGES: event.hugepages_bytes}
        is_complete = sizes.keys() >= _REQUIRED_COUNTERS
    breakdown = {kind: size for kind, size in breakdown.items() if size > 0}
    if total > 0:  # The kernel updates its counters lazily, so they can exceed the total.
        breakdown = dict(zip(breakdown, _scale_down(list(breakdown.values()), total)))
        if is_complete:
            breakdown[MemoryKind.UNEXPLAINED] = total - sum(breakdown.values())
    resident = MemoryAccount(
        total_bytes=total if total > 0 else None, breakdown=breakdown, consumers=()
    )
    consumers = _group_tasks(event, resident)
    swap = event.swap_bytes or sum(consumer.swap_bytes for consumer in consumers)
    return MemoryAccount(
        total_bytes=total + swap if total > 0 else None,
        breakdown={**breakdown, MemoryKind.SWAP: swap} if swap and breakdown else breakdown,
        consumers=consumers,
    )


def anon_ceiling(event: OOMEvent, memory: MemoryAccount) -> int | None:
    """Return the most anonymous memory that processes can have had, or None if it is unknown."""
    if "active_anon" in event.node_pages or "anon" in event.cgroup_stats:
        return memory.size_of(MemoryKind.ANON, MemoryKind.UNEVICTABLE)
    if memory.total_bytes is None:
        return None
    return memory.total_bytes - sum(memory.breakdown.values())


def _cgroup_breakdown(stats: Mapping[str, int]) -> dict[MemoryKind, int]:
    size = defaultdict(int, stats)
    dirty = size["file_dirty"] + size["file_writeback"]
    # The "kernel" total exists since Linux 5.18, and includes slab and page tables.
    other_kernel = max(
        size["kernel"] - size["slab"] - size["pagetables"], size["kernel_stack"] + size["percpu"]
    )
    return {
        MemoryKind.ANON: size["anon"],
        MemoryKind.CACHE: size["file"] - size["shmem"] - dirty,
        MemoryKind.DIRTY: dirty,
        MemoryKind.SHMEM: size["shmem"],
        MemoryKind.SLAB: size["slab"],
        MemoryKind.PAGE_TABLES: size["pagetables"],
        MemoryKind.SOCKETS: size["sock"],
        MemoryKind.OTHER_KERNEL: other_kernel,
    }


def _node_breakdown(counters: Mapping[str, int]) -> dict[MemoryKind, int]:
    size = defaultdict(int, counters)
    dirty = size["dirty"] + size["writeback"]
    anon_lists = size["active_anon"] + size["inactive_anon"] + size["isolated_anon"]
    file_lists = size["active_file"] + size["inactive_file"] + size["isolated_file"]
    # shmem is on the anonymous LRU lists, unless it is locked or mounted with "noswap".
    unevictable_shmem = max(size["shmem"] - anon_lists, 0)
    return {
        MemoryKind.ANON: anon_lists - size["shmem"],
        MemoryKind.CACHE: file_lists - dirty,
        MemoryKind.DIRTY: dirty,
        MemoryKind.SHMEM: size["shmem"],
        MemoryKind.UNEVICTABLE: size["unevictable"] - unevictable_shmem,
        MemoryKind.SLAB: size["slab_reclaimable"] + size["slab_unreclaimable"],
        MemoryKind.PAGE_TABLES: size["pagetables"] + size["sec_pagetables"],
        MemoryKind.FREE: size["free"] + size["free_pcp"],
    }


class _Usage(NamedTuple):
    """The memory of one process, in bytes. `maybe_mapped` is the part that may not be its own."""

    resident: int
    maybe_mapped: int
    swap: int


def _group_tasks(event: OOMEvent, memory: MemoryAccount) -> tuple[Consumer, ...]:
    """Group the task table, and reduce each group until the sum fits the kernel's counters.

    The table counts a page once for each process that maps it or inherited it through fork.
    """
    groups = _usage_by_group(event, memory)
    members = list(groups.values())
    resident = [[usage.resident for usage in group] for group in members]
    sizes = list(map(sum, resident))
    ceiling = anon_ceiling(event, memory)
    if ceiling is not None:
        mapped = [sum(usage.maybe_mapped for usage in group) for group in members]
        sizes = _remove_excess(sizes, mapped, ceiling)
        sizes = _remove_inherited(sizes, list(map(max, resident)), ceiling)
    elif any(task.anon_pages is None for task in event.tasks):
        sizes = list(map(max, resident))  # Nothing shows how much of the RSS is shared.
    swapped = [[usage.swap for usage in group] for group in members]
    swap = list(map(sum, swapped))
    if event.swap_bytes is not None:
        swap = _remove_inherited(swap, list(map(max, swapped)), event.swap_bytes)
    consumers = [
        Consumer(name, len(group), anon_bytes, score_adj, swap_bytes)
        for ((name, score_adj), group), anon_bytes, swap_bytes in zip(groups.items(), sizes, swap)
    ]
    return tuple(sorted(consumers, key=lambda consumer: -consumer.size_bytes))


def _usage_by_group(
    event: OOMEvent, memory: MemoryAccount
) -> dict[tuple[str, int | None], list[_Usage]]:
    page_size = event.page_size or DEFAULT_PAGE_SIZE
    mappable = memory.size_of(MemoryKind.SHMEM, MemoryKind.CACHE, MemoryKind.DIRTY)
    killed = {process.pid: process.anon_bytes for process in event.processes}
    # Equal names with different scores belong to different containers.
    groups: dict[tuple[str, int | None], list[_Usage]] = defaultdict(list)
    for task in event.tasks:
        rss, swap = task.rss_pages * page_size, task.swap_pages * page_size
        anon = killed.get(task.pid) if task.anon_pages is None else task.anon_pages * page_size
        groups[task.name, task.oom_score_adj].append(
            _Usage(rss, min(rss, mappable), swap) if anon is None else _Usage(anon, 0, swap)
        )
    victim = event.victim
    if victim and event.tasks and all(task.pid != victim.pid for task in event.tasks):
        groups[victim.name, victim.oom_score_adj].append(_Usage(victim.anon_bytes or 0, 0, 0))
    return groups


def _remove_inherited(sizes: Sequence[int], largest: Sequence[int], ceiling: int) -> list[int]:
    """Fit group sizes under `ceiling`. A group keeps its `largest` member's size if possible."""
    inherited = [max(size - own, 0) for size, own in zip(sizes, largest)]
    return _scale_down(_remove_excess(sizes, inherited, ceiling), ceiling)


def _remove_excess(sizes: Sequence[int], shared: Sequence[int], ceiling: int) -> list[int]:
    """Reduce each size by at most its `shared` part, until the sum is at most `ceiling`.

    The group that can share the most is reduced first, because it explains the excess best.
    """
    reduced = list(sizes)
    excess = max(sum(sizes) - ceiling, 0)
    for index in sorted(range(len(sizes)), key=shared.__getitem__, reverse=True):
        removed = min(shared[index], excess)
        reduced[index] -= removed
        excess -= removed
    return reduced


def _scale_down(sizes: Sequence[int], ceiling: int) -> list[int]:
    total = sum(sizes)
    return [size * ceiling // total if total > ceiling else size for size in sizes]
