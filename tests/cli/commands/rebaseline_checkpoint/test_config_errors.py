"""Tests for repairing a node whose configuration has an error."""

import json
from pathlib import Path
from typing import Any

import pytest

from memqos.adapters.node.memory import CHECKPOINT
from tests.support.commands.program import memqos
from tests.support.kubelet.files import make_node, repaired_checkpoint, static_config


type Fields = dict[str, Any]

UNRELATED: list[Fields] = [
    {"featureGates": {"VendorFeature": True, "Another": False}},
    {"featureGates": {"MemoryManager": False}},
    {"featureGates": {"MemoryQos": True}},
    {"memoryThrottlingFactor": 90},
    {"enforceNodeAllocatable": ["pods", "system-reserved"]},
    {"enforceNodeAllocatable": ["pod"]},
    {"systemReserved": {"memory": "100Mi", "cpu": "two"}},
    {"kubeReserved": {"gpu": "1"}},
    {"evictionHard": {"memory.available": "100Mi", "nodefs.available": "10GB"}},
    {"evictionSoft": {"memory.available": "1Gi"}},
    {"evictionSoft": {"memory.available": "1GB"}},
    {"memorySwap": {"swapBehavior": "UnlimitedSwap"}},
    {"topologyManagerPolicy": "single-numa"},
    {"cpuManagerPolicy": "Static"},
    {"qosReserved": {"memory": "150%"}},
    {"reservedSystemCPUs": "0", "systemReservedCgroup": "/system.slice"},
]
RELATED: list[Fields] = [
    {"systemReserved": {"memory": "100MiB"}},
    {"systemReserved": {"memory": "200Mi"}},
    {"systemReserved": {"memory": "100Mi", "hugepages-2Mi": "2Mi"}},
    {"kubeReserved": {"memroy": "100Mi"}},
    {"memoryManagerPolicy": "static"},
    {"reservedMemory": [{"numaNode": 0, "limits": {"memory": "0"}}]},
    {"evictionHard": {"memory.available": "100MiB"}},
    {"featureGates": {"PodLevelResourceManagers": True}},
    {"featureGates": {"MemoryManagerDriftTolerance": True}},
    {"maxPods": "110"},
]


def drifted_node(root: Path, fields: Fields) -> Path:
    make_node(root, [json.dumps(json.loads(static_config()) | fields)], has_drift=True)
    return root


@pytest.mark.parametrize("fields", UNRELATED, ids=str)
def test_unrelated_error_is_named_and_gives_the_same_bytes(fields: Fields, tmp_path: Path) -> None:
    root = drifted_node(tmp_path / "node", fields)

    repair = memqos("rebaseline-checkpoint", "--root", root, "--write", "-v")
    validation = memqos("validate-checkpoint", "--root", root, "-ojson")

    assert (repair.code, repair.out.split()[0], validation.code) == (0, "WARNING:", 1)
    assert f"warning[{validation.json['findings'][0]['code']}]" in repair.out
    assert "--write" not in repair.out
    assert (root / CHECKPOINT).read_bytes() == repaired_checkpoint()


@pytest.mark.parametrize("fields", RELATED, ids=str)
def test_error_that_could_change_the_checkpoint_refuses(fields: Fields, tmp_path: Path) -> None:
    root = drifted_node(tmp_path / "node", {"memoryThrottlingFactor": 90, **fields})
    original = (root / CHECKPOINT).read_bytes()

    repair = memqos("rebaseline-checkpoint", "--root", root, "--write", "-ojson")

    assert (repair.code, (root / CHECKPOINT).read_bytes()) == (1, original)
    assert repair.json["findings"][0]["code"] != "factor-range"


def test_unrelated_error_does_not_lift_the_tolerance(tmp_path: Path) -> None:
    root = drifted_node(tmp_path / "node", {"memoryThrottlingFactor": 90})

    repair = memqos("rebaseline-checkpoint", "--root", root, "--drift-tolerance=1Mi", "-ojson")

    codes = [finding["code"] for finding in repair.json["findings"]]
    assert (repair.code, codes) == (1, ["drift-exceeds-bound", "factor-range"])


@pytest.mark.parametrize("command", ["rebaseline-checkpoint", "validate-checkpoint"])
def test_cause_starts_with_the_changed_reservation(command: str, tmp_path: Path) -> None:
    moved = {"reservedMemory": [{"numaNode": 0, "limits": {"memory": "200Mi"}}]}

    result = memqos(command, "--root", drifted_node(tmp_path / "node", moved), "-ojson")

    assert result.code == 1
    assert result.json["findings"][0]["evidence"]["diagnosis"].startswith("reservedMemory")
