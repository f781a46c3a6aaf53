"""Test which rejected pods doctor reports. The messages are those in kubelet's source."""

import json
from pathlib import Path
from typing import Any

import pytest

from tests.support.commands.cases import CASES
from tests.support.commands.program import memqos


pytestmark = pytest.mark.usefixtures("workstation")

CASE = CASES / "doctor/rejected-pod-is-not-ok"
NO_HINT = "[memorymanager] failed to find the default preferred hint"
TOPOLOGY = "TopologyAffinityError", "Resources cannot be allocated with Topology locality"
GUARANTEED = {"cpu": "1", "memory": "1Gi"}


def container(name: str, limits: dict[str, str]) -> dict[str, Any]:
    return {"name": name, "resources": {"requests": limits, "limits": limits}}


def rejections(directory: Path, status: tuple[str, str], *options: str, **spec: Any) -> list[Any]:
    """Diagnose a node with the Static policy that has rejected two replicas."""
    pods = json.loads((CASE / "pods.json").read_text())
    pod = pods["items"][-1]
    reason, message = status
    pod["status"] = {
        "phase": "Failed",
        "reason": reason,
        "message": f"Pod was rejected: {message}",
    }
    pod["spec"] |= spec
    pods["items"].append(pod | {"metadata": pod["metadata"] | {"name": "other", "uid": "1"}})
    file = directory / "pods.json"
    file.write_text(json.dumps(pods))
    report = memqos("doctor", CASE / "node.tar.gz", "-f", file, *options, "-o", "json").json
    return [item for item in report["findings"] if item["code"] == "numa-rejection"]


@pytest.mark.parametrize(
    ("status", "spec", "counts"),
    [
        (("OutOfmemory", NO_HINT), {}, [2]),
        (("OutOfmemory", "Node didn't have enough resource: memory, requested: 9"), {}, []),
        (("OutOfmemory", NO_HINT), {"nodeName": "another"}, []),
        (("UnexpectedAdmissionError", "Allocate failed due to no healthy devices"), {}, []),
        (TOPOLOGY, {}, [2]),
        (TOPOLOGY, {"containers": [container("burstable", {"memory": "1Gi"})]}, []),
    ],
)
def test_only_rejections_that_can_involve_the_memory_manager_are_reported(
    tmp_path: Path, status: tuple[str, str], spec: dict[str, Any], counts: list[int]
) -> None:
    assert [item["evidence"]["count"] for item in rejections(tmp_path, status, **spec)] == counts


def test_topology_error_is_not_about_memory_without_the_static_policy(tmp_path: Path) -> None:
    config = tmp_path / "config.yaml"
    config.write_text("apiVersion: kubelet.config.k8s.io/v1beta1\nkind: KubeletConfiguration\n")

    assert rejections(tmp_path, TOPOLOGY, "--kubelet-config", str(config)) == []


def test_talos_node_is_checked_from_a_copy_of_its_files(tmp_path: Path) -> None:
    config = tmp_path / "worker.yaml"
    config.write_text("version: v1alpha1\nmachine: {type: worker, kubelet: {}}\n")

    (finding,) = rejections(tmp_path, ("OutOfmemory", NO_HINT), "--kubelet-config", str(config))

    assert finding["advice"]["command"] == "memqos reserve-memory --pod-size 1000Mi --root DIR"
    assert finding["advice"]["sideEffects"] == []


@pytest.mark.parametrize(
    ("containers", "size"),
    [
        ([container("a", GUARANTEED)], "1Gi"),
        ([container("a", GUARANTEED), container("b", GUARANTEED)], "SIZE"),
        ([container("a", GUARANTEED | {"hugepages-2Mi": "4Mi"})], "SIZE,hugepages-PAGE_SIZE=SIZE"),
    ],
)
def test_check_has_a_size_only_if_that_describes_the_whole_pod(
    tmp_path: Path, containers: list[Any], size: str
) -> None:
    (finding,) = rejections(tmp_path, TOPOLOGY, containers=containers)

    assert "CPUs or devices" in finding["message"]
    assert f'{size}"' in json.dumps(finding["advice"]["steps"][0]["command"])
