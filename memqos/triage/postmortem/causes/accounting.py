"""Break down memory usage at the time of an OOM event."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping
from enum import StrEnum

from attrs import evolve, frozen

from memqos.formats.meminfo import DEFAULT_PAGE_SIZE
from memqos.triage.postmortem.events import OOMEvent


# Without one of these Mem-Info counters, the remainder would include known memory.
_REQUIRED_COUNTERS = {"active_anon", "active_file", "slab_unreclaimable", "shmem", "free", "RAM"}
# A complete task table lists at least this share of the anonymous memory.
_LISTED_SHARE = 0.9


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


@frozen(kw_only=True)
class Consumer:
    """The largest of the processes that have the same name and oom_score_adj.

    RSS counts a shared page in each process that maps it, so these sizes must never be added up.

    Attributes:
        name: The process name.
        count: The number of processes.
        oom_score_adj: Their OOM score adjustment, or None if it was not logged.
        rss_bytes: The logged RSS of the largest one.
        swap_bytes: Its memory in swap.
        anon_bytes: The anonymous part of its RSS. Before Linux 6.8, only a victim's is logged.
        shmem_bytes: The shared memory in its RSS, which is logged like `anon_bytes`.
    """

    name: str
    count: int = 1
    oom_score_adj: int | None
    rss_bytes: int
    swap_bytes: int = 0
    anon_bytes: int | None = None
    shmem_bytes: int | None = None

    @property
    def size_bytes(self) -> int:
        """RSS plus swap, by which the kernel ranks a process."""
        return self.rss_bytes + self.swap_bytes


@frozen(kw_only=True)
class MemoryAccount:
    """A breakdown of the memory usage of a node, or of the cgroup that reached its limit.

    Attributes:
        total_bytes: The node's usable memory or the cgroup's usage, plus the swap in use; None if
            it was not logged.
        breakdown: Bytes by kind; empty if the log has no statistics.
        consumers: The processes in the kernel's task table, largest first. Empty if the page size
            is unknown and the log contradicts 4Ki.
        victim: The victim's entry in `consumers`, or else its size in the "Killed process" line.
            None if the log has neither.
        mapped_bytes: The page cache and shared memory that any process maps; 0 if not logged.
        group_bytes: The anonymous memory of the processes that a group kill ended, with each
            shared page counted once; 0 for a single victim, or if the log does not show it.
    """

    total_bytes: int | None
    breakdown: Mapping[MemoryKind, int]
    consumers: tuple[Consumer, ...]
    victim: Consumer | None
    mapped_bytes: int = 0
    group_bytes: int = 0

    @property
    def has_all_counters(self) -> bool:
        """Whether the log has the total and the main counters, so that the remainder is known."""
        return MemoryKind.UNEXPLAINED in self.breakdown

    def size_of(self, *kinds: MemoryKind) -> int:
        """Return the combined size of some kinds of memory, in bytes."""
        return sum(self.breakdown.get(kind, 0) for kind in kinds)

    def share(self, size_bytes: int) -> float:
        """Return a size as a fraction of the total or of the logged counters; 0 without either."""
        # The task table cannot replace them. `grep -i oom` keeps only a row such as that of
        # systemd-oomd, beside which any victim would seem to fill the node.
        total = self.total_bytes or sum(self.breakdown.values())
        return min(size_bytes / total, 1.0) if total else 0.0


def account_memory(event: OOMEvent) -> MemoryAccount:
    """Break down the memory usage in a kernel OOM report by kind of memory and by process.

    If a cgroup reached its limit, the breakdown uses that cgroup's statistics. Otherwise, it uses
    the node-wide Mem-Info section of the report. The kinds never add up to more than the total.
    """
    page_size = event.page_size or DEFAULT_PAGE_SIZE
    if event.by_limit:
        total = event.usage_bytes or event.limit_bytes or 0  # The cgroup was full.
        breakdown = _cgroup_breakdown(event.cgroup_stats)
        mapped = event.cgroup_stats.get("file_mapped", 0)
        is_complete = {"anon", "file"} <= event.cgroup_stats.keys()
    else:
        sizes = {name: pages * page_size for name, pages in event.node_pages.items()}
        total = sizes.get("RAM", 0) - sizes.get("reserved", 0)
        breakdown = {**_node_breakdown(sizes), MemoryKind.HUGEPAGES: event.hugepages_bytes}
        mapped = sizes.get("mapped", 0)
        is_complete = sizes.keys() >= _REQUIRED_COUNTERS
    breakdown = {kind: size for kind, size in breakdown.items() if size > 0}
    counted = sum(breakdown.values())
    if 0 < total < counted:  # The kernel updates counters lazily.
        breakdown = {kind: size * total // counted for kind, size in breakdown.items()}
    if total > 0 and is_complete:
        breakdown[MemoryKind.UNEXPLAINED] = max(total - counted, 0)
    consumers, victim = _find_consumers(event, page_size)
    if (swap := event.swap_bytes) is None:
        # Processes can share swapped pages, so use the largest value as a lower bound.
        swap = max((item.swap_bytes for item in consumers), default=0)
    return MemoryAccount(
        total_bytes=total + swap if total > 0 else None,
        breakdown={**breakdown, MemoryKind.SWAP: swap} if swap and breakdown else breakdown,
        consumers=consumers,
        victim=victim,
        mapped_bytes=mapped,
        group_bytes=_group_bytes(event, breakdown.get(MemoryKind.ANON, 0), page_size),
    )


def _group_bytes(event: OOMEvent, anon_bytes: int, page_size: int) -> int:
    """Return `MemoryAccount.group_bytes`. `anon_bytes` is the anonymous memory of all tasks."""
    killed = {process.pid: process.anon_bytes or 0 for process in event.processes}
    if not event.is_group or len(killed) < 2:
        return 0
    listed = sum(task.rss_pages for task in event.tasks) * page_size
    # The table omits the tasks that cannot use the NUMA nodes that were full.
    is_complete = event.numa_nodes is None and listed >= _LISTED_SHARE * anon_bytes
    if not anon_bytes or not is_complete:
        return 0
    survivors = page_size * sum(
        task.rss_pages if task.anon_pages is None else task.anon_pages
        for task in event.tasks
        if task.pid not in killed
    )
    # Forked processes share pages, so their sum can exceed what the survivors leave.
    together = min(sum(killed.values()), anon_bytes - survivors)
    largest_victim = max(killed.values())
    return max(together, largest_victim)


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


def _find_consumers(
    event: OOMEvent, page_size: int
) -> tuple[tuple[Consumer, ...], Consumer | None]:
    """Return the consumers in the task table, largest first, and the one that has the victim."""
    processes = _processes_by_pid(event, page_size)
    has_table, victim = bool(processes), event.victim
    if victim and victim.rss_bytes:  # Its own line has the parts of its RSS on any kernel.
        unlisted = Consumer(name=victim.name, oom_score_adj=victim.oom_score_adj, rss_bytes=0)
        processes[victim.pid] = evolve(
            processes.get(victim.pid, unlisted),
            rss_bytes=victim.rss_bytes,
            anon_bytes=victim.anon_bytes,
            shmem_bytes=victim.shmem_bytes,
        )

    # Equal names with different scores belong to different containers.
    groups: dict[tuple[str, int | None], list[Consumer]] = defaultdict(list)
    for process in sorted(processes.values(), key=lambda process: -process.size_bytes):
        groups[process.name, process.oom_score_adj].append(process)
    largest = {key: evolve(group[0], count=len(group)) for key, group in groups.items()}

    consumers = tuple(largest.values()) if has_table else ()
    if victim and (row := processes.get(victim.pid)):
        return consumers, largest[row.name, row.oom_score_adj]
    return consumers, None


def _processes_by_pid(event: OOMEvent, page_size: int) -> dict[int, Consumer]:
    """Convert the task table to bytes. Return nothing if the assumed page size looks wrong."""
    processes = {
        task.pid: Consumer(
            name=task.name,
            oom_score_adj=task.oom_score_adj,
            rss_bytes=task.rss_pages * page_size,
            swap_bytes=task.swap_pages * page_size,
            anon_bytes=task.anon_pages and task.anon_pages * page_size,
            shmem_bytes=task.shmem_pages and task.shmem_pages * page_size,
        )
        for task in event.tasks
    }
    # The table counts pages, but the cgroup's statistics are in bytes. If 4Ki is assumed on a node
    # with pages of 16Ki or more, the table seems to hold only a quarter of the memory, or less.
    listed_bytes = sum(process.rss_bytes for process in processes.values())
    if event.page_size is None and event.cgroup_stats.get("anon", 0) > 2 * listed_bytes:
        return {}
    return processes
