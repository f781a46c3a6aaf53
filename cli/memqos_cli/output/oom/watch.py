"""Where ``memqos watch-oom`` reports what it does: lines, action log, recording, metrics."""

from __future__ import annotations

import errno
import os
import sys
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress

from attrs import define, field

from memqos._util import counted
from memqos.adapters.fs.files import host_io_error, write_atomically
from memqos.adapters.oom.recorder import ActionLog, Recorder
from memqos.adapters.oom.watcher import Observation
from memqos.errors import HostIOError, MemqosError
from memqos.oom import ActionOutcome, ActionRecord, Cycle, CycleOutcome, Sample
from memqos_cli.output.prometheus import counter, render
from memqos_cli.output.terminal import offer, printable


def _zeros(names: Iterable[str]) -> Counter[str]:
    return Counter(dict.fromkeys(names, 0))


@define
class Counters:
    """What has happened since the start.

    Every outcome is there from the start, with 0: to Prometheus' increase(), a series that begins
    with 1 has not increased.
    """

    _cycles: Counter[str] = field(factory=lambda: _zeros(CycleOutcome), init=False)
    _actions: Counter[str] = field(factory=lambda: _zeros(ActionOutcome), init=False)
    _processes: int = field(default=0, init=False)
    _late: int = field(default=0, init=False)

    def add(self, cycle: Cycle, action: ActionRecord | None) -> None:
        """Count a cycle and what was done."""
        self._cycles[cycle.outcome] += 1
        if action is not None:
            self._actions[action.outcome] += 1
            self._processes += len(action.processes)

    def late(self, ticks: int) -> None:
        """Count ticks that were missed."""
        self._late += ticks

    def render(self) -> str:
        """Write them as Prometheus text."""
        return render(
            (
                counter(
                    "memqos_oom_cycles_total",
                    "Cycles of the OOM handler, by outcome.",
                    tuple(({"outcome": name}, n) for name, n in sorted(self._cycles.items())),
                ),
                counter(
                    "memqos_oom_actions_total",
                    "Firings of the trigger, by what was done.",
                    tuple(({"outcome": name}, n) for name, n in sorted(self._actions.items())),
                ),
                counter(
                    "memqos_oom_killed_processes_total",
                    "Processes that were killed.",
                    (({}, self._processes),),
                ),
                counter(
                    "memqos_oom_missed_ticks_total",
                    "Ticks that were missed because a cycle was late.",
                    (({}, self._late),),
                ),
            )
        )


# Nobody looks more often.
_TEXTFILE_SECONDS = 5
# A node that is too slow for the interval is late all the time.
_LATE_SECONDS = 10
_NO_PRESSURE = "no cgroup that the trigger reads has a memory.pressure: stalls cannot be detected"
_VERBS: Mapping[str, str] = {
    ActionOutcome.DRY_RUN: "would kill",
    ActionOutcome.HELD_BACK: "held back from",
}


@define(kw_only=True)
class WatchOutputs:
    """Where a cycle is reported.

    Attributes:
        start_ns: monotonic time of the first tick; seconds count from here.
        is_sole: whether standard output is the only output: the watch ends when its reader does.
    """

    start_ns: int
    is_sole: bool
    actions: ActionLog | None = None
    textfile: str | None = None
    recorder: Recorder | None = None
    counters: Counters = field(factory=Counters)
    _next_textfile: float = 0
    _next_late: float = 0
    _problems: dict[str, str] = field(factory=dict)

    def report(self, seen: Observation) -> None:
        """Report a cycle on every output; a full disk must not end the watch."""
        self.counters.add(seen.cycle, seen.action)
        self.complain("cycle", _NO_PRESSURE if seen.cycle.is_blind else seen.cycle.error)
        seconds = self._seconds(seen.time_ns)
        if self.recorder is not None:
            acted, last_trigger = (
                None if time_ns is None else self._seconds(time_ns)
                for time_ns in (seen.acted_ns, seen.last_trigger_ns)
            )
            with self._writing("recording"):
                self.recorder.add(
                    Sample(
                        seconds=seconds,
                        tree=seen.tree,
                        proc=seen.proc,
                        acted=acted,
                        restarts=seen.restarts,
                        last_trigger=last_trigger,
                        time=seen.time,
                    )
                )
        if seen.action is not None or seconds >= self._next_textfile:
            self._next_textfile = seconds + _TEXTFILE_SECONDS
            self.write_textfile()

    def report_action(self, action: ActionRecord) -> None:
        """Report an action: in the action log, which is to last, then on standard output."""
        if self.actions is not None:
            with self._writing("actions"):
                self.actions.add(action)
        with self._writing("output"):
            try:
                offer(sys.stdout, f"{_line(action)}\n")
            except BrokenPipeError:
                if self.is_sole:
                    raise
                raise HostIOError("standard output", os.strerror(errno.EPIPE)) from None
            except OSError as error:
                raise host_io_error("standard output", error) from error

    def report_missed(self, missed: int, now_ns: int) -> None:
        """Count missed ticks, and report them every now and then."""
        self.counters.late(missed)
        seconds = self._seconds(now_ns)
        if seconds >= self._next_late:
            self._next_late = seconds + _LATE_SECONDS
            announce(
                f"a cycle took longer than the interval, and missed {counted(missed, 'tick')}"
            )

    def write_textfile(self) -> None:
        """Write the metrics, if that was asked for."""
        if self.textfile is not None:
            with self._writing("textfile"):
                # Nobody needs it after a crash, and a slow disk would hold up the watch.
                write_atomically(self.textfile, self.counters.render().encode(), sync=False)

    def complain(self, about: str, problem: str | None) -> None:
        """Report a problem once while it stays the same; None when there is none any more."""
        if problem is None:
            self._problems.pop(about, None)
        elif self._problems.get(about) != problem:
            self._problems[about] = problem
            announce(problem)

    @contextmanager
    def _writing(self, output: str) -> Iterator[None]:
        try:
            yield
        except MemqosError as error:
            self.complain(output, f"cannot write: {error}")
        else:
            self.complain(output, None)

    def _seconds(self, time_ns: int) -> float:
        return (time_ns - self.start_ns) / 1e9


def announce(text: str) -> None:
    """Write one line to standard error, without waiting for a reader."""
    with suppress(OSError):
        offer(sys.stderr, f"memqos: {printable(text)}\n")


def _line(action: ActionRecord) -> str:
    if action.path is None:
        return "trigger fired: no cgroup is eligible"
    who = f"{printable(action.path)} (score {action.score:g})"
    verb = _VERBS.get(action.outcome)
    if verb is not None:
        return f"trigger fired: {verb} {who}"
    gone = counted(len(action.processes), "process")
    error = "" if action.error is None else f": {printable(action.error)}"
    return f"trigger fired: {action.outcome} {who}, {gone} gone{error}"
