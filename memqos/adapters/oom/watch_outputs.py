"""The outputs of the OOM watcher: log lines, the action log, the recording and metrics."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager

from attrs import define, field

from memqos.adapters.fs.own_files import write_atomically
from memqos.adapters.oom.recorder import ActionLog, Recorder
from memqos.adapters.oom.watcher import Observation
from memqos.base.wording import counted
from memqos.errors import MemqosError
from memqos.oom.action_log import ActionOutcome, ActionRecord
from memqos.oom.handler import Cycle, CycleOutcome
from memqos.oom.samples import Sample
from memqos.reporting.findings import Note


# The minimum time between textfile updates, unless there is an action to report.
_TEXTFILE_SECONDS = 5
# A slow node misses ticks continuously, so the warning is rate-limited.
_LATE_WARNING_SECONDS = 10
_NO_PRESSURE = (
    "memory.pressure is missing, so stalls cannot be detected; enable PSI (psi=1), "
    "and check that the trigger's cgroups exist"
)


def _zeros(names: Iterable[str]) -> Counter[str]:
    return Counter(dict.fromkeys(names, 0))


@define
class Counters:
    """Counts of cycles and actions since the watcher started.

    The counter for every outcome is initialized to 0. Otherwise, Prometheus' increase() would
    miss the first occurrence of that outcome.
    """

    cycles: Counter[str] = field(factory=lambda: _zeros(CycleOutcome), init=False)
    actions: Counter[str] = field(factory=lambda: _zeros(ActionOutcome), init=False)
    processes: int = field(default=0, init=False)
    missed_ticks: int = field(default=0, init=False)

    def add(self, cycle: Cycle, action: ActionRecord | None) -> None:
        """Update the counters with the outcome of one watcher cycle and of any action it took."""
        # A missing pressure counts as 0, so the trigger could never fire.
        is_blind = cycle.is_psi_missing and cycle.outcome is CycleOutcome.NO_FIRE
        self.cycles[CycleOutcome.COLLECT_ERROR if is_blind else cycle.outcome] += 1
        if action is not None:
            self.actions[action.outcome] += 1
            self.processes += len(action.processes)


@define(kw_only=True)
class WatchOutputs:
    """The enabled outputs of the watcher, which receive the result of each cycle.

    The callbacks must not block, because that would delay a kill.

    Attributes:
        start_ns: The monotonic time of the first tick. Recorded times are relative to it.
        log: Receives problems and changes of state.
        show_action: Receives each action. If it raises `MemqosError`, the error is logged.
        format_metrics: Returns the content of `textfile`.
    """

    start_ns: int
    log: Callable[[Note], None]
    show_action: Callable[[ActionRecord], None]
    format_metrics: Callable[[Counters], str]
    actions: ActionLog | None = None
    textfile: str | None = None
    recorder: Recorder | None = None
    counters: Counters = field(factory=Counters)
    _next_textfile: float = 0
    _next_late_warning: float = 0
    _problems: dict[str, str] = field(factory=dict)

    def report(self, observation: Observation) -> None:
        """Add a cycle to the metrics and to the recording.

        A failed write, for example to a full disk, is logged and does not stop the watcher.
        """
        self.counters.add(observation.cycle, observation.action)
        self.warn_once(
            "cycle", _NO_PRESSURE if observation.cycle.is_psi_missing else observation.cycle.error
        )
        seconds = self._seconds(observation.time_ns)
        if self.recorder is not None:
            acted, last_trigger = (
                None if time_ns is None else self._seconds(time_ns)
                for time_ns in (observation.acted_ns, observation.last_trigger_ns)
            )
            with self.warn_on_write_error("recording"):
                self.recorder.add(
                    Sample(
                        seconds=seconds,
                        tree=observation.tree,
                        proc=observation.proc,
                        acted=acted,
                        restarts=observation.restarts,
                        last_trigger=last_trigger,
                        time=observation.time,
                    )
                )
        if observation.action is not None or seconds >= self._next_textfile:
            self._next_textfile = seconds + _TEXTFILE_SECONDS
            self.write_textfile()

    def report_action(self, action: ActionRecord) -> None:
        """Save an action to the action log, then show it."""
        if self.actions is not None:
            with self.warn_on_write_error("actions"):
                self.actions.add(action)
        with self.warn_on_write_error("output"):
            self.show_action(action)

    def report_missed(self, missed: int, now_ns: int) -> None:
        """Count the samples that a slow cycle skipped, and log a rate-limited warning."""
        self.counters.missed_ticks += missed
        seconds = self._seconds(now_ns)
        if seconds >= self._next_late_warning:
            self._next_late_warning = seconds + _LATE_WARNING_SECONDS
            samples = counted(missed, "sample")
            self.log(Note(f"a cycle took longer than the sample interval and missed {samples}"))

    def write_textfile(self) -> None:
        """Write the metrics to the textfile, if one is configured."""
        if self.textfile is not None:
            with self.warn_on_write_error("textfile"):
                metrics = self.format_metrics(self.counters)
                # Skip fsync: metrics need not survive a crash, and a slow disk would delay kills.
                write_atomically(self.textfile, metrics.encode(), sync=False)

    def warn_once(self, topic: str, problem: str | None) -> None:
        """Log `problem`, unless it is the same as the last problem logged for `topic`.

        Pass None when the problem is resolved, so that it is logged again if it recurs.
        """
        if problem is None:
            self._problems.pop(topic, None)
        elif self._problems.get(topic) != problem:
            self._problems[topic] = problem
            self.log(Note(problem))

    @contextmanager
    def warn_on_write_error(self, output: str) -> Iterator[None]:
        """Log an error that the block raises while it writes to `output`, and go on."""
        try:
            yield
        except MemqosError as error:
            self.warn_once(output, f"cannot write: {error}")
        else:
            self.warn_once(output, None)

    def _seconds(self, time_ns: int) -> float:
        return (time_ns - self.start_ns) / 1e9
