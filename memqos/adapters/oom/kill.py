"""Killing one cgroup, whole, and reporting what ended.

The cgroup's directory is opened once, and its inode is compared with that of the cgroup that was
chosen: until the next boot, the kernel gives no other cgroup the same number. From then on
everything goes through this descriptor, which never leads to a cgroup that takes over the path.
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

from attrs import frozen

from memqos._util import parse_int
from memqos.adapters.fs.files import host_io_error, read_file
from memqos.errors import HostIOError
from memqos.oom.action_log import ActionOutcome
from memqos.oom.candidates import parse_cgroup_size


# What a cgroup that was removed answers: ENODEV if the file was open before.
_GONE = (errno.ENOENT, errno.ENODEV)
# Names are read before the kill, which must not wait for those of a fork bomb.
_MOST_NAMES = 100
_LARGEST_PIDS = 64 * 1024 * 1024  # Linux has at most 4 million processes
# Linux takes paths of 4,096 bytes, and whoever may make cgroups can make deeper ones; a name and
# that of a file must still fit.
_LONG_PATH = 3_500
_WAIT_SECONDS = 5.0
_PROCESS_MRELEASE = 448


class CgroupGoneError(HostIOError):
    """The cgroup that was chosen is no more what it was: removed, or with another limit."""


@frozen(kw_only=True)
class KillTarget:
    """The open directory of the cgroup that was chosen, and its path for messages."""

    path: str
    descriptor: int

    @property
    def folder(self) -> str:
        """The open directory, whatever its path is now."""
        return f"/proc/self/fd/{self.descriptor}"

    def require_limit(self, limit: int | None) -> None:
        """Make sure that its ``memory.max`` is what it was when it was chosen.

        Kubelet sets it only after it has made the cgroup, and on a node without memory a file may
        be unreadable for a moment: either makes a pod look as if it had no limit.

        Raises:
            CgroupGoneError: it has another limit, or none can be read.
        """
        try:
            now = read_file(f"{self.folder}/memory.max").decode("ascii", "replace")
        except HostIOError as error:
            raise CgroupGoneError(self.path, "its memory.max cannot be read") from error
        if parse_cgroup_size(now) != limit:
            raise CgroupGoneError(self.path, "has another memory.max than when it was chosen")


@frozen(kw_only=True)
class KillReport:
    """What was really done.

    Attributes:
        outcome: one from ``killed`` on.
        processes: (pid, name) of those that were in the cgroup and have ended. The name is that of
            ``/proc/PID/comm``, up to 15 bytes, or the pid where it is not known.
        left: pids of those that have not ended.
        error: what went wrong, None if nothing did.
    """

    outcome: ActionOutcome
    processes: tuple[tuple[int, str], ...] = ()
    left: tuple[int, ...] = ()
    error: str | None = None


@contextmanager
def open_target(
    mount: str, relative: str, protected: Collection[str], inode: int | None
) -> Iterator[KillTarget]:
    """Open the cgroup that was chosen, and no other.

    Args:
        mount: the cgroup2 mount.
        relative: the cgroup's path below it.
        protected: paths of cgroups that are only parents of victims.
        inode: of the cgroup's directory when it was chosen, None if it was not there.

    Raises:
        CgroupGoneError: it was removed, even if another one has its path.
        HostIOError: it must never be killed, or cannot be opened.
    """
    path = os.path.join(mount, relative)
    if any(part in ("", ".", "..") for part in relative.split("/")):
        raise HostIOError(path, "is not a cgroup below the mount")
    if relative in protected:
        raise HostIOError(path, "is a parent of victims, not a victim")
    try:
        descriptor = os.open(path, os.O_RDONLY | os.O_DIRECTORY)
    except OSError as error:
        if error.errno in _GONE:
            raise CgroupGoneError(path, "was removed", error.errno) from error
        raise host_io_error(path, error) from error
    try:
        if os.fstat(descriptor).st_ino != inode:
            raise CgroupGoneError(path, "was removed, and another cgroup has its path")
        yield KillTarget(path=path, descriptor=descriptor)
    finally:
        os.close(descriptor)


def kill_cgroup(target: KillTarget) -> KillReport:
    """Kill every process of a cgroup, and wait up to 5 seconds until they have ended.

    The kill is one write to ``cgroup.kill``. Before it, only pids and names are read: a command
    line is in the victim's memory, so that reading it can wait for a lock or for the disk.
    """
    folder = target.folder
    try:
        with (
            open(os.open(f"{folder}/cgroup.kill", os.O_WRONLY), "wb", buffering=0) as kill,
            open(f"{folder}/cgroup.events", "rb", buffering=0) as events,
        ):
            names = {pid: _name(pid) for pid in _pids(folder)[:_MOST_NAMES]}
            # Again: before its name was read, a pid may have passed to a process elsewhere.
            pids = _pids(folder)
            if os.getpid() in pids:
                return KillReport(outcome=ActionOutcome.REFUSED, error="memqos itself runs in it")
            if not pids:
                return KillReport(outcome=ActionOutcome.EMPTY, error="it has no processes")
            kill.write(b"1")
            _start_release(pids)
            deadline = time.monotonic() + _WAIT_SECONDS
            is_empty = _becomes_empty(events.fileno(), deadline)
    except OSError as error:
        if error.errno in _GONE:
            return KillReport(outcome=ActionOutcome.GONE, error="it was removed")
        return KillReport(outcome=ActionOutcome.FAILED, error=f"cannot kill it: {error.strerror}")
    ended = {pid: names.get(pid) or str(pid) for pid in pids if _has_ended(pid, deadline)}
    processes = tuple(ended.items())
    if is_empty:
        return KillReport(outcome=ActionOutcome.KILLED, processes=processes)
    return KillReport(
        outcome=ActionOutcome.PARTLY_KILLED if ended else ActionOutcome.FAILED,
        processes=processes,
        left=tuple(pid for pid in pids if pid not in ended),
        error="it still has processes",
    )


def contains_self(mount: str, relative: str) -> bool:
    """Report whether this process runs in a cgroup or below it."""
    try:
        return os.getpid() in _pids(os.path.join(mount, relative))
    except OSError:
        return False  # `kill_cgroup` looks again


def find_kill_obstacle(mount: str) -> str | None:
    """Return why memqos cannot kill below a cgroup2 mount, None if it can. Nothing is written."""
    files = glob(f"{escape(mount)}/*/cgroup.kill")
    if not files:
        return f"{mount}: no cgroup has a file cgroup.kill, which Linux has from 5.14 on"
    if not any(os.access(file, os.W_OK) for file in files):
        return f"{files[0]}: cannot be written; {mount} may be mounted read-only"
    return None


def _pids(folder: str) -> list[int]:
    """List the processes of a cgroup and all below it; 0 is one outside of our PID namespace.

    Raises:
        OSError: they cannot be listed.
    """
    found: list[int] = []
    folders = [folder]
    while folders:
        path = folders.pop()
        try:
            if len(os.fsencode(path)) > _LONG_PATH:
                descriptor = os.open(path, os.O_RDONLY | os.O_DIRECTORY)
                try:
                    found += _pids(f"/proc/self/fd/{descriptor}")
                finally:
                    os.close(descriptor)
                continue
            found += _read_pids(f"{path}/cgroup.procs")
            with os.scandir(path) as entries:
                folders += [entry.path for entry in entries if entry.is_dir(follow_symlinks=False)]
        except OSError as error:
            # The processes of a threaded cgroup (EOPNOTSUPP) are listed further up.
            if error.errno not in (*_GONE, errno.EOPNOTSUPP):
                raise
    return found


def _read_pids(path: str) -> list[int]:
    try:
        words = read_file(path, limit=_LARGEST_PIDS).split()
    except HostIOError as error:
        number = error.errno or errno.EINVAL  # it is not that of a kernel
        raise OSError(number, os.strerror(number)) from None
    return [parse_int(word) for word in words if word.isdigit()]


def _name(pid: int) -> str:
    try:
        return read_file(f"/proc/{pid}/comm").decode("utf-8", "replace").rstrip("\n")
    except HostIOError:
        return ""


def _becomes_empty(events: int, deadline: float) -> bool:
    """Wait until a cgroup has no processes; False if it has some at the deadline."""
    try:
        while b"populated 1" in os.pread(events, 4096, 0):
            if not _polls(events, select.POLLPRI, deadline):  # until the file changes
                return False
    except OSError as error:
        return error.errno in _GONE  # only an empty cgroup can be removed
    return True


def _has_ended(pid: int, deadline: float) -> bool:
    """Wait until a process has ended; False also if its pid has passed to another one."""
    try:
        descriptor = os.pidfd_open(pid)
    except OSError as error:
        # EINVAL: it was reaped, but its pid still names a process group (Linux 6.12).
        return error.errno in (errno.ESRCH, errno.EINVAL)
    try:
        return _polls(descriptor, select.POLLIN, deadline)
    finally:
        os.close(descriptor)


def _polls(descriptor: int, event: int, deadline: float) -> bool:
    poll = select.poll()
    poll.register(descriptor, event)
    return bool(poll.poll(max(0, deadline - time.monotonic()) * 1000))


def _start_release(pids: Iterable[int]) -> None:
    """Have the kernel free the memory of dying processes, even of those that cannot end.

    The call waits for a lock of theirs, maybe forever: hence a thread, and never a second one.
    """
    name = "process_mrelease"
    if all(thread.name != name for thread in threading.enumerate()):
        with suppress(RuntimeError):  # no more threads can be started
            threading.Thread(target=_release, args=(pids,), name=name, daemon=True).start()


def _release(pids: Iterable[int]) -> None:
    libc = ctypes.CDLL(None)
    for pid in pids:
        with suppress(OSError):  # it has ended
            descriptor = os.pidfd_open(pid)
            # The kernel refuses it unless the process is dying: a pid may have been reused.
            libc.syscall(_PROCESS_MRELEASE, descriptor, 0)
            os.close(descriptor)
