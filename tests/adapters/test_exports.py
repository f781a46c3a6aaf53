"""Tests for the public readers in memqos.adapters."""

from pathlib import Path

from memqos.adapters import read_cgroups, read_validation_input
from memqos.adapters.node.kubelet.config import KubeletReader
from memqos.adapters.oom.reader import read_oom_tree
from tests.support.kubelet.header import KUBELET_HEADER


ROOT = Path(__file__).parents[2]


def test_readers_accept_str_and_path(tmp_path: Path) -> None:
    config = tmp_path / "config.yaml"
    config.write_text(KUBELET_HEADER + "memoryManagerPolicy: Static\n")
    root = ROOT / "examples/kep-6232"

    for kind in (str, Path):
        assert len(read_validation_input(kind(root)).machine.nodes) == 2
        parsed = KubeletReader(None, [kind(config)]).config
        assert parsed is not None
        assert parsed.memory_manager_policy == "Static"


def test_cgroup_readers_accept_a_compressed_snapshot() -> None:
    snapshot = ROOT / "examples/memory-qos.tar.gz"

    assert len(read_cgroups(snapshot).cgroups) == 26
    assert "kubepods.slice" in read_oom_tree(snapshot).files
