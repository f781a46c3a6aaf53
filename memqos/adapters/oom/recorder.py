"""Write the OOM watcher's recording and action log."""

from __future__ import annotations

import errno
import json
import os
from collections.abc import Callable

from memqos.adapters.fs.files import host_io_error
from memqos.adapters.fs.own_files import open_state_file, read_state_file, write_atomically
from memqos.errors import HostIOError, InputError
from memqos.oom.action_log import ActionRecord, append_record, parse_action_log
from memqos.oom.samples import Sample


_LINE_PREFIX = b'{"t":'
_CHUNK_BYTES = 64 * 1024


def rotated_path(path: str) -> str:
    """Return the file that has the earlier samples of a recording, once it has been rotated."""
    return f"{path}.1"


class Recorder:
    """A writer that appends samples to a JSON Lines file.

    If the file exists, an incomplete last line is removed and new samples are appended.

    A replay needs to know when the OOM trigger last fired. That time is saved in the first sample
    of each file, and in the first sample after any gap in the recording.

    The file is rotated to ``FILE.1`` when it reaches `limit` bytes. `on_rotation` then receives
    the number of seconds for which this recorder has written to that file.

    Raises:
        HostIOError: The file cannot be written, or exists and is not a recording.
    """

    def __init__(
        self, path: str, *, limit: int, on_rotation: Callable[[float], None] = lambda _: None
    ) -> None:
        self._path = path
        self._limit = limit
        self._on_rotation = on_rotation
        self._start = 0.0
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
            descriptor = self._ensure_open()
            if not self._is_current_file(descriptor):
                self.close()
                descriptor = self._ensure_open()
            line = self._encode(document, sample)
            size = os.fstat(descriptor).st_size
            if not size:  # logrotate may have emptied the file
                self._start = sample.seconds
            elif size + len(line) > self._limit:
                self.close()
                os.replace(self._path, rotated_path(self._path))
                seconds, self._start = sample.seconds - self._start, sample.seconds
                self._on_rotation(seconds)
                descriptor, size = self._ensure_open(), 0
                line = self._encode(document, sample)
            self._has_gap = True  # until the write succeeds
            if os.write(descriptor, line) != len(line):
                os.ftruncate(descriptor, size)  # a partial line would corrupt the recording
                raise HostIOError(self._path, "the disk is full")
        except OSError as error:
            raise host_io_error(self._path, error) from error
        self._has_gap = False

    def _encode(self, document: dict[str, object], sample: Sample) -> bytes:
        if self._has_gap or sample.restarts:
            document["last_trigger"] = sample.last_trigger
        return f"{json.dumps(document, separators=(',', ':'))}\n".encode()

    def close(self) -> None:
        """Close the file. The next `add` reopens it."""
        self._has_gap = True
        descriptor, self._descriptor = self._descriptor, None
        if descriptor is not None:
            os.close(descriptor)

    def _ensure_open(self) -> int:
        if self._descriptor is None:
            self._descriptor = self._open()
        return self._descriptor

    def _is_current_file(self, descriptor: int) -> bool:
        """Return whether the path still refers to the open file, which logrotate may rename."""
        try:
            return os.path.samestat(os.lstat(self._path), os.fstat(descriptor))
        except FileNotFoundError:
            return False

    def _open(self) -> int:
        descriptor = open_state_file(self._path, os.O_RDWR | os.O_APPEND | os.O_CREAT)
        try:
            if not _LINE_PREFIX.startswith(os.pread(descriptor, len(_LINE_PREFIX), 0)):
                os.close(descriptor)
                raise HostIOError(self._path, "is not a recording")
            os.fchmod(descriptor, 0o600)
            _truncate_partial_line(descriptor)
        except OSError as error:
            os.close(descriptor)
            raise host_io_error(self._path, error) from error
        return descriptor


def _truncate_partial_line(descriptor: int) -> None:
    end = os.fstat(descriptor).st_size
    while end:
        start = max(0, end - _CHUNK_BYTES)
        newline = os.pread(descriptor, end - start, start).rfind(b"\n")
        if newline >= 0:
            os.ftruncate(descriptor, start + newline + 1)
            return
        end = start
    os.ftruncate(descriptor, 0)


class ActionLog:
    """A JSON Lines file with the most recent actions, kept across restarts.

    Args:
        path: The file. It is created at the first action.
        warn: Receives a message if the file is not a valid action log. The file is then renamed
            to ``FILE.damaged-SUFFIX``, because exiting would leave the node unprotected.

    Raises:
        HostIOError: The file is unreadable or owned by another user, or its directory is missing.
    """

    def __init__(self, path: str, warn: Callable[[str], None]) -> None:
        self._path = path
        try:
            self._lines = _read_existing_log(path)
        except InputError as error:
            self._lines = ()
            warn(f"{error.locate(source=path)}; {_set_aside(path)}")

    def add(self, record: ActionRecord) -> None:
        """Add an action, and rewrite the file.

        Raises:
            HostIOError: The write failed. The action is kept, and saved with the next one.
        """
        self._lines = append_record(self._lines, record)
        text = "".join(f"{line}\n" for line in self._lines)
        write_atomically(self._path, text.encode(), mode=0o600)


def _read_existing_log(path: str) -> tuple[str, ...]:
    try:
        return parse_action_log(read_state_file(path).decode("utf-8", "replace"))
    except HostIOError as error:
        if error.errno == errno.ENOENT and os.path.isdir(os.path.dirname(path) or "."):
            return ()
        raise


def _set_aside(path: str) -> str:
    """Rename a damaged file, keeping any earlier ones, and describe the result."""
    target = f"{path}.damaged-{os.urandom(4).hex()}"
    try:
        os.rename(path, target)
    except OSError as error:
        return f"cannot move the file aside ({error.strerror}), so the next action replaces it"
    return f"moved the file to {target}"
