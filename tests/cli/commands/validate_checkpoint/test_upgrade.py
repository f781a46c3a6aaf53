"""Tests for checking a node against a kubelet that is newer than memqos."""

import json
from pathlib import Path
from shutil import copytree

import pytest

from memqos.adapters import rebaseline_node, validate_node
from memqos.base.versions import NEWEST_KUBELET
from tests.support.commands.cases import CASES
from tests.support.commands.program import memqos
from tests.support.inputs.releases import NEXT_RELEASE


@pytest.mark.parametrize(
    ("installed", "target", "status"),
    [
        ("1.37", "1.38", "OK"),
        ("1.37", NEXT_RELEASE, "UNKNOWN"),
        (NEXT_RELEASE, NEXT_RELEASE, "OK"),
        (NEXT_RELEASE, f"1.{NEWEST_KUBELET + 2}", "UNKNOWN"),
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


@pytest.mark.parametrize(
    ("installed", "status"), [("v1.37.0", "UNKNOWN"), (f"v{NEXT_RELEASE}.0", "OK")]
)
def test_version_above_that_of_a_node_object_is_an_upgrade(
    tmp_path: Path, installed: str, status: str
) -> None:
    config = CASES / "plan-cgroups/upgrade-preview-beyond-known/config.yaml"
    facts = {"capacity": {"memory": "8Gi"}, "nodeInfo": {"kubeletVersion": installed}}
    node = {"apiVersion": "v1", "kind": "Node", "metadata": {"name": "a"}, "status": facts}
    (tmp_path / "node.json").write_text(json.dumps(node))
    files = ("--kubelet-config", config, "--node-file", tmp_path / "node.json")

    result = memqos("plan-cgroups", *files, "--kubelet-version", NEXT_RELEASE, "-o", "json")

    assert result.json["status"] == status


@pytest.mark.parametrize(
    ("name", "target", "status"),
    [
        ("config.yaml", "1.38", "OK"),
        ("config.yaml", NEXT_RELEASE, "UNKNOWN"),
        ("no-gates.yaml", NEXT_RELEASE, "OK"),
    ],
)
def test_configuration_alone_is_checked_as_an_upgrade(name: str, target: str, status: str) -> None:
    config = CASES / "plan-cgroups/upgrade-preview-beyond-known" / name
    options = ("--kubelet-config", config, "--kubelet-version", target, "-o", "json")

    assert memqos("validate-checkpoint", *options).json["status"] == status
