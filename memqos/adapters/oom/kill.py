"""Kill all processes in a cgroup, and report which ones exited.

A new cgroup can reuse a victim's path, but not its inode number. The directory is therefore
opened once and checked by inode, and all later access goes through that descriptor.
"""

from __future__ import annotations

import ctypes
import errno
import os
import select
import threading
import time
from collections.abc import Collection, Iterable, Iterator
from contextlib import contextmanager, suppress
from glob import escape, glob
from pathlib import PurePosixPath

from attrs import frozen

from memqos.adapters.fs.files import host_io_error, read_file
from memqos.base._util import parse_int
from memqos.cgroup.paths import MOUNT
from memqos.errors import HostIOError
from memqos.oom.action_log import ActionOutcome
from memqos.oom.candidates import parse_cgroup_size


# Errors from a removed cgroup. A file that was already open returns ENODEV.
_GONE = (errno.ENOENT, errno.ENODEV)
# Names are read before the kill, so a fork bomb must not be able to delay it.
_MAX_NAMES = 100
_MAX_PROCS_BYTES = 64 * 1024 * 1024  # Linux has at most 4 million processes
# Cgroups can be nested beyond PATH_MAX (4,096 bytes). This leaves space for two more components.
_MAX_PATH_BYTES = 3_500
_WAIT_SECONDS = 5.0
# Linux system call numbers
_PIDFD_OPEN = 434
_PROCESS_MRELEASE = 448


class CgroupGoneError(HostIOError):
    """The selected cgroup was removed or replaced, or its memory limit changed."""


@frozen(kw_only=True)
class KillTarget:
    """The victim's open cgroup directory, and its path for messages."""

    path: str
    descriptor: int

    @property
    def directory(self) -> str:
        """A path to the open directory that stays valid if the cgroup's path is reused."""
        return f"/proc/self/fd/{self.descriptor}"

    def require_limit(self, limit: int | None) -> None:
        """Check that ``memory.max`` has not changed since the victim was selected.

        A pod can briefly appear unlimited: kubelet sets the limit after it creates the cgroup,
        and reads can fail under memory pressure.

        Raises:
            CgroupGoneError: The limit differs or cannot be read.
        """
        try:
            current_limit = read_file(f"{self.directory}/memory.max").decode("ascii", "replace")
        except HostIOError as error:
            raise CgroupGoneError(self.path, "its memory.max cannot be read") from error
        if parse_cgroup_size(current_limit) != limit:
            raise CgroupGoneError(self.path, "memory.max changed after the victim was selected")


@frozen(kw_only=True)
class KillReport:
    """The result of an attempt to kill a cgroup.

    Attributes:
        outcome: Whether the kill succeeded.
        processes: The PID and name of each process that exited. The name comes from
            ``/proc/PID/comm``, and falls back to the PID.
        surviving_pids: The processes that are still running.
        error: The reason for a failure, or None.
        is_signaled: Whether the kernel accepted the kill. Survivors may then exit later.
    """

    outcome: ActionOutcome
    processes: tuple[tuple[int, str], ...] = ()
    surviving_pids: tuple[int, ...] = ()
    error: str | None = None
    is_signaled: bool = False


@contextmanager
def open_target(
    mount: str, relative: str, protected: Collection[str], inode: int | None
) -> Iterator[KillTarget]:
    """Open the selected cgroup, and verify its identity.

    Args:
        mount: The cgroup2 mount point.
        relative: The cgroup's path, relative to the mount point.
        protected: The paths of parent cgroups, which must never be killed.
        inode: The directory's inode at selection time; None if it did not exist.

    Raises:
        CgroupGoneError: The cgroup was removed or replaced.
        HostIOError: The cgroup is protected or cannot be opened.
    """
    path = os.path.join(mount, relative)
    if any(part in ("", ".", "..") for part in relative.split("/")):
        raise HostIOError(path, "is not a cgroup below the mount point")
    if relative in protected:
        raise HostIOError(path, "is a parent cgroup, which is never killed")
    try:
        descriptor = os.open(path, os.O_RDONLY | os.O_DIRECTORY)
    except OSError as error:
        if error.errno in _GONE:
            raise CgroupGoneError(path, "was removed", error.errno) from error
        raise host_io_error(path, error) from error
    try:
        if os.fstat(descriptor).st_ino != inode:
            raise CgroupGoneError(path, "was replaced by a new cgroup")
        yield KillTarget(path=path, descriptor=descriptor)
    finally:
        os.close(descriptor)


def kill_cgroup(target: KillTarget) -> KillReport:
    """Kill a cgroup through ``cgroup.kill``, and wait up to 5 seconds for its processes to exit.

    Command lines are not read: they are in the victim's memory, so reading them can block.
    Processes that cannot be listed are killed too, but are missing from the report.
    """
    directory = target.directory
    try:
        with (
            # A plain open(path, "wb") would try to create a missing cgroup.kill. Without O_CREAT,
            # the error is ENOENT, which is reported below as a removed cgroup.
            open(os.open(f"{directory}/cgroup.kill", os.O_WRONLY), "wb", buffering=0) as kill,
            open(f"{directory}/cgroup.events", "rb", buffering=0) as events,
        ):
            names = {pid: _process_name(pid) for pid in _list_pids(directory)[:_MAX_NAMES]}
            # List again, because a PID may have been reused while the names were read.
            pids = _list_pids(directory)
            if _holds_self(directory, pids):
                return KillReport(
                    outcome=ActionOutcome.REFUSED, error="memqos runs in this cgroup"
                )
            if not pids and not _is_populated(events.fileno()):
                return KillReport(outcome=ActionOutcome.EMPTY, error="the cgroup is empty")
            kill.write(b"1")
            _start_release(pids)
            deadline = time.monotonic() + _WAIT_SECONDS
            is_empty = _wait_until_empty(events.fileno(), deadline)
    except OSError as error:
        if error.errno in _GONE:
            return KillReport(outcome=ActionOutcome.GONE, error="the cgroup was removed")
        return KillReport(outcome=ActionOutcome.FAILED, error=f"kill failed: {error.strerror}")
    exited = {pid: names.get(pid) or str(pid) for pid in pids if _wait_for_exit(pid, deadline)}
    processes = tuple(exited.items())
    if is_empty:
        return KillReport(outcome=ActionOutcome.KILLED, processes=processes, is_signaled=True)
    return KillReport(
        outcome=ActionOutcome.PARTLY_KILLED if exited else ActionOutcome.FAILED,
        processes=processes,
        surviving_pids=tuple(pid for pid in pids if pid not in exited),
        error="some processes are still running",
        is_signaled=True,
    )


def contains_self(mount: str, relative: str) -> bool:
    """Return whether this process runs in the cgroup or one of its descendants."""
    directory = os.path.join(mount, relative)
    try:
        return _holds_self(directory, _list_pids(directory))
    except OSError:
        return False  # `kill_cgroup` checks again


def find_kill_obstacle(mount: str) -> str | None:
    """Return the reason that cgroups under a mount cannot be killed, or None if they can."""
    files = glob(f"{escape(mount)}/*/cgroup.kill")
    if not files:
        return "cgroup.kill not found; Linux 5.14 or later is required"
    if not any(os.access(file, os.W_OK) for file in files):
        return f"{files[0]} is not writable; run as root, and do not mount cgroups read-only"
    return None


def _holds_self(directory: str, pids: Collection[int]) -> bool:
    """Return whether a cgroup is this process's cgroup or one of its ancestors.

    `pids` may be incomplete, so the cgroup is compared with the path in /proc/self/cgroup. That
    path omits ancestors outside our cgroup namespace, which only `pids` can reveal.

    Raises:
        OSError: This process's cgroup cannot be read.
    """
    status = os.stat(directory)
    with open("/proc/self/cgroup", "rb") as file:
        path = os.fsdecode(file.read()).partition("0::/")[2].removesuffix("\n")
    own = PurePosixPath(MOUNT, path)
    for ancestor in (own, *own.parents):
        with suppress(FileNotFoundError, PermissionError):  # not mounted, or in a private cgroup
            if os.path.samestat(os.stat(ancestor), status):
                return True
    return os.getpid() in pids


def _list_pids(directory: str) -> list[int]:
    """List the PIDs in a cgroup's subtree. A process outside our PID namespace appears as 0.

    Cgroups that cannot be read are skipped, so that their owner cannot prevent a kill by making
    them private or nesting them deeply. A threaded cgroup's processes are listed in an ancestor.
    """
    pids: list[int] = []
    pending = [directory]
    while pending:
        path = pending.pop()
        with suppress(OSError, RecursionError):
            if len(os.fsencode(path)) > _MAX_PATH_BYTES:
                # The path is close to PATH_MAX. Continue under the short name of a descriptor.
                descriptor = os.open(path, os.O_RDONLY | os.O_DIRECTORY)
                try:
                    pids += _list_pids(f"/proc/self/fd/{descriptor}")
                finally:
                    os.close(descriptor)
                continue
            pids += _read_pids(f"{path}/cgroup.procs")
            with os.scandir(path) as entries:
                pending += [entry.path for entry in entries if entry.is_dir(follow_symlinks=False)]
    return pids


def _read_pids(path: str) -> list[int]:
    try:
        words = read_file(path, limit=_MAX_PROCS_BYTES).split()
    except HostIOError:
        return []
    return [parse_int(word) for word in words if word.isdigit()]


def _process_name(pid: int) -> str:
    try:
        return read_file(f"/proc/{pid}/comm").decode("utf-8", "replace").rstrip("\n")
    except HostIOError:
        return ""


def _is_populated(events: int) -> bool:
    return b"populated 1" in os.pread(events, 4096, 0)


def _wait_until_empty(events: int, deadline: float) -> bool:
    """Wait for a cgroup to become empty; return False on timeout."""
    try:
        while _is_populated(events):
            if not _poll_until(events, select.POLLPRI, deadline):  # until the file changes
                return False
    except OSError as error:
        return error.errno in _GONE  # only an empty cgroup can be removed
    return True


def _open_pidfd(pid: int) -> int:
    """Call pidfd_open(2). Some builds of Python, such as conda's, lack ``os.pidfd_open``."""
    descriptor: int = ctypes.CDLL(None, use_errno=True).syscall(_PIDFD_OPEN, pid, 0)
    if descriptor < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return descriptor


def _wait_for_exit(pid: int, deadline: float) -> bool:
    """Wait for a process to exit; return False on timeout, or if its PID was reused."""
    try:
        descriptor = _open_pidfd(pid)
    except OSError as error:
        # EINVAL: it was reaped, but its pid still names a process group (Linux 6.12).
        return error.errno in (errno.ESRCH, errno.EINVAL)
    try:
        return _poll_until(descriptor, select.POLLIN, deadline)
    finally:
        os.close(descriptor)


def _poll_until(descriptor: int, event: int, deadline: float) -> bool:
    poll = select.poll()
    poll.register(descriptor, event)
    return bool(poll.poll(max(0, deadline - time.monotonic()) * 1000))


def _start_release(pids: Iterable[int]) -> None:
    """Free the memory of killed processes early, with process_mrelease(2).

    The call can block indefinitely on a lock that a killed process holds, so it runs in a
    background thread. If the previous thread is still running, do nothing.
    """
    name = "process_mrelease"
    if all(thread.name != name for thread in threading.enumerate()):
        with suppress(RuntimeError):  # no more threads can be started
            threading.Thread(target=_release, args=(pids,), name=name, daemon=True).start()


def _release(pids: Iterable[int]) -> None:
    libc = ctypes.CDLL(None)
    for pid in pids:
        with suppress(OSError):  # the process has exited
            descriptor = _open_pidfd(pid)
            # A reused PID is harmless: the call fails unless the process is dying.
            libc.syscall(_PROCESS_MRELEASE, descriptor, 0)
            os.close(descriptor)
