"""Break down memory usage at the time of an OOM event."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping

from attrs import frozen

from memqos._util import StrEnum
from memqos.oom.postmortem.events import OOMEvent, Task


DEFAULT_PAGE_SIZE = 4096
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
    FREE = "free"
    UNEXPLAINED = "unexplained"


@frozen
class Consumer:
    """A group of processes with the same name and oom_score_adj.

    Attributes:
        name: The process name.
        count: The number of processes.
        rss_bytes: Their total resident memory.
        oom_score_adj: Their OOM score adjustment, or None if it was not logged.
    """

    name: str
    count: int
    rss_bytes: int
    oom_score_adj: int | None


@frozen(kw_only=True)
class MemoryAccount:
    """A breakdown of the memory usage of a node, or of the cgroup that reached its limit.

    Attributes:
        total_bytes: The node's usable memory or the cgroup's usage; None if it was not logged.
        breakdown: Bytes by kind; empty if the log has no statistics.
        consumers: The processes in the kernel's task table, grouped by name and oom_score_adj,
            largest first. A shared page is counted once for each process that maps it.
    """

    total_bytes: int | None
    breakdown: Mapping[MemoryKind, int]
    consumers: tuple[Consumer, ...]

    def size_of(self, *kinds: MemoryKind) -> int:
        """Return the combined size of some kinds of memory, in bytes."""
        return sum(self.breakdown.get(kind, 0) for kind in kinds)

    def share(self, size_bytes: int) -> float:
        """Return a size as a fraction of total memory, estimating the total if it is unknown."""
        process_bytes = sum(consumer.rss_bytes for consumer in self.consumers)
        total = self.total_bytes or max(sum(self.breakdown.values()), process_bytes)
        return min(size_bytes / total, 1.0) if total else 0.0


def account_memory(event: OOMEvent) -> MemoryAccount:
    """Break down the memory usage in a kernel OOM report by kind of memory and by process.

    If a cgroup reached its limit, the breakdown uses that cgroup's statistics. Otherwise, it uses
    the node-wide Mem-Info section of the report.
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
    if is_complete and total > 0:
        breakdown[MemoryKind.UNEXPLAINED] = max(total - sum(breakdown.values()), 0)
    return MemoryAccount(
        total_bytes=total if total > 0 else None,
        breakdown=breakdown,
        consumers=_group_tasks(event.tasks, page_size),
    )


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


def _group_tasks(tasks: tuple[Task, ...], page_size: int) -> tuple[Consumer, ...]:
    # Equal names with different scores belong to different containers.
    pages: dict[tuple[str, int], list[int]] = defaultdict(list)
    for task in tasks:
        pages[task.name, task.oom_score_adj].append(task.rss_pages)
    consumers = [
        Consumer(name, len(sizes), sum(sizes) * page_size, score_adj)
        for (name, score_adj), sizes in pages.items()
    ]
    return tuple(sorted(consumers, key=lambda consumer: -consumer.rss_bytes))
