"""Render the log lines and metrics of ``watch-oom``."""

from __future__ import annotations

import errno
import os
import sys
from collections.abc import Callable, Mapping
from contextlib import suppress

from attrs import frozen

from memqos.adapters.fs.files import host_io_error
from memqos.adapters.oom.recorder import rotated_path
from memqos.adapters.oom.watch_outputs import Counters
from memqos.base.duration import describe_duration
from memqos.base.wording import counted
from memqos.errors import HostIOError
from memqos.oom.action_log import ActionOutcome, ActionRecord
from memqos.oom.candidates import SkipReason
from memqos.oom.handler import CycleOutcome
from memqos.reporting.findings import Note
from memqos.reporting.report import Status
from memqos_cli.output.advice import note_text
from memqos_cli.output.oom.labels import cgroup_label, score_label
from memqos_cli.output.prometheus import counter, render
from memqos_cli.output.screen import status_line
from memqos_cli.output.terminal import error_lines, printable, write_nonblocking


_VERBS: Mapping[str, str] = {
    ActionOutcome.DRY_RUN: "would kill",
    ActionOutcome.INHIBITED: "enough memory is available; not killing",
}
_SKIP_REASONS = {
    SkipReason.OWN_CGROUP: "memqos runs in it",
    SkipReason.PROTECTED_UID: "--protect-uid names it",
    SkipReason.STATIC_POD: "it is a static pod",
    SkipReason.UNPOPULATED: "it has no processes",
    SkipReason.UNKNOWN_LIMIT: "its memory.max could not be read",
}


def watch_metrics(counters: Counters) -> str:
    """Return the counters in the Prometheus text format."""
    return render(
        (
            counter(
                "memqos_oom_cycles_total",
                "Cycles of the OOM handler, by outcome.",
                tuple(({"outcome": name}, n) for name, n in sorted(counters.cycles.items())),
            ),
            counter(
                "memqos_oom_actions_total",
                "Actions taken when the trigger fired, by outcome.",
                tuple(({"outcome": name}, n) for name, n in sorted(counters.actions.items())),
            ),
            counter(
                "memqos_oom_killed_processes_total",
                "Processes that were killed.",
                (({}, counters.processes),),
            ),
            counter(
                "memqos_oom_missed_ticks_total",
                "Samples that were skipped because a cycle took too long.",
                (({}, counters.missed_ticks),),
            ),
        )
    )


@frozen(kw_only=True)
class Console:
    """Standard output, which is written without blocking. A failed write raises `HostIOError`.

    Attributes:
        is_only_output: Whether there is no other output. If so, a closed pipe stops the watcher.
        pod_names: Returns pod names by UID, to show in place of cgroup paths. If None, the
            exact paths are printed, as needed for a log.
    """

    is_only_output: bool
    pod_names: Callable[[], Mapping[str, str]] | None = None

    def show_action(self, action: ActionRecord) -> None:
        """Print what the watcher did when the trigger fired, and which cgroups it passed over."""
        pod_names = self.pod_names() if self.pod_names else None
        text = f"{_format_action(action, pod_names)}\n"
        for path, reason in action.skipped:
            name = path if pod_names is None else cgroup_label(path, pod_names)
            text += f"  skipped {printable(name)}, because {_SKIP_REASONS[reason]}\n"
        self._print(text)

    def show_verdict(self, status: Status, counters: Counters, cycles: int, *, kill: bool) -> None:
        """Print the result of a run of `cycles` cycles."""
        fires = counters.cycles[CycleOutcome.FIRE]
        suffix = "" if kill else ", but this dry run killed nothing"
        texts = {
            Status.FAIL: f"fired in {fires} of {cycles} samples{suffix}.",
            Status.UNKNOWN: "could not be evaluated.",
            Status.OK: f"did not fire in {cycles} samples.",
        }
        self._print(status_line(status, f"The OOM trigger {texts[status]}"))

    def _print(self, text: str) -> None:
        try:
            write_nonblocking(sys.stdout, text)
        except BrokenPipeError:
            if self.is_only_output:
                raise
            raise HostIOError("standard output", os.strerror(errno.EPIPE)) from None
        except OSError as error:
            raise host_io_error("standard output", error) from error


def log_note(note: Note) -> None:
    """Write a note to standard error without blocking."""
    announce(note_text(note))


def announce(text: str) -> None:
    """Write a message to standard error without blocking."""
    with suppress(OSError):
        write_nonblocking(sys.stderr, error_lines(f"memqos: {text}"))


def announce_rotation(path: str, seconds: float) -> None:
    """Say that the recording was rotated, and how far back its two files now reach."""
    announce(
        f"rotated {path} to {rotated_path(path)}. The two files cover the last "
        f"{describe_duration(int(seconds))} of this run, and the next rotation will delete those "
        "samples. To keep more, raise --record-size"
    )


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
    if action.outcome not in (ActionOutcome.KILLED, ActionOutcome.PARTLY_KILLED):
        return f"trigger fired: could not kill {victim} [{action.outcome}]{error}"
    return f"trigger fired: {action.outcome} {victim}, {processes} gone{error}"
