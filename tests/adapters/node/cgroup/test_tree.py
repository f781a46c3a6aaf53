"""Tests for reading cgroup trees, the mount table and related kernel files."""

import errno
import os
import shutil
import tarfile
from collections.abc import Iterator
from contextlib import chdir, contextmanager
from pathlib import Path

import pytest

from memqos.adapters.fs.host import Host
from memqos.adapters.fs.roots import open_host
from memqos.adapters.node.cgroup.mount import read_mount
from memqos.adapters.node.cgroup.tree import (
    cgroup_of,
    read_cgroups,
    read_log_names,
    read_meminfo,
    read_mglru,
    read_tree,
)
from memqos.errors import HostIOError
from tests.support.memory_qos.cgroups import capture, captured, write_tree


NAMES = ("memory.min", "memory.current")


def walk(root: Path, names: tuple[str, ...] = NAMES) -> list[str]:
    """Return the cgroup paths that a tree walk visits."""
    return [item.path for item in read_tree(Host(), names, root=str(root))]


def test_walk_is_sorted_and_reads_only_requested_files(tmp_path: Path) -> None:
    write_tree(tmp_path, {"/b": {"memory.min": "1", "x": "2"}, "/a/c": {}, "/a-a": {}, "/a/b": {}})

    assert walk(tmp_path) == ["/", "/a", "/a/b", "/a/c", "/a-a", "/b"]
    files_by_path = {
        item.path: item.files for item in read_tree(Host(), NAMES, root=str(tmp_path))
    }
    assert files_by_path["/b"] == {"memory.min": "1"}


def test_captured_kernel_files_are_read_unchanged(tmp_path: Path) -> None:
    names = ("memory.current", "memory.events", "memory.pressure")
    root = capture(tmp_path, "idle-systemd", "t0")
    files_by_path = {
        item.path: dict(item.files) for item in read_tree(Host(), names, root=str(root))
    }

    assert files_by_path == {
        path: {name: text for name, text in files.items() if name in names}
        for path, files in captured("idle-systemd", "t0").items()
    }


def test_walk_handles_60_levels_and_10000_siblings(tmp_path: Path) -> None:
    (tmp_path / "/".join(["d"] * 60)).mkdir(parents=True)
    for number in range(10_000):
        (tmp_path / f"w{number:05}").mkdir()
    paths = walk(tmp_path)

    assert len(paths) == 10_061
    assert max(path.count("/") for path in paths) == 60


def test_nesting_beyond_path_max_does_not_hide_other_cgroups(tmp_path: Path) -> None:
    (tmp_path / "z").mkdir()
    with chdir(tmp_path):
        for _ in range(30):
            Path("x" * 250).mkdir()
            os.chdir("x" * 250)

    assert walk(tmp_path)[-1] == "/z"


def test_walk_skips_links_to_directories(tmp_path: Path) -> None:
    (tmp_path / "a").mkdir()
    (tmp_path / "a/loop").symlink_to(tmp_path)

    assert walk(tmp_path) == ["/", "/a"]


def test_archive_walk_follows_only_links_to_files(tmp_path: Path) -> None:
    """Following the 60 directory links would produce 2^30 paths."""
    mount = tmp_path / "host/sys/fs/cgroup"
    write_tree(mount, {"/a": {"memory.min": "1"}, **{f"/d{number}": {} for number in range(31)}})
    for number in range(30):
        for name in ("x", "y"):
            (mount / f"d{number}" / name).symlink_to(f"../d{number + 1}")
    (mount / "d30/memory.min").symlink_to("../a/memory.min")
    with tarfile.open(tmp_path / "host.tar", "w") as tar:
        tar.add(tmp_path / "host/sys", "sys")
    trees = [
        {item.path: item.files for item in read_tree(open_host(str(tmp_path / name)), NAMES)}
        for name in ("host", "host.tar")
    ]

    assert trees[0] == trees[1]
    assert len(trees[0]) == 33
    assert trees[0]["/d30"] == {"memory.min": "1"}


def test_archive_mount_point_may_be_behind_a_link(tmp_path: Path) -> None:
    write_tree(tmp_path / "host/data/cgroup", {"/a/b": {"memory.min": "1"}})
    (tmp_path / "host/sys").mkdir()
    (tmp_path / "host/sys/fs").symlink_to("/data")
    with tarfile.open(tmp_path / "host.tar", "w") as tar:
        tar.add(tmp_path / "host", ".")
    files_by_path = {
        item.path: item.files for item in read_tree(open_host(f"{tmp_path}/host.tar"), NAMES)
    }

    assert files_by_path == {"/": {}, "/a": {}, "/a/b": {"memory.min": "1"}}


def test_names_with_control_characters_or_invalid_utf8_are_preserved(tmp_path: Path) -> None:
    for name in (b"a b", b"\x1b[31m", b"\xff\xfe", b"new\nline"):
        (tmp_path / os.fsdecode(name)).mkdir()

    assert sorted(map(os.fsencode, walk(tmp_path))) == [
        b"/", b"/\x1b[31m", b"/a b", b"/new\nline", b"/\xff\xfe",
    ]  # fmt: skip


def test_file_larger_than_one_buffer_is_read_completely(tmp_path: Path) -> None:
    text = "key 1\n" * 10_000
    write_tree(tmp_path, {"/a": {"memory.min": text}})

    assert [
        item.files.get("memory.min") for item in read_tree(Host(), NAMES, root=str(tmp_path))
    ] == [None, text]


@contextmanager
def failing(monkeypatch: pytest.MonkeyPatch, part: str, number: int) -> Iterator[None]:
    """Make os.open fail with an errno for every path that contains `part`."""
    real = os.open

    def fail(path: str, flags: int, *, dir_fd: int | None = None) -> int:
        if part in path:
            raise OSError(number, os.strerror(number), path)
        return real(path, flags, dir_fd=dir_fd)

    with monkeypatch.context() as patch:
        patch.setattr(os, "open", fail)
        yield


@pytest.mark.parametrize("number", [errno.ENOENT, errno.ENODEV, errno.EOPNOTSUPP])
def test_removed_or_unsupported_file_is_skipped(
    number: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    write_tree(tmp_path, {"/a": {"memory.min": "1", "memory.current": "2"}, "/b": {}})
    with failing(monkeypatch, "memory.min", number):
        files_by_path = {
            item.path: item.files for item in read_tree(Host(), NAMES, root=str(tmp_path))
        }
    with failing(monkeypatch, "/a", number):
        paths = walk(tmp_path)

    assert files_by_path["/a"] == {"memory.current": "2"}
    assert paths == ["/", "/b"]


@pytest.mark.parametrize("part", ["a/b", "memory.min"])
def test_permission_error_raises(
    part: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    write_tree(tmp_path, {"/a/b": {"memory.min": "1"}})
    with failing(monkeypatch, part, errno.EACCES), pytest.raises(HostIOError, match="a/b"):
        walk(tmp_path)


def test_missing_root_raises(tmp_path: Path) -> None:
    with pytest.raises(HostIOError, match="nowhere"):
        walk(tmp_path / "nowhere")
    with pytest.raises(HostIOError, match="cgroup"):
        list(read_tree(Host(str(tmp_path)), NAMES))
    with pytest.raises(HostIOError):
        walk(tmp_path / "a\0b")


# --- the mount -----------------------------------------------------------------------------------

V2 = "cgroup2 /sys/fs/cgroup cgroup2 rw,nsdelegate,memory_recursiveprot 0 0\n"
CALICO = "none /run/calico/cgroup cgroup2 rw,relatime 0 0\n"
UNIFIED = "cgroup2 /sys/fs/cgroup/unified cgroup2 rw 0 0\n"
V1 = "tmpfs /sys/fs/cgroup tmpfs ro 0 0\ncgroup /sys/fs/cgroup/memory cgroup rw,memory 0 0\n"


@pytest.mark.parametrize(
    ("mounts", "expected"),
    [
        (V2, (2, False, True)),
        (V2.replace(",memory_recursiveprot", ""), (2, False, False)),
        (V1, (1, False, None)),
        (V1 + UNIFIED, (1, True, False)),
        (V1 + CALICO, (1, False, None)),
        (V1 + UNIFIED + CALICO, (1, True, False)),
        (V2 + "cgroup /run/net_cls cgroup rw,net_cls 0 0\n", (2, False, True)),
        ("", (None, False, None)),
        ("garbage\n\n", (None, False, None)),
    ],
)
@pytest.mark.usefixtures("fs")
def test_mount_table_determines_version_and_options(
    mounts: str, expected: tuple[int | None, bool, bool | None]
) -> None:
    write_tree(Path("/"), {"/proc/1": {"mounts": mounts}})
    mount = read_mount(Host())

    assert (mount.version, mount.hybrid, mount.recursive) == expected


@pytest.mark.usefixtures("fs")
def test_localevents_is_read_from_the_fallback_mount_table() -> None:
    write_tree(Path("/"), {"/proc": {"mounts": V2.replace("nsdelegate", "memory_localevents")}})

    assert read_mount(Host()).is_local


@pytest.mark.parametrize(
    ("files", "expected"),
    [
        (["cgroup.controllers"], (2, False)),
        (["memory/cgroup.procs"], (1, False)),
        (["memory/cgroup.procs", "unified/cgroup.controllers"], (1, True)),
        ([], (2, False)),
    ],
)
@pytest.mark.usefixtures("fs")
def test_marker_files_determine_the_version_without_a_mount_table(
    files: list[str], expected: tuple[int, bool]
) -> None:
    for name in files:
        (Path("/sys/fs/cgroup") / name).parent.mkdir(parents=True, exist_ok=True)
        (Path("/sys/fs/cgroup") / name).touch()
    explicit = read_mount(Host(), root="/sys/fs/cgroup")
    detected = read_mount(Host())

    assert (explicit.version, explicit.hybrid, explicit.recursive) == (*expected, None)
    assert (detected.version, detected.hybrid) == (expected if files else (None, False))


# --- other kernel data ---------------------------------------------------------------------------


@pytest.mark.usefixtures("fs")
def test_process_cgroup_comes_from_the_v2_line() -> None:
    write_tree(
        Path("/"),
        {"/proc/1": {"cgroup": "4:memory:/x\n0::/kubepods/a\n"}, "/proc/2": {"cgroup": "0::/\n"}},
    )

    assert [cgroup_of(Host(), pid) for pid in (1, 2)] == ["/kubepods/a", "/"]
    write_tree(Path("/"), {"/proc/3": {"cgroup": "4:memory:/x\n"}})
    for pid, message in ((3, "the process is not in a cgroup v2 hierarchy"), (4, "proc/4/cgroup")):
        with pytest.raises(HostIOError, match=message):
            cgroup_of(Host(), pid)


@pytest.mark.parametrize(
    ("text", "expected"),
    [("0x0007\n", True), ("0x0000\n", False), ("0x0006\n", False), ("?\n", None), (None, None)],
)
@pytest.mark.usefixtures("fs")
def test_mglru_is_enabled_by_the_lowest_bit(text: str | None, expected: bool | None) -> None:
    if text is not None:
        write_tree(Path("/"), {"/sys/kernel/mm/lru_gen": {"enabled": text}})

    assert read_mglru(Host()) is expected


@pytest.mark.usefixtures("fs")
def test_meminfo_field_is_bytes_or_none() -> None:
    assert read_meminfo(Host(), "SwapTotal") is None
    write_tree(Path("/"), {"/proc": {"meminfo": "MemTotal: 9 kB\nSwapTotal:       8 kB\n"}})
    assert read_meminfo(Host(), "SwapTotal") == 8192
    assert read_meminfo(Host(), "Hugetlb") is None


@pytest.mark.usefixtures("fs")
def test_missing_log_directories_yield_no_names() -> None:
    assert read_log_names(Host()) == ([], [])


def test_tree_with_files_emptied_by_tar_is_rejected(tmp_path: Path) -> None:
    (tmp_path / "kubepods").mkdir()
    (tmp_path / "kubepods" / "memory.min").touch()
    with pytest.raises(HostIOError, match="tar cannot copy cgroup files"):
        read_cgroups(root=str(tmp_path))


def test_cgroup_named_like_a_memory_file_does_not_abort_the_walk(tmp_path: Path) -> None:
    write_tree(tmp_path, {"/pod/memory.min": {"cgroup.procs": ""}, "/web": {"memory.min": "0"}})

    cgroups = read_tree(Host(), ["memory.min"], root=str(tmp_path))

    assert [cgroup.path for cgroup in cgroups if cgroup.files] == ["/web"]


def test_files_that_can_be_empty_on_a_node_without_psi_are_accepted(tmp_path: Path) -> None:
    files = {"memory.current": "1", "memory.pressure": "", "cpuset.mems": "\n"}
    write_tree(tmp_path, {"/a": files, "/b": files})

    assert [item.files for item in read_cgroups(root=tmp_path).cgroups] == [{}, files, files]


def test_cgroup_removed_between_two_files_is_left_out(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    write_tree(tmp_path, {"/a": dict.fromkeys(NAMES, "1"), "/b": {}})
    real = os.read

    def read_and_remove(descriptor: int, size: int) -> bytes:
        shutil.rmtree(tmp_path / "a")
        return real(descriptor, size)

    with monkeypatch.context() as patch:
        patch.setattr(os, "read", read_and_remove)
        paths = walk(tmp_path)

    assert paths == ["/", "/b"]


@pytest.mark.parametrize("text", ["", "junk\n"])
@pytest.mark.parametrize("name", ["meminfo", "sys/kernel/osrelease", "1/mounts", "mounts"])
def test_damaged_file_in_proc_is_rejected(name: str, text: str, tmp_path: Path) -> None:
    write_tree(tmp_path / "sys/fs/cgroup", {"/": {"cgroup.controllers": ""}, "/kubepods": {}})
    path = tmp_path / "proc" / name
    path.parent.mkdir(parents=True)
    path.write_text(text)

    with pytest.raises(HostIOError) as error:
        read_cgroups(tmp_path)

    assert error.value.path == str(path)
