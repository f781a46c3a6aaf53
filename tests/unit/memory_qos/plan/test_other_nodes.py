"""Tests for the checks on the nodes other than the largest."""

import pytest

from memqos import Status, plan_cgroups


PROTECTION = {"memoryReservationPolicy": "TieredReservation"}
TAINT = {"key": "dedicated", "value": "db", "effect": "NoSchedule"}


def node(name, memory, *, version="v1.37.0", taints=()):
    return {
        "kind": "Node",
        "metadata": {"name": name, "labels": {"pool": name}},
        "spec": {"taints": list(taints)},
        "status": {"capacity": {"memory": memory}, "nodeInfo": {"kubeletVersion": version}},
    }


def workload(kind="DaemonSet", **spec):
    containers = [{"name": "agent", "resources": {"requests": {"memory": "12Gi"}}}]
    template = {"spec": {"containers": containers, **spec}}
    return {"kind": kind, "metadata": {"name": "agent"}, "spec": {"template": template}}


def failing_nodes(config, *objects, **options):
    plan = plan_cgroups(config, pods=[node("large", "64Gi"), *objects], **options)
    problems = plan.report.failures(["request-above-allocatable"])
    return {finding.evidence["node"] for finding in problems}


@pytest.mark.parametrize(
    ("pods", "taints", "fails"),
    [
        (workload(), [], True),
        (workload("Deployment"), [], False),
        (workload(nodeSelector={"pool": "small"}), [], True),
        (workload(nodeSelector={"pool": "large"}), [], False),
        (workload(nodeSelector={"kubernetes.io/os": "linux"}), [], True),
        (workload(), [TAINT], False),
        (workload(), [{**TAINT, "effect": "PreferNoSchedule"}], True),
        (workload(), [{**TAINT, "key": "node.kubernetes.io/unschedulable"}], True),
        (workload(tolerations=[{"operator": "Exists"}]), [TAINT], True),
        (workload(tolerations=[TAINT]), [TAINT], True),
        (workload(tolerations=[{**TAINT, "value": "web"}]), [TAINT], False),
    ],
)
def test_daemon_set_must_fit_each_node_that_runs_it(pods, taints, fails):
    failing = failing_nodes(PROTECTION, node("small", "8Gi", taints=taints), pods)

    assert failing == ({"small"} if fails else set())


def test_problem_is_reported_once_for_the_smallest_node():
    nodes = [node("medium", "10Gi"), node("small", "8Gi"), node("big", "32Gi")]

    assert failing_nodes(PROTECTION, *nodes, workload()) == {"small"}


def test_preview_covers_the_other_nodes():
    objects = (node("small", "8Gi"), workload())

    assert failing_nodes({}, *objects, proposed_config=PROTECTION) == {"small"}


def test_preview_passes_if_the_other_nodes_have_no_daemon_set():
    pods = [node("large", "64Gi"), node("small", "8Gi"), workload("Deployment")]

    assert plan_cgroups({}, pods=pods, proposed_config=PROTECTION).report.status() is Status.OK


def test_configuration_must_suit_the_size_and_version_of_each_node():
    pods = workload("Deployment")
    reservation = {"kubeReserved": {"memory": "10Gi"}}
    new_gate = {"featureGates": {"PodLevelResourceManagers": True}}

    assert failing_nodes(reservation, node("small", "8Gi"), pods) == {"small"}
    assert failing_nodes(new_gate, node("old", "32Gi", version="v1.34.0"), pods) == {"old"}
