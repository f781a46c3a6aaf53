"""Vectors of memoryqos.json that only the library can run."""

import json
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import pytest

from memqos.formats import fields
from memqos.kubelet.config import parse_kubelet_config
from memqos.manifests import NodeFacts
from memqos.manifests.pod import QOSClass
from memqos.manifests.pod_spec import parse_pod
from memqos.memory_qos import name_cgroups
from memqos.memory_qos.calculator import page_floor, plan_files
from memqos.memory_qos.config import MemoryQOSConfig, resolve_config
from memqos.memory_qos.paths import Driver, kubepods_path, pod_path, qos_path, reserved_path


VECTORS = Path(__file__).parents[2] / "data" / "vectors" / "memoryqos.json"
CASES: list[dict[str, Any]] = json.loads(VECTORS.read_text(encoding="utf-8"))["cases"]

# The vectors' harness gives a node this much where a case does not say.
CAPACITY = "16Gi"


# Given to a kubelet as no API server would, or with a configuration that kubelet refuses.
NOT_FOR_THE_COMMAND = (
    "allocatable-zero",
    "pod-level-gate-off",
    "pod-level-request-overrides",
    "unit-qos-pod-level",
)


def of_kind(kind: str) -> list[Any]:
    """Return the cases of a kind as pytest parameters."""
    return [
        pytest.param(case["input"], case["expect"], case, id=case["name"])
        for case in CASES
        if case["kind"] == kind and (kind != "plan" or case["name"] in NOT_FOR_THE_COMMAND)
    ]


def config_of(given: Mapping[str, Any]) -> MemoryQOSConfig:
    """Return Memory QoS as the case's kubelet takes it."""
    minor_version = int(given["kubeletVersion"].split(".")[1])
    return resolve_config(parse_kubelet_config(given["config"]), minor_version=minor_version)


def bytes_of(value: object) -> int:
    """Return the bytes of a quantity."""
    return fields.quantity(value, "$").value


@pytest.mark.parametrize(("given", "expect", "case"), of_kind("plan"))
def test_plan(given: Any, expect: Any, case: Any) -> None:
    """Every cgroup has just the files and values of the vector, and the metrics agree."""
    capacity = bytes_of(given["node"].get("memoryCapacity", CAPACITY))
    pods = [
        parse_pod("Pod", manifest["metadata"], manifest["spec"]) for manifest in given["manifests"]
    ]
    plan = plan_files(config_of(given), NodeFacts(capacity_bytes=capacity), pods)

    assert {item.role: dict(item.files) for item in plan.cgroups} == expect["cgroups"], case
    assert {item.pod: item.qos for item in plan.cgroups if item.pod} == expect["qos"]
    assert plan.metrics == expect["metrics"]


@pytest.mark.parametrize(("given", "expect", "case"), of_kind("path"))
def test_paths_match_the_vector(given: Any, expect: Any, case: Any) -> None:
    """Each expected path is computed or, for a container, recognized."""
    driver = Driver(given["cgroupDriver"])
    root = given.get("cgroupRoot", "/")
    paths = {
        "kubepods": kubepods_path(driver, root),
        "qos:burstable": qos_path(QOSClass.BURSTABLE, driver, root),
    }
    if "reservedCgroup" in given:
        paths["reserved"] = reserved_path(given["reservedCgroup"], driver)
    if "containerID" in given:
        paths["pod"] = pod_path(QOSClass(given["qosClass"]), given["podUID"], driver, root)
        container = f"/{expect['container']}"
        identity = name_cgroups([container]).identities[container]
        assert identity.container_id == given["containerID"]
        assert (identity.uid, identity.qos) == (given["podUID"], given["qosClass"])

    expected = {role: path for role, path in expect.items() if role != "container"}
    assert expected
    assert {role: paths[role] for role in expected} == expected, case["source"]


@pytest.mark.parametrize(("given", "expect", "case"), of_kind("readback"))
def test_readback(given: Any, expect: Any, case: Any) -> None:
    """The kernel gives back whole pages."""
    assert page_floor(given["written"], given["pageSize"]) == expect["read"], case["source"]
