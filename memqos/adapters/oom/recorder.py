"""Writing a recording of cgroup samples, rotated by size."""

from __future__ import annotations

import errno
import json
import os

from memqos.adapters.fs.files import host_io_error, open_own, read_own, write_atomically
from memqos.errors import HostIOError, InputError
from memqos.oom.action_log import ActionRecord, append_record, parse_log
from memqos.oom.recording import Sample


# How each line begins.
_HEAD = b'{"t":'
_CHUNK = 64 * 1024


class Recorder:
    """Appends samples as JSON Lines; at `limit` bytes the file becomes ``FILE.1``.

    A recording of an earlier run goes on, without the half line that a power loss may have left.
    The first sample after a gap, and in each file, is marked: a replay cannot know the one before.

    Raises:
        HostIOError: the file cannot be opened or written, is no regular file or no recording.
    """

    def __init__(self, path: str, *, limit: int) -> None:
        self._path = path
        self._limit = limit
        self._has_gap = True
        self._descriptor: int | None = self._open()

    def add(self, sample: Sample) -> None:
        """Append a sample."""
        document: dict[str, object] = {"t": sample.seconds}
        if sample.time is not None:
            document["time"] = sample.time
        document |= {"tree": sample.tree, "proc": sample.proc}
        if sample.acted is not None:
            document["acted"] = sample.acted
        try:
            descriptor = self._opened()
            if not self._is_there(descriptor):
                self.close()
                descriptor = self._opened()
            line = self._line(document, sample)
            size = os.fstat(descriptor).st_size
            if size and size + len(line) > self._limit:
                self.close()
                os.replace(self._path, f"{self._path}.1")
                descriptor, size = self._opened(), 0
                line = self._line(document, sample)
            self._has_gap = True  # unless it is written
            if os.write(descriptor, line) != len(line):
                os.ftruncate(descriptor, size)  # half a line would spoil the recording
                raise HostIOError(self._path, "the disk is full")
        except OSError as error:
            raise host_io_error(self._path, error) from error
        self._has_gap = False

    def _line(self, document: dict[str, object], sample: Sample) -> bytes:
        if self._has_gap or sample.restarts:
            document["last_trigger"] = sample.last_trigger
        return f"{json.dumps(document, separators=(',', ':'))}\n".encode()

    def close(self) -> None:
        """Close the file; what is added later opens it again."""
        self._has_gap = True
        descriptor, self._descriptor = self._descriptor, None
        if descriptor is not None:
            os.close(descriptor)

    def _opened(self) -> int:
        if self._descriptor is None:  # it could not be opened after the last rotation
            self._descriptor = self._open()
        return self._descriptor

    def _is_there(self, descriptor: int) -> bool:
        """Tell whether the file still has its name; logrotate(8) takes that away."""
        try:
            return os.path.samestat(os.lstat(self._path), os.fstat(descriptor))
        except FileNotFoundError:
            return False

    def _open(self) -> int:
        descriptor = open_own(self._path, os.O_RDWR | os.O_APPEND | os.O_CREAT)
        try:
            if not _HEAD.startswith(os.pread(descriptor, len(_HEAD), 0)):
                os.close(descriptor)
                raise HostIOError(self._path, "is not a recording")
            os.fchmod(descriptor, 0o600)
            _cut_half_line(descriptor)
        except OSError as error:
            os.close(descriptor)
            raise host_io_error(self._path, error) from error
        return descriptor


def _cut_half_line(descriptor: int) -> None:
    end = os.fstat(descriptor).st_size
    while end:
        start = max(0, end - _CHUNK)
        found = os.pread(descriptor, end - start, start).rfind(b"\n")
        if found >= 0:
            os.ftruncate(descriptor, start + found + 1)
            return
        end = start
    os.ftruncate(descriptor, 0)


class ActionLog:
    """The last actions as JSON Lines, those of earlier runs among them.

    Args:
        path: of the file, which need not be there yet.

    Raises:
        HostIOError: it is there and cannot be read or is another's, or its directory is missing.
        InputError: it is no action log, so it must not be replaced.
    """

    def __init__(self, path: str) -> None:
        self._path = path
        self._lines = _earlier(path)

    def add(self, record: ActionRecord) -> None:
        """Add an action, and rewrite the file.

        Raises:
            HostIOError: it cannot be written; the next one is written with this one.
        """
        self._lines = append_record(self._lines, record)
        text = "".join(f"{line}\n" for line in self._lines)
        write_atomically(self._path, text.encode(), mode=0o600)


def _earlier(path: str) -> tuple[str, ...]:
    try:
        return parse_log(read_own(path).decode("utf-8", "replace"))
    except HostIOError as error:
        if error.errno == errno.ENOENT and os.path.isdir(os.path.dirname(path) or "."):
            return ()
        raise
    except InputError as error:
        raise error.locate(source=path) from None
