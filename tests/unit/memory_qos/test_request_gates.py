"""Tests that every check applies the same feature gates to a pod's request."""

from typing import Any

import pytest

from memqos import NodeFacts, audit_cgroups, plan_cgroups
from tests.support.memory_qos.audit_trees import tree


MIB = 1 << 20
TIERED = {"memoryReservationPolicy": "TieredReservation"}


def pod(name: str, **spec: Any) -> dict[str, Any]:
    container = {"name": "app", "resources": {"requests": {"memory": "30Mi"}}}
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": name, "uid": name},
        "spec": {"nodeName": "n", "containers": [container], **spec},
    }


@pytest.mark.parametrize("is_on", [True, False])
def test_pod_level_requests_overfill_a_node_only_with_their_gate(is_on: bool) -> None:
    pods = [pod(name, resources={"requests": {"memory": "3Gi"}}) for name in "ab"]
    config = {"featureGates": {"MemoryQoS": True, "PodLevelResources": is_on}}

    plan = plan_cgroups(config, NodeFacts(capacity_bytes=4096 * MIB), pods, kubelet_version=34)

    codes = {item.code for item in plan.report.findings}
    assert ("protection-exceeds-allocatable" in codes) is is_on


@pytest.mark.parametrize("is_on", [True, False])
def test_total_includes_the_dra_memory_of_a_finished_pod_only_with_its_gate(is_on: bool) -> None:
    claim = {"requests": {"memory": "10Mi"}}
    status = {"phase": "Succeeded", "extraNodeAllocatableResources": [claim]}
    config = {**TIERED, "featureGates": {"DRANodeAllocatableResources": is_on}}
    cgroups = tree({"/kubepods": {}, "/kubepods/burstable": {"low": 40 * MIB}})

    audit = audit_cgroups(
        cgroups,
        config,
        pods=[pod("a") | {"status": status}],
        node=NodeFacts(name="n"),
        kubelet_version=38,
    )

    assert any(item.code.startswith("stale-") for item in audit.report.findings) is not is_on
