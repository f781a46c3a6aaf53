"""Find many snapshots, and read them in parallel.

Inputs are streamed in chunks to a bounded pool of workers. Results keep the input order.
"""

from __future__ import annotations

import os
import signal
import stat
import threading
from collections import deque
from collections.abc import Callable, Generator, Iterable, Iterator
from itertools import chain, islice
from typing import NamedTuple, TypeVar, Union

from memqos.adapters.fs.files import host_io_error
from memqos.adapters.fs.roots import compression_of
from memqos.errors import HostIOError


Result = TypeVar("Result")

_ROOT_DIRECTORIES = ("proc", "sys", "var")

_CHUNK = 16
_PR_SET_PDEATHSIG = 1  # from linux/prctl.h
_CHUNKS_IN_FLIGHT = 4  # per worker


class Snapshot(NamedTuple):
    """A snapshot to read: a directory or a tar archive."""

    path: str


class UnusablePath(NamedTuple):
    """A path that provides no snapshot, and the error message."""

    path: str
    message: str


Input = Union[Snapshot, UnusablePath]


def available_cores() -> int:
    """Count the cores that this process may use."""
    return len(os.sched_getaffinity(0))


def find_inputs(name: str) -> list[Input]:
    """Return the snapshots at a path, sorted by name.

    `name` is a snapshot or a directory of snapshots. A missing, empty or unreadable path gives one
    `UnusablePath`.
    """
    try:
        if not stat.S_ISDIR(os.stat(name).st_mode) or _is_root(name):
            return [Snapshot(name)]
        entries = sorted(os.listdir(name))
    except OSError as error:
        return [UnusablePath(name, str(host_io_error(name, error)))]
    paths = (os.path.join(name, entry) for entry in entries if not entry.startswith("."))
    snapshots: list[Input] = [
        Snapshot(path) for path in paths if os.path.isdir(path) or compression_of(path) is not None
    ]
    return snapshots or [UnusablePath(name, f"{name}: contains no snapshots")]


def _is_root(path: str) -> bool:
    return any(os.path.lexists(os.path.join(path, name)) for name in _ROOT_DIRECTORIES)


def read_inputs(
    read: Callable[[Input], Result], inputs: Iterable[Input], *, jobs: int
) -> Generator[Result]:
    """Apply `read` to each input in up to `jobs` processes, and yield the results in order.

    Raises:
        HostIOError: A worker was killed, or could not be started.
    """
    chunks = _make_chunks(inputs)
    head = list(islice(chunks, jobs))
    chunks = chain(head, chunks)
    if len(head) < 2:
        yield from (read(item) for chunk in chunks for item in chunk)
        return
    import multiprocessing  # noqa: PLC0415 - slow to import
    from concurrent.futures import Future, ProcessPoolExecutor  # noqa: PLC0415 - slow to import
    from concurrent.futures.process import BrokenProcessPool  # noqa: PLC0415 - slow to import

    # Forking is fastest, and safe as long as there is one thread.
    context = multiprocessing.get_context("fork" if threading.active_count() == 1 else "spawn")
    pool = ProcessPoolExecutor(
        len(head), mp_context=context, initializer=_start_worker, initargs=(os.getpid(),)
    )
    pending: deque[Future[list[Result]]] = deque()
    try:
        for chunk in chunks:
            # New workers inherit the mask, so Ctrl-C cannot interrupt their startup.
            mask = signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGINT})
            try:
                pending.append(pool.submit(_read_chunk, read, chunk))
            finally:
                signal.pthread_sigmask(signal.SIG_SETMASK, mask)
            if len(pending) >= len(head) * _CHUNKS_IN_FLIGHT:
                yield from pending.popleft().result()
        while pending:
            yield from pending.popleft().result()
    except BrokenProcessPool:
        raise HostIOError("a worker process", "was killed") from None
    except OSError as error:
        raise HostIOError("a worker process", f"cannot be started: {error.strerror}") from None
    finally:
        pool.shutdown(cancel_futures=True)


def _make_chunks(inputs: Iterable[Input]) -> Iterator[list[Input]]:
    remaining = iter(inputs)
    while chunk := list(islice(remaining, _CHUNK)):
        yield chunk


def _read_chunk(read: Callable[[Input], Result], chunk: list[Input]) -> list[Result]:
    return [read(item) for item in chunk]


def _start_worker(parent: int) -> None:
    """Make a worker ignore Ctrl-C and exit when its parent does."""
    import ctypes  # noqa: PLC0415 - slow, and only workers need it

    signal.signal(signal.SIGINT, signal.SIG_IGN)
    ctypes.CDLL(None).prctl(_PR_SET_PDEATHSIG, signal.SIGKILL)
    if os.getppid() != parent:  # the parent exited before prctl() took effect
        os._exit(1)
