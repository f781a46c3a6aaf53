"""Tests for reading cgroup layouts and action logs."""

import gzip
from pathlib import Path

import pytest

from memqos.adapters.oom.reader import list_layout_cgroups, read_history, read_layout
from memqos.core import OOMClass
from memqos.errors import HostIOError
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


def test_truncated_compressed_action_log_raises(tmp_path: Path) -> None:
    path = tmp_path / "actions.jsonl.gz"
    path.write_bytes(gzip.compress(b'{"id":"0"}\n' * 50_000)[:-10])
    with pytest.raises(HostIOError, match="truncated or corrupt"):
        read_history(str(path))
