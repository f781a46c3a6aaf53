"""Tests for checking a node against a kubelet that is newer than memqos."""

import json
from pathlib import Path
from shutil import copytree

import pytest

from memqos.adapters import rebaseline_node, validate_node
from tests.support.cases import CASES
from tests.support.program import memqos


@pytest.mark.parametrize(
    ("installed", "target", "status"),
    [
        ("1.37", "1.38", "OK"),
        ("1.37", "1.39", "UNKNOWN"),
        ("1.39", "1.39", "OK"),
        ("1.39", "1.40", "UNKNOWN"),
    ],
)
def test_gates_are_unchecked_only_in_an_upgrade_beyond_the_known_versions(
    tmp_path: Path, installed: str, target: str, status: str
) -> None:
    root = copytree(CASES / "plan-cgroups/upgrade-preview-beyond-known/node", tmp_path / "node")
    (root / "memqos/kubelet-release").write_text(f"Kubernetes v{installed}.0\n")
    assert rebaseline_node(root, write=True, kubelet_version=target).outcome.written
    options = ("--root", str(root), "--kubelet-version", target, "-o", "json")

    assert validate_node(root, kubelet_version=target).report.status() == status
    assert json.loads(memqos("validate-checkpoint", *options).out)["status"] == status
    assert json.loads(memqos("doctor", *options).out)["areas"][0]["status"] == status
