"""Read many snapshots and ``CheckpointValidation`` documents in parallel.

Inputs are streamed in chunks to a bounded pool of workers. Results keep the input order.
"""

from __future__ import annotations

import json
import os
import pickle
import signal
import stat
import threading
from collections import deque
from collections.abc import Callable, Generator, Iterable, Iterator, Sequence
from functools import partial
from itertools import chain, islice
from tempfile import SpooledTemporaryFile
from typing import IO, BinaryIO, Generic, NamedTuple, Protocol, TypeVar, Union

from attrs import define, frozen

from memqos._util import counted
from memqos.adapters.fs.files import MAX_INPUT_BYTES, host_io_error, open_file, standard_input
from memqos.adapters.fs.roots import ARCHIVES, open_host
from memqos.adapters.node.boot_history import read_boots
from memqos.adapters.node.checkpoint_reader import read_node_inputs
from memqos.adapters.node.memory import read_kernel
from memqos.errors import HostIOError, InputError, MemqosError
from memqos.memory_manager.fleet.results import (
    NodeFailure,
    NodeOutcome,
    node_result,
    parse_validation,
    select_latest,
)


Result = TypeVar("Result")

_ROOT_DIRECTORIES = ("proc", "sys", "var")
_DOCUMENTS = (".json", ".jsonl")
_BRACKETS = {b"{": b"}", b"[": b"]"}  # an array is read as one invalid document

_CHUNK = 16
_CHUNK_BYTES = 1024 * 1024  # limits the document text per chunk
_PR_SET_PDEATHSIG = 1  # from linux/prctl.h
_CHUNKS_IN_FLIGHT = 4  # per worker
_MAX_SPOOL_BYTES = 4 * 1024 * 1024  # larger spools move to disk


class Snapshot(NamedTuple):
    """A snapshot to read: a directory or a tar archive."""

    path: str


class ResultDocument(NamedTuple):
    """An unparsed JSON document, with its file name and first line number."""

    source: str
    line: int
    text: bytes


Input = Union[Snapshot, ResultDocument, NodeFailure]


@frozen(kw_only=True)
class FleetOptions:
    """Options that apply to the validation of every snapshot.

    Attributes:
        kubelet_version: The minor version, such as 37 for 1.37. None detects it per node.
        drift_tolerance: A ``memory-drift-tolerance`` to simulate.
    """

    kubelet_version: int | None = None
    drift_tolerance: str | None = None


def available_cores() -> int:
    """Count the cores that this process may use."""
    return len(os.sched_getaffinity(0))


# Input discovery


def find_inputs(name: str) -> Iterator[Input]:
    """Yield the snapshots and documents at a path, sorted by name.

    `name` is a snapshot, a JSON file, a directory of either, or ``-`` for standard input. A
    missing, empty or unreadable path yields a `NodeFailure`.
    """
    has_inputs = False
    for item in _inputs(name):
        has_inputs = True
        yield item
    if not has_inputs:
        yield NodeFailure(name, f"{name}: contains no snapshots or results")


def _inputs(name: str) -> Iterator[Input]:
    if name == "-":
        try:
            yield from _documents(standard_input(), "-")
        except HostIOError as error:
            yield NodeFailure(name, str(error))
        return
    try:
        if not stat.S_ISDIR(os.stat(name).st_mode):
            yield from _file(name)
            return
        if any(os.path.lexists(os.path.join(name, directory)) for directory in _ROOT_DIRECTORIES):
            yield Snapshot(name)
            return
        entries = sorted(os.listdir(name))
    except (OSError, ValueError) as error:
        yield _failure(name, error)
        return
    for entry in entries:
        path = os.path.join(name, entry)
        if entry.startswith("."):
            continue
        if os.path.isdir(path):
            yield Snapshot(path)
        elif entry.lower().endswith((*ARCHIVES, *_DOCUMENTS)):
            yield from _file(path)


def _file(path: str) -> Iterator[Input]:
    if not path.lower().endswith(_DOCUMENTS):
        yield Snapshot(path)
        return
    try:
        with open_file(path) as file:
            yield from _documents(file, path)
    except HostIOError as error:
        yield NodeFailure(path, str(error))


def _documents(file: BinaryIO, source: str) -> Iterator[Input]:
    """Split a stream of single-line or indented JSON documents."""
    number = start = 0
    parts: list[bytes] = []
    size = 0
    try:
        while line := file.readline(MAX_INPUT_BYTES + 1):
            number += 1
            stripped = (
                line.removeprefix(b"\xef\xbb\xbf").rstrip() if number == 1 else line.rstrip()
            )
            if not parts and not stripped:
                continue
            start = start if parts else number
            parts.append(stripped)
            size += len(line)
            if size > MAX_INPUT_BYTES:
                yield NodeFailure(
                    f"{source}:{start}",
                    (
                        f"{source}: line {start}: the JSON document is larger than "
                        f"{MAX_INPUT_BYTES} bytes; skipped the rest of the file"
                    ),
                )
                return
            if stripped == _BRACKETS.get(parts[0], stripped):
                yield ResultDocument(source, start, b"\n".join(parts))
                parts = []
                size = 0
    except OSError as error:
        yield _failure(source, error)
        return
    if parts:
        yield ResultDocument(source, start, b"\n".join(parts))
    elif not start:  # a failed "ssh ... > FILE" leaves an empty file
        yield NodeFailure(source, f"{source}: the file is empty: nothing was collected")


def _failure(name: str, error: OSError | ValueError) -> NodeFailure:
    if isinstance(error, OSError):
        return NodeFailure(name, str(host_io_error(name, error)))
    return NodeFailure(name, f"{name}: {error}")


# Reading


def read_one(item: Input, options: FleetOptions) -> NodeOutcome:
    """Read and validate one input. Return any error as a `NodeFailure`."""
    if isinstance(item, NodeFailure):
        return item
    name = item.path if isinstance(item, Snapshot) else _document_name(item)
    try:
        if isinstance(item, ResultDocument):
            return _read_document(item, name)
        host = open_host(item.path)
        inputs = read_node_inputs(
            host,
            kubelet_version=options.kubelet_version,
            drift_tolerance=options.drift_tolerance,
        )
        return node_result(
            name,
            inputs.require_validation(),
            kernel_release=read_kernel(host),
            boots=read_boots(host).boots,
        )
    except Exception as error:  # noqa: BLE001  # one bad snapshot must not stop the others
        return NodeFailure(name, describe_failure(name, error))


def describe_failure(name: str, error: Exception) -> str:
    """Format the error for one node, labeling unexpected exceptions as internal errors."""
    if isinstance(error, InputError):
        return str(error.locate(source=name))
    if isinstance(error, MemqosError):
        return str(error)
    return f"{name}: internal error: {type(error).__name__}: {error}"


def _document_name(item: ResultDocument) -> str:
    whole_file = item.line == 1 and item.source.endswith(".json")
    return item.source if whole_file else f"{item.source}:{item.line}"


def _read_document(item: ResultDocument, name: str) -> NodeOutcome:
    try:
        data = json.loads(item.text)
    except (ValueError, RecursionError) as error:
        text = f"not JSON: {error}"
        raise InputError(text, source=item.source, line=item.line) from None
    try:
        return parse_validation(data, name)
    except InputError as error:
        raise error.locate(source=item.source, line=item.line) from None


# Deduplication


class HasBootIDs(Protocol):
    """A result for one node. Its boot IDs identify the node that it came from."""

    @property
    def boot_ids(self) -> Sequence[str]:
        """The node's boot IDs, oldest first."""


Node = TypeVar("Node", bound=HasBootIDs)


@define
class LatestPerNode(Generic[Node]):
    """An iterable that keeps only the latest snapshot of each node; see `select_latest`.

    Results are spooled to a temporary file, so that large fleets need little memory.

    Attributes:
        nodes: The results to filter.
        skipped_count: The number of outdated snapshots skipped so far.
    """

    nodes: Iterable[Node]
    skipped_count: int = 0

    def __iter__(self) -> Iterator[Node]:
        count = 0
        last_boots: dict[int, str] = {}
        with SpooledTemporaryFile(_MAX_SPOOL_BYTES) as spool:
            for node in self.nodes:
                if node.boot_ids:
                    last_boots[count] = node.boot_ids[-1]
                elif not count:
                    yield node
                    continue
                pickle.dump(node, spool)
                count += 1
            histories = (node.boot_ids[:-1] for node in self._read_spool(spool, count))
            latest = select_latest(last_boots, chain.from_iterable(histories))
            for position, node in enumerate(self._read_spool(spool, count)):
                if position in latest or not node.boot_ids:
                    yield node
                else:
                    self.skipped_count += 1

    def _read_spool(self, spool: IO[bytes], count: int) -> Iterator[Node]:
        spool.seek(0)
        for _ in range(count):
            yield pickle.load(spool)  # noqa: S301 - this process wrote the file

    @property
    def warnings(self) -> tuple[str, ...]:
        """A warning about skipped snapshots, if there were any."""
        if not self.skipped_count:
            return ()
        return (f"skipped {counted(self.skipped_count, 'snapshot')} superseded by newer ones",)


def anonymize(outcomes: Iterable[NodeOutcome]) -> list[NodeOutcome]:
    """Remove what identifies the nodes, including their order. Names differ in each call."""
    key = os.urandom(16)
    return sorted((outcome.anonymize(key) for outcome in outcomes), key=lambda item: item.name)


# Parallel reading


def read_fleet(
    inputs: Iterable[Input], options: FleetOptions, *, jobs: int
) -> Generator[NodeOutcome]:
    """Validate inputs in up to `jobs` processes, and yield the results in order.

    Raises:
        HostIOError: A worker was killed, or could not be started.
    """
    return read_inputs(partial(read_one, options=options), inputs, jobs=jobs)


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
    chunk: list[Input] = []
    size = 0
    for item in inputs:
        chunk.append(item)
        size += len(item.text) if isinstance(item, ResultDocument) else 0
        if len(chunk) == _CHUNK or size > _CHUNK_BYTES:
            yield chunk
            chunk = []
            size = 0
    if chunk:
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
