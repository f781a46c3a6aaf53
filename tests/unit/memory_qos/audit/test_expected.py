"""Tests of the expected values that depend on a reservation which the configuration omits."""

from typing import Any

import pytest

from memqos import audit_cgroups, plan_cgroups
from memqos.cgroup.tree import CgroupFiles, CgroupTree
from memqos.manifests.node import NodeFacts
from memqos.reporting.missing_inputs import MissingInput, SkippedCheck
from memqos.reporting.report import Status


GIB = 1 << 30
NODE = NodeFacts(capacity_bytes=8 * GIB)
SKIPPED = SkippedCheck("node-allocatable", MissingInput.RESERVATIONS)


def node_config(**fields: Any) -> dict[str, Any]:
    """Return an EKS NodeConfig with these KubeletConfiguration fields."""
    return {"kind": "NodeConfig", "spec": {"kubelet": {"config": {"maxPods": 9, **fields}}}}


@pytest.mark.parametrize(
    ("fields", "is_compared"), [({}, False), ({"kubeReserved": {"memory": "2Gi"}}, True)]
)
def test_kubepods_limit_is_compared_only_if_eks_reservation_is_stated(
    fields: dict[str, Any], *, is_compared: bool
) -> None:
    tree = CgroupTree(cgroups=(CgroupFiles("/kubepods", 0, {"memory.max": str(7 * GIB)}),))

    report = audit_cgroups(tree, node_config(**fields), NODE, ()).report

    assert any(item.file == "memory.max" for item in report.findings) is is_compared
    assert (SKIPPED in report.skipped) is not is_compared


@pytest.mark.parametrize(("policy", "status"), [("None", Status.OK), ("Static", Status.UNKNOWN)])
def test_plan_is_unknown_only_if_the_total_matters(policy: str, status: Status) -> None:
    plan = plan_cgroups(node_config(memoryManagerPolicy=policy), NODE)

    assert plan.report.status() is status
    assert SKIPPED in plan.report.skipped
