"""Vectors of memoryqos.json that only the library can run."""

import json
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import pytest

from memqos.formats import fields
from memqos.kubelet.config import parse_kubelet_config
from memqos.manifests import NodeFacts
from memqos.manifests.pod_spec import parse_pod
from memqos.memory_qos import name_cgroups
from memqos.memory_qos.calculator import page_floor, plan_files
from memqos.memory_qos.config import MemoryQOSConfig, resolve_config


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
    release = int(given["kubeletVersion"].split(".")[1])
    return resolve_config(parse_kubelet_config(given["config"]), release=release)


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
def test_path(given: Any, expect: Any, case: Any) -> None:
    """The cgroup of a container is known as its, whatever the driver and the runtime."""
    if "containerID" in given:
        path = f"/{expect['container']}"
        found = name_cgroups([path]).identities[path]
        assert (found.container_id, found.uid, found.qos) == (
            given["containerID"],
            given["podUID"],
            given["qosClass"],
        ), case["source"]


@pytest.mark.parametrize(("given", "expect", "case"), of_kind("readback"))
def test_readback(given: Any, expect: Any, case: Any) -> None:
    """The kernel gives back whole pages."""
    assert page_floor(given["written"], given["pageSize"]) == expect["read"], case["source"]
