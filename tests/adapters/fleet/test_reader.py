"""Tests for finding snapshots, and for reading them in parallel."""

from __future__ import annotations

import multiprocessing
import os
import signal
import subprocess
import sys
import threading
from collections.abc import Generator, Iterator
from concurrent.futures import ProcessPoolExecutor
from contextlib import contextmanager
from operator import attrgetter
from pathlib import Path

import pytest

from memqos.adapters.fleet.reader import (
    Input,
    Snapshot,
    UnusablePath,
    available_cores,
    find_inputs,
    read_inputs,
)
from memqos.errors import HostIOError


# Prints a line once the workers run, and then waits for standard input.
READER = """
import sys
from memqos.adapters.fleet.reader import Snapshot, read_inputs

try:
    for _ in read_inputs(str, [Snapshot("n")] * 400, jobs=2):
        print(flush=True)
        sys.stdin.read()
except KeyboardInterrupt:
    sys.exit(130)
"""


def list_inputs(name: str | Path) -> list[Input]:
    """Return the inputs at a path."""
    return find_inputs(str(name))


# Input discovery


@pytest.mark.parametrize("directory", ["proc", "sys", "var"])
def test_directory_with_proc_sys_or_var_is_one_snapshot(directory: str, tmp_path: Path) -> None:
    (tmp_path / directory).mkdir()
    (tmp_path / "other").mkdir()

    assert list_inputs(tmp_path) == [Snapshot(str(tmp_path))]


def test_other_directory_yields_its_entries_by_name(tmp_path: Path) -> None:
    for name in ("b", ".hidden"):
        (tmp_path / name).mkdir()
    for name in ("c.tar", "a.tar.gz", "d.tgz", "e.Tar.XZ", "README", "e.json", ".x.tar"):
        (tmp_path / name).touch()

    assert list_inputs(tmp_path) == [
        Snapshot(str(tmp_path / name)) for name in ("a.tar.gz", "b", "c.tar", "d.tgz", "e.Tar.XZ")
    ]


def test_missing_path_is_unusable(tmp_path: Path) -> None:
    path = str(tmp_path / "no")

    assert list_inputs(path) == [UnusablePath(path, f"{path}: No such file or directory")]


def test_unlistable_directory_is_unusable(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(_path: str) -> list[str]:
        raise PermissionError(13, "Permission denied")

    monkeypatch.setattr(os, "listdir", fail)

    assert list_inputs(tmp_path) == [UnusablePath(str(tmp_path), f"{tmp_path}: Permission denied")]


# Parallel reading


def read_paths(count: int, jobs: int = 2) -> Generator[str]:
    """Read sequentially numbered snapshots, with the path as the result."""
    snapshots = [Snapshot(str(number)) for number in range(count)]
    return read_inputs(attrgetter("path"), snapshots, jobs=jobs)


@pytest.mark.parametrize("jobs", [1, 2, 3])
@pytest.mark.parametrize("count", [0, 1, 16, 17, 300])
def test_parallel_results_keep_the_input_order(count: int, jobs: int) -> None:
    assert list(read_paths(count, jobs)) == list(map(str, range(count)))


def test_read_ahead_is_bounded() -> None:
    taken = 0

    def endless() -> Iterator[Input]:
        nonlocal taken
        while True:
            taken += 1
            yield Snapshot(str(taken))

    outcomes = read_inputs(str, endless(), jobs=2)
    for number in range(1, 200):
        next(outcomes)
        assert taken <= number + 10 * 16
    outcomes.close()


def test_fork_failure_raises_and_leaves_no_workers(monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(*_args: object) -> None:
        raise BlockingIOError(11, "Resource temporarily unavailable")

    monkeypatch.setattr(ProcessPoolExecutor, "submit", fail)
    with pytest.raises(HostIOError, match="a worker process: cannot be started: Resource"):
        list(read_paths(40))
    assert multiprocessing.active_children() == []


def test_closing_the_iterator_stops_the_workers() -> None:
    before = threading.active_count()
    outcomes = read_paths(2000)
    next(outcomes)
    outcomes.close()

    assert multiprocessing.active_children() == []
    assert threading.active_count() == before


def test_killed_worker_raises_instead_of_hanging() -> None:
    outcomes = read_paths(2000)
    next(outcomes)
    for worker in multiprocessing.active_children():
        os.kill(worker.pid or 0, signal.SIGKILL)

    with pytest.raises(HostIOError, match="a worker process: was killed"):
        list(outcomes)


def test_available_cores_is_between_one_and_the_cpu_count() -> None:
    assert 1 <= available_cores() <= (os.cpu_count() or 1)


@contextmanager
def running_reader() -> Iterator[subprocess.Popen[bytes]]:
    """Start `READER` in its own process group, and yield it once its workers run."""
    with subprocess.Popen(
        [sys.executable, "-c", READER],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        start_new_session=True,
    ) as process:
        assert process.stdout
        process.stdout.readline()
        yield process


@pytest.mark.parametrize("group", [True, False])
def test_interrupt_stops_the_workers_silently(group: bool) -> None:
    with running_reader() as process:
        (os.killpg if group else os.kill)(process.pid, signal.SIGINT)
        process.wait(60)
        _, err = process.communicate(timeout=60)

    assert (process.returncode, err) == (130, b"")
    with pytest.raises(ProcessLookupError):
        os.killpg(process.pid, 0)


def test_workers_exit_when_the_parent_is_killed() -> None:
    with running_reader() as process:
        process.kill()
        # The workers share the pipes, which therefore stay open until all of them have exited.
        process.communicate(timeout=120)

    assert process.returncode == -signal.SIGKILL
