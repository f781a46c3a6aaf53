"""What is decided before a kill, on a directory that looks like a cgroup.

What the kernel does, and what the report says of it, is in tests/guest/test_kill.py.
"""

import os
import resource
from collections.abc import Iterator
from contextlib import chdir, contextmanager, suppress
from pathlib import Path

import pytest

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
    """Return the directory of a pod, with a process that has ended long ago."""
    folder = tmp_path / POD
    folder.mkdir(parents=True)
    (folder / "cgroup.kill").write_text("")
    (folder / "cgroup.events").write_text("populated 1\nfrozen 0\n")
    (folder / "cgroup.procs").write_text(f"{2**22 + 1}\n")  # beyond the largest pid
    return folder


def kill_pod(pod: Path) -> KillReport:
    """Kill it as it is now."""
    with open_target(str(pod.parents[1]), POD, (), pod.stat().st_ino) as target:
        return kill_cgroup(target)


@contextmanager
def free_descriptors(number: int) -> Iterator[None]:
    """Leave us so many file descriptors."""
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


class TestOpenTarget:
    """Only the cgroup that was chosen is opened."""

    def test_the_chosen_one(self, tmp_path: Path, pod: Path) -> None:
        """Its directory is open during the block, and closed afterwards."""
        with open_target(str(tmp_path), POD, ("kubepods",), pod.stat().st_ino) as target:
            assert os.path.samestat(os.fstat(target.descriptor), pod.stat())
            assert target.path == str(pod)
        with pytest.raises(OSError, match="Bad file descriptor"):
            os.fstat(target.descriptor)

    @pytest.mark.parametrize(
        "path", ["", "/", "..", "kubepods/..", "kubepods//podx", "./kubepods"]
    )
    def test_outside(self, tmp_path: Path, pod: Path, path: str) -> None:
        """The root itself, and all that is not plainly below it, is refused."""
        inode = (tmp_path / path).stat().st_ino
        with (
            pytest.raises(HostIOError, match="not a cgroup below the mount") as caught,
            open_target(str(tmp_path), path, (), inode),
        ):
            pytest.fail(f"opened beside {pod}")
        assert not isinstance(caught.value, CgroupGoneError)

    def test_a_class(self, tmp_path: Path, pod: Path) -> None:
        """The parent of all victims is refused."""
        with (
            pytest.raises(HostIOError, match="is a parent cgroup"),
            open_target(str(tmp_path), "kubepods", ("kubepods",), pod.parent.stat().st_ino),
        ):
            pytest.fail("opened")

    def test_another_one(self, tmp_path: Path, pod: Path) -> None:
        """A service that was restarted has its old path, and is another cgroup."""
        for inode in (pod.stat().st_ino + 1, None):
            with (
                pytest.raises(CgroupGoneError, match="replaced by a new cgroup"),
                open_target(str(tmp_path), POD, (), inode),
            ):
                pytest.fail("opened")

    def test_gone(self, tmp_path: Path) -> None:
        """Nothing has its path any more."""
        with (
            pytest.raises(CgroupGoneError, match="was removed"),
            open_target(str(tmp_path), POD, (), 1),
        ):
            pytest.fail("opened")

    def test_not_opened(self, tmp_path: Path, pod: Path) -> None:
        """That descriptors are short does not mean that the cgroup is gone."""
        inode = pod.stat().st_ino
        with (
            free_descriptors(0),
            pytest.raises(HostIOError, match="Too many open files") as caught,
            open_target(str(tmp_path), POD, (), inode),
        ):
            pytest.fail("opened")
        assert not isinstance(caught.value, CgroupGoneError)


class TestKillCgroup:
    """When nothing is written, and why."""

    def test_gone(self, pod: Path) -> None:
        """Without a file cgroup.kill the cgroup is gone: no process gets a signal otherwise."""
        (pod / "cgroup.kill").unlink()
        assert kill_pod(pod) == KillReport(
            outcome=ActionOutcome.GONE, error="the cgroup was removed"
        )

    def test_empty(self, pod: Path) -> None:
        """There is nothing to kill."""
        (pod / "cgroup.procs").write_text("")
        assert kill_pod(pod).outcome is ActionOutcome.EMPTY
        assert (pod / "cgroup.kill").read_text() == ""

    def test_ourselves(self, tmp_path: Path, pod: Path) -> None:
        """Processes move between cgroups: by now memqos may be in one below the victim."""
        assert not contains_self(str(tmp_path), POD)
        (pod / "inner").mkdir()
        (pod / "inner/cgroup.procs").write_text(f"{os.getpid()}\n")
        assert contains_self(str(tmp_path), POD)
        assert kill_pod(pod).outcome is ActionOutcome.REFUSED
        assert (pod / "cgroup.kill").read_text() == ""

    def test_deeper_than_any_path(self, tmp_path: Path, pod: Path) -> None:
        """Whoever may make cgroups cannot hide processes, or us, so deep that nobody is killed."""
        with chdir(pod):
            for _ in range(30):
                Path("x" * 250).mkdir()
                os.chdir("x" * 250)
                Path("cgroup.procs").touch()
            Path("cgroup.procs").write_text(f"{os.getpid()}\n")

        assert contains_self(str(tmp_path), POD)
        assert kill_pod(pod).error == "memqos runs in this cgroup"

    def test_not_listed(self, tmp_path: Path, pod: Path) -> None:
        """Where the processes cannot be listed, we could be among them: nobody is killed."""
        inode = pod.stat().st_ino
        with free_descriptors(3), open_target(str(tmp_path), POD, (), inode) as target:
            report = kill_cgroup(target)
        assert report.outcome is ActionOutcome.FAILED
        assert report.error == "kill failed: Too many open files"
        assert (pod / "cgroup.kill").read_text() == ""

    def test_not_written(self, pod: Path) -> None:
        """The reason is in the report."""
        (pod / "cgroup.kill").unlink()
        (pod / "cgroup.kill").mkdir()
        report = kill_pod(pod)
        assert (report.outcome, report.processes) == (ActionOutcome.FAILED, ())
        assert report.error == "kill failed: Is a directory"


class TestFindKillObstacle:
    """At the start, memqos says why it could not kill."""

    def test_an_old_kernel(self, tmp_path: Path) -> None:
        """Linux before 5.14 has no cgroup.kill."""
        (tmp_path / "kubepods").mkdir()
        assert "Linux" in (find_kill_obstacle(str(tmp_path)) or "")

    def test_none(self, tmp_path: Path) -> None:
        """One cgroup with the file is enough: others may be gone meanwhile."""
        for name in ("init", "kubepods"):
            (tmp_path / name).mkdir()
        (tmp_path / "kubepods/cgroup.kill").write_text("")
        assert find_kill_obstacle(str(tmp_path)) is None
