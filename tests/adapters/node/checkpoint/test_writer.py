"""Tests for replacing the checkpoint: any failure leaves the old file or the new one."""

import errno
import fcntl
import hashlib
import os
import signal
import stat
import struct
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest
from pyfakefs.fake_filesystem import FakeFilesystem

from memqos.adapters.fs.host import Host
from memqos.adapters.node.checkpoint import writer as state_file
from memqos.adapters.node.checkpoint.backups import list_backups
from memqos.adapters.node.checkpoint.writer import (
    KubeletRunningError,
    StateFileError,
    remove_leftovers,
    replace_checkpoint,
)
from memqos.errors import HostIOError
from tests.support.kubelet.processes import POD_CGROUP, add_process


OLD = b'{"policyName":"old"}' * 1000
NEW = b'{"policyName":"new!"}' * 1000
NAME = "memory_manager_state"
CALLS = [
    "open",
    "read",
    "write",
    "fstat",
    "fchown",
    "fchmod",
    "listxattr",
    "getxattr",
    "setxattr",
    "removexattr",
    "fsync",
    "close",
    "rename",
    "unlink",
]


class FaultyOS:
    """A replacement for the os module that injects a fault at the nth system call."""

    def __init__(self, at: int, fault: Callable[[], None]) -> None:
        self.at = at
        self.fault = fault
        self.count = 0

    def __getattr__(self, name: str) -> Any:
        real = getattr(os, name)
        if name not in CALLS:
            return real

        def call(*arguments: Any, **keywords: Any) -> Any:
            self.count += 1
            if self.count == self.at:
                if name == "write":  # a partial write
                    real(arguments[0], arguments[1][: len(arguments[1]) // 2])
                if name == "close":  # the descriptor is gone even when close fails
                    real(*arguments)
                self.fault()
            return real(*arguments, **keywords)

        return call


@pytest.fixture
def checkpoint(tmp_path: Path) -> Path:
    """Return a checkpoint file with kubelet's mode."""
    path = tmp_path / "kubelet" / NAME
    path.parent.mkdir()
    path.write_bytes(OLD)
    path.chmod(0o600)
    return path


def replace(path: Path, *, backup_dir: Path | None = None) -> str | None:
    """Replace OLD with NEW. By default, save the backup in the same directory."""
    where = path.parent if backup_dir is None else backup_dir
    return replace_checkpoint(str(path), expected=OLD, new=NEW, backup_dir=str(where))


def leftovers(path: Path) -> list[str]:
    """List the files next to the checkpoint, other than backups."""
    names = (entry.name for entry in path.parent.iterdir())
    return sorted(name for name in names if name != NAME and ".backup-" not in name)


def check_recovery(path: Path) -> None:
    """Assert that the file holds the old or new content, and that a retry succeeds."""
    assert path.read_bytes() in (OLD, NEW)
    for backup in path.parent.glob(f"{NAME}.backup-*"):
        assert backup.read_bytes() == OLD
    if path.read_bytes() == OLD:
        replace(path)
    else:
        remove_leftovers(str(path), backup_dir=None)
    assert path.read_bytes() == NEW
    assert leftovers(path) == []


def outcome(path: Path) -> str | None:
    """Replace OLD with NEW, and return the error message or None."""
    try:
        replace(path)
    except HostIOError as error:
        return str(error)
    return None


def count_calls(monkeypatch: pytest.MonkeyPatch, path: Path) -> int:
    """Count the system calls of a successful write, then restore the original file."""
    counter = FaultyOS(0, lambda: None)
    with monkeypatch.context() as patch:
        patch.setattr(state_file, "os", counter)
        backup = replace(path)
    assert backup is not None
    Path(backup).unlink()
    path.write_bytes(OLD)
    return counter.count


def test_write_keeps_owner_and_mode_and_saves_a_backup(checkpoint: Path) -> None:
    if os.geteuid() == 0:
        os.chown(checkpoint, 1234, 2345)
    before = checkpoint.stat()
    backup = replace(checkpoint)
    after = checkpoint.stat()
    assert checkpoint.read_bytes() == NEW
    assert (after.st_mode, after.st_uid, after.st_gid) == (
        before.st_mode,
        before.st_uid,
        before.st_gid,
    )
    assert backup is not None
    assert Path(backup).read_bytes() == OLD
    assert Path(backup).stat().st_mode == before.st_mode
    assert leftovers(checkpoint) == []


def test_backup_can_be_redirected_or_disabled(checkpoint: Path, tmp_path: Path) -> None:
    target = tmp_path / "backups"
    target.mkdir()
    backup = replace(checkpoint, backup_dir=target)
    assert backup is not None
    assert Path(backup).parent == target
    assert [entry.name for entry in checkpoint.parent.iterdir()] == [NAME]
    checkpoint.write_bytes(OLD)
    assert replace_checkpoint(str(checkpoint), expected=OLD, new=NEW, backup_dir=None) is None


def test_kill_at_any_system_call_is_recoverable(
    checkpoint: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    total = count_calls(monkeypatch, checkpoint)
    assert total > 20
    for at in range(1, total + 1):
        checkpoint.write_bytes(OLD)
        child = os.fork()
        if child == 0:
            killer = FaultyOS(at, lambda: os.kill(os.getpid(), signal.SIGKILL))
            monkeypatch.setattr(state_file, "os", killer)
            try:
                replace(checkpoint)
            finally:
                os._exit(0)
        _, status = os.waitpid(child, 0)
        assert os.WIFSIGNALED(status), at
        check_recovery(checkpoint)
        for backup in checkpoint.parent.glob(f"{NAME}.backup-*"):
            backup.unlink()


@pytest.mark.parametrize("code", [errno.ENOSPC, errno.EIO, errno.EROFS], ids=errno.errorcode.get)
def test_error_at_any_system_call_is_recoverable(
    code: int, checkpoint: Path, monkeypatch: pytest.MonkeyPatch
) -> None:

    def fail() -> None:
        raise OSError(code, os.strerror(code))

    total = count_calls(monkeypatch, checkpoint)
    for at in range(1, total + 1):
        checkpoint.write_bytes(OLD)
        with monkeypatch.context() as patch:
            patch.setattr(state_file, "os", FaultyOS(at, fail))
            message = outcome(checkpoint)
        assert message is None or (os.strerror(code) in message and "\n" not in message)
        assert message is None or checkpoint.read_bytes() == OLD or "was replaced" in message
        check_recovery(checkpoint)


def test_symbolic_link_is_rejected(checkpoint: Path, tmp_path: Path) -> None:
    link = tmp_path / "link"
    link.symlink_to(checkpoint)
    with pytest.raises(StateFileError, match="symbolic link"):
        replace(link)
    assert checkpoint.read_bytes() == OLD


def test_checkpoint_changed_since_the_read_is_kept(checkpoint: Path) -> None:
    for content in (b"", OLD[:-1], OLD + b" ", b"x" * len(OLD)):
        checkpoint.write_bytes(content)
        with pytest.raises(StateFileError, match="changed since it was read"):
            replace(checkpoint)
        assert checkpoint.read_bytes() == content
        assert leftovers(checkpoint) == []


def test_fifo_is_rejected_without_blocking(tmp_path: Path) -> None:
    os.mkfifo(tmp_path / NAME)
    with pytest.raises(StateFileError, match="not a regular file"):
        replace(tmp_path / NAME)


def test_concurrent_run_is_rejected(checkpoint: Path) -> None:
    holder = os.open(checkpoint.parent, os.O_RDONLY)
    fcntl.flock(holder, fcntl.LOCK_EX)
    try:
        with pytest.raises(StateFileError, match="another process has locked"):
            replace(checkpoint)
    finally:
        os.close(holder)
    assert replace(checkpoint) is not None


def test_missing_backup_directory_prevents_the_write(checkpoint: Path, tmp_path: Path) -> None:
    (tmp_path / "file").touch()
    for name, message in (("nowhere", "No such file"), ("file", "Not a directory")):
        with pytest.raises(HostIOError, match=f"^{tmp_path}/{name}: {message}"):
            replace(checkpoint, backup_dir=tmp_path / name)
    digest = hashlib.sha256(OLD).hexdigest()[:12]
    (tmp_path / f"{NAME}.backup-{digest}").mkdir()
    with pytest.raises(HostIOError, match=f"^{tmp_path}/{NAME}.backup-{digest}: Is a directory"):
        replace(checkpoint, backup_dir=tmp_path)
    assert checkpoint.read_bytes() == OLD
    assert leftovers(checkpoint) == []
    assert [entry.name for entry in tmp_path.iterdir() if "memqos" in entry.name] == []


def test_shared_backup_directory_keeps_checkpoints_apart(tmp_path: Path) -> None:
    backups = tmp_path / "backups"
    backups.mkdir()
    paths = [tmp_path / name / NAME for name in "ab"]
    for path in paths:
        path.parent.mkdir()
        path.write_bytes(OLD)
    names = []
    real = os.fsync

    def spy(descriptor: int) -> None:
        names.append({entry.name for entry in backups.iterdir()})
        real(descriptor)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(os, "fsync", spy)
        for path in paths:
            replace(path, backup_dir=backups)
            (backups / f"{NAME}.backup-{hashlib.sha256(OLD).hexdigest()[:12]}").unlink()
    temporary = [name for listing in names for name in listing if name.endswith(".memqos")]
    assert len(temporary) == len(set(temporary)) == 2


def test_partial_backup_is_removed_by_the_next_run(checkpoint: Path, tmp_path: Path) -> None:
    backups = tmp_path / "backups"
    backups.mkdir()
    for work in (True, False):
        checkpoint.write_bytes(OLD)
        child = os.fork()
        if child == 0:
            with suppress(BaseException):
                pytest.MonkeyPatch().setattr(
                    os, "fsync", lambda _: signal.raise_signal(signal.SIGKILL)
                )
                replace(checkpoint, backup_dir=backups)
            os._exit(0)
        os.waitpid(child, 0)
        assert [entry for entry in backups.iterdir() if entry.name.endswith(".memqos")]
        if work:
            replace(checkpoint, backup_dir=backups)
        else:
            remove_leftovers(str(checkpoint), backup_dir=str(backups))
        assert [entry for entry in backups.iterdir() if entry.name.endswith(".memqos")] == []


def test_cleanup_without_leftovers_does_not_raise(checkpoint: Path) -> None:
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(os, "unlink", lambda *_, **__: pytest.fail("asked"))
        remove_leftovers(str(checkpoint), backup_dir=str(checkpoint.parent))
    remove_leftovers("/no/such/directory/file", backup_dir="/no/such")


def test_cleanup_keeps_the_files_of_a_concurrent_run(checkpoint: Path) -> None:
    temporary = checkpoint.parent / f".{NAME}.memqos"
    temporary.touch()
    holder = os.open(checkpoint.parent, os.O_RDONLY)
    fcntl.flock(holder, fcntl.LOCK_EX)
    try:
        remove_leftovers(str(checkpoint), backup_dir=None)
        assert temporary.exists()
    finally:
        os.close(holder)
    remove_leftovers(str(checkpoint), backup_dir=None)
    assert not temporary.exists()


def test_checkpoint_removed_since_the_read_is_not_recreated(checkpoint: Path) -> None:
    checkpoint.unlink()
    with pytest.raises(StateFileError, match="has been removed"):
        replace(checkpoint)
    assert list(checkpoint.parent.iterdir()) == []


@pytest.mark.parametrize("length", [200, 240, 255])
@pytest.mark.parametrize("letter", ["x", "ä"])
def test_longest_file_name_can_be_replaced(letter: str, length: int, tmp_path: Path) -> None:
    path = tmp_path / (letter * (length // len(letter.encode())))
    path.write_bytes(OLD)
    saved = replace(path)
    assert saved is not None
    assert Path(saved).read_bytes() == OLD
    assert path.read_bytes() == NEW
    assert len(list(tmp_path.iterdir())) == 2


def acl(*entries: tuple[int, int, int]) -> bytes:
    """Encode (tag, permissions, ID) entries in the kernel's ACL format."""
    return struct.pack("<I", 2) + b"".join(struct.pack("<HHI", *entry) for entry in entries)


NOBODY = 0xFFFFFFFF
USER_OBJ, USER, GROUP_OBJ, MASK, OTHER = 0x01, 0x02, 0x04, 0x10, 0x20
GRANT = acl(
    (USER_OBJ, 6, NOBODY), (USER, 4, 1234), (GROUP_OBJ, 0, NOBODY), (MASK, 4, NOBODY),
    (OTHER, 0, NOBODY),
)  # fmt: skip


def set_acl(path: Path, kind: str) -> None:
    """Grant user 1234 read access if the file system supports ACLs."""
    try:
        os.setxattr(path, f"system.posix_acl_{kind}", GRANT)
    except OSError as error:
        pytest.skip(f"no access control lists here: {error}")


def test_write_keeps_the_acl(checkpoint: Path) -> None:
    """Without the ACL, the mode would let the group read the file."""
    set_acl(checkpoint, "access")
    saved = replace(checkpoint)
    assert saved is not None
    for path in (str(checkpoint), saved):
        assert os.getxattr(path, "system.posix_acl_access") == GRANT
        assert stat.S_IMODE(Path(path).stat().st_mode) == 0o640


def test_write_does_not_inherit_the_default_acl(checkpoint: Path) -> None:
    set_acl(checkpoint.parent, "default")
    checkpoint.chmod(0o640)
    replace(checkpoint)
    assert "system.posix_acl_access" not in os.listxattr(checkpoint)
    assert stat.S_IMODE(checkpoint.stat().st_mode) == 0o640


@pytest.mark.parametrize(
    "name", ["user.note", pytest.param("trusted.note", marks=pytest.mark.root)]
)
def test_write_keeps_extended_attributes(name: str, checkpoint: Path) -> None:
    try:
        os.setxattr(checkpoint, name, b"x\0y")
    except OSError as error:
        pytest.skip(f"no such attributes here: {error}")
    saved = replace(checkpoint)
    assert saved is not None
    assert os.getxattr(checkpoint, name) == os.getxattr(saved, name) == b"x\0y"


def test_keeps_the_selinux_context_or_fails(
    checkpoint: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The old file stays in place if its context cannot be applied to the new file."""
    contexts = {"old": b"kubelet_t"}

    def getxattr(descriptor: int, name: str) -> bytes:
        if name != "security.selinux":
            raise OSError(errno.ENODATA, "No data available")
        size = os.fstat(descriptor).st_size
        return contexts["old"] if size == len(OLD) else contexts.get("new", b"var_t")

    def setxattr(_descriptor: int, name: str, value: bytes) -> None:
        assert (name, value) == ("security.selinux", contexts["old"])
        if "new" not in contexts:
            raise PermissionError(errno.EACCES, "Permission denied")

    monkeypatch.setattr(os, "getxattr", getxattr)
    monkeypatch.setattr(os, "setxattr", setxattr)
    with pytest.raises(HostIOError, match="Permission denied"):
        replace_checkpoint(str(checkpoint), expected=OLD, new=NEW, backup_dir=None)
    assert checkpoint.read_bytes() == OLD
    assert leftovers(checkpoint) == []
    contexts["new"] = b"kubelet_t"  # the policy already assigned this context
    replace_checkpoint(str(checkpoint), expected=OLD, new=NEW, backup_dir=None)
    assert checkpoint.read_bytes() == NEW


@pytest.mark.parametrize(
    ("commands", "message"),
    [
        (["systemd", "kubelet"], "a kubelet is running"),
        (["systemd", "k3s agent"], "a kubelet is running"),
        (["sh"], "processes are hidden"),
        ([], "processes are hidden"),
    ],
)
def test_write_on_a_live_node_is_guarded_by_default(
    commands: list[str], message: str, fs: FakeFilesystem
) -> None:
    """A running kubelet blocks library callers too, even without a pods directory."""
    path = Path("/var/lib/kubelet", NAME)
    fs.create_file(path, contents=OLD)
    for pid, command in enumerate(commands, 1):
        add_process(Path("/"), pid, *command.split())

    with pytest.raises(KubeletRunningError, match=message):
        replace(path)


def test_kubelet_that_starts_during_the_write_blocks_the_rename(
    checkpoint: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    root = tmp_path / "host"
    add_process(root, 1, "systemd")
    (checkpoint.parent / "pods").mkdir()

    def start_kubelet(_descriptor: int) -> None:
        if not (root / "proc/2").exists():
            add_process(root, 2, "kubelet")

    monkeypatch.setattr(os, "fsync", start_kubelet)
    with pytest.raises(KubeletRunningError, match="a kubelet is running"):
        replace_checkpoint(
            str(checkpoint),
            expected=OLD,
            new=NEW,
            backup_dir=str(checkpoint.parent),
            host=Host(root),
        )

    assert checkpoint.read_bytes() == OLD
    assert sorted(path.name for path in checkpoint.parent.iterdir()) == [NAME, "pods"]


def test_unreadable_process_blocks_the_write(fs: FakeFilesystem) -> None:
    """A process that cannot be inspected may be kubelet."""
    fs.create_dir("/data/pods")
    add_process(Path("/"), 1, "systemd")
    fs.create_dir("/proc/7/cmdline")

    with pytest.raises(KubeletRunningError, match="processes are hidden"):
        replace(Path("/data", NAME))


@pytest.mark.parametrize("uid", [0, 65534])
def test_pod_named_kubelet_does_not_block_the_write(
    uid: int, checkpoint: Path, tmp_path: Path
) -> None:
    """The write ignores pod processes, and processes that exit while /proc is read."""
    checkpoint.with_name("pods").mkdir()
    add_process(tmp_path, 1, "systemd")
    add_process(tmp_path, 7, "kubelet", uid=uid, cgroup=POD_CGROUP)
    (tmp_path / "proc/8").mkdir()

    replace_checkpoint(
        str(checkpoint), expected=OLD, new=NEW, backup_dir=None, host=Host(tmp_path)
    )

    assert checkpoint.read_bytes() == NEW


@pytest.mark.parametrize(
    ("had_backup", "content_after", "backups"),
    [(False, OLD, 0), (True, OLD, 1), (False, b"changed", 1)],
    ids=["redundant", "from-an-earlier-run", "only-copy"],
)
def test_failed_write_removes_only_its_own_redundant_backup(
    had_backup: bool,
    content_after: bytes,
    backups: int,
    checkpoint: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """A backup stays if it existed before, or if the checkpoint has changed."""
    if had_backup:
        replace(checkpoint)
        checkpoint.write_bytes(OLD)
    rename = os.rename

    def fail_for_checkpoint(source: str, target: str, **options: Any) -> None:
        if target == NAME:
            checkpoint.write_bytes(content_after)
            raise OSError(errno.EIO, "I/O error")
        rename(source, target, **options)

    monkeypatch.setattr(os, "rename", fail_for_checkpoint)
    with pytest.raises(HostIOError, match="I/O error"):
        replace(checkpoint)

    assert len(list_backups(str(checkpoint))) == backups


def test_write_keeps_the_ten_newest_backups(checkpoint: Path) -> None:
    """Pruning keeps manual copies, and keeps the new backup even if the clock is behind."""
    earlier = [Path(f"{checkpoint}.backup-{number:012x}") for number in range(12)]
    manual = Path(f"{checkpoint}.backup-manual")
    for timestamp, path in enumerate([manual, *earlier], 2**32):
        path.touch()
        os.utime(path, (timestamp, timestamp))

    backup = Path(replace(checkpoint) or "")

    assert set(checkpoint.parent.iterdir()) == {checkpoint, manual, backup, *earlier[3:]}
