"""The directory in which scans leave the output of Helm and Kustomize for one another.

It has only these files::

    rendered/KEY        a checksum of the key and the output, and then the output
    rendered/KEY.*      an entry that is being written, or that a killed run has left

The checksum shows damage, but anyone who can write an entry can also forge it. That can turn FAIL
into OK, so only what belongs to the user, and is closed to all others, is ever read. No failure
here is an error, because the tool can always run again.
"""

from __future__ import annotations

import os
import re
import stat
from collections.abc import Sequence
from contextlib import suppress
from hashlib import blake2b
from pathlib import Path
from tempfile import mkstemp
from threading import Lock

from memqos.adapters.repository.boundary import enclosing_repository
from memqos.errors import InputError


MAX_BYTES = 256 * 1024 * 1024
_ENTRIES = "rendered"
_NAME = re.compile(r"[0-9a-f]{64}(?:\.\w+)?")
_CHECKSUM_BYTES = 32
_BLOCK_BYTES = 4096


class CacheDirectory:
    """Has the output for each key. Several threads and processes can use it."""

    def __init__(self, directory: str) -> None:
        self._directory = os.path.realpath(directory)
        self._entries = os.path.join(self._directory, _ENTRIES)
        self._lock = Lock()
        # Listing the entries is slow, so `_make_room` frees this much at once.
        self._batch_bytes = MAX_BYTES // 8
        self._room_bytes = 0

    def read(self, key: str) -> bytes | None:
        """Return the output for a key, unless that is missing, damaged or not private."""
        path = os.path.join(self._entries, key)
        with suppress(OSError):
            if not self._is_private():
                return None
            with open(path, "rb", opener=_open_without_link) as file:
                status = os.fstat(file.fileno())
                if not (stat.S_ISREG(status.st_mode) and _is_closed(status)):
                    return None
                checksum, output = file.read(_CHECKSUM_BYTES), file.read(self._batch_bytes)
            if checksum == _checksum(key, output):
                with suppress(OSError):  # A read-only cache is still of use.
                    os.utime(path)
                return output
        return None

    def write(self, key: str, output: bytes) -> None:
        """Keep the output for a key, if that is possible."""
        size = _disk_bytes(_CHECKSUM_BYTES + len(output))
        if size > self._batch_bytes:
            return
        with suppress(OSError):
            for directory in (self._directory, self._entries):
                if is_shared(self._directory):
                    return
                os.makedirs(directory, mode=0o700, exist_ok=True)
            if not self._is_private():
                return
            self._make_room(size)
            descriptor, partial = mkstemp(prefix=f"{key}.", dir=self._entries)
            try:
                with open(descriptor, "wb") as file:
                    file.writelines([_checksum(key, output), output])
                os.replace(partial, os.path.join(self._entries, key))
            finally:
                Path(partial).unlink(missing_ok=True)

    def _is_private(self) -> bool:
        return _is_closed(os.lstat(self._entries)) and not is_shared(self._directory)

    def _make_room(self, size: int) -> None:
        """Reserve some space. If there is none, remove the entries that were used longest ago."""
        with self._lock:
            if size > self._room_bytes:
                total = 0
                for path, status in self._newest_first():
                    total += _disk_bytes(status.st_size)
                    if total > MAX_BYTES - self._batch_bytes:
                        Path(path).unlink(missing_ok=True)
                self._room_bytes = self._batch_bytes
            self._room_bytes -= size

    def _newest_first(self) -> list[tuple[str, os.stat_result]]:
        files = []
        for entry in list(os.scandir(self._entries)):
            if _NAME.fullmatch(entry.name) and entry.is_file(follow_symlinks=False):
                with suppress(FileNotFoundError):  # Another run has removed it.
                    files.append((entry.path, entry.stat()))
        return sorted(files, key=lambda file: file[1].st_mtime_ns, reverse=True)


def require_outside(directory: str, scanned_paths: Sequence[str], start: str = ".") -> None:
    """Raise InputError if a directory that the user has named for the cache is in a repository."""
    if root := controlling_repository(directory, scanned_paths, start):
        raise InputError(
            f"the directory for the cache, {directory}, is inside {root}, so a committed file "
            "could pass for the output of Helm or Kustomize; choose one outside of it"
        )


def controlling_repository(directory: str, scanned_paths: Sequence[str], start: str) -> str | None:
    """Return the root of a scanned repository that has a directory, or a link on the way to it."""
    for step in (directory, *Path(os.path.abspath(directory)).parents):
        if root := enclosing_repository(str(step), scanned_paths, start):
            return root
    return None


def is_shared(directory: str) -> bool:
    """Return whether a directory exists, and another user owns it or can write to it."""
    with suppress(OSError):
        status = os.stat(directory)
        is_writable = bool(status.st_mode & (stat.S_IWGRP | stat.S_IWOTH))
        return is_writable or status.st_uid != os.geteuid()
    return False


def _is_closed(status: os.stat_result) -> bool:
    """Return whether a file is the user's, and no link, and nobody else has any access to it."""
    is_open = bool(status.st_mode & (stat.S_IRWXG | stat.S_IRWXO))
    return status.st_uid == os.geteuid() and not (is_open or stat.S_ISLNK(status.st_mode))


def _open_without_link(path: str, flags: int) -> int:
    return os.open(path, flags | os.O_NOFOLLOW | os.O_NONBLOCK)  # A FIFO would block.


def _checksum(key: str, output: bytes) -> bytes:
    return blake2b(key.encode() + output, digest_size=_CHECKSUM_BYTES).digest()


def _disk_bytes(size: int) -> int:
    return (size // _BLOCK_BYTES + 1) * _BLOCK_BYTES
