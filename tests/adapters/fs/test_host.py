"""Tests for reading a node's files under a root."""

import errno
from pathlib import Path

import pytest

from memqos.adapters.fs.host import Host
from memqos.errors import HostIOError


@pytest.fixture
def root(tmp_path: Path) -> Path:
    """Create a root directory, and a file outside it."""
    (tmp_path / "outside").write_text("outside")
    directory = tmp_path / "root"
    (directory / "etc").mkdir(parents=True)
    (directory / "etc/file").write_text("inside")
    return directory


@pytest.mark.parametrize(
    ("link", "target"),
    [
        ("link", "etc/file"),
        ("link", "/etc/file"),
        ("link", "/../../etc/file"),
        ("link", "../../../etc/file"),
        ("link", "./etc//./file"),
        ("etc/link", "file"),
        ("etc/link", "../etc/file"),
        ("etc/link", "/etc/../etc/file"),
    ],
)
def test_link_resolves_inside_the_root(link: str, target: str, root: Path) -> None:
    (root / link).symlink_to(target)

    assert Host(str(root)).read_text(link) == "inside"


def test_chained_directory_links_are_followed(root: Path) -> None:
    (root / "a").symlink_to("/b")
    (root / "b").symlink_to("etc")
    host = Host(str(root))

    assert host.read_text("a/file") == "inside"
    assert host.list("a") == ["file"]
    assert host.exists("a/file")
    assert not host.exists("a/no")


def test_dangling_link_is_a_link_but_does_not_exist(root: Path) -> None:
    (root / "a").symlink_to("/nowhere")
    (root / "b").symlink_to("b")
    (root / "c").symlink_to("etc")
    host = Host(str(root))

    assert [host.exists(name) for name in ("a", "b", "c", "etc")] == [False, False, True, True]
    assert [host.is_link(name) for name in ("a", "b", "c", "etc")] == [True, True, True, False]
    assert not host.is_link("c/file")
    assert host.writable_path("c/file") == f"{root}/etc/file"
    assert host.writable_path("a") == f"{root}/a"


@pytest.mark.parametrize("path", ["", ".", "..", "etc/..", "../..", "etc/../../.."])
def test_parent_of_the_root_is_the_root(path: str, root: Path) -> None:
    assert Host(str(root)).resolve(path) == str(root)
    assert Host(f"{root}/").resolve(f"{path}/etc") == f"{root}/etc"


def test_path_cannot_escape_the_root(root: Path, tmp_path: Path) -> None:
    (root / "link").symlink_to(tmp_path / "outside")
    (root / "up").symlink_to("../outside")
    host = Host(str(root))

    for path in ("link", "up", "../outside", "etc/../../outside"):
        with pytest.raises(HostIOError) as caught:
            host.read(path)
        assert caught.value.errno == errno.ENOENT


@pytest.mark.parametrize("path", ["etc/\0", "\0/file"])
def test_path_with_nul_raises(path: str, root: Path) -> None:
    for host in (Host(str(root)), Host("/")):
        for method in (host.read, host.list):
            with pytest.raises(HostIOError, match="path contains a NUL byte"):
                method(path)
        assert not host.exists(path)


def test_link_loop_raises_with_the_path(root: Path) -> None:
    (root / "a").symlink_to("b")
    (root / "b").symlink_to("/a")
    (root / "c").symlink_to("c/c")

    for path in ("a", "b", "c", "a/x"):
        with pytest.raises(HostIOError, match=f"{root}/{path}: too many levels"):
            Host(str(root)).read(path)


def test_default_root_is_this_machine() -> None:
    host = Host()

    assert "MemTotal" in host.read_text("proc/meminfo")
    assert host.display("proc/meminfo") == "/proc/meminfo"


def test_check_rejects_a_root_that_is_not_a_directory(root: Path) -> None:
    Host(str(root)).check()
    for wrong, message in ((root / "etc/file", "Not a directory"), (root / "no", "No such file")):
        with pytest.raises(HostIOError, match=message):
            Host(str(wrong)).check()


def test_list_sorts_names_and_raises_for_a_missing_directory(root: Path) -> None:
    for name in ("b", "a", "10", "9"):
        (root / "etc" / name).touch()

    assert Host(str(root)).list("etc") == ["10", "9", "a", "b", "file"]
    with pytest.raises(HostIOError) as caught:
        Host(str(root)).list("no")
    assert caught.value.errno == errno.ENOENT


def test_read_text_replaces_invalid_utf8(root: Path) -> None:
    (root / "etc/file").write_bytes(b"a\xffb")

    assert Host(str(root)).read_text("etc/file") == "a\ufffdb"


@pytest.mark.parametrize("root", ["/", "//", "/.", "/./", "/.."])
def test_each_spelling_of_the_root_directory_is_this_machine(root: str) -> None:
    assert (Host(root).is_local, Host(root).display("proc")) == (True, "/proc")


@pytest.mark.parametrize("root", ["", ".", "./", "/host", "/..."])
def test_other_root_is_kept_as_written(root: str) -> None:
    assert (Host(root).is_local, Host(root).root) == (False, root)
