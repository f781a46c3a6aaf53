"""Tests for determining when a node or a snapshot was read."""

import pytest
from pyfakefs.fake_filesystem import FakeFilesystem

from memqos.adapters.fs.host import Host
from memqos.adapters.node.capture_time import read_capture_time


@pytest.mark.parametrize(
    ("files", "expected"),
    [
        ({"memqos/captured-at": "1767614400.250\n"}, 1767614400.25),
        ({"proc/stat": "btime 1767614400\n", "proc/uptime": "60.50 100.00\n"}, 1767614460.5),
        ({"proc/stat": "btime 1767614400\n"}, None),
        ({"memqos/captured-at": "9" * 30}, None),
    ],
)
def test_copy_has_its_recorded_time(
    fs: FakeFilesystem, files: dict[str, str], expected: float | None
) -> None:
    for name, contents in files.items():
        fs.create_file(f"/copy/{name}", contents=contents)

    assert read_capture_time(Host("/copy")) == expected


def test_mounted_tree_has_the_current_time(
    fs: FakeFilesystem, monkeypatch: pytest.MonkeyPatch
) -> None:
    fs.add_mount_point("/sys/fs/cgroup")
    monkeypatch.setattr("time.time", lambda: 42.0)

    assert read_capture_time(Host("/")) == 42.0
