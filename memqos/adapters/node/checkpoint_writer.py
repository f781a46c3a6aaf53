"""Replacing kubelet's checkpoint: atomically, durably, or not at all.

Whatever happens between two system calls, the path holds the old file or the new one.
"""

from __future__ import annotations

import errno
import fcntl
import hashlib
import os
import re
import stat
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from typing import NamedTuple

from memqos.adapters.fs.host import Host
from memqos.adapters.node.kubelet_flags import find_root_dir
from memqos.adapters.node.processes import find_kubelet
from memqos.errors import MachineError, MemqosError


# What a mode does not hold: the SELinux context, access control lists, and what others have noted.
_SELINUX = "security.selinux"
_ACL = "system.posix_acl_access"
_NOTES = ("user.", "trusted.")
_ABSENT = (errno.ENODATA, errno.EOPNOTSUPP)

_LONGEST_NAME = 255
_DIGEST_LENGTH = 12

# Clearer words than the system's.
_SAID = {errno.EBUSY: "is a mount of its own; give the file that is mounted there"}

#: The number of backups that are kept in the checkpoint's directory.
MAX_BACKUPS = 10


class StateFileError(MachineError):
    """The file is not in a state in which it may be replaced; nothing was written."""


class KubeletRunningError(StateFileError):
    """kubelet is running, or may be, and would overwrite the file; nothing was written."""


class _Likeness(NamedTuple):
    """What the new file has in common with the old one."""

    status: os.stat_result
    attributes: dict[str, bytes | None]


def replace_checkpoint(
    path: str,
    *,
    expected: bytes,
    new: bytes,
    backup_dir: str | None,
    host: Host | None = None,
    force: bool = False,
) -> str | None:
    """Replace a checkpoint, unless a running kubelet could overwrite it.

    Preserves the owner, mode, access control list, SELinux context, and the ``user.*`` and
    ``trusted.*`` attributes. The backup is named after a hash of its content. The checkpoint's
    directory keeps the newest `MAX_BACKUPS`. Other directories are never pruned, because several
    nodes may share them.

    Args:
        path: The checkpoint.
        expected: Its content when it was read. The write is rejected if that has changed.
        new: The new content.
        backup_dir: The directory for the backup, or None for no backup.
        host: The node whose processes are checked; this machine by default.
        force: Whether to write even if kubelet is running or processes are hidden.

    Returns:
        The path of the backup.

    Raises:
        KubeletRunningError: kubelet is running, or that cannot be ruled out.
        StateFileError: The file is a symbolic link, has changed, or is locked by another run.
        MachineError: A system call failed. The file is unchanged unless stated otherwise.
    """
    if not force:
        _require_stopped_kubelet(host or Host(), path)
    directory, name = beside(path), os.path.basename(path)
    temporary = _temporary(name)
    backup = None
    if backup_dir is not None:
        backup = os.path.join(backup_dir, _backup_prefix(name) + _digest(expected))
    with _locked(directory, path) as folder:
        with _naming(path):
            _remove(temporary, folder)
            like = _check_unchanged(path, name, folder, expected)
        with ExitStack() as rollback:
            if backup is not None:
                if not os.path.lexists(backup):
                    rollback.callback(_discard_backup, backup, path, folder, expected)
                _back_up(path, folder, expected, like, backup)
            with _naming(path):
                _write(temporary, folder, new, like)
                try:
                    _check_unchanged(path, name, folder, expected)
                except BaseException:
                    _remove(temporary, folder)
                    raise
                _rename(temporary, name, folder)
            rollback.pop_all()
        with _naming(path, "was replaced, but it may not last through a power failure: "):
            os.fsync(folder)
        if backup is not None and _is_same_directory(beside(backup), directory):
            _prune_backups(path, keep=os.path.basename(backup))
    return backup


def list_backups(path: str) -> list[str]:
    """Return the backups in a checkpoint's directory, oldest first; none if it is unreadable."""
    prefix = _backup_prefix(os.path.basename(path))
    pattern = re.compile(f"{re.escape(prefix)}[0-9a-f]{{{_DIGEST_LENGTH}}}")
    directory = beside(path)
    try:
        names = filter(pattern.fullmatch, os.listdir(directory))
        backups = [os.path.join(directory, name) for name in names]
        return sorted(backups, key=lambda backup: os.lstat(backup).st_mtime_ns)
    except OSError:
        return []


def _require_stopped_kubelet(host: Host, path: str) -> None:
    directory = beside(path)
    # kubelet creates this directory next to its checkpoints. Copies do not have it.
    has_pods = os.path.lexists(os.path.join(directory, "pods"))
    if not has_pods and not _may_be_root_dir(host, directory):
        return
    kubelet = find_kubelet(host)
    if kubelet.candidates:
        raise KubeletRunningError(
            host.display(f"proc/{kubelet.candidates[0].pid}"),
            "a kubelet is running and would overwrite the file",
        )
    is_live = has_pods or _is_same_directory(host.root, "/") or host.is_link("proc/self")
    if is_live and not kubelet.is_complete:
        raise KubeletRunningError(
            host.display("proc"),
            "cannot see whether a kubelet is running, because processes are hidden",
        )


def _may_be_root_dir(host: Host, directory: str) -> bool:
    try:
        return _is_same_directory(directory, host.resolve(find_root_dir(host).lstrip("/")))
    except MemqosError:
        return True


def _is_same_directory(first: str, second: str) -> bool:
    try:
        return os.path.samefile(first, second)
    except OSError:
        return False


def _backup_prefix(name: str) -> str:
    infix = ".backup-"
    return _fit(name, len(infix) + _DIGEST_LENGTH) + infix


def _discard_backup(backup: str, path: str, folder: int, expected: bytes) -> None:
    """Remove the backup after a failed write, unless it is the only copy of the old content."""
    with suppress(OSError, StateFileError):
        _check_unchanged(path, os.path.basename(path), folder, expected)
        os.unlink(backup)


def _prune_backups(path: str, *, keep: str) -> None:
    # The clock can be wrong at boot, so the new backup is kept regardless of its timestamp.
    older = [backup for backup in list_backups(path) if os.path.basename(backup) != keep]
    for backup in older[: -(MAX_BACKUPS - 1)]:
        with suppress(OSError):  # the checkpoint is written, and the next run tries again
            os.unlink(backup)


def beside(path: str) -> str:
    """Return the directory of a file."""
    return os.path.dirname(path) or "."


def remove_leftovers(path: str, *, backup_dir: str | None) -> None:
    """Remove what an earlier run left that was killed while it wrote.

    Raises:
        MachineError: there is something left, and the system refused to remove it.
    """
    directory, name = beside(path), os.path.basename(path)
    places = [(directory, _temporary(name))]
    if backup_dir is not None:
        places.append((backup_dir, _temporary(name, _key(path))))
    left = [place for place in places if os.path.lexists(os.path.join(*place))]
    if not left:
        return
    with suppress(StateFileError), _locked(directory, path):  # another run needs it
        for folder_name, temporary in left:
            with _naming(os.path.join(folder_name, temporary)), _opened(folder_name) as folder:
                _remove(temporary, folder)


@contextmanager
def _naming(path: str, prefix: str = "") -> Iterator[None]:
    """Name the file in what the system says."""
    try:
        yield
    except OSError as error:
        text = _SAID.get(error.errno or 0) or error.strerror or str(error)
        raise MachineError(path, f"{prefix}{text}", error.errno) from error


def _temporary(name: str, key: str = "") -> str:
    ending = f"{key and '.'}{key}.memqos"
    return f".{_fit(name, 1 + len(ending))}{ending}"


def _key(path: str) -> str:
    """Tell checkpoints apart that share a directory of backups, which may be a network's."""
    place = f"{os.uname().nodename}\0{os.path.realpath(path)}"
    return _digest(os.fsencode(place))


def _digest(data: bytes) -> str:
    return hashlib.sha256(data).hexdigest()[:_DIGEST_LENGTH]


def _fit(name: str, more: int) -> str:
    """Shorten a name to which `more` bytes are added, if it is too long for a file system."""
    data = os.fsencode(name)
    if len(data) + more <= _LONGEST_NAME:
        return name
    digest = _digest(data)
    return f"{data[: _LONGEST_NAME - more - len(digest) - 1].decode(errors='ignore')}~{digest}"


def _back_up(path: str, folder: int, data: bytes, like: _Likeness, saved: str) -> None:
    name = os.path.basename(path)
    directory, backup = os.path.split(saved)
    with ExitStack() as stack:
        with _naming(directory):
            target = stack.enter_context(_opened(directory))
        with _naming(saved):
            # Next to the checkpoint the lock is ours; elsewhere others may be at work.
            own = os.path.samestat(os.fstat(folder), os.fstat(target))
            temporary = _temporary(name, "" if own else _key(path))
            _remove(temporary, target)
            _write(temporary, target, data, like)
            _rename(temporary, backup, target)
            os.fsync(target)


@contextmanager
def _opened(directory: str) -> Iterator[int]:
    descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        yield descriptor
    finally:
        with suppress(OSError):  # nothing was written through it
            os.close(descriptor)


@contextmanager
def _locked(directory: str, path: str) -> Iterator[int]:
    """Hold a lock on the directory itself: it leaves no file behind, and dies with us."""
    with ExitStack() as stack:
        with _naming(directory):
            descriptor = stack.enter_context(_opened(directory))
        try:
            with _naming(directory, "cannot be locked: "):
                fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except MachineError as error:
            if error.errno != errno.EWOULDBLOCK:
                raise
            raise StateFileError(path, "another memqos is re-baselining it") from None
        yield descriptor


def _check_unchanged(path: str, name: str, folder: int, expected: bytes) -> _Likeness:
    try:
        flags = os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK | os.O_CLOEXEC
        descriptor = os.open(name, flags, dir_fd=folder)
    except OSError as error:
        if error.errno == errno.ELOOP:
            raise StateFileError(path, "is a symbolic link; give the file itself") from None
        if error.errno == errno.ENOENT:
            raise StateFileError(path, "has been removed since it was read") from None
        raise
    try:
        status = os.fstat(descriptor)
        if not stat.S_ISREG(status.st_mode):
            raise StateFileError(path, "is not a regular file")
        found = bytearray()
        while chunk := os.read(descriptor, 1 << 20):
            found += chunk
            if len(found) > len(expected):
                break
        attributes = _attributes(descriptor)
    finally:
        with suppress(OSError):  # nothing was written through it
            os.close(descriptor)
    if found != expected:
        raise StateFileError(path, "has changed since it was read")
    return _Likeness(status, attributes)


def _attributes(descriptor: int) -> dict[str, bytes | None]:
    found: dict[str, bytes | None] = {}
    notes = [name for name in _names(descriptor) if name.startswith(_NOTES)]
    for name in (_SELINUX, _ACL, *notes):
        try:
            found[name] = os.getxattr(descriptor, name)
        except OSError as error:
            if error.errno not in _ABSENT:
                raise
            found[name] = None
    return found


def _names(descriptor: int) -> list[str]:
    try:
        return os.listxattr(descriptor)
    except OSError as error:
        if error.errno not in _ABSENT:
            raise
        return []


def _write(name: str, folder: int, data: bytes, like: _Likeness) -> None:
    """Write a new file durably, with all that the old one has in common with it."""
    flags = os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_NOFOLLOW | os.O_CLOEXEC
    descriptor = os.open(name, flags, 0o600, dir_fd=folder)
    try:
        try:
            rest = memoryview(data)
            while rest:
                rest = rest[os.write(descriptor, rest) :]
            _make_alike(descriptor, like)
            os.fsync(descriptor)
        finally:
            os.close(descriptor)
    except BaseException:
        _remove(name, folder)
        raise


def _make_alike(descriptor: int, like: _Likeness) -> None:
    made, wanted = os.fstat(descriptor), like.status
    if (wanted.st_uid, wanted.st_gid) != (made.st_uid, made.st_gid):
        os.fchown(descriptor, wanted.st_uid, wanted.st_gid)
    made_with = _attributes(descriptor)
    for name, value in like.attributes.items():
        if value == made_with.get(name):
            continue
        if value is not None:
            try:
                os.setxattr(descriptor, name, value)
            except OSError as error:
                # A backup on another file system may have to do without.
                if error.errno != errno.EOPNOTSUPP:
                    raise
        elif name == _ACL:  # inherited from the directory
            os.removexattr(descriptor, name)
    os.fchmod(descriptor, stat.S_IMODE(wanted.st_mode))


def _rename(old: str, new: str, folder: int) -> None:
    try:
        os.rename(old, new, src_dir_fd=folder, dst_dir_fd=folder)
    except BaseException:
        _remove(old, folder)
        raise


def _remove(name: str, folder: int) -> None:
    with suppress(FileNotFoundError):
        os.unlink(name, dir_fd=folder)
