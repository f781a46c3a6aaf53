"""Tests for the commands that run before and after a kill."""

import os
import shlex
import subprocess
import threading
from pathlib import Path

import pytest

from memqos.adapters import process
from memqos.adapters.oom import hooks


@pytest.fixture
def oom_score(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Path:
    """Replace /proc/self/oom_score_adj with a real file that a forked child can write."""
    path = tmp_path / "oom_score_adj"
    monkeypatch.setattr(process, "_OOM_SCORE", str(path))
    return path


@pytest.mark.parametrize(
    ("before", "after"), [("-900\n", "0"), ("0\n", "0\n"), ("999\n", "999\n"), (None, None)]
)
def test_hook_does_not_inherit_a_negative_oom_score(
    oom_score: Path, tmp_path: Path, before: str | None, after: str | None
) -> None:
    if before is not None:
        oom_score.write_text(before)
    command = f"touch {tmp_path}/ran"
    assert hooks.run_hook(command, 20, victim="/v", outcome="") is None
    assert (tmp_path / "ran").exists()
    assert (oom_score.read_text() if oom_score.exists() else None) == after


@pytest.mark.parametrize(
    ("command", "expected"),
    [
        ("true", None),
        (" ", "the command is empty"),
        ("sh -c 'exit 3'", "exit status 3"),
        ("sh -c 'kill -9 $$'", "terminated by signal 9"),
    ],
)
def test_failed_hook_returns_the_reason(command: str, expected: str | None) -> None:
    assert hooks.run_hook(command, 20, victim="/v", outcome="") == expected


def test_hook_that_blocks_in_exec_times_out(monkeypatch: pytest.MonkeyPatch) -> None:
    unblocked = threading.Event()

    def start(*_: object, **__: object) -> None:
        unblocked.wait()
        raise OSError

    monkeypatch.setattr(hooks, "_EXIT_WAIT_SECONDS", 0)
    monkeypatch.setattr(subprocess, "Popen", start)
    assert hooks.run_hook("true", 0.01, victim="/v", outcome="") == "did not start within 0.01 s"
    unblocked.set()


@pytest.mark.parametrize(
    ("script", "problem"),
    [
        ("sleep 1000 > {} &", None),
        ("sleep 1000 > {} & wait", "timed out after 1 s, and was killed"),
        ("setsid sleep 1000 > {} & wait; sleep 1000", "timed out after 1 s, and was killed"),
        ("setsid setsid -f sleep 1000 > {}; sleep 1000", "timed out after 1 s, and was killed"),
    ],
)
def test_children_are_killed_with_the_hook(
    tmp_path: Path, script: str, problem: str | None
) -> None:
    fifo = tmp_path / "fifo"
    os.mkfifo(fifo)
    descriptor = os.open(fifo, os.O_RDONLY | os.O_NONBLOCK)
    try:
        command = shlex.join(["sh", "-c", script.format(fifo)])
        seconds = 60 if problem is None else 1
        assert hooks.run_hook(command, seconds, victim="/v", outcome="") == problem
        os.set_blocking(descriptor, True)
        assert os.read(descriptor, 1) == b""  # EOF: all writers have exited
    finally:
        os.close(descriptor)
