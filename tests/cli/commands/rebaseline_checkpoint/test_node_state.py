"""Tests for ``memqos rebaseline-checkpoint`` on nodes with further faults."""

import json
import shutil
from pathlib import Path

import pytest

from tests.support.commands.cases import CASES
from tests.support.commands.fixes import first_fix, other_failures
from tests.support.commands.program import memqos
from tests.support.memory_manager.nodes import (
    KUBELET,
    configure,
    copy_node,
    follow,
    resize,
    validate,
)


@pytest.mark.parametrize(
    ("case", "text"),
    [("cpu-state", "cpu_manager_state"), ("many-numa-nodes", "max-allowable-numa-nodes")],
)
def test_other_failure_is_reported_but_allows_a_rebaseline(
    case: str, text: str, tmp_path: Path
) -> None:
    root = copy_node(case, tmp_path)
    resize(root, -1)
    assert text in other_failures(validate(root).json)[0]["message"]
    assert text in json.dumps(first_fix(validate(root).json)["steps"])
    result = memqos("rebaseline-checkpoint", "--root", root, "--write", "-o", "json")
    assert (result.code, result.json["written"], result.json["kubeletStarts"]) == (0, True, False)


def test_rebaseline_after_a_change_to_policy_none_reports_the_mismatch(tmp_path: Path) -> None:
    root = copy_node("admission", tmp_path, memoryManagerPolicy="None")
    assert memqos("rebaseline-checkpoint", root, "-o", "json").json["reason"] == "policy-mismatch"


def test_rebaseline_with_a_tolerance_passes_without_the_static_policy(tmp_path: Path) -> None:
    root = copy_node("admission", tmp_path, memoryManagerPolicy="None")
    (root / KUBELET / "memory_manager_state").unlink()
    assert memqos("rebaseline-checkpoint", root, "--drift-tolerance", "200Mi").code == 0


def test_drift_with_a_changed_reservation_is_repaired_without_a_drain(tmp_path: Path) -> None:
    root = shutil.copytree(CASES.parents[2] / "examples/nodes/drifted", tmp_path / "node")
    changed = [
        {"numaNode": 0, "limits": {"memory": "200Mi"}},
        {"numaNode": 1, "limits": {"memory": "100Mi"}},
    ]
    configure(root, {"reservedMemory": changed})

    (finding,) = memqos("validate-checkpoint", root, "-o", "json").json["findings"]
    follow(root, finding["advice"])

    assert finding["evidence"]["action"] == "rebaseline"
    assert memqos("validate-checkpoint", root).code == 0
