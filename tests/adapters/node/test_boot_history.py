"""Tests for reading the current boot and storing the boot history."""

import shutil
import stat
from pathlib import Path

import pytest
from pyfakefs.fake_filesystem import FakeFilesystem
from pyfakefs.helpers import set_uid

from memqos.adapters.fs.host import Host
from memqos.adapters.fs.roots import open_host
from memqos.adapters.node.boot_history import (
    BOOTS,
    is_rebaselined,
    read_boot,
    read_boots,
    record_boot,
)
from memqos.adapters.node.snapshot import save_snapshot, take_snapshot
from memqos.errors import HostIOError
from memqos.memory_manager.reboot.history import BootRecord
from tests.support.boots import running_node


@pytest.fixture
def root(tmp_path: Path) -> Path:
    """Create the root of a running node with its kernel image on NUMA node 0."""
    return running_node(tmp_path / "node")


def reboot(root: Path, boot_id: str) -> None:
    """Simulate a reboot."""
    (root / "proc/sys/kernel/random/boot_id").write_text(f"{boot_id}\n")


def test_current_boot_matches_the_kernel_files(root: Path) -> None:
    boot = read_boot(Host(str(root)))

    assert (boot.boot_id, boot.booted, boot.kernel) == ("first", 1797515007, "6.12.117")
    assert (boot.image_bytes, boot.image_parts_bytes) == (0x3E1FFFFF - 0x3B600000 + 1, 35933312)
    assert (boot.image_node, boot.image_moves) == (0, True)
    assert boot.memory_bytes == {0: 993060 * 1024, 1: 1025928 * 1024}


def test_boot_reports_nokaslr_and_an_unknown_image_node(root: Path) -> None:
    (root / "proc/cmdline").write_text("quiet nokaslr\n")
    (root / "proc/zoneinfo").unlink()

    boot = read_boot(Host(str(root)))

    assert (boot.image_node, boot.image_moves) == (None, False)


def test_boot_needs_only_its_id_and_the_numa_nodes(root: Path) -> None:
    for name in ("iomem", "cmdline", "stat", "zoneinfo"):
        (root / "proc" / name).unlink()

    boot = read_boot(Host(str(root)))

    assert (boot.booted, boot.image_bytes, boot.image_node) == (None, None, None)
    assert (boot.boot_id, boot.image_moves, len(boot.memory_bytes)) == ("first", True, 2)


def test_boot_is_recorded_once_in_a_private_file(root: Path) -> None:
    host = Host(str(root))
    record_boot(host)
    path, _ = record_boot(host)
    reboot(root, "second")
    _, record = record_boot(host)

    assert [boot.boot_id for boot in record.boots] == ["first", "second"]
    assert read_boots(host) == record
    assert stat.S_IMODE(Path(path).stat().st_mode) == 0o600
    assert [file.name for file in (root / BOOTS).parent.iterdir()] == ["boots.jsonl"]


def test_current_boot_is_included_before_it_is_recorded(root: Path) -> None:
    host = Host(str(root))
    record_boot(host)
    reboot(root, "second")

    assert [boot.boot_id for boot in read_boots(host).boots] == ["first", "second"]


def test_record_that_is_a_link_is_rejected(root: Path) -> None:
    target = root / "target"
    target.write_text("")
    (root / BOOTS).parent.mkdir(parents=True)
    (root / BOOTS).symlink_to(target)

    with pytest.raises(HostIOError, match="is a symbolic link"):
        record_boot(Host(str(root)))

    assert target.read_text() == ""


def test_truncated_line_is_dropped_at_the_next_write(root: Path) -> None:
    host = Host(str(root))
    path, _ = record_boot(host)
    content = Path(path).read_text()
    Path(path).write_text(content + content[:40])
    reboot(root, "second")
    warning = f"{path}: line 2 is damaged and was skipped: not JSON"

    assert read_boots(host).warning == warning
    assert record_boot(host)[1].warning == warning

    after = read_boots(host)
    assert ([boot.boot_id for boot in after.boots], after.warning) == (["first", "second"], None)


def test_unreadable_record_warns_and_is_not_overwritten(root: Path) -> None:
    (root / BOOTS).mkdir(parents=True)
    host = Host(str(root))

    assert read_boots(host) == BootRecord(
        (), f"ignoring the boot record: {root / BOOTS}: is a directory"
    )
    with pytest.raises(HostIOError, match="is a directory"):
        record_boot(host)


def test_snapshot_includes_the_current_boot(root: Path, tmp_path: Path) -> None:
    host = Host(str(root))
    record_boot(host)
    reboot(root, "second")

    save_snapshot(take_snapshot(host), str(tmp_path / "node.tar"))

    assert read_boots(open_host(str(tmp_path / "node.tar"))) == read_boots(host)


def test_snapshot_without_a_record_or_boot_id_has_no_boots(root: Path) -> None:
    shutil.rmtree(root / "proc/sys/kernel/random")

    assert read_boots(Host(str(root))) == BootRecord((), None)


def test_record_that_only_root_can_read_gives_a_warning(fs: FakeFilesystem) -> None:
    set_uid(0)
    fs.create_file("/var/lib/memqos/boots.jsonl", st_mode=stat.S_IFREG | 0o600)
    set_uid(1000)

    record = read_boots()

    assert record.boots == ()
    assert "Permission denied" in str(record.warning)


@pytest.mark.parametrize(("directory", "unit"), [("usr/lib", "microshift"), ("lib", "rke2-agent")])
def test_rebaseline_counts_only_if_the_unit_that_runs_kubelet_wants_it(
    directory: str, unit: str, fs: FakeFilesystem
) -> None:
    fs.create_file(f"/{directory}/systemd/system/{unit}.service")
    fs.create_file("/etc/systemd/system/kubelet.service.wants/memqos-rebaseline.service")
    assert not is_rebaselined(Host())

    fs.create_file(f"/etc/systemd/system/{unit}.service.wants/memqos-rebaseline.service")
    assert is_rebaselined(Host())
