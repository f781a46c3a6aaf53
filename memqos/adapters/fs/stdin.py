"""Read standard input, and remember its start so that an error can say what it was."""

from __future__ import annotations

import fcntl
import io
import os
import select
import stat
import sys
import termios
from collections.abc import Iterable
from contextlib import suppress
from functools import lru_cache
from typing import Any, BinaryIO, cast

from memqos.errors import HostIOError


#: The start of a file, which is enough to recognize it.
HEAD_BYTES = 1024 * 1024


def standard_input() -> BinaryIO:
    """Return standard input, after switching it to blocking mode.

    Raises:
        HostIOError: Standard input is closed.
    """
    if sys.stdin is None:
        raise HostIOError("standard input", "the stream is closed")
    with suppress(OSError):  # a replaced sys.stdin may have no descriptor
        os.set_blocking(sys.stdin.fileno(), True)
    return io.BufferedReader(_CopyingReader(sys.stdin.buffer, standard_input_head()))


def standard_input_head() -> bytearray:
    """Return the first `HEAD_BYTES` that were read from standard input, without reading more."""
    return _head_of(sys.stdin)


@lru_cache(maxsize=1)
def _head_of(_stream: object) -> bytearray:
    """Return the one buffer of this process. The cache keeps it until ``sys.stdin`` changes."""
    return bytearray()


class _CopyingReader(io.RawIOBase):
    """A stream that copies its first bytes to `head`, because a pipe cannot be read again."""

    def __init__(self, stream: BinaryIO, head: bytearray) -> None:
        self.stream = cast("io.BufferedReader", stream)
        self.head = head

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        chunk = self.stream.read1(min(len(buffer), 1 << 16))
        buffer[: len(chunk)] = chunk
        self.head.extend(chunk[: HEAD_BYTES - len(self.head)])
        return len(chunk)


def has_unread_input(names: Iterable[str | None], *, includes_idle: bool) -> bool:
    """Return whether standard input has data that none of the files `names` would read.

    Neither waits nor reads, because the data may be the rest of a shell script. A redirected file
    does not count once it is partly read, as in a loop such as ``while read ... done <list``.

    Args:
        names: The inputs of a command. ``-`` and a path such as ``/dev/stdin`` are standard input.
        includes_idle: Whether an empty pipe counts while it is open, as that of a slow writer is.
    """
    if sys.stdin is None or sys.stdin.isatty():
        return False
    try:
        status = os.fstat(sys.stdin.fileno())
        if stat.S_ISREG(status.st_mode) and os.lseek(sys.stdin.fileno(), 0, os.SEEK_CUR):
            return False
        if any(_is_standard_input(name, status) for name in filter(None, names)):
            return False
        # select() calls a pipe ready if it has data or is closed. FIONREAD tells these apart: it
        # returns the number of waiting bytes as a C int, which any() tests for nonzero.
        is_ready = bool(select.select([sys.stdin], [], [], 0)[0])
        if includes_idle and stat.S_ISFIFO(status.st_mode) and not is_ready:
            return True
        return any(fcntl.ioctl(sys.stdin, termios.FIONREAD, bytes(4)))
    except OSError:  # /dev/null has no count, and a replaced sys.stdin may have no descriptor
        return False


def _is_standard_input(name: str, status: os.stat_result) -> bool:
    return name == "-" or (os.path.exists(name) and os.path.samestat(os.stat(name), status))
