"""Decide where one of the kernel's OOM reports ends and the next begins.

Nothing marks the end of a report, and any of its lines can be missing. That is hardest for a
*group kill*, in which memory.oom.group makes the kernel kill a whole cgroup::

    Killed process 7 (app)                   the victim
    Tasks in /a are going to be killed ...   the *group line*
    Killed process 6 (sh)
    Killed process 7 (app)                   the victim again, as a member of the cgroup

A "Killed process" line can thus start a report or continue one. It is assigned by the lines so
far, and moved if a later group line or a repeated victim shows that this was wrong.
"""

from __future__ import annotations

from collections.abc import Iterator
from enum import Enum, auto
from typing import Any

from attrs import define, evolve, field

from memqos.triage.postmortem.events import KilledProcess, KillOutcome, OOMEvent, Task
from memqos.triage.postmortem.parsing.log_lines import LogLine
from memqos.triage.postmortem.parsing.log_times import min_seconds_between


_MAX_GROUP_KILL_SECONDS = 5


class ReportStage(Enum):
    """How much of a report has been read. A report can skip stages."""

    UNCONFIRMED = auto()  # Statistics without a header, which may belong to another kind of dump.
    UNRELATED = auto()  # Such a dump, as after a failed allocation. It never becomes an event.
    COLLECTING = auto()  # This is an OOM report, and its statistics follow.
    VICTIM_CHOSEN = auto()  # The kernel has named a victim, but not yet logged the kill.
    FINISHED = auto()  # Only the other members of a group kill can follow.


@define
class PartialReport:
    """An OOM report that is still being parsed. Its collections are added to the event last."""

    event: OOMEvent
    stage: ReportStage = ReportStage.UNCONFIRMED
    processes: dict[int, KilledProcess] = field(factory=dict)  # by PID, with the victim first
    cgroup_stats: dict[str, int] = field(factory=dict)
    node_pages: dict[str, int] = field(factory=dict)
    slab_caches: dict[str, int] = field(factory=dict)
    tasks: list[Task] = field(factory=list)
    # These are only needed to interpret later lines.
    task_columns: list[str] = field(factory=list)
    free_swap_bytes: int | None = None
    active_anon_bytes: int = 0
    has_group_line: bool = False

    def record(self, **facts: Any) -> None:
        """Set attributes of the event."""
        self.event = evolve(self.event, **facts)


class ReportSequence:
    """The OOM reports of one node, of which the last is still being parsed.

    Attributes:
        line: The line that is being parsed. The caller sets it before it calls any method.
        position: The position of that line in the log.
    """

    def __init__(self) -> None:
        self.line = LogLine("")
        self.position = 0
        self._reports: list[PartialReport] = []
        self._killed: dict[int, KilledProcess] = {}  # The latest kill of each PID in the log.
        # The report of each PID in the current run of consecutive "Killed process" lines.
        self._run_of_kills: dict[int, PartialReport] = {}
        self.start()

    def events(self) -> Iterator[OOMEvent]:
        """Yield one event per report, including incomplete ones."""
        for report in self._reports:
            if report.stage not in (ReportStage.UNCONFIRMED, ReportStage.UNRELATED):
                yield evolve(
                    report.event,
                    processes=tuple(report.processes.values()),
                    cgroup_stats=report.cgroup_stats,
                    node_pages=report.node_pages,
                    slab_caches=report.slab_caches,
                    tasks=tuple(report.tasks),
                )

    @property
    def current(self) -> PartialReport:
        """The latest report, even if it is finished."""
        return self._reports[-1]

    def start(self) -> PartialReport:
        """Begin a new report."""
        self._reports.append(PartialReport(OOMEvent(outcome=KillOutcome.UNKNOWN)))
        return self.current

    def open_report(self) -> PartialReport:
        """Return the report for a line of statistics. After a victim, that is a new report."""
        has_victim = self.current.stage in (ReportStage.VICTIM_CHOSEN, ReportStage.FINISHED)
        return self.start() if has_victim else self.current

    def advance(
        self, stage: ReportStage, outcome: KillOutcome = KillOutcome.KILLED
    ) -> PartialReport:
        """Move the open report to `stage`, or a new one if none is open, and return it.

        The event gets the time of the first line that shows its outcome.
        """
        report = (
            self.start() if self.current.stage is ReportStage.UNRELATED else self.open_report()
        )
        report.stage = stage
        if report.event.outcome is KillOutcome.UNKNOWN:
            report.record(
                outcome=outcome, node=self.line.node, when=self.line.when, position=self.position
            )
        return report

    def add_killed(self, process: KilledProcess) -> PartialReport | None:
        """Assign a "Killed process" line to its report. Return None if the kill is not new."""
        if self.current.stage is not ReportStage.FINISHED:
            self._run_of_kills.clear()  # Another report has begun since the last kill.
        elif self._is_listed_again(process):
            self._infer_group_kill(process.pid)
            return None
        elif self._killed.get(process.pid) == process:
            return None  # The log repeats a line.
        report = self._add_process(process)
        self._run_of_kills[process.pid] = report
        return report

    def add_reaped(self, process: KilledProcess) -> None:
        """Count a line of the OOM reaper as a kill, if the log lacks the kill's own line."""
        if process.pid not in self._killed:
            self._run_of_kills.clear()
            self._add_process(process)

    def add_group_line(self, cgroup: str) -> None:
        """Make the latest kill the start of a group kill."""
        previous = self.current
        if previous.event.is_group:
            # The kernel rate-limited the start of this report, so its victim, if logged, was
            # taken for the last member of the previous group.
            report = self.advance(ReportStage.FINISHED)
            if len(previous.processes) > 1:
                pid, victim = previous.processes.popitem()
                report.processes[pid] = victim
        elif previous.event.outcome is KillOutcome.KILLED:
            report = previous
            report.stage = ReportStage.FINISHED
        else:  # The log lacks the victim's line.
            report = self.advance(ReportStage.FINISHED)
        report.has_group_line = True
        report.record(is_group=True, cgroup=report.event.cgroup or cgroup)
        self._run_of_kills = {pid: report for pid in report.processes if pid in self._killed}

    def finish_without_victim(self) -> None:
        """End a report in which the kernel found nothing to kill."""
        self._run_of_kills.clear()
        self.advance(ReportStage.FINISHED, KillOutcome.NO_VICTIM)

    def _add_process(self, process: KilledProcess) -> PartialReport:
        self._killed[process.pid] = process
        report = self.current
        continues_group = (
            report.event.is_group and self._seconds_since(report) <= _MAX_GROUP_KILL_SECONDS
        )
        if report.stage is ReportStage.VICTIM_CHOSEN:
            report.processes.clear()  # Old kernels may kill a child of the chosen process.
            report.stage = ReportStage.FINISHED
        elif not continues_group:
            report = self.advance(ReportStage.FINISHED)
        report.processes.setdefault(process.pid, process)
        return report

    def _is_listed_again(self, process: KilledProcess) -> bool:
        """Return whether this process was just killed, rather than another with the same PID."""
        report = self._run_of_kills.get(process.pid)
        if report is None or self._killed[process.pid].name != process.name:
            return False
        return 0 <= self._seconds_since(report) <= _MAX_GROUP_KILL_SECONDS

    def _infer_group_kill(self, victim_pid: int) -> None:
        """Make one report of all kills since the first line about a victim that is listed again.

        Only a group kill lists its victim twice, which identifies one without its group line.
        """
        report = self._run_of_kills[victim_pid]
        if report.has_group_line:
            return
        if victim_pid == next(iter(report.processes)):
            # The other members were taken for separate kills.
            self._merge_later_reports(report)
        else:
            # The victim and those after it were taken for members of the previous group.
            report = self._split_report(report, victim_pid)
        report.record(is_group=True)
        self._run_of_kills = {victim_pid: report}

    def _merge_later_reports(self, report: PartialReport) -> None:
        later = []
        while self.current is not report:
            later.append(self._reports.pop())
        for other in reversed(later):
            report.processes.update(other.processes)

    def _split_report(self, old: PartialReport, first_pid: int) -> PartialReport:
        """Move the processes from `first_pid` onward to a new report, and return that."""
        pids = list(old.processes)
        new = self.advance(ReportStage.FINISHED)
        new.processes = {pid: old.processes.pop(pid) for pid in pids[pids.index(first_pid) :]}
        new.record(by_limit=old.event.by_limit)
        return new

    def _seconds_since(self, report: PartialReport) -> float:
        return min_seconds_between(report.event.when, self.line.when)
