"""Guest script: kill cgroups while injecting a race at each system call.

Writes one JSON object per scenario to the file `answer`.
"""

import ctypes
import fcntl
import json
import os
import resource
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Mapping
from pathlib import Path
from types import FrameType
from typing import Any, Self
from unittest.mock import patch

from memqos.adapters.oom import kill
from memqos.errors import HostIOError
from tests.guest.scripts.node import (
    MIB,
    MOUNT,
    clear,
    commands,
    make,
    populated,
    run,
    wait_for,
    wait_for_usage,
    wait_until_empty,
)


# linux/fs.h and linux/sched.h
FIFREEZE, FITHAW = 0xC0045877, 0xC0045878
CLONE_NEWPID = 0x20000000
# Memory held by the process in uninterruptible sleep.
HELD_MIB = 96
HOLD = f"held = b'1' * ({HELD_MIB} << 20); open('/scratch/held', 'wb')"
VICTIM = "test/victim"
# The Python functions through which a kill makes system calls.
SYSTEM_CALLS = {
    "open",
    "fstat",
    "read",
    "scandir",
    "write",
    "pread",
    "poll",
    "close",
}


class Process:
    """A named child process that sleeps in a cgroup."""

    def __init__(self, name: str, path: str) -> None:
        self.name = name
        reader, writer = os.pipe()
        self.pid = os.fork()
        if not self.pid:
            Path("/proc/self/comm").write_text(name)
            os.write(writer, b"1")
            while True:
                signal.pause()
        os.read(reader, 1)
        os.close(reader)
        os.close(writer)
        (make(path) / "cgroup.procs").write_text(str(self.pid))

    def lives(self) -> bool:
        """Return whether the process is running."""
        return os.waitid(os.P_PID, self.pid, os.WEXITED | os.WNOHANG | os.WNOWAIT) is None

    def end(self) -> None:
        """Kill and reap the process."""
        os.kill(self.pid, signal.SIGKILL)
        os.waitpid(self.pid, 0)


# Takes both victims, and returns processes that it has started.
type Act = Callable[[Process, Process], list[Process]]


class RaceInjector:
    """Context manager that runs an action before the nth system call, counted from 0.

    Attributes:
        happened: Whether that system call was reached.
    """

    def __init__(self, step: int, act: Callable[[], None]) -> None:
        self._left, self._act = step, act
        self.happened = False

    def __enter__(self) -> Self:
        sys.setprofile(self._see)
        return self

    def __exit__(self, *_: object) -> None:
        sys.setprofile(None)

    def _see(self, frame: FrameType, event: str, function: Any) -> None:
        is_builtin = event == "c_call" and function.__name__ in SYSTEM_CALLS
        uses_ctypes = event == "call" and frame.f_code.co_name == "_open_pidfd"
        if not (is_builtin or uses_ctypes):
            return
        if self._left == 0:
            sys.setprofile(None)
            self.happened = True
            self._act()
        self._left -= 1


def read_inode(path: str) -> int:
    """Return the inode of a cgroup."""
    return (MOUNT / path).stat().st_ino


def kill_selected(path: str, inode: int, seconds: float = 60) -> dict[str, Any]:
    """Kill a cgroup as the watcher does.

    Args:
        path: The cgroup path, relative to the mount.
        inode: The inode of the selected cgroup.
        seconds: How long to wait for its processes to exit.
    """
    try:
        with (
            patch.object(kill, "_WAIT_SECONDS", seconds),
            kill.open_target(str(MOUNT), path, (), inode) as target,
        ):
            report = kill.kill_cgroup(target)
    except kill.CgroupGoneError as error:
        return {"outcome": "gone", "names": [], "left": 0, "error": str(error)}
    except HostIOError as error:
        return {"outcome": "refused", "names": [], "left": 0, "error": str(error)}
    return {
        "outcome": report.outcome,
        "names": sorted(name for _, name in report.processes),
        "left": len(report.surviving_pids),
        "error": report.error,
    }


def kill_with_races(act: Act, seconds: float = 60) -> list[dict[str, Any]]:
    """Kill a cgroup repeatedly, injecting `act` one system call later each time.

    The last kill is undisturbed. Each kill waits up to `seconds` for its victims to exit.
    """
    answer: list[dict[str, Any]] = []
    while not answer or answer[-1]["disturbed"]:
        answer.append(kill_with_race(act, len(answer), seconds))
    return answer


def kill_with_race(act: Act, step: int, seconds: float) -> dict[str, Any]:
    """Kill a two-process cgroup, injecting a race before one of the system calls."""
    processes = [Process("one", VICTIM), Process("two", VICTIM)]
    inode = read_inode(VICTIM)
    with RaceInjector(step, lambda: processes.extend(act(*processes))) as interference:
        report = kill_selected(VICTIM, inode, seconds)
    report["disturbed"] = interference.happened
    report["alive"] = sorted(process.name for process in processes if process.lives())
    for process in processes:
        process.end()
    clear("test")
    return report


def replaced() -> list[dict[str, Any]]:
    """Recreate the cgroup with a different process in it."""

    def act(first: Process, second: Process) -> list[Process]:
        for process in (first, second):
            os.kill(process.pid, signal.SIGKILL)
        wait_until_empty(VICTIM)
        (MOUNT / VICTIM).rmdir()
        return [Process("innocent", VICTIM)]

    return kill_with_races(act)


def reused() -> list[dict[str, Any]]:
    """Terminate one process and reuse its PID in a different cgroup."""

    def act(first: Process, _two: Process) -> list[Process]:
        first.end()
        while True:
            Path("/proc/sys/kernel/ns_last_pid").write_text(str(first.pid - 1))
            bystander = Process("innocent", "test/other")
            if bystander.pid == first.pid:
                # The object now refers to the new process.
                first.name = "innocent"
                return []
            bystander.end()

    return kill_with_races(act, 0.2)  # the wait for the other process times out


def moved() -> list[dict[str, Any]]:
    """Move one process to another cgroup."""

    def act(first: Process, _two: Process) -> list[Process]:
        if first.lives():
            (make("test/other") / "cgroup.procs").write_text(str(first.pid))
        return []

    return kill_with_races(act, 0.2)


def forking() -> dict[str, Any]:
    """Kill a cgroup whose process forks continuously."""
    run(VICTIM, "bash", "-c", "while :; do sleep 1000 & done")
    wait_for(lambda: len(commands(VICTIM)) > 20)
    answer = kill_selected(VICTIM, read_inode(VICTIM))
    answer["populated"] = populated(VICTIM)[VICTIM]
    clear("test")
    return answer


def many() -> dict[str, Any]:
    """Kill more processes than the file descriptor limit."""
    run(VICTIM, "bash", "-c", "for i in {1..150}; do sleep 1000 & done; wait")
    wait_for(lambda: commands(VICTIM).count("sleep 1000") == 150)
    limits = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (16, limits[1]))
    try:
        answer = kill_selected(VICTIM, read_inode(VICTIM))
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, limits)
    clear("test")
    return answer


def reaped() -> dict[str, Any]:
    """Kill and reap the leader of a process group that has members in other cgroups."""
    leader, member = Process("one", VICTIM), Process("innocent", "test/other")
    for process in (leader, member):
        os.setpgid(process.pid, leader.pid)
    becomes_empty = kill._wait_until_empty

    def reap(events: int, deadline: float) -> bool:
        is_empty = becomes_empty(events, deadline)
        os.waitpid(leader.pid, 0)
        return is_empty

    with patch.object(kill, "_wait_until_empty", reap):
        answer = kill_selected(VICTIM, read_inode(VICTIM))
    answer["alive"] = member.lives()
    member.end()
    clear("test")
    return answer


def unreached() -> dict[str, Any]:
    """Kill a cgroup when the write to cgroup.kill has no effect."""
    process = Process("one", VICTIM)
    over = str(MOUNT / VICTIM / "cgroup.kill")
    subprocess.run(["mount", "--bind", os.devnull, over], check=True)
    answer = kill_selected(VICTIM, read_inode(VICTIM), 0.2)
    subprocess.run(["umount", over], check=True)
    answer["alive"] = process.lives()
    process.end()
    clear("test")
    return answer


def unending() -> dict[str, Any]:
    """Kill a process in uninterruptible sleep on a frozen file system."""
    processes, usage = MOUNT / VICTIM / "cgroup.procs", MOUNT / VICTIM / "memory.current"
    scratch = os.open("/scratch", os.O_RDONLY)

    def waits() -> bool:
        """Return whether the process is in uninterruptible sleep."""
        pid = int(processes.read_text())
        return Path(f"/proc/{pid}/stat").read_text().split()[2] == "D"

    def is_free() -> bool:
        return int(usage.read_text()) < 16 * MIB

    def kill_one() -> dict[str, Any]:
        fcntl.ioctl(scratch, FIFREEZE, 0)
        run(VICTIM, "python3", "-c", HOLD)
        wait_for_usage(VICTIM, HELD_MIB)
        wait_for(waits)
        return kill_selected(VICTIM, read_inode(VICTIM), 5)

    def thaw() -> None:
        fcntl.ioctl(scratch, FITHAW, 0)
        wait_until_empty(VICTIM)

    answer = {"report": kill_one(), "released": wait_for(is_free)}
    thaw()
    with patch.object(kill, "_release"):
        kill_one()
    answer["released_otherwise"] = is_free()
    thaw()
    os.close(scratch)
    clear("test")
    return answer


def ourselves() -> dict[str, Any]:
    """Try to kill the cgroup that contains this process."""
    own = f"{VICTIM}/inner"
    (make(own) / "cgroup.procs").write_text(str(os.getpid()))
    answer = kill_selected(VICTIM, read_inode(VICTIM))
    answer["contains_self"] = {
        path: kill.contains_self(str(MOUNT), path)
        for path in ("test", VICTIM, own, "other", "test/vic")
    }
    with patch.object(kill, "_list_pids", return_value=[]):
        answer["unlisted"] = kill_selected(VICTIM, read_inode(VICTIM))["outcome"]
    (MOUNT / "cgroup.procs").write_text(str(os.getpid()))
    answer["holds_us_later"] = kill.contains_self(str(MOUNT), VICTIM)
    clear("test")
    return answer


def threaded() -> dict[str, Any]:
    """Kill a cgroup with a threaded child, which does not list its processes."""
    process = Process("one", VICTIM)
    inner = MOUNT / VICTIM / "inner"
    inner.mkdir()
    (inner / "cgroup.type").write_text("threaded")
    (inner / "cgroup.threads").write_text(str(process.pid))
    answer = kill_selected(VICTIM, read_inode(VICTIM))
    process.end()
    clear("test")
    return answer


def strangers() -> dict[str, Any]:
    """Kill processes outside of our PID namespace."""
    process = Process("one", VICTIM)
    if ctypes.CDLL(None).unshare(CLONE_NEWPID):
        raise SystemExit("no PID namespace")
    pid = os.fork()
    if not pid:
        Path("strangers").write_text(json.dumps(kill_selected(VICTIM, read_inode(VICTIM))))
        os._exit(0)
    os.waitpid(pid, 0)
    answer: dict[str, Any] = json.loads(Path("strangers").read_text())
    answer["alive"] = process.lives()
    process.end()
    return answer


def obstacles() -> dict[str, Any]:
    """Run the preflight checks for killing."""
    make("test")
    answer = {"none": kill.find_kill_obstacle(str(MOUNT))}
    Path("mount").mkdir()
    subprocess.run(["mount", "--bind", str(MOUNT), "mount"], check=True)
    subprocess.run(["mount", "-o", "remount,bind,ro", "mount"], check=True)
    answer["read-only"] = kill.find_kill_obstacle("mount")
    subprocess.run(["umount", "mount"], check=True)
    clear("test")
    return answer


SCENARIOS: Mapping[str, Callable[[], Any]] = {
    function.__name__: function
    for function in (
        replaced,
        reused,
        moved,
        forking,
        many,
        reaped,
        unreached,
        unending,
        ourselves,
        threaded,
        obstacles,
        strangers,  # last: later children would be in the new namespace
    )
}


def main() -> None:
    answer: dict[str, Any] = {}
    for name, scenario in SCENARIOS.items():
        start = time.monotonic()
        answer[name] = scenario()
        sys.stdout.write(f"{name}: {time.monotonic() - start:.1f} s\n")
        sys.stdout.flush()
    Path("answer").write_text(json.dumps(answer))


if __name__ == "__main__":
    main()
