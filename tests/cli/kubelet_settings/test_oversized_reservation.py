"""Every command gives words for a reservation that is too large, unless its total is recorded."""

import shutil
from pathlib import Path

import pytest
import yaml

from tests.support.commands.program import memqos


EXAMPLE = Path(__file__).parents[3] / "examples" / "before-reboot"


def oversized_node(directory: Path, *, has_checkpoint: bool) -> Path:
    """Copy a node with the Static policy, and raise its systemReserved from 100Mi to 512Gi."""
    root = directory / "node"
    shutil.copytree(EXAMPLE, root, symlinks=True)
    file = root / "var/lib/kubelet/config.yaml"
    config = yaml.safe_load(file.read_text()) | {"systemReserved": {"memory": "512Gi"}}
    file.write_text(yaml.safe_dump(config))
    if not has_checkpoint:
        file.with_name("memory_manager_state").unlink()
    return root


@pytest.mark.parametrize("command", ["validate-checkpoint", "doctor", "reserve-memory"])
def test_no_size_is_derived_without_a_checkpoint(command: str, tmp_path: Path) -> None:
    result = memqos(
        command, "--root", oversized_node(tmp_path, has_checkpoint=False), "-o", "json"
    )

    advice = [item["advice"] for item in result.json["findings"] if item["severity"] == "error"]
    assert result.code == 1
    assert {(len(item["steps"]), "memqos again" in item["explanation"]) for item in advice} == {
        (0, True)
    }
    assert '"reservedMemory": [' not in result.out


def test_recorded_total_gives_the_size(tmp_path: Path) -> None:
    root = oversized_node(tmp_path, has_checkpoint=True)

    result = memqos("validate-checkpoint", "--root", root, "-o", "json")

    assert result.json["findings"][0]["advice"]["fields"] == {
        "systemReserved": {"memory": "100Mi"}
    }


def test_new_reservation_replaces_the_oversized_one(tmp_path: Path) -> None:
    root = oversized_node(tmp_path, has_checkpoint=False)

    result = memqos("reserve-memory", "--root", root, "--system-reserved", "memory=200Mi")

    assert result.code == 0
    assert 'systemReserved: {"memory": "200Mi"}' in result.out
    assert "512Gi" not in result.out
