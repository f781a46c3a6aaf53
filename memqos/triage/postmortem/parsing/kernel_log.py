"""Parse the kernel's OOM reports."""

from __future__ import annotations

from collections.abc import Iterator
from enum import Enum, auto
from re import Match
from typing import Any

from attrs import define, evolve, field

from memqos.base._util import parse_int
from memqos.cgroup.paths import is_below
from memqos.triage.postmortem.events import KilledProcess, KillOutcome, OOMEvent, Task
from memqos.triage.postmortem.parsing import kernel_patterns as patterns
from memqos.triage.postmortem.parsing.log_lines import LogLine
from memqos.triage.postmortem.parsing.log_times import min_seconds_between


_PAGE_SIZES = (4 << 10, 16 << 10, 64 << 10)
_MAX_GROUP_KILL_SECONDS = 5
# The task table's columns between rss and oom_score_adj, by the total number of columns.
_HEADLESS_COLUMNS = {
    7: "pgtables swapents",
    8: "nr_ptes nr_pmds swapents",
    9: "nr_ptes nr_pmds nr_puds swapents",
    10: "rss_anon rss_file rss_shmem pgtables_bytes swapents",
}
_V2_STAT_NAMES = {
    "rss": "anon",
    "cache": "file",
    "dirty": "file_dirty",
    "writeback": "file_writeback",
    "mapped_file": "file_mapped",
}


class _Stage(Enum):
    UNCONFIRMED = auto()  # Statistics without a header, which may belong to another kind of dump.
    UNRELATED = auto()
    COLLECTING = auto()
    VICTIM_CHOSEN = auto()
    FINISHED = auto()


@define
class _Report:
    """An OOM report that is still being parsed."""

    event: OOMEvent
    stage: _Stage = _Stage.UNCONFIRMED
    processes: dict[int, KilledProcess] = field(factory=dict)
    cgroup_stats: dict[str, int] = field(factory=dict)
    node_pages: dict[str, int] = field(factory=dict)
    slab_caches: dict[str, int] = field(factory=dict)
    tasks: list[Task] = field(factory=list)
    task_columns: list[str] = field(factory=list)
    free_swap_bytes: int | None = None
    active_anon_bytes: int = 0
    has_group_line: bool = False

    def record(self, **facts: Any) -> None:
        """Set attributes of the event."""
        self.event = evolve(self.event, **facts)


class KernelLogParser:
    """A line-by-line parser for the kernel OOM reports of one node."""

    def __init__(self) -> None:
        self._line = LogLine("")
        self._position = 0
        self._reports: list[_Report] = []
        self._killed: dict[int, KilledProcess] = {}
        # The reports of the PIDs in the current run of consecutive "Killed process" lines.
        self._run: dict[int, _Report] = {}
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
        self._start()

    def feed(self, line: LogLine, position: int) -> bool:
        """Process the line at `position` in the log, and return whether it was recognized."""
        if not line.may_be_kernel:
            return False
        self._line, self._position = line, position
        text = line.text.strip()
        for pattern, handler in self._handlers:
            if match := pattern.match(text):
                handler(match)
                return True
        return False

    def events(self) -> Iterator[OOMEvent]:
        """Yield one event per report, including incomplete ones."""
        for report in self._reports:
            if report.stage not in (_Stage.UNCONFIRMED, _Stage.UNRELATED):
                yield evolve(
                    report.event,
                    processes=tuple(report.processes.values()),
                    cgroup_stats=report.cgroup_stats,
                    node_pages=report.node_pages,
                    slab_caches=report.slab_caches,
                    tasks=tuple(report.tasks),
                )

    @property
    def _current(self) -> _Report:
        return self._reports[-1]

    def _start(self) -> _Report:
        self._reports.append(_Report(OOMEvent(outcome=KillOutcome.UNKNOWN)))
        return self._current

    def _open_report(self) -> _Report:
        """Return the OOM report that is being parsed. Start one if none is in progress."""
        has_victim = self._current.stage in (_Stage.VICTIM_CHOSEN, _Stage.FINISHED)
        return self._start() if has_victim else self._current

    def _advance(self, stage: _Stage, outcome: KillOutcome = KillOutcome.KILLED) -> _Report:
        """Record that parsing of the current OOM report has reached `stage`.

        Also set the event's outcome and timestamp if they are not yet known.
        """
        report = self._start() if self._current.stage is _Stage.UNRELATED else self._open_report()
        report.stage = stage
        if report.event.outcome is KillOutcome.UNKNOWN:
            report.record(
                outcome=outcome,
                node=self._line.node,
                when=self._line.when,
                position=self._position,
            )
        return report

    def _on_header(self, match: Match[str]) -> None:
        self._start()
        report = self._advance(_Stage.COLLECTING, KillOutcome.UNKNOWN)
        report.record(by_sysrq=" order=-1," in match[1])

    def _on_other_dump(self, _match: Match[str]) -> None:
        if self._current.stage is not _Stage.COLLECTING:
            self._start().stage = _Stage.UNRELATED

    def _on_charge_frame(self, _match: Match[str]) -> None:
        if self._current.stage is _Stage.COLLECTING:  # Not in the call trace of a hung task.
            self._current.record(by_limit=True)

    def _on_usage(self, match: Match[str]) -> None:
        usage, limit = map(_kilobytes, match.groups())
        self._open_report().record(usage_bytes=usage, limit_bytes=limit, by_limit=True)

    def _on_cgroup_swap(self, match: Match[str]) -> None:
        report = self._open_report()
        event, size = report.event, _kilobytes(match[2])
        if not match[1]:
            report.record(swap_bytes=size, is_cgroup_v2=True)
            return
        # cgroup v1 logs the sum of memory and swap, or 0 without swap accounting.
        if event.usage_bytes is not None and size >= event.usage_bytes:
            swap, limit = size - event.usage_bytes, _kilobytes(match[3] or "0")
            # Without swap, this is the memory limit. The two usages are not read at the same time.
            is_reached = abs(limit - size) <= limit // 100 < swap
            report.record(swap_bytes=swap, combined_limit_bytes=limit if is_reached else None)

    def _on_node_swap(self, match: Match[str]) -> None:
        report = self._open_report()
        size = _kilobytes(match[2])
        if match[1] == "Free":
            report.free_swap_bytes = size
        elif report.free_swap_bytes is not None and not report.event.by_limit:
            report.record(swap_bytes=max(size - report.free_swap_bytes, 0))

    def _on_kmem_usage(self, match: Match[str]) -> None:
        self._open_report().cgroup_stats["kernel"] = _kilobytes(match[1])

    def _on_stats_header(self, match: Match[str]) -> None:
        report = self._advance(_Stage.COLLECTING, KillOutcome.UNKNOWN)
        # Old kernels print one line per cgroup, starting with the one that reached its limit.
        cgroup = report.event.limited_cgroup or match[1]
        report.record(limited_cgroup=cgroup, by_limit=True)
        for name, size in _parse_v1_stats(match[2]).items():
            report.cgroup_stats[name] = report.cgroup_stats.get(name, 0) + size
        if first_stat := patterns.STAT.match(match[2].strip()):
            self._on_stat(first_stat)

    def _on_stat(self, match: Match[str]) -> None:
        report = self._current
        if report.stage is _Stage.COLLECTING and not report.task_columns:
            name = match[1].removeprefix("total_")
            report.cgroup_stats[_V2_STAT_NAMES.get(name, name)] = parse_int(match[2])

    def _on_node_counters(self, match: Match[str]) -> None:
        report = self._open_report()
        report.record(by_limit=bool(report.event.by_limit))
        for name, pages in patterns.COUNTER.findall(match.string):
            report.node_pages[name] = parse_int(pages)

    def _on_numa_node_anon(self, match: Match[str]) -> None:
        report = self._open_report()
        report.active_anon_bytes += _kilobytes(match[1])
        pages = report.node_pages.get("active_anon", 0)
        report.record(page_size=_infer_page_size(pages, report.active_anon_bytes))

    def _on_node_total(self, match: Match[str]) -> None:
        self._open_report().node_pages[match[2]] = parse_int(match[1])

    def _on_free_list(self, match: Match[str]) -> None:
        self._open_report().record(page_size=_kilobytes(match[1]))

    def _on_hugepages(self, match: Match[str]) -> None:
        report = self._open_report()
        size = _kilobytes(match[3])
        report.record(
            hugepages_bytes=report.event.hugepages_bytes + parse_int(match[1]) * size,
            free_hugepages_bytes=report.event.free_hugepages_bytes + parse_int(match[2]) * size,
        )

    def _on_slab_cache(self, match: Match[str]) -> None:
        # Before Linux 5.9, each cgroup has its own copy of a cache.
        caches = self._open_report().slab_caches
        caches[match[1]] = caches.get(match[1], 0) + _kilobytes(match[2])

    def _on_task_header(self, match: Match[str]) -> None:
        self._open_report().task_columns = match[1].split()

    def _on_task(self, match: Match[str]) -> None:
        # The columns between rss and oom_score_adj depend on the kernel version.
        report = self._current
        if not report.task_columns and (row := patterns.HEADLESS_TASK_ROW.match(match.string)):
            report = self._open_report()
            middle = _HEADLESS_COLUMNS[len(row[2].split())]
            report.task_columns = f"uid tgid total_vm rss {middle} oom_score_adj".split()
        columns = report.task_columns
        *cells, name = match[2].split(maxsplit=len(columns))
        if cells and len(cells) == len(columns) and all(map(patterns.INTEGER.fullmatch, cells)):
            values = dict(zip(columns, map(parse_int, cells)))
            task = Task(
                pid=parse_int(match[1]),
                name=name,
                virtual_pages=values["total_vm"],
                rss_pages=max(values["rss"], 0),
                oom_score_adj=parse_int(cells[-1]),
                anon_pages=values.get("rss_anon"),
                shmem_pages=values.get("rss_shmem"),
                swap_pages=max(values.get("swapents", 0), 0),
            )
            report.tasks.append(task)

    def _on_summary(self, match: Match[str]) -> None:
        report = self._advance(_Stage.VICTIM_CHOSEN)
        report.event = _apply_summary(report.event, match[1] or "NONE", match.string)
        if task := patterns.SUMMARY_TASK.search(match.string):
            victim = _parse_process(task)
            report.processes = {victim.pid: victim}

    def _on_legacy_summary(self, match: Match[str]) -> None:
        if self._current.event.cgroup:
            self._start()
        report = self._advance(_Stage.COLLECTING)
        cgroup, limited = match.groups()
        is_intact = is_below(cgroup, [limited])
        report.record(cgroup=cgroup, by_limit=True, limited_cgroup=limited if is_intact else None)

    def _on_legacy_choice(self, match: Match[str]) -> None:
        victim = _parse_process(match)
        report = self._current
        if report.stage is not _Stage.VICTIM_CHOSEN or victim.pid not in report.processes:
            report = self._advance(_Stage.VICTIM_CHOSEN)
        report.processes = {victim.pid: victim}
        report.record(by_limit=match["scope"] != "Out")

    def _on_killed(self, match: Match[str]) -> None:
        process = _parse_process(match, match["details"])
        if self._current.stage is not _Stage.FINISHED:
            self._run.clear()
        elif self._is_listed_again(process):
            self._regroup(process.pid)
            return
        elif self._killed.get(process.pid) == process:
            return  # The log repeats a line.
        report = self._run[process.pid] = self._add_process(process)
        if match["scope"] and report.event.by_limit is None:
            report.record(by_limit=match["scope"] != "Out")
        if report.event.page_size is None and len(report.processes) == 1:
            pages = next((row.virtual_pages for row in report.tasks if row.pid == process.pid), 0)
            total_vm = _parse_sizes(match["details"]).get("total-vm", 0)
            report.record(page_size=_infer_page_size(pages, total_vm))

    def _is_listed_again(self, process: KilledProcess) -> bool:
        report = self._run.get(process.pid)
        if report is None or self._killed[process.pid].name != process.name:
            return False
        elapsed = min_seconds_between(report.event.when, self._line.when)
        return 0 <= elapsed <= _MAX_GROUP_KILL_SECONDS

    def _regroup(self, pid: int) -> None:
        """Make one event of the kills since that of `pid`.

        Only a group kill lists its victim twice, which identifies one in a filtered log.
        """
        report = self._run[pid]
        if report.has_group_line:
            return
        if pid != next(iter(report.processes)):  # It was added to the previous group kill.
            members = list(report.processes)
            moved = {key: report.processes.pop(key) for key in members[members.index(pid) :]}
            by_limit = report.event.by_limit
            report = self._advance(_Stage.FINISHED)
            report.processes, report.event = moved, evolve(report.event, by_limit=by_limit)
        else:
            later = []
            while self._current is not report:
                later.append(self._reports.pop())
            for other in reversed(later):
                report.processes.update(other.processes)
        report.record(is_group=True)
        self._run = {pid: report}

    def _on_reaped(self, match: Match[str]) -> None:
        process = _parse_process(match)  # The line shows only what remains after reaping.
        if process.pid not in self._killed:
            self._run.clear()
            self._add_process(process)

    def _add_process(self, process: KilledProcess) -> _Report:
        self._killed[process.pid] = process
        report = self._current
        elapsed = min_seconds_between(report.event.when, self._line.when)
        if report.stage is _Stage.VICTIM_CHOSEN:
            report.processes.clear()  # Old kernels may kill a child of the chosen process.
            report.stage = _Stage.FINISHED
        elif not report.event.is_group or elapsed > _MAX_GROUP_KILL_SECONDS:
            report = self._advance(_Stage.FINISHED)
        report.processes.setdefault(process.pid, process)
        return report

    def _on_group(self, match: Match[str]) -> None:
        previous = report = self._current
        if previous.event.is_group or previous.event.outcome is not KillOutcome.KILLED:
            report = self._advance(_Stage.FINISHED)
        if previous.event.is_group and len(previous.processes) > 1:
            # This report was rate-limited, so its victim was added to the previous group.
            pid, victim = previous.processes.popitem()
            report.processes[pid] = victim
        report.stage, report.has_group_line = _Stage.FINISHED, True
        self._run = {pid: report for pid in report.processes if pid in self._killed}
        report.record(is_group=True, cgroup=report.event.cgroup or match[1])

    def _on_no_victim(self, _match: Match[str]) -> None:
        self._run.clear()
        self._advance(_Stage.FINISHED, KillOutcome.NO_VICTIM)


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
