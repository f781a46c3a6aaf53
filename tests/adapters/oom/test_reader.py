"""Tests for reading cgroup layouts, kill preferences and action logs."""

import gzip
from pathlib import Path

import pytest
from pyfakefs.fake_filesystem import FakeFilesystem

from memqos.adapters.oom.reader import (
    list_layout_cgroups,
    read_attributes,
    read_history,
    read_layout,
    read_preferences,
)
from memqos.errors import HostIOError, InputError
from memqos.oom import OOMClass, Preference
from memqos.oom.layout import CgroupSelector


def test_layout_read_includes_only_selected_cgroups_and_the_root(tmp_path: Path) -> None:
    for name in ("system/a", "system/b", "other/c", "kubepods"):
        (tmp_path / name).mkdir(parents=True)
        (tmp_path / name / "memory.current").write_text("1\n")
    (tmp_path / "memory.current").write_text("9\n")
    (tmp_path / "system/link").symlink_to("a")
    parts = (
        CgroupSelector("system", OOMClass.SYSTEM, select_children=True, exclude="b"),
        CgroupSelector("kubepods", OOMClass.GUARANTEED),
        CgroupSelector("gone", OOMClass.GUARANTEED),
        CgroupSelector("gone", OOMClass.GUARANTEED, select_children=True),
    )
    assert read_layout(str(tmp_path), parts, ("memory.current", "memory.max")) == {
        "": {"memory.current": "9\n"},
        "system/a": {"memory.current": "1\n"},
        "kubepods": {"memory.current": "1\n"},
        "gone": {},
    }


def test_layout_listing_stops_at_kubepods_and_services(tmp_path: Path) -> None:
    pods = "kubelet.slice/kubelet-kubepods.slice"
    (tmp_path / pods / "kubelet-kubepods-pod1.slice").mkdir(parents=True)
    (tmp_path / "system.slice/a.service/x").mkdir(parents=True)
    (tmp_path / "file").write_text("")
    expected = ["kubelet.slice", "system.slice", pods, "system.slice/a.service"]
    assert list_layout_cgroups(str(tmp_path)) == expected
    with pytest.raises(HostIOError, match="No such file"):
        list_layout_cgroups(str(tmp_path / "gone"))


UID = "5f0c9a1e-0000-4000-8000-00000000000a"


def test_malformed_preferences_raise_with_file_and_line(tmp_path: Path) -> None:
    path = tmp_path / "pods"
    assert read_preferences(None) == {}
    path.write_text(f"{UID} never\n")
    assert read_preferences(str(path)) == {UID: Preference.NEVER}
    path.write_bytes(b"# \xff\n\xff\n")
    with pytest.raises(InputError, match=f"{path}: line 2: expected a pod UID"):
        read_preferences(str(path))
    with pytest.raises(HostIOError, match="No such file"):
        read_preferences(str(tmp_path / "gone"))


@pytest.mark.parametrize(
    ("owner", "expected"),
    [
        (0, ("user.oomd_omit", "trusted.oomd_prefer")),
        (1000, ("trusted.oomd_prefer",)),
        (None, ()),
    ],
)
def test_user_attributes_apply_only_to_directories_owned_by_root(
    fs: FakeFilesystem, owner: int | None, expected: tuple[str, ...]
) -> None:
    attributes = {"user.oomd_omit": b"1", "trusted.oomd_prefer": b"1", "user.oomd_avoid": b"0"}

    if owner is not None:
        directory = fs.create_dir("/mount/system/x")
        directory.st_uid = owner
        directory.xattr.update(attributes)
    assert read_attributes("/mount", "system/x") == expected


def test_plain_or_missing_directory_has_no_attributes(tmp_path: Path) -> None:
    assert read_attributes(str(tmp_path), "") == ()
    assert read_attributes(str(tmp_path), "gone") == ()


def test_truncated_compressed_action_log_raises(tmp_path: Path) -> None:
    path = tmp_path / "actions.jsonl.gz"
    path.write_bytes(gzip.compress(b'{"id":"0"}\n' * 50_000)[:-10])
    with pytest.raises(HostIOError, match="truncated or corrupt"):
        read_history(str(path))
