"""Run the operator's commands before and after a kill."""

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


_EXIT_WAIT_SECONDS = 1
_PR_SET_CHILD_SUBREAPER = 36  # from linux/prctl.h
_LIBC = ctypes.CDLL(None)  # loaded before a fork
# Later rounds catch the processes that were forked during the previous one.
_MAX_KILL_ROUNDS = 100


def run_hook(command: str, seconds: float, *, victim: str, outcome: str) -> str | None:
    """Run a command with a timeout; return an error message, or None on success.

    The command is started from a thread, because loading it from a stalled disk can block.
    Its process group is killed when it exits. On timeout, all its descendants are killed,
    including those in other sessions.

    Args:
        command: The command line. It is split with shell quoting rules, but runs without a shell.
        seconds: The timeout.
        victim: The cgroup's path, passed as $MEMQOS_VICTIM.
        outcome: The result of the kill, passed as $MEMQOS_OUTCOME; empty before the kill.
    """
    problem: str | None = f"did not start within {seconds:g} s"

    def run() -> None:
        nonlocal problem
        problem = _run(command, seconds, victim, outcome)

    try:
        thread = threading.Thread(target=run, daemon=True)
        thread.start()
    except RuntimeError as error:
        return str(error)
    thread.join(seconds + 2 * _EXIT_WAIT_SECONDS)
    return problem


def _run(command: str, seconds: float, victim: str, outcome: str) -> str | None:
    try:
        argv = shlex.split(command)
        if not argv:
            return "the command is empty"
        process = subprocess.Popen(  # noqa: S603  # the operator's own command
            argv,
            env={**os.environ, "MEMQOS_VICTIM": victim, "MEMQOS_OUTCOME": outcome},
            stdin=subprocess.DEVNULL,
            start_new_session=True,
            preexec_fn=_prepare_child,  # noqa: PLW1509  # it takes no lock
        )
    except (OSError, subprocess.SubprocessError, ValueError) as error:
        return str(error)
    try:
        status = process.wait(seconds)
    except subprocess.TimeoutExpired:
        _kill_descendants(process.pid)
        _signal_group(process.pid, signal.SIGKILL)
        with suppress(subprocess.TimeoutExpired):  # it may be in uninterruptible sleep
            process.wait(_EXIT_WAIT_SECONDS)
        return f"timed out after {seconds:g} s, and was killed"
    _signal_group(process.pid, signal.SIGKILL)  # its background jobs
    if status < 0:
        return f"terminated by signal {-status}"
    return f"exit status {status}" if status else None


def _prepare_child() -> None:
    """Prepare the hook's process before exec.

    Reset a negative oom_score_adj to 0. Make the process a subreaper, so that it adopts its
    orphaned descendants.
    """
    raise_oom_score()
    _LIBC.prctl(_PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)


def _signal_group(leader: int, number: signal.Signals) -> None:
    with suppress(OSError):  # the group is empty, or its ID was reused
        os.killpg(leader, number)


def _kill_descendants(hook: int) -> None:
    """Kill a hook's descendants. Call this before killing the hook, which is their parent."""
    _signal_group(hook, signal.SIGSTOP)  # keep it from starting its next command
    killed: set[int] = set()
    for _ in range(_MAX_KILL_ROUNDS):
        remaining = _descendants(hook) - killed
        if not remaining:
            return
        for pid in remaining:
            with suppress(OSError):
                os.kill(pid, signal.SIGKILL)
        killed |= remaining


def _descendants(root: int) -> set[int]:
    """Return the PIDs of all descendants of a process."""
    parents = {}
    for name in filter(str.isdecimal, os.listdir("/proc")):
        with suppress(OSError), open(f"/proc/{name}/stat", "rb") as file:
            # The format is "pid (name) state ppid", and the name can contain parentheses.
            parents[parse_int(name)] = parse_int(file.read().rpartition(b")")[2].split()[1])
    pids = {root}
    while children := {pid for pid, parent in parents.items() if parent in pids} - pids:
        pids |= children
    return pids - {root}
