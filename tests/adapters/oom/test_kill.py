"""Tests for the safety checks before a kill. tests/guest/test_kill.py covers real kills."""

import os
import resource
from collections.abc import Iterator
from contextlib import chdir, contextmanager, suppress
from pathlib import Path
from unittest.mock import mock_open

import pytest

from memqos.adapters.oom import kill
from memqos.adapters.oom.kill import (
    CgroupGoneError,
    KillReport,
    contains_self,
    find_kill_obstacle,
    kill_cgroup,
    open_target,
)
from memqos.errors import HostIOError
from memqos.oom.action_log import ActionOutcome


POD = "kubepods/podx"


@pytest.fixture
def pod(tmp_path: Path) -> Path:
    """Create a pod's cgroup directory that lists a nonexistent process."""
    directory = tmp_path / POD
    directory.mkdir(parents=True)
    (directory / "cgroup.kill").write_text("")
    (directory / "cgroup.events").write_text("populated 1\nfrozen 0\n")
    (directory / "cgroup.procs").write_text(f"{2**22 + 1}\n")  # beyond the largest pid
    return directory


def kill_pod(pod: Path) -> KillReport:
    """Open and kill the pod's cgroup."""
    with open_target(str(pod.parents[1]), POD, (), pod.stat().st_ino) as target:
        return kill_cgroup(target)


@contextmanager
def free_descriptors(number: int) -> Iterator[None]:
    """Use up all but `number` file descriptors."""
    limits = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (256, limits[1]))
    taken: list[int] = []
    try:
        with suppress(OSError):
            while True:
                taken.append(os.open(os.devnull, os.O_RDONLY))
        for _ in range(number):
            os.close(taken.pop())
        yield
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, limits)
        for descriptor in taken:
            os.close(descriptor)


def test_directory_is_open_only_inside_the_block(tmp_path: Path, pod: Path) -> None:
    with open_target(str(tmp_path), POD, ("kubepods",), pod.stat().st_ino) as target:
        assert os.path.samestat(os.fstat(target.descriptor), pod.stat())
        assert target.path == str(pod)
    with pytest.raises(OSError, match="Bad file descriptor"):
        os.fstat(target.descriptor)


@pytest.mark.parametrize("path", ["", "/", "..", "kubepods/..", "kubepods//podx", "./kubepods"])
def test_root_or_unnormalized_path_is_rejected(tmp_path: Path, pod: Path, path: str) -> None:
    inode = (tmp_path / path).stat().st_ino
    with (
        pytest.raises(HostIOError, match="not a cgroup below the mount") as caught,
        open_target(str(tmp_path), path, (), inode),
    ):
        pytest.fail(f"opened beside {pod}")
    assert not isinstance(caught.value, CgroupGoneError)


def test_parent_cgroup_is_rejected(tmp_path: Path, pod: Path) -> None:
    with (
        pytest.raises(HostIOError, match="is a parent cgroup"),
        open_target(str(tmp_path), "kubepods", ("kubepods",), pod.parent.stat().st_ino),
    ):
        pytest.fail("opened")


def test_new_cgroup_at_the_same_path_is_rejected(tmp_path: Path, pod: Path) -> None:
    for inode in (pod.stat().st_ino + 1, None):
        with (
            pytest.raises(CgroupGoneError, match="replaced by a new cgroup"),
            open_target(str(tmp_path), POD, (), inode),
        ):
            pytest.fail("opened")


def test_removed_cgroup_raises_gone(tmp_path: Path) -> None:
    with (
        pytest.raises(CgroupGoneError, match="was removed"),
        open_target(str(tmp_path), POD, (), 1),
    ):
        pytest.fail("opened")


def test_descriptor_exhaustion_is_not_reported_as_gone(tmp_path: Path, pod: Path) -> None:
    inode = pod.stat().st_ino
    with (
        free_descriptors(0),
        pytest.raises(HostIOError, match="Too many open files") as caught,
        open_target(str(tmp_path), POD, (), inode),
    ):
        pytest.fail("opened")
    assert not isinstance(caught.value, CgroupGoneError)


def test_missing_kill_file_is_reported_as_gone(pod: Path) -> None:
    (pod / "cgroup.kill").unlink()
    assert kill_pod(pod) == KillReport(outcome=ActionOutcome.GONE, error="the cgroup was removed")


def test_empty_cgroup_is_not_killed(pod: Path) -> None:
    (pod / "cgroup.procs").write_text("")
    (pod / "cgroup.events").write_text("populated 0\nfrozen 0\n")
    assert kill_pod(pod).outcome is ActionOutcome.EMPTY
    assert (pod / "cgroup.kill").read_text() == ""


def test_cgroup_that_contains_memqos_is_not_killed(tmp_path: Path, pod: Path) -> None:
    assert not contains_self(str(tmp_path), POD)
    (pod / "inner").mkdir()
    (pod / "inner/cgroup.procs").write_text(f"{os.getpid()}\n")
    assert contains_self(str(tmp_path), POD)
    assert kill_pod(pod).outcome is ActionOutcome.REFUSED
    assert (pod / "cgroup.kill").read_text() == ""


def test_populated_cgroup_is_killed_even_if_no_process_is_listed(
    pod: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(kill, "_WAIT_SECONDS", 0)
    (pod / "cgroup.procs").unlink()
    (pod / "cgroup.procs").mkdir()
    assert kill_pod(pod).is_signaled
    assert (pod / "cgroup.kill").read_text() == "1"


@pytest.mark.parametrize(
    ("own", "expected"),
    [(POD, True), (f"{POD}/private/inner", True), (f"{POD}y", False), ("kubepods", False)],
)
@pytest.mark.usefixtures("pod")
def test_own_cgroup_is_recognized_without_listing_processes(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, own: str, expected: bool
) -> None:
    monkeypatch.setattr(kill, "MOUNT", str(tmp_path))
    monkeypatch.setattr(kill, "open", mock_open(read_data=f"0::/{own}\n".encode()), raising=False)
    assert contains_self(str(tmp_path), POD) is expected


def test_processes_nested_beyond_path_max_are_found(tmp_path: Path, pod: Path) -> None:
    with chdir(pod):
        for _ in range(30):
            Path("x" * 250).mkdir()
            os.chdir("x" * 250)
            Path("cgroup.procs").touch()
        Path("cgroup.procs").write_text(f"{os.getpid()}\n")

    assert contains_self(str(tmp_path), POD)
    assert kill_pod(pod).error == "memqos runs in this cgroup"


def test_nothing_is_killed_if_the_own_cgroup_cannot_be_read(tmp_path: Path, pod: Path) -> None:
    inode = pod.stat().st_ino
    with free_descriptors(3), open_target(str(tmp_path), POD, (), inode) as target:
        report = kill_cgroup(target)
    assert report.outcome is ActionOutcome.FAILED
    assert report.error == "kill failed: Too many open files"
    assert (pod / "cgroup.kill").read_text() == ""


def test_write_error_is_in_the_report(pod: Path) -> None:
    (pod / "cgroup.kill").unlink()
    (pod / "cgroup.kill").mkdir()
    report = kill_pod(pod)
    assert (report.outcome, report.processes) == (ActionOutcome.FAILED, ())
    assert report.error == "kill failed: Is a directory"


def test_missing_kill_file_names_the_required_kernel(tmp_path: Path) -> None:
    (tmp_path / "kubepods").mkdir()
    assert "Linux" in (find_kill_obstacle(str(tmp_path)) or "")


def test_one_writable_kill_file_is_sufficient(tmp_path: Path) -> None:
    for name in ("init", "kubepods"):
        (tmp_path / name).mkdir()
    (tmp_path / "kubepods/cgroup.kill").write_text("")
    assert find_kill_obstacle(str(tmp_path)) is None
