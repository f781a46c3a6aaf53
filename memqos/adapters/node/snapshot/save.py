"""Write a snapshot to a directory or a tar archive.

memqos usually runs as root here, so other users of the node must be unable to redirect the files
or read them. An interrupted run must not leave anything that passes for a complete snapshot.
"""

from __future__ import annotations

import fcntl
import io
import os
import stat
import tarfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import chain
from shutil import rmtree
from tempfile import mkdtemp
from typing import BinaryIO

from memqos.adapters.fs.archive import ArchiveLimits, TooLargeError
from memqos.adapters.fs.files import host_io_error
from memqos.adapters.fs.own_files import atomic_writer
from memqos.adapters.fs.roots import compression_of
from memqos.adapters.node.snapshot.contents import Snapshot
from memqos.errors import HostIOError


#: Starts the name of the temporary directory in which a snapshot is assembled.
_STAGING_PREFIX = ".memqos-"


def save_snapshot(snapshot: Snapshot, target: str) -> None:
    """Write a snapshot as a tar archive or a new directory, depending on the target's suffix.

    Only the owner can read the snapshot, because it has the names of the node and its pods.

    Raises:
        HostIOError: The write failed, the archive would be too large, or the directory is not
            empty.
    """
    compression = compression_of(target)
    if compression is not None:
        with atomic_writer(target, mode=0o600) as file:
            write_archive(snapshot, file, target, compression=compression)
        return
    try:
        os.makedirs(target, mode=0o700, exist_ok=True)
        with _lock_directory(target) as (location, has_lock):
            _require_empty(target, location, has_lock=has_lock)
            _save_directory(snapshot, location)
    except OSError as error:
        raise host_io_error(target, error) from error


@contextmanager
def _lock_directory(target: str) -> Iterator[tuple[str, bool]]:
    """Lock a directory that only this user can write to.

    Yields a path to the directory, and whether the lock was acquired. The path stays valid even if
    the directory is renamed. Some network file systems do not support locks.
    """
    flags = os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW | os.O_CLOEXEC
    descriptor = os.open(target.rstrip("/") or "/", flags)
    try:
        status = os.fstat(descriptor)
        if status.st_uid != os.geteuid() or status.st_mode & (stat.S_IWGRP | stat.S_IWOTH):
            raise HostIOError(
                target, "other users can write to the directory; pass a new directory"
            )
        has_lock = True
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            raise HostIOError(target, "another process has locked this directory") from None
        except OSError:
            has_lock = False
        yield f"/proc/self/fd/{descriptor}", has_lock
    finally:
        os.close(descriptor)


def _require_empty(target: str, location: str, *, has_lock: bool) -> None:
    """Remove the leftovers of interrupted runs, and refuse a directory with anything else."""
    names = os.listdir(location)
    # Without the lock, a staging directory may belong to a run that is still writing.
    are_leftovers = has_lock and all(name.startswith(_STAGING_PREFIX) for name in names)
    if names and not are_leftovers:
        raise HostIOError(target, "the directory is not empty; pass a new directory")
    for name in names:
        rmtree(os.path.join(location, name))


def _save_directory(snapshot: Snapshot, target: str) -> None:
    """Write a snapshot to a temporary directory, then move its contents into `target`.

    This keeps a partly written snapshot from being mistaken for a complete one.
    """
    stage = mkdtemp(prefix=_STAGING_PREFIX, dir=target)
    created = [stage]
    try:
        for path in sorted(snapshot.directories):
            os.makedirs(os.path.join(stage, path), exist_ok=True)
        for path, data in sorted(snapshot.files.items()):
            location = os.path.join(stage, path)
            os.makedirs(os.path.dirname(location), exist_ok=True)
            with open(location, "xb", opener=_open_private) as file:
                file.write(data)
        # var/ sorts last, so an interrupted run leaves no checkpoint to validate.
        for name in sorted(os.listdir(stage)):
            destination = os.path.join(target, name)
            created.append(destination)
            os.rename(os.path.join(stage, name), destination)
        os.rmdir(stage)
    except BaseException:
        for location in created:
            rmtree(location, ignore_errors=True)
        raise


def _open_private(path: str, flags: int) -> int:
    return os.open(path, flags | os.O_CLOEXEC, 0o600)


def write_archive(
    snapshot: Snapshot, file: BinaryIO, target: str, *, compression: str = ""
) -> None:
    """Write a snapshot as a tar archive.

    Args:
        snapshot: The files to write.
        file: The output stream.
        target: The name of the output, for error messages.
        compression: A tarfile compression mode, such as ``gz``; empty for none.

    Raises:
        HostIOError: The archive would be too large for memqos to read.
    """
    now = int(time.time())  # a fractional mtime needs an extended header per file
    limits = ArchiveLimits()
    try:
        with tarfile.open(fileobj=file, mode=f"w:{compression}") as tar:  # type: ignore[call-overload]  # the stubs need a literal mode
            directories = ((path, None) for path in sorted(_all_directories(snapshot)))
            for path, data in chain(directories, sorted(snapshot.files.items())):
                limits.add_entry(path, data or b"")
                entry = _tar_entry(path, data, now)
                tar.format = _tar_format(entry)
                tar.addfile(entry, io.BytesIO(data or b""))
                tar.members.clear()  # tarfile caches every member
                limits.check_offset(tar.offset)
    except TooLargeError:
        raise HostIOError(
            target, "the snapshot is too large for an archive; save a directory instead"
        ) from None


def _tar_entry(path: str, data: bytes | None, mtime: int) -> tarfile.TarInfo:
    """Return the header of a private file, or of a private directory if `data` is None."""
    entry = tarfile.TarInfo(path)
    entry.mtime = mtime
    if data is None:
        entry.type, entry.mode = tarfile.DIRTYPE, 0o700
    else:
        entry.size, entry.mode = len(data), 0o600
    return entry


def _tar_format(entry: tarfile.TarInfo) -> int:
    """Choose the tar format for a member. USTAR is preferred for its smaller headers."""
    try:
        entry.tobuf(tarfile.USTAR_FORMAT, "ascii", "strict")
    except ValueError:  # the name is too long, or is not ASCII
        return tarfile.PAX_FORMAT
    return tarfile.USTAR_FORMAT


def _all_directories(snapshot: Snapshot) -> set[str]:
    """Return all directories in a snapshot, including implied ancestors."""
    directories = set(snapshot.directories)
    for path in (*snapshot.directories, *snapshot.files):
        parent = path.rpartition("/")[0]
        while parent and parent not in directories:
            directories.add(parent)
            parent = parent.rpartition("/")[0]
    return directories
