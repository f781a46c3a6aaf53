"""Tests for passing configurations and manifests as text or mappings."""

import json
from typing import Any

import pytest

from memqos.cgroup.tree import CgroupFiles, CgroupTree
from memqos.errors import InputError
from memqos.memory_qos.audit.auditor import audit_cgroups
from memqos.memory_qos.plan.pipeline import plan_cgroups


CONFIG = {"kind": "KubeletConfiguration", "memoryThrottlingFactor": 0.5}
POD: dict[str, Any] = {
    "apiVersion": "v1",
    "kind": "Pod",
    "metadata": {"name": "web"},
    "spec": {"containers": [{"name": "app"}]},
}
NODE = {
    "apiVersion": "v1",
    "kind": "Node",
    "metadata": {"name": "a"},
    "status": {"capacity": {"memory": "8Gi"}},
}
LIST = {"apiVersion": "v1", "kind": "List", "items": [POD, NODE]}
TREE = CgroupTree(cgroups=(CgroupFiles("/kubepods", 0, {"memory.min": "4096"}),))


@pytest.mark.parametrize(
    ("config", "manifests"),
    [(CONFIG, LIST), (CONFIG, [POD, NODE]), (json.dumps(CONFIG), json.dumps(LIST))],
)
def test_plan_takes_pods_and_node_from_plain_data(config: Any, manifests: Any) -> None:
    assert plan_cgroups(config, pods=manifests).cgroups[-1].files["memory.high"] == str(4 << 30)


def test_plan_warns_about_a_misspelled_field() -> None:
    findings = plan_cgroups(CONFIG | {"memoryThrotlingFactor": 0.5}).report.findings

    settings = {finding.code: finding.setting for finding in findings}
    assert settings["unknown-kubelet-field"] == "memoryThrotlingFactor"


def test_plan_with_two_equal_nodes_uses_the_first_and_says_so() -> None:
    plan = plan_cgroups(CONFIG, pods=[POD, NODE, {**NODE, "metadata": {"name": "b"}}])
    assert plan.node.name == "a"
    assert any("largest of 2 nodes (a)" in note.message for note in plan.report.notes)


def test_plan_of_manifests_without_pods_needs_allow_empty() -> None:
    assert plan_cgroups(CONFIG, pods=NODE).report.status() == "UNKNOWN"
    assert plan_cgroups(CONFIG, pods=NODE, allow_empty=True).report.status() == "OK"


@pytest.mark.parametrize("name", ["config", "node", "pods", "kubelet_version"])
def test_plan_names_an_argument_of_the_wrong_type(name: str) -> None:
    arguments: dict[str, Any] = {"config": CONFIG, name: 1.37}
    with pytest.raises(TypeError, match=name):
        plan_cgroups(**arguments)


def test_audit_treats_an_empty_mapping_as_the_default_configuration() -> None:
    (finding,) = audit_cgroups(TREE, {}).report.findings

    assert finding.code == "stale-protection-effective"


def test_audit_rejects_manifests_without_pod_uids() -> None:
    with pytest.raises(InputError, match="no pods with a UID"):
        audit_cgroups(TREE, CONFIG, pods=POD)


@pytest.mark.parametrize(
    ("resources", "sizes"),
    [
        ("{}", (None, None)),
        ("{limits: {memory: 1Mi}}", (1 << 20, 1 << 20)),  # The request defaults to the limit.
        ("{requests: {memory: 0}, limits: {memory: 1Gi}}", (0, 1 << 30)),
        ("{requests: {memory: 1500m}}", (2, None)),
    ],
)
def test_planned_container_has_its_sizes_in_bytes(resources, sizes):
    spec = f"{{containers: [{{name: app, image: app, resources: {resources}}}]}}"
    manifest = f"{{apiVersion: v1, kind: Pod, metadata: {{name: web}}, spec: {spec}}}"

    (pod,) = plan_cgroups({}, pods=manifest).pods

    assert [(item.memory_request_bytes, item.memory_limit_bytes) for item in pod.containers] == [
        sizes
    ]
