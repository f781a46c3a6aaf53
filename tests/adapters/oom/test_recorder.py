"""Tests for writing and rotating recordings."""

import json
import os
import resource
import signal
from pathlib import Path

import pytest

from memqos.adapters.oom.reader import read_history
from memqos.adapters.oom.recorder import Recorder
from memqos.errors import HostIOError
from memqos.oom.samples import Sample


def test_sample_round_trips_through_a_private_file(tmp_path: Path) -> None:
    path = tmp_path / "r.jsonl"
    recorder = Recorder(str(path), limit=1 << 20)
    tree = {"system": {"memory.current": "1\n"}}
    recorder.add(Sample(0.5, tree, {"proc/meminfo": "x"}, time=1e9))
    recorder.close()
    (sample,) = read_history(str(path))
    assert isinstance(sample, Sample)
    assert (sample.seconds, sample.time) == (0.5, 1e9)
    assert sample.tree == {"system": {"memory.current": "1\n"}}
    assert sample.proc == {"proc/meminfo": "x"}
    assert path.stat().st_mode & 0o777 == 0o600


def test_file_rotates_between_lines_at_the_limit(tmp_path: Path) -> None:
    path = tmp_path / "r.jsonl"
    recorder = Recorder(str(path), limit=100)
    for number in range(3):
        recorder.add(Sample(float(number), {"a" * 30: {}}, {}))
    recorder.close()
    current = [json.loads(line)["t"] for line in path.read_text().splitlines()]
    rotated = [json.loads(line)["t"] for line in Path(f"{path}.1").read_text().splitlines()]
    assert (rotated, current) == ([1.0], [2.0])


def test_each_rotation_reports_the_time_that_the_file_covers(tmp_path: Path) -> None:
    covered: list[float] = []
    recorder = Recorder(str(tmp_path / "r.jsonl"), limit=2500, on_rotation=covered.append)
    for seconds in (10, 20, 40, 80, 160):  # Two samples fit in a file.
        recorder.add(Sample(seconds, {"a" * 1000: {}}, {}))
    recorder.close()
    assert covered == [30, 120]


def test_partial_write_is_rolled_back(tmp_path: Path) -> None:
    path = tmp_path / "r.jsonl"
    recorder = Recorder(str(path), limit=1 << 20)
    recorder.add(Sample(0.0, {}, {}))
    before = path.read_bytes()
    limits = resource.getrlimit(resource.RLIMIT_FSIZE)
    ignored = signal.signal(signal.SIGXFSZ, signal.SIG_IGN)
    try:
        resource.setrlimit(resource.RLIMIT_FSIZE, (len(before) + 5, limits[1]))
        with pytest.raises(HostIOError):
            recorder.add(Sample(1.0, {}, {}))
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, limits)
        signal.signal(signal.SIGXFSZ, ignored)
    assert path.read_bytes() == before
    recorder.close()


def test_failed_rotation_does_not_reuse_the_closed_descriptor(tmp_path: Path) -> None:
    path = tmp_path / "r.jsonl"
    recorder = Recorder(str(path), limit=60)
    recorder.add(Sample(0.0, {"a" * 30: {}}, {}))
    (tmp_path / "r.jsonl.1").mkdir()
    with pytest.raises(HostIOError):
        recorder.add(Sample(1.0, {"a" * 30: {}}, {}))
    (tmp_path / "r.jsonl.1").rmdir()
    other = tmp_path / "other"
    with other.open("w"):
        recorder.add(Sample(2.0, {"a" * 30: {}}, {}))
        recorder.close()
        recorder.close()
    assert other.read_text() == ""
    assert [json.loads(line)["t"] for line in path.read_text().splitlines()] == [2.0]


@pytest.mark.parametrize("gone", ["renamed", "removed"])
def test_file_is_recreated_after_logrotate(gone: str, tmp_path: Path) -> None:
    path = tmp_path / "r.jsonl"
    recorder = Recorder(str(path), limit=1 << 20)
    recorder.add(Sample(0.0, {}, {}))
    path.rename(tmp_path / "old") if gone == "renamed" else path.unlink()
    recorder.add(Sample(1.0, {}, {}))
    recorder.close()
    assert [json.loads(line)["t"] for line in path.read_text().splitlines()] == [1.0]


@pytest.mark.parametrize("size", [0, 1, 3, 20, 100_000])
def test_partial_last_line_is_removed_on_open(size: int, tmp_path: Path) -> None:
    path = tmp_path / "r.jsonl"
    line = json.dumps({"t": 0.0, "tree": {"a" * 200_000: {}}}, separators=(",", ":"))
    path.write_text(f"{line}\n{line[:size]}")
    recorder = Recorder(str(path), limit=1 << 30)
    recorder.add(Sample(1.0, {}, {}))
    recorder.close()
    assert [json.loads(line)["t"] for line in path.read_text().splitlines()] == [0.0, 1.0]
    path.write_text(line[:size])
    recorder = Recorder(str(path), limit=1 << 30)
    recorder.close()
    assert path.read_text() == ""


@pytest.mark.parametrize("text", ["x", "apiVersion: v1alpha1\nkind: OOMConfig\n", '{"id":"0"}\n'])
def test_unrelated_file_is_rejected_unchanged(text: str, tmp_path: Path) -> None:
    path = tmp_path / "precious"
    path.write_text(text)
    with pytest.raises(HostIOError, match="is not a recording"):
        Recorder(str(path), limit=1)
    assert path.read_text() == text


@pytest.mark.parametrize("is_read", [False, True])
def test_fifo_is_rejected_without_blocking(tmp_path: Path, is_read: bool) -> None:
    path = tmp_path / "fifo"
    os.mkfifo(path)
    reader = os.open(path, os.O_RDONLY | os.O_NONBLOCK) if is_read else None
    try:
        with pytest.raises(HostIOError, match="is not a regular file"):
            Recorder(str(path), limit=1)
    finally:
        if reader is not None:
            os.close(reader)
