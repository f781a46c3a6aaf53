"""Read the values in the kernel's OOM reports.

A complete report has a header, the cgroup statistics or Mem-Info, the task table, a *summary* that
names the victim, and one line per killed process. Any part may be missing: logs get filtered, and
the kernel rate-limits everything but the last part. Several kinds of line can therefore set
``by_limit``, which says whether a cgroup reached its limit or the node was full.

`kernel_patterns` has a sample of each line, and `kernel_reports` tracks which report it is in.
"""

from __future__ import annotations

from collections.abc import Iterator
from re import Match

from attrs import evolve

from memqos.base._util import parse_int
from memqos.cgroup.paths import is_below
from memqos.triage.postmortem.events import KilledProcess, KillOutcome, OOMEvent, Task
from memqos.triage.postmortem.parsing import kernel_patterns as patterns
from memqos.triage.postmortem.parsing.kernel_reports import ReportSequence, ReportStage
from memqos.triage.postmortem.parsing.log_lines import LogLine


_PAGE_SIZES = (4 << 10, 16 << 10, 64 << 10)
# The task table's columns between rss and oom_score_adj, by the total number of columns.
_HEADLESS_COLUMNS = {
    7: "pgtables swapents",
    8: "nr_ptes nr_pmds swapents",
    9: "nr_ptes nr_pmds nr_puds swapents",
    10: "rss_anon rss_file rss_shmem pgtables_bytes swapents",
}
# The cgroup v2 name of each cgroup v1 statistic.
_V2_STAT_NAMES = {
    "rss": "anon",
    "cache": "file",
    "dirty": "file_dirty",
    "writeback": "file_writeback",
    "mapped_file": "file_mapped",
}


class KernelLogParser:
    """A line-by-line parser for the kernel OOM reports of one node.

    A handler gets its report in one of three ways. ``current`` is the latest report.
    ``open_report()`` starts a new one if the latest is past its statistics. ``advance()`` also
    sets the stage and the outcome, which is KILLED unless the handler passes UNKNOWN because its
    line does not prove a kill.
    """

    def __init__(self) -> None:
        self._reports = ReportSequence()
        self._handlers = (
            (patterns.HEADER, self._on_header),
            (patterns.TASK_ROW, self._on_task),
            (patterns.STAT, self._on_stat),
            (patterns.OTHER_DUMP, self._on_other_dump),
            (patterns.CHARGE_FRAME, self._on_charge_frame),
            (patterns.USAGE, self._on_usage),
            (patterns.CGROUP_SWAP, self._on_cgroup_swap),
            (patterns.NODE_SWAP, self._on_node_swap),
            (patterns.KMEM_USAGE, self._on_kmem_usage),
            (patterns.STATS_HEADER, self._on_stats_header),
            (patterns.NODE_COUNTERS, self._on_node_counters),
            (patterns.NUMA_NODE_ANON, self._on_numa_node_anon),
            (patterns.NODE_TOTAL, self._on_node_total),
            (patterns.FREE_LIST, self._on_free_list),
            (patterns.HUGEPAGES, self._on_hugepages),
            (patterns.SLAB_CACHE, self._on_slab_cache),
            (patterns.TASK_HEADER, self._on_task_header),
            (patterns.SUMMARY, self._on_summary),
            (patterns.LEGACY_SUMMARY, self._on_legacy_summary),
            (patterns.LEGACY_CHOICE, self._on_legacy_choice),
            (patterns.KILLED_PROCESS, self._on_killed),
            (patterns.REAPED, self._on_reaped),
            (patterns.GROUP, self._on_group),
            (patterns.NO_VICTIM, self._on_no_victim),
        )

    def feed(self, line: LogLine, position: int) -> bool:
        """Process the line at `position` in the log, and return whether it was recognized."""
        if not line.may_be_kernel:
            return False
        self._reports.line, self._reports.position = line, position
        text = line.text.strip().replace("\t", " ")  # An editor can put tabs into the tables.
        for pattern, handler in self._handlers:
            if match := pattern.match(text):
                handler(match)
                return True
        return False

    def events(self) -> Iterator[OOMEvent]:
        """Yield one event per report, including incomplete ones."""
        return self._reports.events()

    # The start of a report

    def _on_header(self, match: Match[str]) -> None:
        self._reports.start()
        report = self._reports.advance(ReportStage.COLLECTING, KillOutcome.UNKNOWN)
        report.record(by_sysrq=" order=-1," in match[1])

    def _on_other_dump(self, _match: Match[str]) -> None:
        """Keep the Mem-Info of a failed allocation or of SysRq out of the next OOM report."""
        if self._reports.current.stage is not ReportStage.COLLECTING:
            self._reports.start().stage = ReportStage.UNRELATED

    def _on_charge_frame(self, _match: Match[str]) -> None:
        """Take mem_cgroup_out_of_memory in a call trace to mean that a limit was reached.

        The trace of a hung task can have the same frame, so it counts only within an OOM report.
        """
        if self._reports.current.stage is ReportStage.COLLECTING:
            self._reports.current.record(by_limit=True)

    # The statistics of the cgroup or the node

    def _on_usage(self, match: Match[str]) -> None:
        usage, limit = map(_kilobytes, match.groups())
        self._reports.open_report().record(usage_bytes=usage, limit_bytes=limit, by_limit=True)

    def _on_cgroup_swap(self, match: Match[str]) -> None:
        includes_memory, usage_kb, limit_kb = match.groups()
        report = self._reports.open_report()
        if not includes_memory:
            report.record(swap_bytes=_kilobytes(usage_kb), is_cgroup_v2=True)
            return
        # cgroup v1 logs the sum of memory and swap, or 0 without swap accounting.
        memory, combined = report.event.usage_bytes, _kilobytes(usage_kb)
        if memory is None or combined < memory:
            return
        swap, limit = combined - memory, _kilobytes(limit_kb or "0")
        tolerance = limit // 100  # The kernel does not read the two usages at the same time.
        # If no swap is in use, it is the plain memory limit that was reached.
        is_reached = abs(limit - combined) <= tolerance and swap > tolerance
        report.record(swap_bytes=swap, combined_limit_bytes=limit if is_reached else None)

    def _on_node_swap(self, match: Match[str]) -> None:
        kind, size_kb = match.groups()
        report = self._reports.open_report()
        if kind == "Free":  # The total is on the next line.
            report.free_swap_bytes = _kilobytes(size_kb)
        elif report.free_swap_bytes is not None and not report.event.by_limit:
            report.record(swap_bytes=max(_kilobytes(size_kb) - report.free_swap_bytes, 0))

    def _on_kmem_usage(self, match: Match[str]) -> None:
        self._reports.open_report().cgroup_stats["kernel"] = _kilobytes(match[1])

    def _on_stats_header(self, match: Match[str]) -> None:
        path, rest_of_line = match.groups()
        report = self._reports.advance(ReportStage.COLLECTING, KillOutcome.UNKNOWN)
        # Old kernels print one line per cgroup, starting with the one that reached its limit.
        cgroup = report.event.limited_cgroup or path
        report.record(limited_cgroup=cgroup, by_limit=True)
        for name, size in _parse_v1_stats(rest_of_line).items():
            report.cgroup_stats[name] = report.cgroup_stats.get(name, 0) + size
        if first_stat := patterns.STAT.match(rest_of_line.strip()):
            self._on_stat(first_stat)

    def _on_stat(self, match: Match[str]) -> None:
        """Read a line of memory.stat."""
        key, size = match.groups()
        report = self._reports.current
        # Unrelated text can look like "kernel 499712", so accept it only before the task table.
        if report.stage is ReportStage.COLLECTING and not report.task_columns:
            name = key.removeprefix("total_")
            report.cgroup_stats[_V2_STAT_NAMES.get(name, name)] = parse_int(size)

    def _on_node_counters(self, match: Match[str]) -> None:
        report = self._reports.open_report()
        if report.event.by_limit is None:  # Mem-Info alone means that the node was full.
            report.record(by_limit=False)
        for name, pages in patterns.COUNTER.findall(match.string):
            report.node_pages[name] = parse_int(pages)

    def _on_numa_node_anon(self, match: Match[str]) -> None:
        """Infer the page size: the NUMA nodes list in kB what Mem-Info has counted in pages."""
        report = self._reports.open_report()
        report.active_anon_bytes += _kilobytes(match[1])
        pages = report.node_pages.get("active_anon", 0)
        report.record(page_size=_infer_page_size(pages, report.active_anon_bytes))

    def _on_node_total(self, match: Match[str]) -> None:
        pages, kind = match.groups()
        self._reports.open_report().node_pages[kind] = parse_int(pages)

    def _on_free_list(self, match: Match[str]) -> None:
        """Read the page size, which is the size of the smallest free block."""
        self._reports.open_report().record(page_size=_kilobytes(match[1]))

    def _on_hugepages(self, match: Match[str]) -> None:
        """Add up the pools of each NUMA node and page size."""
        total_pages, free_pages, size_kb = match.groups()
        report = self._reports.open_report()
        size = _kilobytes(size_kb)
        report.record(
            hugepages_bytes=report.event.hugepages_bytes + parse_int(total_pages) * size,
            free_hugepages_bytes=report.event.free_hugepages_bytes + parse_int(free_pages) * size,
        )

    def _on_slab_cache(self, match: Match[str]) -> None:
        name, size_kb = match.groups()
        # Before Linux 5.9, each cgroup has its own copy of a cache.
        caches = self._reports.open_report().slab_caches
        caches[name] = caches.get(name, 0) + _kilobytes(size_kb)

    # The task table

    def _on_task_header(self, match: Match[str]) -> None:
        self._reports.open_report().task_columns = match[1].split()

    def _on_task(self, match: Match[str]) -> None:
        """Read a row. Without a header, the number of cells shows which columns the kernel has."""
        report = self._reports.current
        if not report.task_columns and (row := patterns.HEADLESS_TASK_ROW.match(match.string)):
            report = self._reports.open_report()
            middle = _HEADLESS_COLUMNS[len(row[2].split())]
            report.task_columns = f"uid tgid total_vm rss {middle} oom_score_adj".split()
        pid, cells = match.groups()
        if task := _parse_task(pid, cells, report.task_columns):
            report.tasks.append(task)

    # The victims

    def _on_summary(self, match: Match[str]) -> None:
        report = self._reports.advance(ReportStage.VICTIM_CHOSEN)
        report.event = _apply_summary(report.event, match[1] or "NONE", match.string)
        if task := patterns.SUMMARY_TASK.search(match.string):
            victim = _parse_process(task)
            report.processes = {victim.pid: victim}

    def _on_legacy_summary(self, match: Match[str]) -> None:
        if self._reports.current.event.cgroup:  # A report has one summary, so this is the next.
            self._reports.start()
        # "Task in /a killed as a result of limit of /a" proves a kill, but statistics follow it.
        report = self._reports.advance(ReportStage.COLLECTING)
        cgroup, limited = match.groups()
        is_intact = is_below(cgroup, [limited])  # Otherwise, the end of the line was cut off.
        report.record(cgroup=cgroup, by_limit=True, limited_cgroup=limited if is_intact else None)

    def _on_legacy_choice(self, match: Match[str]) -> None:
        """Read the victim that an old kernel announces, which a summary may have named already."""
        victim = _parse_process(match)
        report = self._reports.current
        if report.stage is not ReportStage.VICTIM_CHOSEN or victim.pid not in report.processes:
            report = self._reports.advance(ReportStage.VICTIM_CHOSEN)
        report.processes = {victim.pid: victim}
        report.record(by_limit=match["scope"] == "Memory cgroup out")

    def _on_killed(self, match: Match[str]) -> None:
        process = _parse_process(match, match["details"])
        report = self._reports.add_killed(process)
        if report is None:
            return
        if match["scope"] and report.event.by_limit is None:
            report.record(by_limit=match["scope"] == "Memory cgroup out")
        if report.event.page_size is None and len(report.processes) == 1:
            # The victim's virtual size is in pages in the task table, and in kB on this line.
            pages = next((row.virtual_pages for row in report.tasks if row.pid == process.pid), 0)
            total_vm = _parse_sizes(match["details"]).get("total-vm", 0)
            report.record(page_size=_infer_page_size(pages, total_vm))

    def _on_reaped(self, match: Match[str]) -> None:
        # Ignore the sizes, which are only what remains after reaping.
        self._reports.add_reaped(_parse_process(match))

    def _on_group(self, match: Match[str]) -> None:
        self._reports.add_group_line(cgroup=match[1])

    def _on_no_victim(self, _match: Match[str]) -> None:
        self._reports.finish_without_victim()


def _parse_task(pid: str, row: str, columns: list[str]) -> Task | None:
    """Parse what follows the PID in a row of the task table, or return None if it does not fit."""
    *cells, name = row.split(maxsplit=len(columns))
    if not cells or len(cells) != len(columns) or not all(map(patterns.INTEGER.fullmatch, cells)):
        return None
    values = dict(zip(columns, map(parse_int, cells), strict=True))
    return Task(
        pid=parse_int(pid),
        name=name,
        virtual_pages=values["total_vm"],
        rss_pages=max(values["rss"], 0),
        oom_score_adj=parse_int(cells[-1]),
        anon_pages=values.get("rss_anon"),
        shmem_pages=values.get("rss_shmem"),
        swap_pages=max(values.get("swapents", 0), 0),
    )


def _parse_v1_stats(text: str) -> dict[str, int]:
    """Parse one line of cgroup v1 memory statistics.

    Return sizes in bytes, keyed by their cgroup v2 names.
    """
    stats = {
        _V2_STAT_NAMES.get(name, name): _kilobytes(size)
        for name, size in patterns.V1_STAT.findall(text)
    }
    # Old kernels have no shmem counter. shmem is the page cache on the anonymous LRU lists.
    anon_lists = sum(map(_kilobytes, patterns.V1_ANON_LIST.findall(text)))
    shmem = min(anon_lists - stats.get("anon", 0), stats.get("file", 0))
    if shmem > 0:
        stats.setdefault("shmem", shmem)
    return stats


def _apply_summary(event: OOMEvent, constraint: str, text: str) -> OOMEvent:
    """Return the event with the details from the kernel's ``oom-kill:`` summary line added.

    Any field may be missing, because a pager such as less can cut off long lines.
    """
    if scope := patterns.SUMMARY_SCOPE.search(text):
        event = evolve(event, limited_cgroup=scope[1], by_limit=scope[1] is not None)
    elif constraint != "NONE":  # Before Linux 5.2, NONE also appears for a cgroup's limit.
        event = evolve(event, by_limit=constraint == "MEMCG")
    if cgroup := patterns.SUMMARY_CGROUP.search(text):
        event = evolve(event, cgroup=cgroup[1])
    if constraint in patterns.SUMMARY_NUMA_NODES:
        nodes = patterns.SUMMARY_NUMA_NODES[constraint].search(text)
        event = evolve(event, numa_nodes=nodes[1] if nodes else "")
    if cpuset := patterns.SUMMARY_CPUSET.match(text):
        event = evolve(event, cpuset=cpuset[1])
    return event


def _parse_process(match: Match[str], details: str = "") -> KilledProcess:
    sizes = _parse_sizes(details)
    score_adj = patterns.SCORE_ADJ.search(details)
    return KilledProcess(
        pid=parse_int(match["pid"]),
        name=match["name"],
        anon_bytes=sizes.get("anon-rss"),
        file_bytes=sizes.get("file-rss"),
        shmem_bytes=sizes.get("shmem-rss"),
        oom_score_adj=parse_int(score_adj[1]) if score_adj else None,
    )


def _infer_page_size(pages: int, size_bytes: int) -> int | None:
    """Infer the page size from a value that is logged in both units, at different moments."""
    sizes = (size for size in _PAGE_SIZES if abs(pages * size - size_bytes) < size_bytes / 10)
    return next(sizes, None)


def _parse_sizes(details: str) -> dict[str, int]:
    return {name: _kilobytes(size) for name, size in patterns.PROCESS_SIZE.findall(details)}


def _kilobytes(text: str) -> int:
    return parse_int(text) * 1024
