"""The release of a node's kubelet."""

from pathlib import Path

import pytest

from memqos.adapters.fs.host import Host
from memqos.adapters.node.kubelet_version import (
    VERSION_RECORD,
    query_version,
    read_kubelet_version,
)
from memqos.adapters.node.snapshot import take_snapshot


@pytest.mark.parametrize(
    ("says", "minor"),
    [
        ("Kubernetes v1.37.2", 37),
        ("k3s version v1.34.1+k3s1 (24fc436e)\ngo version go1.24.6", 34),
        ("what?", None),
    ],
)
def test_a_program(says: str, minor: int | None, tmp_path: Path) -> None:
    """kubelet, and what contains it, say their version alike."""
    program = tmp_path / "kubelet"
    program.write_text(f"#!/bin/sh\necho '{says}'\n")
    program.chmod(0o755)

    assert query_version(str(program)) == minor
    assert query_version(str(tmp_path / "none")) is None


def test_a_snapshot_keeps_it(tmp_path: Path) -> None:
    """A snapshot, and a snapshot of that, have it in a file of their own."""
    assert read_kubelet_version(Host(str(tmp_path))) is None
    (tmp_path / "memqos").mkdir()
    (tmp_path / VERSION_RECORD).write_text("Kubernetes v1.36.0\n")

    assert read_kubelet_version(Host(str(tmp_path))) == (36, "from the snapshot")
    assert take_snapshot(Host(str(tmp_path))).files[VERSION_RECORD] == b"Kubernetes v1.36.0\n"
