"""Tests for removing the reader pod from a snapshot."""

import io
import tarfile
from pathlib import Path

import pytest

from memqos.adapters.cluster.reader_snapshot import record_node_name, without_pod_cgroups
from memqos.adapters.fs.roots import open_host
from memqos.adapters.node.kubelet.service.node_name import read_node_name


@pytest.mark.parametrize("cgroup", ["pod12-34", "kubepods-burstable-pod12_34.slice"])
def test_remove_pod_handles_both_cgroup_drivers(cgroup: str) -> None:
    snapshot = io.BytesIO()
    with tarfile.open(fileobj=snapshot, mode="w") as archive:
        for name in (f"{cgroup}/memory.min", f"{cgroup}/app/memory.min", "pod56-78/memory.min"):
            archive.addfile(tarfile.TarInfo(name))

    with tarfile.open(
        fileobj=io.BytesIO(without_pod_cgroups(snapshot.getvalue(), "12-34"))
    ) as archive:
        assert archive.getnames() == ["pod56-78/memory.min"]


def test_recorded_node_name_is_read_from_the_snapshot(tmp_path: Path) -> None:
    snapshot = io.BytesIO()
    with tarfile.open(fileobj=snapshot, mode="w") as archive:
        archive.addfile(tarfile.TarInfo("proc/meminfo"))
    path = tmp_path / "node.tar"
    path.write_bytes(record_node_name(snapshot.getvalue(), "worker-1"))

    assert read_node_name(open_host(path)) == "worker-1"
