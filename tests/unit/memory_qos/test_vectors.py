"""Run the vectors in memoryqos.json that cannot be run through the CLI."""

import json
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import pytest

from memqos.base.qos import QOSClass
from memqos.cgroup.drivers import Driver, kubepods_path, pod_path, qos_path, reserved_path
from memqos.formats import fields
from memqos.kubelet.config import parse_kubelet_config
from memqos.manifests.node import NodeFacts
from memqos.manifests.pods.spec import parse_pod
from memqos.memory_qos.config import MemoryQOSConfig, resolve_config
from memqos.memory_qos.hierarchy import name_cgroups
from memqos.memory_qos.plan.node.values import page_floor, plan_files


VECTORS = Path(__file__).parents[2] / "data" / "vectors" / "memoryqos.json"
CASES: list[dict[str, Any]] = json.loads(VECTORS.read_text(encoding="utf-8"))["cases"]

# The default node capacity of the vectors.
CAPACITY = "16Gi"


# The API server or kubelet would reject the input of these vectors.
LIBRARY_ONLY = (
    "allocatable-zero",
    "pod-level-gate-off",
    "pod-level-request-overrides",
    "unit-qos-pod-level",
)


def cases_of_kind(kind: str) -> list[Any]:
    """Return the cases of a kind as pytest parameters."""
    return [
        pytest.param(case["input"], case["expect"], case, id=case["name"])
        for case in CASES
        if case["kind"] == kind and (kind != "plan" or case["name"] in LIBRARY_ONLY)
    ]


def config_of(inputs: Mapping[str, Any]) -> MemoryQOSConfig:
    """Return the effective Memory QoS settings of a vector."""
    minor_version = int(inputs["kubeletVersion"].split(".")[1])
    return resolve_config(parse_kubelet_config(inputs["config"]), minor_version=minor_version)


def bytes_of(value: object) -> int:
    """Return the bytes of a quantity."""
    return fields.quantity(value, "$").value


@pytest.mark.parametrize(("inputs", "expect", "case"), cases_of_kind("plan"))
def test_plan_matches_the_vector(inputs: Any, expect: Any, case: Any) -> None:
    capacity = bytes_of(inputs["node"].get("memoryCapacity", CAPACITY))
    pods = [
        parse_pod("Pod", manifest["metadata"], manifest["spec"])
        for manifest in inputs["manifests"]
    ]
    plan = plan_files(config_of(inputs), NodeFacts(capacity_bytes=capacity), pods)

    assert {item.role: dict(item.files) for item in plan.cgroups} == expect["cgroups"], case
    assert {item.pod: item.qos for item in plan.cgroups if item.pod} == expect["qos"]
    assert plan.metrics == expect["metrics"]


@pytest.mark.parametrize(("inputs", "expect", "case"), cases_of_kind("path"))
def test_paths_match_the_vector(inputs: Any, expect: Any, case: Any) -> None:
    """Each expected path is computed or, for a container, recognized."""
    driver = Driver(inputs["cgroupDriver"])
    root = inputs.get("cgroupRoot", "/")
    paths = {
        "kubepods": kubepods_path(driver, root),
        "qos:burstable": qos_path(QOSClass.BURSTABLE, driver, root),
    }
    if "reservedCgroup" in inputs:
        paths["reserved"] = reserved_path(inputs["reservedCgroup"], driver)
    if "containerID" in inputs:
        paths["pod"] = pod_path(QOSClass(inputs["qosClass"]), inputs["podUID"], driver, root)
        container = f"/{expect['container']}"
        identity = name_cgroups([container]).identities[container]
        assert identity.container_id == inputs["containerID"]
        assert (identity.uid, identity.qos) == (inputs["podUID"], inputs["qosClass"])

    expected = {role: path for role, path in expect.items() if role != "container"}
    assert expected
    assert {role: paths[role] for role in expected} == expected, case["source"]


@pytest.mark.parametrize(("inputs", "expect", "case"), cases_of_kind("readback"))
def test_page_floor_matches_the_value_read_back(inputs: Any, expect: Any, case: Any) -> None:
    assert page_floor(inputs["written"], inputs["pageSize"]) == expect["read"], case["source"]
