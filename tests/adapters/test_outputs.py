"""Tests that memqos, running as root, writes safely to directories that other users control."""

import os
import re
import stat
from collections.abc import Callable
from pathlib import Path

import pytest

from memqos.adapters.fs.own_files import write_atomically
from memqos.adapters.node.snapshot.contents import Snapshot
from memqos.adapters.node.snapshot.save import save_snapshot
from memqos.adapters.oom.recorder import ActionLog, Recorder
from memqos.errors import HostIOError
from memqos.oom.action_log import ActionRecord
from memqos.oom.samples import Sample


ACTION = ActionRecord(id=0, time=0.0, outcome="none", trigger_context="{}")
SNAPSHOT = Snapshot(files={"proc/meminfo": b"x"})


def keep_action(path: str) -> None:
    """Write an action log."""
    ActionLog(path, pytest.fail).add(ACTION)


def record(path: str) -> None:
    """Write a recording."""
    recorder = Recorder(path, limit=1 << 20)
    recorder.add(Sample(0.0, {}, {}))
    recorder.close()


WRITERS: dict[str, Callable[[str], None]] = {
    "metrics.prom": lambda path: write_atomically(path, b"x"),  # and plots
    "actions.jsonl": keep_action,
    "recording.jsonl": record,
    "snapshot.tar": lambda path: save_snapshot(SNAPSHOT, path),
    "snapshot": lambda path: save_snapshot(SNAPSHOT, path),
}


def state(path: Path) -> object:
    """Return the file metadata that a write would change."""
    if not path.exists():
        return None
    status = path.stat()
    return status.st_ino, status.st_mode, status.st_size, status.st_mtime_ns


each_writer = pytest.mark.parametrize("name", WRITERS)


@each_writer
@pytest.mark.parametrize("kind", ["file", "directory", "nothing"])
def test_writer_rejects_a_symbolic_link(name: str, kind: str, tmp_path: Path) -> None:
    target = tmp_path / "precious"
    if kind == "file":
        target.touch(0o640)
    elif kind == "directory":
        target.mkdir(0o750)
    before = state(target)
    (tmp_path / name).symlink_to(target)
    with pytest.raises(HostIOError):
        WRITERS[name](str(tmp_path / name))
    assert state(target) == before
    assert (tmp_path / name).is_symlink()
    assert {entry.name for entry in tmp_path.iterdir()} <= {name, "precious"}


@pytest.mark.parametrize("name", [name for name in WRITERS if name != "snapshot"])
def test_writer_does_not_inherit_the_old_mode(name: str, tmp_path: Path) -> None:
    path = tmp_path / name
    path.touch()
    path.chmod(0o666)
    WRITERS[name](str(path))
    assert stat.S_IMODE(path.stat().st_mode) == (0o644 if name == "metrics.prom" else 0o600)


@pytest.mark.parametrize("name", ["actions.jsonl", "recording.jsonl"])
def test_appending_rejects_a_hard_link_or_another_owner(
    name: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    path = tmp_path / name
    path.touch()
    (tmp_path / "second").hardlink_to(path)
    with pytest.raises(HostIOError, match="has multiple hard links"):
        WRITERS[name](str(path))
    (tmp_path / "second").unlink()
    with monkeypatch.context() as patch:
        patch.setattr(os, "geteuid", lambda: path.stat().st_uid + 1)
        with pytest.raises(HostIOError, match="belongs to another user"):
            WRITERS[name](str(path))
    assert path.read_bytes() == b""
    WRITERS[name](str(path))


def test_snapshot_rejects_a_world_writable_directory(tmp_path: Path) -> None:
    target = tmp_path / "node"
    target.mkdir()
    target.chmod(0o777)
    with pytest.raises(HostIOError, match="other users can write to the directory"):
        save_snapshot(SNAPSHOT, str(target))
    assert list(target.iterdir()) == []


def test_swapping_the_directory_does_not_redirect_a_write(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "shared").mkdir()
    (tmp_path / "precious").mkdir()
    real = os.fchmod

    def swap(descriptor: int, mode: int) -> None:
        (tmp_path / "shared").rename(tmp_path / "moved")
        (tmp_path / "shared").symlink_to(tmp_path / "precious")
        real(descriptor, mode)

    monkeypatch.setattr(os, "fchmod", swap)
    write_atomically(str(tmp_path / "shared/metrics.prom"), b"x")
    assert list((tmp_path / "precious").iterdir()) == []
    assert [entry.name for entry in (tmp_path / "moved").iterdir()] == ["metrics.prom"]


def test_only_audited_modules_write_files() -> None:
    """New code must write through `memqos.adapters.fs.files`."""
    root = Path(__file__).parents[2]
    writes = re.compile(
        r'O_CREAT|O_WRONLY|open\((.*, )?"[wax]b?\+?"|\.write_text\(|file\.write_bytes\('
    )
    writers = {
        path.name
        for directory in ("memqos", "cli")
        for path in (root / directory).rglob("*.py")
        if writes.search(path.read_text(encoding="utf-8"))
    }
    assert writers == {
        "own_files.py",
        "recorder.py",  # appends to what `open_state_file` opens
        "writer.py",  # keeps owner, mode and attributes of the checkpoint
        "save.py",  # fills a snapshot directory that only memqos can write to
        "kill.py",  # cgroup.kill
        "run.py",  # /dev/null in place of a closed output
        "cache_directory.py",  # a private directory, and then a rename
        "chart_download.py",  # a private temporary directory
        "chart_store.py",  # a private temporary directory, and then a rename
        "scratch.py",  # the lock of a private temporary directory
        "helm.py",  # a private temporary directory
        "inputs.py",  # a private temporary directory
        "kustomize.py",  # a private temporary directory
        "workspace.py",  # a private temporary directory
    }
