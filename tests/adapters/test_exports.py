"""What memqos.adapters exports: each function takes a path in any form, and a snapshot."""

from pathlib import Path

from memqos.adapters import (
    read_boots,
    read_cgroups,
    read_kubelet_config,
    read_oom_tree,
    read_recording,
    read_validation_input,
)


ROOT = Path(__file__).parents[2]


def test_paths(tmp_path: Path) -> None:
    """A path is a text or a Path, wherever one is taken."""
    config = tmp_path / "config.yaml"
    config.write_text("kind: KubeletConfiguration\nmaxPods: 5\n")
    root = ROOT / "examples/kep-6232"
    (tmp_path / "recording").write_text("")

    for kind in (str, Path):
        assert read_validation_input(kind(root)).minor_version == 38
        assert read_boots(kind(root)).boots == ()
        assert read_kubelet_config(kind(config)) == read_kubelet_config([kind(config)])
        assert list(read_recording(kind(tmp_path / "recording"))) == []


def test_a_snapshot_for_each_design() -> None:
    """A program reads what `memqos snapshot` saved, without unpacking it."""
    snapshot = ROOT / "examples/memory-qos.tar.gz"

    assert len(read_cgroups(snapshot).cgroups) == 26
    assert "kubepods.slice" in read_oom_tree(snapshot)
