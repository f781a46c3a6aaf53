"""Reading files without trusting them: bounded, never blocking, one error type."""

from __future__ import annotations

import codecs
import errno
import os
import stat
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import BinaryIO

from memqos.errors import InputError, MachineError
from memqos.formats.compression import GZIP, unpack


#: No document that memqos reads on a node is near this size.
MAX_INPUT_BYTES = 16 * 1024 * 1024
#: kubelet and the kernel write hundreds of bytes a line
MAX_LOG_BYTES = 256 * 1024 * 1024
_MAX_LOG_LINES = 2_000_000
_IS_LINK = "is a symbolic link; give the file itself"
_UTF16 = (codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)


def machine_error(path: str, error: OSError) -> MachineError:
    """Wrap an OSError with the path that the user knows."""
    return MachineError(path, error.strerror or str(error), error.errno)


def read_input(name: str, *, limit: int = MAX_INPUT_BYTES) -> bytes:
    """Read a file given on the command line; ``-`` is standard input.

    What gzip packed is unpacked, and UTF-16 becomes UTF-8; a byte order mark is left out.

    Raises:
        MachineError: it cannot be read, is no regular file, or is larger than `limit` bytes.
    """
    return plain(_read_named(name, limit), name, limit=limit)


def is_plain(start: bytes) -> bool:
    """Tell by the first two bytes of a file whether `plain` is needed; YAML may have a BOM."""
    return not start.startswith((GZIP, *_UTF16))


def plain(data: bytes, name: str, *, limit: int) -> bytes:
    """Unpack what gzip packed, and make UTF-8 without a byte order mark of UTF-16 and UTF-8.

    Raises:
        MachineError: it is broken, or larger than `limit` bytes when unpacked.
    """
    if data.startswith(GZIP):
        try:
            data = unpack(data, limit)
        except InputError as error:
            raise MachineError(name, error.message) from None
    if data.startswith(_UTF16):
        data = data.decode("utf-16", "replace").encode()
    return data.removeprefix(codecs.BOM_UTF8)


def decode_log(data: bytes, name: str) -> str:
    """Decode a log, whose lines are held one by one.

    Raises:
        MachineError: it has too many of them.
    """
    if data.count(b"\n") > _MAX_LOG_LINES:
        raise MachineError(name, f"a log of more than {_MAX_LOG_LINES} lines; give its end")
    return data.decode("utf-8", "replace")


def _read_named(name: str, limit: int) -> bytes:
    if name != "-":
        return _read(_open(name, pipes=True), name, limit)
    try:
        data = standard_input().read(limit + 1)
    except OSError as error:
        raise machine_error("standard input", error) from error
    if len(data) > limit:
        raise MachineError("standard input", f"larger than {limit} bytes")
    return data


def standard_input() -> BinaryIO:
    """Return standard input, which is waited for even where another program made it non-blocking.

    Raises:
        MachineError: it is closed.
    """
    if sys.stdin is None:
        raise MachineError("standard input", "is closed")
    with suppress(OSError):  # it is no file in a test
        os.set_blocking(sys.stdin.fileno(), True)
    return sys.stdin.buffer


def read_own(path: str) -> bytes:
    """Read a file that memqos wrote, and nobody else; see `open_own`."""
    return _read(open_own(path, os.O_RDONLY), path, MAX_INPUT_BYTES)


def read_file(path: str, *, limit: int = MAX_INPUT_BYTES) -> bytes:
    """Read a regular file, which may be one of /proc or /sys.

    Raises:
        MachineError: it cannot be read, is no regular file, or is larger than `limit` bytes.
    """
    return _read(_open(path), path, limit)


def _read(descriptor: int, path: str, limit: int) -> bytes:
    try:
        chunks = []
        size = 0
        while chunk := os.read(descriptor, min(1 << 20, limit + 1 - size)):
            chunks.append(chunk)
            size += len(chunk)
            if size > limit:
                raise MachineError(path, f"larger than {limit} bytes")
        return b"".join(chunks)
    except OSError as error:
        raise machine_error(path, error) from error
    finally:
        os.close(descriptor)


def open_file(path: str) -> BinaryIO:
    """Open a file given on the command line to read it piece by piece.

    Raises:
        MachineError: it cannot be opened, or is neither a regular file nor a pipe.
    """
    return os.fdopen(_open(path, pipes=True), "rb")


def _open(path: str, *, pipes: bool = False) -> int:
    """Open a file, or with `pipes` what a shell makes of ``<(…)``; a named pipe may never end."""
    if "://" in path:
        raise MachineError(path, "is a URL; pipe it: curl -s URL | memqos … -")
    try:
        # Opening a FIFO for reading would wait for a writer.
        descriptor = os.open(path, os.O_RDONLY | os.O_NONBLOCK | os.O_CLOEXEC | os.O_NOCTTY)
    except ValueError as error:
        raise MachineError(path, str(error)) from error
    except OSError as error:
        raise machine_error(path, error) from error
    mode = os.fstat(descriptor).st_mode
    # Where /proc is not mounted this finds no pipe, and no error.
    if pipes and "/pipe:[" in os.path.realpath(f"/proc/self/fd/{descriptor}"):
        os.set_blocking(descriptor, True)
        return descriptor
    if not stat.S_ISREG(mode):
        os.close(descriptor)
        if stat.S_ISDIR(mode):
            raise MachineError(path, "is a directory")
        raise MachineError(path, "is not a regular file; '-' reads standard input")
    return descriptor


def files_below(directory: str, endings: tuple[str, ...]) -> Iterator[str]:
    """Yield the files with some endings in a directory and all below it, in order.

    Raises:
        MachineError: a directory cannot be listed.
    """

    def fail(error: OSError) -> None:
        raise machine_error(error.filename or directory, error) from error

    for folder, folders, files in os.walk(directory, onerror=fail):
        folders.sort()
        for file in sorted(files):
            if file.endswith(endings):
                yield os.path.join(folder, file)


def write_atomically(path: str, data: bytes, *, mode: int = 0o644, sync: bool = True) -> None:
    """Replace a file by a complete new one, or leave it as it is; see `replacing`.

    Raises:
        MachineError: it cannot be written; the temporary file is gone then.
    """
    with replacing(path, mode=mode, sync=sync) as file:
        file.write(data)


@contextmanager
def replacing(path: str, *, mode: int = 0o644, sync: bool = True) -> Iterator[BinaryIO]:
    """Give a new file to write, which replaces another as soon as it is complete.

    Root may write where others can, too: no link that they put there is followed, and nothing of
    their file is kept. With `sync` the new file is complete after a power loss, too, and a slow
    disk is waited for.

    Raises:
        MachineError: it cannot be written, or the path is a link or no regular file; the temporary
            file is gone then.
    """
    temporary = f".memqos-{os.urandom(8).hex()}"
    flags = os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_NOFOLLOW | os.O_CLOEXEC
    with _folder_of(path) as (folder, name):
        with suppress(FileNotFoundError):
            _check_regular(path, os.stat(name, dir_fd=folder, follow_symlinks=False).st_mode)
        descriptor = os.open(temporary, flags, 0o600, dir_fd=folder)
        try:
            with os.fdopen(descriptor, "wb") as file:
                yield file
                file.flush()
                os.fchmod(file.fileno(), mode)
                if sync:
                    os.fsync(file.fileno())
            os.replace(temporary, name, src_dir_fd=folder, dst_dir_fd=folder)
        except BaseException:
            with suppress(FileNotFoundError):
                os.unlink(temporary, dir_fd=folder)
            raise


def open_own(path: str, flags: int) -> int:
    """Open a file that memqos reads or writes again in a later run, and nobody else writes.

    Args:
        path: of the file.
        flags: of open(2); a file that is created has mode 0600.

    Raises:
        MachineError: it cannot be opened, is a link or no regular file, belongs to another user,
            or has a second name.
    """
    # A FIFO would wait for a reader.
    flags |= os.O_NOFOLLOW | os.O_NONBLOCK | os.O_NOCTTY | os.O_CLOEXEC
    with _folder_of(path) as (folder, name):
        try:
            descriptor = os.open(name, flags, 0o600, dir_fd=folder)
        except OSError as error:
            if error.errno == errno.ELOOP:
                raise MachineError(path, _IS_LINK, error.errno) from None
            if error.errno == errno.ENXIO:  # a FIFO without a reader, or a socket
                raise MachineError(path, "is not a regular file") from None
            raise
    try:
        _check_own(path, os.fstat(descriptor))
    except BaseException:
        os.close(descriptor)
        raise
    return descriptor


@contextmanager
def _folder_of(path: str) -> Iterator[tuple[int, str]]:
    """Open the directory of a file: whatever takes over its path, it stays the same one."""
    directory, name = os.path.split(path)
    try:
        folder = os.open(directory or ".", os.O_PATH | os.O_DIRECTORY | os.O_CLOEXEC)
        try:
            yield folder, name
        finally:
            with suppress(OSError):  # nothing was written through it
                os.close(folder)
    except ValueError as error:  # a NUL
        raise MachineError(path, str(error)) from error
    except OSError as error:
        raise machine_error(path, error) from error


def _check_regular(path: str, mode: int) -> None:
    if stat.S_ISLNK(mode):
        raise MachineError(path, _IS_LINK)
    if not stat.S_ISREG(mode):
        raise MachineError(path, "is not a regular file")


def _check_own(path: str, status: os.stat_result) -> None:
    _check_regular(path, status.st_mode)
    if status.st_uid != os.geteuid():
        raise MachineError(path, f"belongs to another user, with UID {status.st_uid}")
    if status.st_nlink > 1:
        raise MachineError(path, "has another name, which may be that of another file")
