"""Tests for finding the mounts whose source the node has replaced."""

import pytest

from memqos.formats.mountinfo import replaced_mounts


def table(*mounts: str) -> str:
    """Return mountinfo for mounts that are each written as ``SOURCE TARGET``."""
    return "".join(f"41 39 8:1 {mount} ro - ext4 /dev/sda1 rw\n" for mount in ("/ /", *mounts))


@pytest.mark.parametrize(
    ("mounts", "replaced"),
    [
        (["/etc/a /host/etc/a"], []),
        (["/usr/lib/os-release /host/etc/os-release"], []),
        (["/etc/a//deleted /host/etc/a"], ["etc/a"]),
        (["/etc/a.bak /host/etc/a", "/etc/b~ /host/etc/b"], ["etc/a", "etc/b"]),
        ([r"/etc/a\040b//deleted /host/etc/a\040b"], ["etc/a b"]),
        (["/etc/a//deleted /host/etc/a", "/etc/a /host/etc/a"], []),
        (["/etc/hosts//deleted /etc/hosts", "/a//deleted /hostile/a"], []),
        (["/data /host/data", "/a//deleted /host/data/pods/1/volume-subpaths/a"], []),
        (["/ /host", "/etc/a//deleted /host/etc/a"], ["etc/a"]),
    ],
)
def test_only_a_direct_mount_below_the_root_can_be_replaced(
    mounts: list[str], replaced: list[str]
) -> None:
    assert replaced_mounts(table(*mounts), "/host", is_whole_node=False) == replaced


def test_mounts_of_a_whole_node_are_its_own() -> None:
    mounts = table("/ /host", "/etc/a//deleted /host/etc/a")

    assert replaced_mounts(mounts, "/host", is_whole_node=True) == []


@pytest.mark.parametrize("is_renamed", [False, True])
@pytest.mark.parametrize(
    ("source", "has_suffix"),
    [("/etc/a.20270109", True), ("/etc/a-e", True), ("/usr/a", False), ("/etc/b.1", False)],
)
def test_other_suffix_is_a_backup_only_after_a_rename(
    source: str, *, has_suffix: bool, is_renamed: bool
) -> None:
    renamed = {"/host/etc/a": is_renamed}
    mounts = table(f"{source} /host/etc/a")

    found = replaced_mounts(mounts, "/host", is_whole_node=False, may_be_renamed=renamed.pop)

    assert found == (["etc/a"] if has_suffix and is_renamed else [])
