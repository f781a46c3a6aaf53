"""Tests for removing the reader pod from a snapshot."""

import io
import tarfile

import pytest

from memqos.adapters.cluster.reader_pod import remove_pod


@pytest.mark.parametrize("cgroup", ["pod12-34", "kubepods-burstable-pod12_34.slice"])
def test_remove_pod_handles_both_cgroup_drivers(cgroup: str) -> None:
    snapshot = io.BytesIO()
    with tarfile.open(fileobj=snapshot, mode="w") as archive:
        for name in (f"{cgroup}/memory.min", f"{cgroup}/app/memory.min", "pod56-78/memory.min"):
            archive.addfile(tarfile.TarInfo(name))

    with tarfile.open(fileobj=io.BytesIO(remove_pod(snapshot.getvalue(), "12-34"))) as archive:
        assert archive.getnames() == ["pod56-78/memory.min"]
