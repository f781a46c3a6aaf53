"""The outputs of ``watch-oom``: log lines, the action log, the recording and metrics."""

from __future__ import annotations

import errno
import os
import sys
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress

from attrs import define, field

from memqos._util import counted
from memqos.adapters.fs.files import host_io_error, write_atomically
from memqos.adapters.oom.recorder import ActionLog, Recorder
from memqos.adapters.oom.watcher import Observation
from memqos.errors import HostIOError, MemqosError
from memqos.findings import Status
from memqos.oom.action_log import ActionOutcome, ActionRecord
from memqos.oom.handler import Cycle, CycleOutcome, trigger_status
from memqos.oom.recording import Sample
from memqos_cli.exit_codes import BY_STATUS
from memqos_cli.output.oom.labels import cgroup_label, score_label
from memqos_cli.output.prometheus import counter, render
from memqos_cli.output.screen import status_line
from memqos_cli.output.terminal import error_lines, printable, write_nonblocking


def _zeros(names: Iterable[str]) -> Counter[str]:
    return Counter(dict.fromkeys(names, 0))


@define
class Counters:
    """Counts of cycles and actions since the watcher started.

    The counter for every outcome is initialized to 0. Otherwise, Prometheus' increase() would
    miss the first occurrence of that outcome.
    """

    cycles: Counter[str] = field(factory=lambda: _zeros(CycleOutcome), init=False)
    _actions: Counter[str] = field(factory=lambda: _zeros(ActionOutcome), init=False)
    _processes: int = field(default=0, init=False)
    _missed_ticks: int = field(default=0, init=False)

    def add(self, cycle: Cycle, action: ActionRecord | None) -> None:
        """Update the counters with the outcome of one watcher cycle and of any action it took."""
        self.cycles[cycle.outcome] += 1
        if action is not None:
            self._actions[action.outcome] += 1
            self._processes += len(action.processes)

    def add_missed_ticks(self, ticks: int) -> None:
        """Add to the count of samples that were skipped because a cycle took too long."""
        self._missed_ticks += ticks

    def render(self) -> str:
        """Return the counters in the Prometheus text format."""
        return render(
            (
                counter(
                    "memqos_oom_cycles_total",
                    "Cycles of the OOM handler, by outcome.",
                    tuple(({"outcome": name}, n) for name, n in sorted(self.cycles.items())),
                ),
                counter(
                    "memqos_oom_actions_total",
                    "Actions taken when the trigger fired, by outcome.",
                    tuple(({"outcome": name}, n) for name, n in sorted(self._actions.items())),
                ),
                counter(
                    "memqos_oom_killed_processes_total",
                    "Processes that were killed.",
                    (({}, self._processes),),
                ),
                counter(
                    "memqos_oom_missed_ticks_total",
                    "Samples that were skipped because a cycle took too long.",
                    (({}, self._missed_ticks),),
                ),
            )
        )


# The minimum time between textfile updates, unless there is an action to report.
_TEXTFILE_SECONDS = 5
# A slow node misses ticks continuously, so the warning is rate-limited.
_LATE_WARNING_SECONDS = 10
_NO_PRESSURE = (
    "memory.pressure is missing, so stalls cannot be detected; enable PSI (psi=1), "
    "and check that the trigger's cgroups exist"
)
_VERBS: Mapping[str, str] = {
    ActionOutcome.DRY_RUN: "would kill",
    ActionOutcome.INHIBITED: "enough memory is available; not killing",
}


@define(kw_only=True)
class WatchOutputs:
    """The enabled outputs of the watcher, which receive the result of each cycle.

    Attributes:
        start_ns: The monotonic time of the first tick. Recorded times are relative to it.
        stdout_only: Whether standard output is the only output. If so, a closed pipe stops the
            watcher.
        pod_names: Returns pod names by UID, to show in place of cgroup paths. If None, the
            exact paths are printed, as needed for a log.
    """

    start_ns: int
    stdout_only: bool
    actions: ActionLog | None = None
    textfile: str | None = None
    recorder: Recorder | None = None
    pod_names: Callable[[], Mapping[str, str]] | None = None
    counters: Counters = field(factory=Counters)
    _next_textfile: float = 0
    _next_late_warning: float = 0
    _is_psi_missing: bool = False
    _problems: dict[str, str] = field(factory=dict)

    def report(self, observation: Observation) -> None:
        """Add a cycle to the metrics and to the recording.

        A failed write, for example to a full disk, is logged and does not stop the watcher.
        """
        self.counters.add(observation.cycle, observation.action)
        self._is_psi_missing = observation.cycle.is_psi_missing
        self.warn_once(
            "cycle", _NO_PRESSURE if observation.cycle.is_psi_missing else observation.cycle.error
        )
        seconds = self._seconds(observation.time_ns)
        if self.recorder is not None:
            acted, last_trigger = (
                None if time_ns is None else self._seconds(time_ns)
                for time_ns in (observation.acted_ns, observation.last_trigger_ns)
            )
            with self._warn_on_write_error("recording"):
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
        """Save an action to the action log, then print it."""
        if self.actions is not None:
            with self._warn_on_write_error("actions"):
                self.actions.add(action)
        pod_names = self.pod_names() if self.pod_names else None
        self._print(f"{_format_action(action, pod_names)}\n")

    def report_verdict(self, cycles: int, *, kill: bool) -> int:
        """Print the verdict for a run of `cycles` cycles, and return the exit code."""
        outcomes = self.counters.cycles
        status = trigger_status(outcomes, cycles, is_psi_missing=self._is_psi_missing)
        suffix = "" if kill else " Dry run: nothing was killed."
        texts = {
            Status.FAIL: f"fired in {outcomes[CycleOutcome.FIRE]} of {cycles} cycles.{suffix}",
            Status.UNKNOWN: "could not be evaluated.",
            Status.OK: f"did not fire in {cycles} cycles.",
        }
        self._print(status_line(status, f"the OOM trigger {texts[status]}"))
        return BY_STATUS[status]

    def _print(self, text: str) -> None:
        with self._warn_on_write_error("output"):
            try:
                write_nonblocking(sys.stdout, text)
            except BrokenPipeError:
                if self.stdout_only:
                    raise
                raise HostIOError("standard output", os.strerror(errno.EPIPE)) from None
            except OSError as error:
                raise host_io_error("standard output", error) from error

    def report_missed(self, missed: int, now_ns: int) -> None:
        """Count the samples that a slow cycle skipped, and log a rate-limited warning."""
        self.counters.add_missed_ticks(missed)
        seconds = self._seconds(now_ns)
        if seconds >= self._next_late_warning:
            self._next_late_warning = seconds + _LATE_WARNING_SECONDS
            announce(
                "a cycle took longer than the sample interval and missed "
                f"{counted(missed, 'tick')}"
            )

    def write_textfile(self) -> None:
        """Write the metrics to the textfile, if one is configured."""
        if self.textfile is not None:
            with self._warn_on_write_error("textfile"):
                # Skip fsync: metrics need not survive a crash, and a slow disk would delay kills.
                write_atomically(self.textfile, self.counters.render().encode(), sync=False)

    def warn_once(self, topic: str, problem: str | None) -> None:
        """Log `problem`, unless it is the same as the last problem logged for `topic`.

        Pass None when the problem is resolved, so that it is logged again if it recurs.
        """
        if problem is None:
            self._problems.pop(topic, None)
        elif self._problems.get(topic) != problem:
            self._problems[topic] = problem
            announce(problem)

    @contextmanager
    def _warn_on_write_error(self, output: str) -> Iterator[None]:
        try:
            yield
        except MemqosError as error:
            self.warn_once(output, f"cannot write: {error}")
        else:
            self.warn_once(output, None)

    def _seconds(self, time_ns: int) -> float:
        return (time_ns - self.start_ns) / 1e9


def announce(text: str) -> None:
    """Write a message to standard error without blocking."""
    with suppress(OSError):
        write_nonblocking(sys.stderr, error_lines(f"memqos: {text}"))


def _format_action(action: ActionRecord, pod_names: Mapping[str, str] | None) -> str:
    if action.path is None:
        return "trigger fired: no cgroup is eligible"
    victim = f"{printable(action.path)} (score {action.score:g})"
    if pod_names is not None:
        name = printable(cgroup_label(action.path, pod_names))
        victim = f"{name} (score {score_label(action.score)})"
    verb = _VERBS.get(action.outcome)
    if verb is not None:
        return f"trigger fired: {verb} {victim}"
    processes = counted(len(action.processes), "process")
    error = "" if action.error is None else f": {printable(action.error)}"
    return f"trigger fired: {action.outcome} {victim}, {processes} gone{error}"
