"""Replace kubelet's checkpoint atomically and durably.

If the process is killed at any point, the path holds either the old file or the new one.
"""

from __future__ import annotations

import errno
import fcntl
import os
import stat
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from typing import NamedTuple

from memqos.adapters.fs.host import Host
from memqos.adapters.node.checkpoint.backups import (
    backup_prefix,
    content_digest,
    list_backups,
    parent_directory,
    shorten_name,
)
from memqos.adapters.node.kubelet.service.processes import find_kubelet
from memqos.adapters.node.kubelet.service.root_dir import find_root_dir
from memqos.errors import HostIOError, MemqosError


# Extended attributes to preserve.
_SELINUX = "security.selinux"
_ACL = "system.posix_acl_access"
_CUSTOM_PREFIXES = ("user.", "trusted.")
_ABSENT = (errno.ENODATA, errno.EOPNOTSUPP)

# Replacements for strerror() messages that would be misleading here.
_ERROR_MESSAGES = {errno.EBUSY: "is a bind mount; pass the mount's source file"}

#: The number of backups that are kept in the checkpoint's directory.
MAX_BACKUPS = 10


class StateFileError(HostIOError):
    """The checkpoint cannot be replaced safely; nothing was written."""


class KubeletRunningError(StateFileError):
    """The checkpoint was not written, because kubelet may be running and would overwrite it."""


class _FileMetadata(NamedTuple):
    """The owner, mode and extended attributes that the new file inherits."""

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

    The new file keeps the owner, mode, access control list, SELinux context, and the ``user.*``
    and ``trusted.*`` attributes of the old file.

    The backup's name includes a hash of its content. In the checkpoint's directory, only the
    newest `MAX_BACKUPS` backups are kept. Old backups in other directories are never deleted,
    because several nodes may share those directories.

    Args:
        path: The checkpoint.
        expected: The checkpoint's content when it was read. The write is rejected if the file
            has changed since then.
        new: The new content.
        backup_dir: The directory for the backup, or None for no backup.
        host: The node whose processes are checked; this machine by default.
        force: Whether to skip the check that kubelet is stopped.

    Returns:
        The path of the backup.

    Raises:
        KubeletRunningError: kubelet is running, or memqos cannot verify that it is stopped.
        StateFileError: The file is a symbolic link, has changed, or its directory is locked.
        HostIOError: A system call failed. The file is unchanged unless the message says that it
            was replaced.
    """
    host = host or Host()
    if not force:
        _require_stopped_kubelet(host, path)
    directory, name = parent_directory(path), os.path.basename(path)
    temporary = _temporary_name(name)
    backup = None
    if backup_dir is not None:
        backup = os.path.join(backup_dir, backup_prefix(name) + content_digest(expected))
    with _locked(directory, path) as dir_fd:
        with _wrap_errors(path):
            _remove(temporary, dir_fd)
            metadata = _check_unchanged(path, name, dir_fd, expected)
        with ExitStack() as rollback:
            if backup is not None:
                # An earlier run may have made the same backup, which a failure must not remove.
                if not os.path.lexists(backup):
                    rollback.callback(_discard_backup, backup, path, dir_fd, expected)
                _back_up(path, dir_fd, expected, metadata, backup)
            with _wrap_errors(path):
                _write(temporary, dir_fd, new, metadata)
                try:
                    if not force:  # systemd may have restarted kubelet during the writes
                        _require_stopped_kubelet(host, path)
                    _check_unchanged(path, name, dir_fd, expected)
                except BaseException:
                    _remove(temporary, dir_fd)
                    raise
                _rename(temporary, name, dir_fd)
            rollback.pop_all()
        with _wrap_errors(path, "was replaced, but the change may not survive a power failure: "):
            os.fsync(dir_fd)
        if backup is not None and _is_same_directory(parent_directory(backup), directory):
            _prune_backups(path, keep=os.path.basename(backup))
    return backup


def _require_stopped_kubelet(host: Host, path: str) -> None:
    directory = parent_directory(path)
    # A running kubelet overwrites only the checkpoint in its --root-dir, so a copy elsewhere is
    # safe to write. kubelet creates "pods" next to its checkpoints, which identifies that place.
    has_pods = os.path.lexists(os.path.join(directory, "pods"))
    if not has_pods and not _may_be_root_dir(host, directory):
        return
    kubelet = find_kubelet(host)
    if kubelet.candidates:
        raise KubeletRunningError(
            host.display(f"proc/{kubelet.candidates[0].pid}"),
            "a kubelet is running and would overwrite the file",
        )
    # Hidden processes matter only on a running system: in kubelet's own directory, on this
    # machine, or under a root with a mounted /proc. No kubelet runs in a copy of a node.
    is_live = has_pods or _is_same_directory(host.root, "/") or host.is_link("proc/self")
    if is_live and not kubelet.is_complete:
        raise KubeletRunningError(
            host.display("proc"),
            "memqos cannot tell whether a kubelet is running, because the host's processes are "
            "hidden",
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


def _discard_backup(backup: str, path: str, dir_fd: int, expected: bytes) -> None:
    """Remove the backup after a failed write, unless it is the only copy of the old content."""
    with suppress(OSError, StateFileError):
        _check_unchanged(path, os.path.basename(path), dir_fd, expected)
        os.unlink(backup)


def _prune_backups(path: str, *, keep: str) -> None:
    # The clock can be wrong at boot, so the new backup is kept regardless of its timestamp.
    older = [backup for backup in list_backups(path) if os.path.basename(backup) != keep]
    for backup in older[: -(MAX_BACKUPS - 1)]:
        with suppress(OSError):  # the checkpoint is written, and the next run tries again
            os.unlink(backup)


def remove_leftovers(path: str, *, backup_dir: str | None) -> None:
    """Remove the temporary files of an earlier run that was killed.

    Raises:
        HostIOError: A temporary file exists and cannot be removed.
    """
    directory, name = parent_directory(path), os.path.basename(path)
    locations = [(directory, _temporary_name(name))]
    if backup_dir is not None:
        locations.append((backup_dir, _temporary_name(name, _key(path))))
    leftovers = [location for location in locations if os.path.lexists(os.path.join(*location))]
    if not leftovers:
        return
    with suppress(StateFileError), _locked(directory, path):  # another run may hold the lock
        for parent, temporary in leftovers:
            with _wrap_errors(os.path.join(parent, temporary)), _open_directory(parent) as dir_fd:
                _remove(temporary, dir_fd)


@contextmanager
def _wrap_errors(path: str, prefix: str = "") -> Iterator[None]:
    """Convert an OSError to a HostIOError that names `path`."""
    try:
        yield
    except OSError as error:
        text = _ERROR_MESSAGES.get(error.errno or 0) or error.strerror or str(error)
        raise HostIOError(path, f"{prefix}{text}", error.errno) from error


def _temporary_name(name: str, key: str = "") -> str:
    suffix = f"{key and '.'}{key}.memqos"
    return f".{shorten_name(name, 1 + len(suffix))}{suffix}"


def _key(path: str) -> str:
    """Return an ID that distinguishes this checkpoint's backups in a shared directory."""
    location = f"{os.uname().nodename}\0{os.path.realpath(path)}"
    return content_digest(os.fsencode(location))


def _back_up(path: str, dir_fd: int, data: bytes, metadata: _FileMetadata, backup: str) -> None:
    name = os.path.basename(path)
    directory, backup_name = os.path.split(backup)
    with ExitStack() as stack:
        with _wrap_errors(directory):
            backup_fd = stack.enter_context(_open_directory(directory))
        with _wrap_errors(backup):
            # The lock covers only the checkpoint's directory, so use a unique name elsewhere.
            is_locked = os.path.samestat(os.fstat(dir_fd), os.fstat(backup_fd))
            temporary = _temporary_name(name, "" if is_locked else _key(path))
            _remove(temporary, backup_fd)
            _write(temporary, backup_fd, data, metadata)
            _rename(temporary, backup_name, backup_fd)
            os.fsync(backup_fd)


@contextmanager
def _open_directory(directory: str) -> Iterator[int]:
    descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        yield descriptor
    finally:
        with suppress(OSError):  # no data was written to this descriptor
            os.close(descriptor)


@contextmanager
def _locked(directory: str, path: str) -> Iterator[int]:
    """Lock the checkpoint's directory. Unlike a lock file, this leaves nothing behind."""
    with ExitStack() as stack:
        with _wrap_errors(directory):
            descriptor = stack.enter_context(_open_directory(directory))
        try:
            with _wrap_errors(directory, "cannot be locked: "):
                fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except HostIOError as error:
            if error.errno != errno.EWOULDBLOCK:
                raise
            raise StateFileError(
                path,
                "another process has locked its directory; try again, or find it with lslocks",
            ) from None
        yield descriptor


def _check_unchanged(path: str, name: str, dir_fd: int, expected: bytes) -> _FileMetadata:
    try:
        flags = os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK | os.O_CLOEXEC
        descriptor = os.open(name, flags, dir_fd=dir_fd)
    except OSError as error:
        if error.errno == errno.ELOOP:
            raise StateFileError(
                path, "is a symbolic link; pass the file that it points to"
            ) from None
        if error.errno == errno.ENOENT:
            raise StateFileError(path, "has been removed since it was read") from None
        raise
    try:
        status = os.fstat(descriptor)
        if not stat.S_ISREG(status.st_mode):
            raise StateFileError(path, "is not a regular file")
        content = bytearray()
        while chunk := os.read(descriptor, 1 << 20):
            content += chunk
            if len(content) > len(expected):
                break
        attributes = _read_attributes(descriptor)
    finally:
        with suppress(OSError):  # no data was written to this descriptor
            os.close(descriptor)
    if content != expected:
        raise StateFileError(path, "has changed since it was read; run the command again")
    return _FileMetadata(status, attributes)


def _read_attributes(descriptor: int) -> dict[str, bytes | None]:
    attributes: dict[str, bytes | None] = {}
    custom_names = [
        name for name in _attribute_names(descriptor) if name.startswith(_CUSTOM_PREFIXES)
    ]
    for name in (_SELINUX, _ACL, *custom_names):
        try:
            attributes[name] = os.getxattr(descriptor, name)
        except OSError as error:
            if error.errno not in _ABSENT:
                raise
            attributes[name] = None
    return attributes


def _attribute_names(descriptor: int) -> list[str]:
    try:
        return os.listxattr(descriptor)
    except OSError as error:
        if error.errno not in _ABSENT:
            raise
        return []


def _write(name: str, dir_fd: int, data: bytes, metadata: _FileMetadata) -> None:
    """Create a file with the given content and metadata, and flush it to disk."""
    flags = os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_NOFOLLOW | os.O_CLOEXEC
    descriptor = os.open(name, flags, 0o600, dir_fd=dir_fd)
    try:
        try:
            remaining = memoryview(data)
            while remaining:
                remaining = remaining[os.write(descriptor, remaining) :]
            _copy_metadata(descriptor, metadata)
            os.fsync(descriptor)
        finally:
            os.close(descriptor)
    except BaseException:
        _remove(name, dir_fd)
        raise


def _copy_metadata(descriptor: int, metadata: _FileMetadata) -> None:
    current, original = os.fstat(descriptor), metadata.status
    if (original.st_uid, original.st_gid) != (current.st_uid, current.st_gid):
        os.fchown(descriptor, original.st_uid, original.st_gid)
    current_attributes = _read_attributes(descriptor)
    for name, value in metadata.attributes.items():
        if value == current_attributes.get(name):
            continue
        if value is not None:
            try:
                os.setxattr(descriptor, name, value)
            except OSError as error:
                # The backup directory may not support extended attributes.
                if error.errno != errno.EOPNOTSUPP:
                    raise
        elif name == _ACL:  # inherited from the directory
            os.removexattr(descriptor, name)
    os.fchmod(descriptor, stat.S_IMODE(original.st_mode))


def _rename(old: str, new: str, dir_fd: int) -> None:
    try:
        os.rename(old, new, src_dir_fd=dir_fd, dst_dir_fd=dir_fd)
    except BaseException:
        _remove(old, dir_fd)
        raise


def _remove(name: str, dir_fd: int) -> None:
    with suppress(FileNotFoundError):
        os.unlink(name, dir_fd=dir_fd)
