"""Tests for the check that a node's pods still fit when kubelet restarts."""

from typing import Any

import pytest

from memqos import NodeFacts, plan_cgroups
from memqos.kubelet.config import parse_kubelet_config, with_source
from memqos.memory_qos.cluster import cluster_status
from memqos.memory_qos.cluster_results import Proposal
from memqos.memory_qos.model import Plan
from memqos.memory_qos.plan.usage.readings import NodeUsage, Usage
from memqos.reporting.findings import Finding
from tests.support.cluster.objects import node_object, pod_object


CODE = "running-pods-do-not-fit"
MIB, GIB = 1 << 20, 1 << 30
TALOS = "version: v1alpha1\nmachine: {type: worker}\n"
TALOS_LIMIT = "apiVersion: v1alpha1\nkind: WorkloadResourceConfig\nkubepods: {memory: {limit: %s}}"


def reserving(size: str) -> dict[str, Any]:
    return {"systemReserved": {"memory": size}}


def node(name: str = "a", capacity: str = "16Gi", allocatable: str | None = None) -> Any:
    item = {"apiVersion": "v1", "kind": "Node"} | node_object(name)
    item["status"]["capacity"]["memory"] = capacity
    if allocatable:
        item["status"]["allocatable"] = {"memory": allocatable}
    return item


def running(name: str, request: str, on: str = "a", deployment: str | None = None) -> Any:
    item = pod_object(f"shop/{name}", on, request, "15Gi", deployment)
    item["metadata"]["uid"] = name
    return {"apiVersion": "v1", "kind": "Pod", **item, "status": {"phase": "Running"}}


PODS = [running("db", "8Gi"), running("web", "6Gi")]


def shortages(plan: Plan) -> list[Finding]:
    return [item for item in plan.report.findings if item.code == CODE]


def verdicts(plan: Plan) -> list[tuple[str, str, int]]:
    """Return the severity, the node and the allocatable memory of each finding."""
    return [
        (item.severity, item.evidence["node"], item.evidence["allocatable_bytes"])
        for item in shortages(plan)
    ]


def preview(old: Any, new: Any, *objects: Any) -> Plan:
    return plan_cgroups(old, pods=list(objects), proposed_config=new)


@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        (reserving("1Gi"), reserving("1948Mi"), []),
        (reserving("1Gi"), reserving("1949Mi"), [("error", "a", 14 * GIB - MIB)]),
        (reserving("1948Mi"), reserving("1949Mi"), [("error", "a", 14 * GIB - MIB)]),
        (reserving("1949Mi"), reserving("2972Mi"), [("warning", "a", 13 * GIB)]),
        (reserving("3Gi"), reserving("1Gi"), []),
        ({}, {"kubeReserved": {"memory": "2972Mi"}}, [("error", "a", 13 * GIB)]),
        ({}, {"evictionHard": {"memory.available": "25%"}}, [("error", "a", 12 * GIB)]),
        ({}, {"evictionHard": {"memory.available": "0%"}}, []),
        (TALOS, TALOS_LIMIT % "12GiB", [("error", "a", 12 * GIB - 100 * MIB)]),
        (TALOS, TALOS_LIMIT % "15GiB", []),
    ],
)
def test_change_fails_only_if_it_takes_the_room_of_the_pods(
    old: Any, new: Any, expected: object
) -> None:
    assert verdicts(preview(old, new, node(), *PODS)) == expected


@pytest.mark.parametrize(("old", "expected"), [("1Gi", ["error"]), ("3Gi", [])])
def test_pod_that_is_too_large_by_itself_adds_only_an_error(old: str, expected: object) -> None:
    plan = preview(reserving(old), reserving("4Gi"), node(), running("db", "14Gi"))

    assert [item.severity for item in shortages(plan)] == expected
    assert "request-above-allocatable" in [item.code for item in plan.report.findings]


def test_talos_limit_fails_without_the_nodes_capacity() -> None:
    plan = preview(TALOS, TALOS_LIMIT % "12GiB", *PODS)

    assert verdicts(plan) == [("error", "a", 12 * GIB - 100 * MIB)]


@pytest.mark.parametrize("phase", ["Succeeded", "Failed"])
def test_finished_pod_does_not_count(phase: str) -> None:
    finished = running("job", "6Gi") | {"status": {"phase": phase}}

    assert not shortages(preview({}, reserving("3Gi"), node(), PODS[0], finished))


def test_pod_without_a_node_does_not_count_even_if_all_pods_are_colocated() -> None:
    unbound = running("new", "6Gi")
    del unbound["spec"]["nodeName"], unbound["metadata"]["uid"]

    plan = plan_cgroups(
        {}, node(), [PODS[0], unbound], proposed_config=reserving("3Gi"), colocated=True
    )

    assert not shortages(plan)


def test_limit_counts_as_the_request_that_a_manifest_omits() -> None:
    item = running("db", "1Gi")
    del item["spec"]["containers"][0]["resources"]["requests"], item["metadata"]["uid"]

    (finding,) = shortages(preview({}, reserving("3Gi"), node(), item))

    assert finding.evidence["requested_bytes"] == 15 * GIB


def test_each_node_of_a_cluster_is_compared_with_its_own_pods() -> None:
    nodes = [node("a", "64Gi"), node("b"), node("c"), node("d"), node("e", "8Gi")]
    sizes = {"a": "15Gi", "b": "14Gi", "c": "15Gi", "d": "12Gi", "e": "9Gi"}
    pods = [running(f"web-{name}", size, name, "web") for name, size in sizes.items()]
    # The plan has this template in place of its pods.
    spec = {"template": {"spec": {"containers": pods[0]["spec"]["containers"]}}}
    metadata = {"namespace": "shop", "name": "web"}
    owner = {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": metadata, "spec": spec}

    plan = preview(reserving("512Mi"), reserving("2972Mi"), *nodes, *pods, owner)

    assert verdicts(plan) == [("error", "c", 13 * GIB), ("warning", "e", 5 * GIB)]
    assert shortages(plan)[0].message.endswith("on b.")


@pytest.mark.parametrize(
    ("reported", "severity"), [("15Gi", "error"), ("13Gi", "warning"), (None, "warning")]
)
def test_without_a_comparison_the_node_shows_whether_the_pods_fit_now(
    reported: str | None, severity: str
) -> None:
    plan = plan_cgroups(reserving("2972Mi"), pods=[node(allocatable=reported), *PODS])

    assert verdicts(plan) == [(severity, "a", 13 * GIB)]


@pytest.mark.parametrize(
    ("new", "expected"),
    [
        (reserving("1Gi"), []),
        (reserving("2Gi"), [("error", "a", 13 * GIB)]),
        ({"evictionHard": {"memory.available": "2148Mi"}}, [("error", "a", 13 * GIB)]),
    ],
)
def test_reservation_that_a_platform_adds_stays_after_the_change(
    new: Any, expected: object
) -> None:
    old, proposed = (
        with_source(parse_kubelet_config(fields), added_reservations=("kubeReserved",))
        for fields in ({}, new)
    )

    assert verdicts(preview(old, proposed, node(allocatable="15Gi"), *PODS)) == expected


def test_fix_drains_the_node_unless_the_pods_that_would_stay_do_not_fit() -> None:
    daemon = running("agent", "14Gi")
    owner = {"apiVersion": "apps/v1", "kind": "DaemonSet", "name": "agent", "controller": True}
    daemon["metadata"]["ownerReferences"] = [owner]

    (movable,) = shortages(preview({}, reserving("3Gi"), node(), *PODS))
    (staying,) = shortages(preview({}, reserving("3Gi"), node(), daemon))

    drain = movable.advice.steps[0].command
    assert drain is not None
    assert drain.argv[:3] == ("kubectl", "drain", "a")
    assert not staying.advice.steps


def status_findings(
    config: Any, proposal: Proposal | None, usage: NodeUsage | None = None
) -> list[tuple[tuple[str, ...], Finding]]:
    """Return the nodes and the finding of each group, for a full node and an empty one."""
    nodes = [
        NodeFacts(name=name, kubelet_version="v1.37.0", capacity_bytes=16 * GIB) for name in "ab"
    ]
    configz = {name: {"kubeletconfig": config} for name in "ab"}
    readings = {"a": usage} if usage else None
    status = cluster_status(nodes, configz, PODS, proposal=proposal, usage=readings)
    return [(item.nodes, item.example) for item in status.findings if item.example.code == CODE]


@pytest.mark.parametrize(
    ("now", "proposal", "expected"),
    [
        ("1Gi", None, []),
        ("1Gi", Proposal(patch=reserving("3Gi")), [(("a",), "error")]),
        ("3Gi", Proposal(patch=reserving("4Gi")), [(("a",), "warning")]),
        ("3Gi", None, [(("a",), "warning")]),
    ],
)
def test_status_has_the_same_verdict_for_each_node(
    now: str, proposal: Proposal | None, expected: object
) -> None:
    groups = status_findings(reserving(now), proposal)

    assert [(nodes, finding.severity) for nodes, finding in groups] == expected


def test_drain_is_not_advised_while_a_container_would_stall() -> None:
    proposal = Proposal(patch=reserving("3Gi") | {"memoryThrottlingFactor": 0.1})
    usage = NodeUsage(readings={("db", "app"): Usage(10 * GIB, 10 * GIB)})

    ((_, finding),) = status_findings(reserving("1Gi"), proposal, usage)

    assert (finding.severity, finding.advice.steps) == ("error", ())


@pytest.mark.parametrize("proposed", [None, reserving("4Gi")], ids=["alone", "preview"])
@pytest.mark.parametrize(("capacity", "severity"), [(64, "warning"), (16, "error")])
def test_node_of_another_pool_only_warns_but_the_rest_of_a_rollout_fails(
    capacity: int, severity: str, proposed: Any
) -> None:
    configured = node("b", f"{capacity}Gi", f"{(capacity - 3) * 1024 - 100}Mi")
    pods = [running("db", "12Gi" if proposed else "14Gi"), running("web", "1Gi", on="b")]

    plan = preview(reserving("3Gi"), proposed, configured, node(allocatable="15Gi"), *pods)

    (finding,) = shortages(plan)
    assert finding.severity == severity
    assert ("another pool" in finding.advice.explanation) == (severity == "warning")


@pytest.mark.parametrize(
    ("reported", "requested", "status"),
    [
        ("13Gi", "12Gi", "UNKNOWN"),
        ("13Gi", "11Gi", "OK"),
        ("15260Mi", "12Gi", "OK"),  # The current configuration explains this size.
        ("13212Mi", "12Gi", "OK"),  # The proposed one does.
    ],
)
def test_reservation_that_only_the_node_shows_is_a_doubt_if_it_decides(
    reported: str, requested: str, status: str
) -> None:
    objects = (node(allocatable=reported), running("db", requested))

    assert preview(reserving("1Gi"), reserving("3Gi"), *objects).report.status() == status
