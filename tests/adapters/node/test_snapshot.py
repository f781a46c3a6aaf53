"""Tests for saving snapshots and reading archives."""

import errno
import fcntl
import gzip
import io
import os
import signal
import sys
import tarfile
import tracemalloc
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest

from memqos.adapters.fs import archive
from memqos.adapters.fs.archive import Archive
from memqos.adapters.fs.host import Host
from memqos.adapters.fs.roots import open_host
from memqos.adapters.node.cgroup.tree import TREE_FILES, read_cgroups
from memqos.adapters.node.memory import KUBELET_CONFIG, read_checkpoint, read_image, read_machine
from memqos.adapters.node.snapshot.capture import take_snapshot
from memqos.adapters.node.snapshot.contents import Snapshot
from memqos.adapters.node.snapshot.save import save_snapshot
from memqos.errors import HostIOError, InputError


EXAMPLES = Path(__file__).parents[3] / "examples" / "nodes"


ENDINGS = (".tar", ".tar.gz", ".tgz", ".tar.bz2", ".tar.xz", ".TAR", ".Tar.GZ")


@pytest.mark.parametrize("name", [*(f"node{ending}" for ending in ENDINGS), "node", "node.tar.d"])
def test_snapshot_reads_like_its_host(tmp_path: Path, name: str) -> None:
    host = Host(str(EXAMPLES / "drifted"))
    target = str(tmp_path / name)
    save_snapshot(take_snapshot(host), target)
    saved = open_host(target)
    assert isinstance(saved, Archive) is name.lower().endswith(ENDINGS)
    assert read_machine(saved) == read_machine(host)
    assert read_image(saved).size_bytes == read_image(host).size_bytes
    assert read_checkpoint(saved) == read_checkpoint(host)


def make_tar(path: Path, *members: tuple[str, bytes | str]) -> Archive:
    """Build and open a tar archive with the given files and links."""
    with tarfile.open(path, "w") as tar:
        for name, content in members:
            entry = tarfile.TarInfo(name)
            if isinstance(content, str):
                entry.type, entry.linkname = tarfile.SYMTYPE, content
                tar.addfile(entry)
            else:
                entry.size = len(content)
                tar.addfile(entry, io.BytesIO(content))
    return Archive(str(path))


def test_archive_ignores_dot_prefixes_and_missing_directories(tmp_path: Path) -> None:
    host = make_tar(tmp_path / "x.tar", ("./a/b/c", b"1"), ("/a/d", b"2"), ("a/../e", b"3"))
    assert host.list("") == ["a", "e"]
    assert host.list("a") == ["b", "d"]
    assert host.read("a/b/c") == b"1"
    assert host.read("/a//d") == b"2"
    assert host.exists("a/b")
    assert not host.exists("a/x")


def test_archive_links_stay_inside(tmp_path: Path) -> None:
    """Links are followed within the archive, and loops end."""
    host = make_tar(
        tmp_path / "x.tar",
        ("etc/passwd", b"archive"),
        ("var/up", "../../../etc/passwd"),
        ("var/root", "/etc/passwd"),
        ("var/loop", "loop"),
    )
    assert host.read("var/up") == b"archive"
    assert host.read("var/root") == b"archive"
    with pytest.raises(HostIOError, match="too many levels"):
        host.read("var/loop")


def test_hard_links_count_toward_the_memory_limit(tmp_path: Path) -> None:
    """The archive has about 15 kB, and its links expand to 450 MB."""
    with tarfile.open(tmp_path / "x.tar.gz", "w:gz") as tar:
        for name, data in (
            ("big", b"0" * 15_000_000),
            ("sys/fs/cgroup/cgroup.controllers", b"memory"),
        ):
            entry = tarfile.TarInfo(name)
            entry.size = len(data)
            tar.addfile(entry, io.BytesIO(data))
        for number in range(30):
            entry = tarfile.TarInfo(f"sys/fs/cgroup/kubepods/c{number}/memory.max")
            entry.type, entry.linkname = tarfile.LNKTYPE, "big"
            tar.addfile(entry)
    tracemalloc.start()
    try:
        with pytest.raises(InputError, match="too large for a snapshot"):
            read_cgroups(tmp_path / "x.tar.gz")
        assert tracemalloc.get_traced_memory()[1] < 200 << 20
    finally:
        tracemalloc.stop()


@pytest.mark.parametrize(("method", "path"), [(Archive.read, "{}/a"), (Archive.list, "{}")])
def test_directory_link_counts_once_toward_the_limits(
    tmp_path: Path,
    method: Callable[[Archive, str], object],
    path: str,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(archive, "_MAX_ENTRIES", 5)
    host = make_tar(tmp_path / "x.tar", ("real/a", b""), ("one", "real"), ("two", "real"))
    for directory in ("real", "one", "real", "one"):
        method(host, path.format(directory))
    with pytest.raises(InputError, match="too large for a snapshot"):
        method(host, path.format("two"))


def test_archive_is_not_extracted(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    host = make_tar(tmp_path / "x.tar", ("a", b"1"), (f"{tmp_path}/b", b"2"))
    assert host.read("a") == b"1"
    assert list(tmp_path.iterdir()) == [tmp_path / "x.tar"]


@pytest.mark.parametrize("name", ["node", "node.tar"])
def test_snapshot_is_private(tmp_path: Path, name: str) -> None:
    previous = os.umask(0)
    try:
        save_snapshot(Snapshot(files={"proc/iomem": b"x"}), str(tmp_path / name))
    finally:
        os.umask(previous)
    files = [path for path in tmp_path.rglob("*") if path.is_file()]
    assert {path.stat().st_mode & 0o777 for path in files} == {0o600}


def test_deep_nesting_is_rejected(tmp_path: Path) -> None:
    make_tar(tmp_path / "x.tar", ("a/" * 100 + "x", b""))
    with pytest.raises(HostIOError, match="levels deep"):
        make_tar(tmp_path / "x.tar", ("a/" * 101 + "x", b""))


def test_chain_of_long_links_is_rejected(tmp_path: Path) -> None:
    detour = "d/../" * 150
    host = make_tar(tmp_path / "x.tar", ("a", f"{detour}b"), ("b", f"{detour}d/c"), ("d/c", b"1"))
    assert host.read("b") == b"1"
    with pytest.raises(HostIOError, match="too many levels"):
        host.read("a")


def test_more_numa_nodes_than_linux_supports_are_rejected(tmp_path: Path) -> None:
    files = [(f"sys/devices/system/node/node{n}/meminfo", b"MemTotal: 4 kB") for n in range(1025)]
    assert len(read_machine(make_tar(tmp_path / "x.tar", *files[:-1]))[0].nodes) == 1024
    with pytest.raises(InputError, match="NUMA nodes"):
        read_machine(make_tar(tmp_path / "x.tar", *files))


def test_unreadable_archive_member_raises(tmp_path: Path) -> None:
    host = make_tar(tmp_path / "x.tar", ("a/b", b"12345"))
    for path, message in (("a", "is a directory"), ("c", "No such file"), ("a/b", "larger than")):
        with pytest.raises(HostIOError, match=message):
            host.read(path, limit=4)
    with pytest.raises(HostIOError, match="Not a directory"):
        host.list("a/b")
    (tmp_path / "broken.tar").write_bytes(b"\x1f\x8b" + b"x" * 600)
    with pytest.raises(HostIOError, match="neither a directory nor a tar archive"):
        open_host(str(tmp_path / "broken.tar"))
    (tmp_path / "empty.tar").touch()  # as a shell leaves it when ssh fails
    with pytest.raises(HostIOError, match="the file is empty"):
        open_host(str(tmp_path / "empty.tar"))


def test_archive_follows_directory_links_and_hard_links(tmp_path: Path) -> None:
    host = make_tar(
        tmp_path / "x.tar",
        ("data/kubelet/state", b"1"),
        ("var/lib/kubelet", "/data/kubelet"),
        ("var/up", "lib/../../data"),
        ("var/nowhere", "/no"),
    )
    assert host.read("var/lib/kubelet/state") == b"1"
    assert host.read("var/up/kubelet/state") == b"1"
    assert host.read("var/lib/kubelet/../kubelet/state") == b"1"
    assert host.list("var/lib/kubelet") == ["state"]
    assert (host.exists("var/lib/kubelet"), host.is_link("var/lib/kubelet")) == (True, True)
    assert (host.exists("var/nowhere"), host.is_link("var/nowhere")) == (False, True)
    assert not host.is_link("var/lib/kubelet/state")
    with pytest.raises(HostIOError) as caught:
        host.read("data/kubelet/state/x")
    assert caught.value.errno == errno.ENOTDIR
    with tarfile.open(tmp_path / "hard.tar", "w") as tar:
        tar.addfile(tarfile.TarInfo("a/file"))
        entry = tarfile.TarInfo("b/file")
        entry.type, entry.linkname = tarfile.LNKTYPE, "a/file"
        tar.addfile(entry)
    assert Archive(str(tmp_path / "hard.tar")).read("b/file") == b""


@pytest.mark.parametrize("kind", [tarfile.FIFOTYPE, tarfile.CHRTYPE, tarfile.BLKTYPE])
def test_special_file_in_an_archive_exists_but_is_unreadable(tmp_path: Path, kind: bytes) -> None:
    with tarfile.open(tmp_path / "x.tar", "w") as tar:
        entry = tarfile.TarInfo("a/state")
        entry.type = kind
        tar.addfile(entry)
    host = Archive(str(tmp_path / "x.tar"))
    assert host.exists("a/state")
    with pytest.raises(HostIOError, match="is not a regular file"):
        host.read("a/state")


def test_last_duplicate_member_wins(tmp_path: Path) -> None:
    host = make_tar(tmp_path / "x.tar", ("a/b", b"1"), ("./a/b", b"2"), ("/a/c/../b", b"3"))
    assert (host.read("a/b"), host.list("a")) == (b"3", ["b"])


@pytest.mark.sweep
@pytest.mark.parametrize("name", ["x.tar", "x.tar.gz"])
def test_truncated_archive_is_rejected(tmp_path: Path, name: str) -> None:
    path = tmp_path / name
    save_snapshot(take_snapshot(Host(str(EXAMPLES / "drifted"))), str(path))
    data = path.read_bytes()
    full_length = len(data) if name.endswith("gz") else len(data.rstrip(b"\0"))
    for length in range(0, full_length, 512 if name.endswith("tar") else 7):
        path.write_bytes(data[:length])
        with pytest.raises(HostIOError, match=r"damaged or incomplete|nor a tar archive|is empty"):
            Archive(str(path))


@pytest.mark.parametrize("padding", [0, 3 << 20])
def test_archive_with_data_after_its_end_marker_is_rejected(tmp_path: Path, padding: int) -> None:
    path = tmp_path / "x.tar"
    make_tar(path, ("a/b", b"1"))
    padded = path.read_bytes() + bytes(padding)
    path.write_bytes(padded)
    assert Archive(str(path)).read("a/b") == b"1"
    path.write_bytes(padded + b"x")
    with pytest.raises(HostIOError, match="damaged or incomplete"):
        Archive(str(path))


@pytest.mark.parametrize("ending", ["tar.gz", "tar.bz2", "tar.xz"])
def test_archive_with_a_bad_checksum_is_rejected(tmp_path: Path, ending: str) -> None:
    path = tmp_path / f"x.{ending}"
    with tarfile.open(path, f"w:{ending.rpartition('.')[2]}") as tar:  # type: ignore[call-overload]  # three modes
        tar.add(EXAMPLES / "drifted", ".")
    assert Archive(str(path)).exists(KUBELET_CONFIG)
    data = bytearray(path.read_bytes())
    data[-6 if ending == "tar.gz" else len(data) // 2] ^= 1
    path.write_bytes(data)
    with pytest.raises(HostIOError, match=r"damaged or incomplete|nor a tar archive|is empty"):
        Archive(str(path))


@pytest.mark.parametrize(("ending", "module"), [("tar.bz2", "bz2"), ("tar.xz", "lzma")])
def test_missing_compression_module_is_reported(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, ending: str, module: str
) -> None:
    path = tmp_path / f"x.{ending}"
    with tarfile.open(path, f"w:{ending.rpartition('.')[2]}") as tar:  # type: ignore[call-overload]  # two modes
        tar.add(EXAMPLES / "drifted", ".")
    monkeypatch.setitem(sys.modules, module, None)
    with pytest.raises(
        HostIOError, match=f"this Python build cannot decompress the file: .*{module}"
    ):
        Archive(str(path))


def header(name: str, size: bytes, kind: bytes = b"0") -> bytes:
    """Build a tar header with the given raw size field."""
    block = bytearray(tarfile.TarInfo(name).tobuf(tarfile.GNU_FORMAT))
    block[124:136] = size.ljust(12, b"\0")
    block[156:157] = kind
    block[148:156] = b" " * 8
    block[148:156] = b"%06o\0 " % sum(block)
    return bytes(block)


HUGE = b"%011o" % (1 << 32)
NEGATIVE = b"\xff" * 10 + b"\xfe\x00"  # -512


@pytest.mark.sweep
@pytest.mark.parametrize("size", [HUGE, NEGATIVE], ids=["huge", "negative"])
@pytest.mark.parametrize("kind", [b"0", b"L", b"x", b"g", b"S"])
def test_negative_or_huge_member_size_is_rejected(
    tmp_path: Path, kind: bytes, size: bytes
) -> None:
    path = tmp_path / "x.tar.gz"
    blocks = header("first", b"0") + header("x", size, kind) * 50
    path.write_bytes(gzip.compress(blocks + bytes(40 << 20)))
    with pytest.raises(HostIOError) as caught:
        Archive(str(path))
    assert "\n" not in str(caught.value)


def test_long_chain_of_extended_headers_is_rejected(tmp_path: Path) -> None:
    path = tmp_path / "x.tar"
    path.write_bytes(header("x", b"0", b"x") * 5000 + bytes(1024))
    with pytest.raises(HostIOError, match="oversized headers"):
        Archive(str(path))


def record(text: bytes) -> bytes:
    """Build an extended header that contains the text."""
    return header("x", b"%011o" % len(text), b"x") + text + bytes(-len(text) % 512)


# GNU tar stores the hole map of a sparse file in its content, terminated by a newline.
SPARSE = b"22 GNU.sparse.major=1\n22 GNU.sparse.minor=0\n25 GNU.sparse.name=name\n"
HEADERS = {
    "a long number": record(b"1" * 60_000),
    "many fields": record(b"6 a=b\n" * 10_000),
    "a map without an end": record(SPARSE) + header("x", b"%011o" % (8 << 20)) + b"1" * (8 << 20),
    "fields for all": b"".join(
        header("x", b"%011o" % 512, b"g")
        + b"512 %05d=" % number
        + b"x" * 501
        + b"\n"
        + header("y", b"0")
        for number in range(200)
    ),
}


@pytest.mark.parametrize("kind", HEADERS)
def test_oversized_header_is_rejected(kind: str, tmp_path: Path) -> None:
    """Python's tarfile takes quadratic time to parse an oversized header."""
    path = tmp_path / "x.tar"
    path.write_bytes(HEADERS[kind] + header("x", b"0") + bytes(1024))
    is_rejected_by_tarfile = kind in ("a long number", "a map without an end")
    alternative = "|nor a tar archive" if is_rejected_by_tarfile else ""
    with pytest.raises(HostIOError, match=f"too large for .*oversized headers{alternative}"):
        Archive(str(path))


def test_archive_with_too_many_members_is_rejected(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(archive, "_MAX_ENTRIES", 5)
    make_tar(tmp_path / "x.tar", ("a/b", b""), ("a/c", b""), ("a/d", b""), ("a/e", b""))
    with pytest.raises(HostIOError) as caught:
        make_tar(tmp_path / "x.tar", *((f"a/{name}", b"") for name in "bcdef"))
    assert str(caught.value) == (
        f"{tmp_path}/x.tar: the archive is too large for a snapshot "
        "(more than 5 files and directories); "
        "extract it and pass the directory"
    )


def make_large(path: Path, kind: str) -> None:
    """Make an archive that is small on disk and large in memory."""
    with tarfile.open(path, "w:gz", compresslevel=1) as tar:
        if kind == "deep":
            for number in range(1000):
                tar.addfile(tarfile.TarInfo(f"{number}/{'a/' * 20_000}x"))
        elif kind in ("many", "nameless"):
            for number in range(2000):
                tar.addfile(tarfile.TarInfo(f"{number}" if kind == "many" else "."))
        else:
            for number in range(40):
                entry = tarfile.TarInfo(f"{number}")
                entry.size = 4 << 20
                tar.addfile(entry, io.BytesIO(bytes(entry.size)))


@pytest.mark.sweep
@pytest.mark.parametrize("kind", ["deep", "many", "bomb", "nameless"])
def test_archive_over_the_memory_limit_is_rejected(
    tmp_path: Path, kind: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    if kind in ("many", "nameless"):
        monkeypatch.setattr(archive, "_MAX_MEMORY_BYTES", 1 << 18)
    path = tmp_path / "x.tar.gz"
    make_large(path, kind)
    tracemalloc.start()
    try:
        with pytest.raises(HostIOError, match="too large for a snapshot"):
            Archive(str(path))
        assert tracemalloc.get_traced_memory()[1] < 2 * archive._MAX_MEMORY_BYTES + (1 << 17)
    finally:
        tracemalloc.stop()


@pytest.mark.sweep
@pytest.mark.parametrize("last", ["x", "é", "\U0001f600"])
def test_link_targets_count_toward_the_memory_limit(
    tmp_path: Path, last: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(archive, "_MAX_MEMORY_BYTES", 8 << 20)
    path = tmp_path / "x.tar.gz"
    with tarfile.open(path, "w:gz", compresslevel=1) as tar:
        for number in range(20):
            entry = tarfile.TarInfo(f"{number}")
            entry.type, entry.linkname = tarfile.SYMTYPE, "x" * (1 << 20) + last
            tar.addfile(entry)
    tracemalloc.start()
    try:
        with pytest.raises(HostIOError, match="too large for a snapshot"):
            Archive(str(path))
        assert tracemalloc.get_traced_memory()[1] < 4 * archive._MAX_MEMORY_BYTES
    finally:
        tracemalloc.stop()


def small_files(number: int) -> Snapshot:
    """Build a snapshot of many small files, like a cgroup tree."""
    return Snapshot(files={f"tree/é{n:05}/memory.current": b"4096\n" for n in range(number)})


@pytest.mark.sweep
@pytest.mark.parametrize(
    ("limit", "values"),
    [
        ("_MAX_MEMORY_BYTES", range(1 << 16, 1 << 17, 1 << 12)),
        ("_MAX_BYTES", range(0, 4 << 20, 1 << 18)),
    ],
)
def test_writer_stays_within_the_limits_of_the_reader(
    limit: str, values: range, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    existing = tmp_path / "existing.tar"
    path = tmp_path / "x.tar"
    save_snapshot(small_files(200), str(existing))

    def error_message(step: Callable[[], object]) -> str:
        try:
            step()
        except HostIOError as error:
            return str(error)
        return ""

    outcomes = []
    for value in values:
        monkeypatch.setattr(archive, limit, value)
        path.write_bytes(b"old")
        refused = error_message(lambda: save_snapshot(small_files(200), str(path)))
        unread = error_message(lambda: Archive(str(existing)))
        assert refused in (
            "",
            f"{path}: the snapshot is too large for an archive; save a directory instead",
        )
        assert unread == "" or unread.startswith(
            f"{existing}: the archive is too large for a snapshot (more than "
        )
        assert (path.read_bytes() == b"old") is (refused != "")
        outcomes.append((not refused, not unread))
    assert outcomes[0] == (False, False)
    assert outcomes[-1] == (True, True)
    # The writer reserves 1 MiB of the size limit for the trailer.
    assert outcomes.count((False, True)) == (4 if limit == "_MAX_BYTES" else 0)
    assert (True, False) not in outcomes


@pytest.mark.parametrize(
    ("name", "blocks"),
    [
        ("proc/meminfo", 2),
        (f"{'x' * 155}/{'y' * 100}", 2),  # the longest name that fits in the header
        (f"{'x' * 155}/{'y' * 101}", 4),
        ("proc/é", 4),
        ("proc/\udcff", 4),
    ],
)
def test_extended_header_is_written_only_when_needed(
    name: str, blocks: int, tmp_path: Path
) -> None:
    path = tmp_path / "x.tar"
    save_snapshot(Snapshot(files={name: b"1\n"}), str(path))
    directory, _, _ = name.rpartition("/")
    with tarfile.open(path) as tar:
        file, end = tar.getmember(name), tar.getmember(directory).offset_data
    assert file.offset_data + 512 - end == blocks * 512
    assert Archive(str(path)).read(name) == b"1\n"


def test_archive_is_streamed(tmp_path: Path) -> None:
    snapshot, path = small_files(2_000), tmp_path / "x.tar"
    tracemalloc.start()
    try:
        save_snapshot(snapshot, str(path))
        assert tracemalloc.get_traced_memory()[1] < path.stat().st_size / 4
    finally:
        tracemalloc.stop()


def test_oversized_member_is_not_loaded(tmp_path: Path) -> None:
    path = tmp_path / "x.tar"
    with tarfile.open(path, "w") as tar:
        entry = tarfile.TarInfo("large")
        entry.size = 20 << 20
        tar.addfile(entry, io.BytesIO(bytes(entry.size)))
        tar.addfile(tarfile.TarInfo("small"))
    host = Archive(str(path))
    assert host.read("small") == b""
    with pytest.raises(HostIOError, match="larger than"):
        host.read("large")


def test_failed_save_leaves_no_partial_snapshot(tmp_path: Path) -> None:
    snapshot = take_snapshot(Host(str(EXAMPLES / "drifted")))
    target = tmp_path / "node"
    real = os.open
    for last in range(len(snapshot.files)):
        call_count = 0

        def fail(path: str, flags: int, *mode: int, last: int = last, **extra: Any) -> int:
            nonlocal call_count
            call_count += bool(flags & os.O_CREAT)
            if call_count > last and flags & os.O_CREAT:
                raise OSError(errno.ENOSPC, "No space left on device")
            return real(path, flags, *mode, **extra)

        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(os, "open", fail)
            with pytest.raises(HostIOError, match="No space left"):
                save_snapshot(snapshot, str(target))
        assert list(target.iterdir()) == []
    save_snapshot(snapshot, str(target))
    assert sorted(entry.name for entry in target.iterdir()) == ["memqos", "proc", "sys", "var"]


def test_killed_save_leaves_no_usable_snapshot(tmp_path: Path) -> None:
    snapshot = take_snapshot(Host(str(EXAMPLES / "drifted")))
    target = tmp_path / "node"
    child = os.fork()
    if child == 0:
        with suppress(BaseException), pytest.MonkeyPatch.context() as patch:
            patch.setattr(os, "rename", lambda *_: os.kill(os.getpid(), signal.SIGKILL))
            save_snapshot(snapshot, str(target))
        os._exit(0)
    os.waitpid(child, 0)
    assert [entry.name[:8] for entry in target.iterdir()] == [".memqos-"]
    with pytest.raises(HostIOError, match="no such directory"):
        read_checkpoint(Host(str(target)))
    save_snapshot(snapshot, str(target))  # removes the leftovers
    assert sorted(entry.name for entry in target.iterdir()) == ["memqos", "proc", "sys", "var"]


def test_save_keeps_unrelated_files_and_those_of_a_concurrent_run(tmp_path: Path) -> None:
    snapshot = take_snapshot(Host(str(EXAMPLES / "drifted")))
    (tmp_path / ".memqos-x").mkdir()
    descriptor = os.open(tmp_path, os.O_RDONLY)
    fcntl.flock(descriptor, fcntl.LOCK_EX)
    try:
        with pytest.raises(HostIOError, match="another process has locked this directory"):
            save_snapshot(snapshot, str(tmp_path))
    finally:
        os.close(descriptor)
    (tmp_path / "file").touch()
    with pytest.raises(HostIOError, match="the directory is not empty; pass a new directory"):
        save_snapshot(snapshot, str(tmp_path))
    assert sorted(entry.name for entry in tmp_path.iterdir()) == [".memqos-x", "file"]


def test_save_without_lock_support_skips_the_cleanup(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:

    def fail(*_: object) -> None:
        raise OSError(errno.ENOLCK, os.strerror(errno.ENOLCK))

    monkeypatch.setattr(fcntl, "flock", fail)
    snapshot = take_snapshot(Host(str(EXAMPLES / "drifted")))
    save_snapshot(snapshot, str(tmp_path / "node"))
    (tmp_path / "other/.memqos-x").mkdir(parents=True)
    with pytest.raises(HostIOError, match="the directory is not empty; pass a new directory"):
        save_snapshot(snapshot, str(tmp_path / "other"))


@pytest.mark.parametrize("above", ["/host/sys/fs/cgroup/", "sys/fs/cgroup/", "./", ""])
def test_grep_listing_is_read_as_a_cgroup_tree(above: str, tmp_path: Path) -> None:
    inner = f"{above}kubepods.slice/kubepods-poda.slice:cri-containerd:0201"
    lines = [f"{above}cgroup.procs:{number}" for number in range(2000)]
    lines += [f"{above}memory.max:1", f"{inner}/memory.min:4096", f"{inner}/memory.max:1:max"]
    lines += [f"{inner}/memory.events:low 0", f"{inner}/memory.events:high 7", "grep: x: Invalid"]
    lines += [f"{inner}/cgroup.events:populated 0"]
    (tmp_path / "cgroups.txt").write_text("\r\n".join(lines))

    tree = read_cgroups(tmp_path / "cgroups.txt", TREE_FILES)
    assert tree.cgroups[0].files == {"memory.max": "1", "cgroup.controllers": ""}
    assert tree.cgroups[-1].path == f"/{inner.removeprefix(above)}"
    assert tree.cgroups[-1].files == {
        "memory.min": "4096",
        "memory.max": "max",
        "memory.events": "low 0\nhigh 7",
        "cgroup.events": "populated 0",
    }

    tail_output = f"==> {inner}/memory.min <==\n4096\n\n==> {inner}/memory.max <==\nmax\n"
    (tmp_path / "tail.txt").write_text(tail_output)
    assert read_cgroups(tmp_path / "tail.txt").cgroups[-1].value("memory.min", int) == 4096

    (tmp_path / "v1.txt").write_text(f"{above}memory/kubepods/memory.limit_in_bytes:4096\n")
    assert read_cgroups(tmp_path / "v1.txt").version == 1
