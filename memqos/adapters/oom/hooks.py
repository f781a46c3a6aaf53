"""Running the operator's own command beside a kill."""

from __future__ import annotations

import ctypes
import os
import shlex
import signal
import subprocess
import threading
from contextlib import suppress

from memqos._util import parse_int
from memqos.adapters.process import raise_oom_score


_END_SECONDS = 1
_PR_SET_CHILD_SUBREAPER = 36  # of linux/prctl.h
_LIBC = ctypes.CDLL(None)  # loaded before a fork
# A process that is killed starts no more, so that one round suffices but for those that race us.
_MOST_ROUNDS = 100


def run_hook(command: str, seconds: float, *, victim: str, outcome: str) -> str | None:
    """Run a command within a time limit; return what went wrong, None if nothing did.

    It runs in a thread, as its program may have to be read from a disk that does not answer.

    What it has started ends with it. What has a session of its own, as by setsid(1), may go on,
    unless the hook runs out of time.

    Args:
        command: split as a shell does, but run without one.
        seconds: the time limit.
        victim: path of the cgroup, in $MEMQOS_VICTIM.
        outcome: of the kill, in $MEMQOS_OUTCOME; empty before it.
    """
    found = [f"did not start within {seconds:g} s"]

    def run() -> None:
        found[:] = _run(command, seconds, victim, outcome)

    try:
        thread = threading.Thread(target=run, daemon=True)
        thread.start()
    except RuntimeError as error:
        return str(error)
    thread.join(seconds + 2 * _END_SECONDS)
    return found[0] if found else None


def _run(command: str, seconds: float, victim: str, outcome: str) -> list[str]:
    try:
        words = shlex.split(command)
        if not words:
            return ["names no program"]
        process = subprocess.Popen(  # noqa: S603  # the operator's own command
            words,
            env={**os.environ, "MEMQOS_VICTIM": victim, "MEMQOS_OUTCOME": outcome},
            stdin=subprocess.DEVNULL,
            start_new_session=True,
            preexec_fn=_prepare,  # noqa: PLW1509  # it takes no lock
        )
    except (OSError, subprocess.SubprocessError, ValueError) as error:
        return [str(error)]
    try:
        status = process.wait(seconds)
    except subprocess.TimeoutExpired:
        _kill_all_below(process.pid)
        _signal_group(process.pid, signal.SIGKILL)
        with suppress(subprocess.TimeoutExpired):  # one that waits for a disk does not end
            process.wait(_END_SECONDS)
        return [f"timed out after {seconds:g} s, and was killed"]
    _signal_group(process.pid, signal.SIGKILL)  # what it has left in the background
    if status < 0:
        return [f"ended by signal {-status}"]
    return [f"exit status {status}"] if status else []


def _prepare() -> None:
    """Make the hook the parent of whatever below it loses its own."""
    raise_oom_score()
    _LIBC.prctl(_PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)


def _signal_group(leader: int, number: signal.Signals) -> None:
    with suppress(OSError):  # it is empty, or another user's by now
        os.killpg(leader, number)


def _kill_all_below(hook: int) -> None:
    """Kill what a hook has started, in whatever session; it must live until then."""
    _signal_group(hook, signal.SIGSTOP)  # or it would go on with its next command
    killed: set[int] = set()
    for _ in range(_MOST_ROUNDS):
        found = _below(hook) - killed
        if not found:
            return
        for pid in found:
            with suppress(OSError):
                os.kill(pid, signal.SIGKILL)
        killed |= found


def _below(root: int) -> set[int]:
    """List the processes that descend from another."""
    parents = {}
    for name in filter(str.isdecimal, os.listdir("/proc")):
        with suppress(OSError), open(f"/proc/{name}/stat", "rb") as file:
            # "1 (name) state parent": a name may hold anything.
            parents[parse_int(name)] = parse_int(file.read().rpartition(b")")[2].split()[1])
    found = {root}
    while more := {pid for pid, parent in parents.items() if parent in found} - found:
        found |= more
    return found - {root}
