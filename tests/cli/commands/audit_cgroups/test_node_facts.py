"""Tests that what the audit reads from a node wins over what it is told."""

import json
import shutil
from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.support.commands.cases import CASES
from tests.support.commands.program import CommandResult, memqos


CASE = CASES / "audit-cgroups/capacity-contradicts-node"
MEM_TOTAL_KIB = int((CASE / "node/proc/meminfo").read_text().split()[1])
POD_UID = "4b5e57f6-eb2f-42b9-039b-3d1e13929295"
MIRROR = "kubernetes.io/config.mirror"


def audit(*options: str | Path, root: Path = CASE / "node", pods: Any = None) -> CommandResult:
    data = json.dumps(pods).encode() if pods else (CASE / "pods.json").read_bytes()
    return memqos("audit-cgroups", root, "-f", "-", *options, "-o", "json", stdin=data)


@pytest.mark.parametrize(("near", "far"), [(1.009, 1.011), (0.991, 0.989)])
def test_capacity_must_be_within_1_percent_of_mem_total(near: float, far: float) -> None:
    assert audit("--capacity", f"{int(MEM_TOTAL_KIB * near)}Ki") == audit()
    assert audit("--capacity", f"{int(MEM_TOTAL_KIB * far)}Ki").code == 3


@pytest.mark.parametrize(
    ("name", "share", "is_refused"), [("n1", 1.005, False), ("n1", 4, True), ("other-9", 1, True)]
)
def test_node_object_must_be_that_of_the_node(
    name: str, share: float, tmp_path: Path, *, is_refused: bool
) -> None:
    node = json.loads((CASE / "other.json").read_text())
    node["metadata"]["name"] = name
    node["status"]["capacity"]["memory"] = f"{int(MEM_TOTAL_KIB * share)}Ki"
    (tmp_path / "node.json").write_text(json.dumps(node))

    result = audit("--node-file", tmp_path / "node.json")

    assert (result.code == 3) if is_refused else (result == audit())  # the Node says 1.37


def test_capacity_from_the_settings_is_ignored(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    expected = audit()
    monkeypatch.chdir(tmp_path)
    Path(".memqos.yaml").write_text("capacity: 64Gi\n")

    assert audit() == expected


def test_capacity_remains_a_what_if_for_a_plan() -> None:
    plan = memqos("plan-cgroups", "--root", CASE / "node", "--capacity", "64Gi", "-o", "json")

    assert str(63 << 30) in [item["files"].get("memory.max") for item in plan.json["cgroups"]]


@pytest.mark.parametrize("is_static", [False, True])
@pytest.mark.parametrize("node", ["n1", "other-9", None])
def test_mirror_annotation_cannot_claim_the_cgroup_of_another_pod(
    node: str | None, *, is_static: bool
) -> None:
    pods = json.loads((CASE / "pods.json").read_text())
    (victim,) = pods["items"]
    if is_static:
        victim["metadata"] |= {"uid": "mirror-1", "annotations": {MIRROR: POD_UID}}
    container = {"name": "app", "resources": {"limits": {"memory": "8Mi"}}}
    metadata = {"name": "thief", "uid": "thief-1", "annotations": {MIRROR: POD_UID}}
    spec = {"nodeName": node, "containers": [container]}
    pods["items"].append({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec})

    findings = audit(pods=pods).json["findings"]

    assert not [item for item in findings if POD_UID[:8] in (item["path"] or "")]


@pytest.mark.parametrize("line", ["some", "full"])
def test_pressure_file_without_one_of_its_lines_is_damaged(line: str, tmp_path: Path) -> None:
    root = shutil.copytree(CASE / "node", tmp_path / "node")
    file = root / "sys/fs/cgroup/kubepods.slice/memory.pressure"
    file.write_text(f"{line} avg10=90.00 avg60=90.00 avg300=90.00 total=1\n")

    assert audit(root=root).code == 3


def test_yaml_has_the_page_size_that_nothing_states() -> None:
    case = CASES / "audit-cgroups/gvisor-pod"
    inputs = ("--root", case / "node.tar.gz", "--kubelet-config", case / "kubelet.yaml")

    result = memqos("audit-cgroups", *inputs, "-f", case / "pods.json", "-o", "yaml")

    assert yaml.safe_load(result.out)["pageSize"] == 4096
