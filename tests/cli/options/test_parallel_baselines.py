"""Jobs that write one baseline at the same time keep each other's entries."""

import fcntl
import os
import subprocess
import time
from contextlib import ExitStack, suppress
from pathlib import Path

import pytest

from memqos.adapters.fs import own_files
from tests.support.commands.program import PROGRAM, memqos
from tests.support.repository.baselines import entries, write_baseline
from tests.support.repository.repositories import deployment, write_files


pytestmark = pytest.mark.usefixtures("work_tree")


def lock_directory(stack):
    descriptor = os.open(".", os.O_RDONLY)
    stack.callback(os.close, descriptor)
    fcntl.flock(descriptor, fcntl.LOCK_EX)


def waits_for_lock(process):
    """Return whether a process sleeps while it has the working directory open."""
    folder = Path(f"/proc/{process.pid}")
    with suppress(OSError):
        is_open = any(link.readlink() == Path.cwd() for link in (folder / "fd").iterdir())
        return is_open and "(sleeping)" in (folder / "status").read_text()
    return False


def test_each_process_adds_and_removes_only_its_own_entries():
    write_files({f"{name}/web.yaml": deployment("512m", name) for name in "ab"})
    write_baseline(".")
    write_files({f"{name}/web.yaml": deployment("512m", name) for name in "cd"})
    write_files({"a/web.yaml": deployment(name="a")})
    command = (PROGRAM, "plan-cgroups", "--write-baseline=baseline.json")

    with ExitStack() as jobs, ExitStack() as lock:
        lock_directory(lock)
        processes = [jobs.enter_context(subprocess.Popen([*command, name])) for name in "acd"]
        for process in processes:  # They must all start from the same baseline.
            while not waits_for_lock(process):
                assert process.poll() is None
                time.sleep(0.01)

    assert [process.returncode for process in processes] == [0, 0, 0]
    assert entries("file") == [f"{name}/web.yaml" for name in "bcd"]
    assert {path.name for path in Path().iterdir()} == {*"abcd", ".git", "baseline.json"}


def test_directory_that_stays_locked_is_an_error(monkeypatch):
    monkeypatch.setattr(own_files, "_LOCK_ATTEMPTS", 2)
    write_files({"web.yaml": deployment("512m")})

    with ExitStack() as lock:
        lock_directory(lock)
        result = memqos("plan-cgroups", ".", "--write-baseline=baseline.json")

    assert (result.code, Path("baseline.json").exists()) == (3, False)
