"""Tests for the totals of a change over several targets."""

import json
from typing import Any

import pytest

from memqos.kubelet.config import parse_kubelet_config
from memqos.manifests.manifest_set import with_unique_paths
from memqos.manifests.node import NodeFacts
from memqos.manifests.reader import read_argument
from memqos.memory_qos.model import Plan
from memqos.memory_qos.plan.pipeline import filter_plan
from memqos.memory_qos.plan.targets import ProposedChange, plan_targets
from memqos.reporting.suppressions import ANNOTATIONS
from tests.support.memory_qos.plans import FACTOR, GUARANTEED, PLAIN, SMALL, TIERED, pod, resources


HALF = {"memoryThrottlingFactor": 0.5}
TARGETS = {
    "staging": {"web": SMALL},
    "production": {
        "web": SMALL,
        "db": pod(GUARANTEED),
        "job": PLAIN,
        "search": pod(resources("480Mi", "544Mi")),
    },
}


def compare(old: Any, new: Any, targets: Any = TARGETS) -> Plan:
    manifests = {}
    for target, pods in targets.items():
        items = [
            {
                "kind": "Pod",
                "metadata": {"name": name, "uid": f"{target}{name}"},
                "spec": {**item["spec"], "nodeName": "node-1"},
            }
            for name, item in pods.items()
        ]
        manifests[target] = read_argument(json.dumps({"kind": "List", "items": items}), target)
    return plan_targets(
        parse_kubelet_config(old),
        NodeFacts(capacity_bytes=16 << 30),
        with_unique_paths(manifests),
        change=None if new is None else ProposedChange(parse_kubelet_config(new)),
    )


def counts(plan: Plan) -> list[int]:
    summary = plan.to_dict()["summary"]
    return [summary[f"{name}Containers"] for name in ("affected", "throttling", "protection")]


@pytest.mark.parametrize(
    ("new", "expected"),
    [({}, [0, 0, 0]), (HALF, [4, 4, 0]), (TIERED, [4, 0, 4]), (HALF | TIERED, [5, 4, 4])],
)
def test_totals_cover_all_targets(new: Any, expected: list[int]) -> None:
    assert counts(compare({}, new)) == expected


def test_empty_target_beside_another_is_ok_and_adds_no_cgroup() -> None:
    targets = {"staging": {"web": SMALL}}

    plan = compare({}, None, {**targets, "empty": {}})

    assert plan.to_dict()["status"] == "OK"
    assert plan.cgroups == compare({}, None, targets).cgroups


@pytest.mark.parametrize(
    ("old", "new", "code"),
    [
        (HALF, None, "throttled-without-swap"),
        ({}, HALF, "throttled-without-swap"),
        ({}, TIERED, "protection-delayed"),
        (HALF, {}, "stale-throttling"),
    ],
)
def test_merged_finding_counts_all_targets(old: Any, new: Any, code: str) -> None:
    (finding,) = (item for item in compare(old, new).report.findings if item.code == code)

    assert "4" in finding.message.split()


def test_least_room_is_sorted_and_lists_equal_definitions_once() -> None:
    rows = compare({}, HALF).to_dict()["summary"]["leastRoom"]

    sizes = [(row["requestBytes"] >> 20, row["highBytes"] >> 20) for row in rows]
    assert sizes == [(480, 512), (64, 160), (0, 8192)]


@pytest.mark.parametrize("new", [HALF | TIERED, {}])
def test_least_room_is_empty_without_a_new_memory_high(new: Any) -> None:
    assert compare(HALF, new).to_dict()["summary"]["leastRoom"] == []


def test_largest_min_is_sorted_and_lists_equal_definitions_once() -> None:
    small, large = ({"limits": {"memory": size, "cpu": "1"}} for size in ("1Gi", "2Gi"))
    pods = {"a": pod(small), "b": pod({}, resources=large), "c": SMALL}

    plan = compare({}, TIERED, {"staging": pods, "production": pods})

    assert [row["minBytes"] >> 30 for row in plan.to_dict()["summary"]["largestMin"]] == [2, 1]


def test_pod_level_values_count_for_each_container() -> None:
    targets = {"": {"web": pod({}, {}, resources=resources("1Gi", "2Gi"))}}

    plan = compare({}, HALF | TIERED, targets)

    assert counts(plan) == [2, 2, 2]
    assert plan.to_dict()["summary"]["otherChanges"] == [
        {"cgroup": "pod", "file": "memory.high", "when": "pod-recreate", "count": 1}
    ]


def test_stale_throttling_counts_pod_level_values() -> None:
    pods = {"web": pod({}, resources=resources("1Gi", "2Gi"))}

    plan = compare(HALF, {}, {"staging": pods, "production": pods})

    (finding,) = (item for item in plan.report.findings if item.code == "stale-throttling")
    assert "2 running pods" in finding.message


def test_rejected_configuration_is_not_blamed_on_a_target() -> None:
    (finding,) = compare(TIERED | {"featureGates": {"MemoryQoS": False}}, None).report.findings

    assert finding.code == "policy-gate-off"
    assert "targets" not in finding.evidence


def test_new_reservation_is_summarized_although_no_feature_changes() -> None:
    plan = compare(FACTOR, FACTOR | {"kubeReserved": {"memory": "1Gi"}})

    assert counts(plan) == [1, 0, 0]
    assert plan.to_dict()["summary"]["otherChanges"] == [
        {"cgroup": "kubepods", "file": "memory.max", "when": "kubelet-start", "count": 1},
        {"cgroup": "container", "file": "memory.high", "when": "resize", "count": 1},
    ]


def test_change_of_a_node_cgroup_names_its_target() -> None:
    sizes = {
        change["target"]: int(change["after"]) >> 20
        for change in compare({}, TIERED).to_dict()["changes"]
        if change["role"] == "qos:burstable"
    }

    assert sizes == {"staging": 64, "production": 64 + 480}


def test_hidden_pods_are_not_counted() -> None:
    plan = filter_plan(compare({}, HALF), ANNOTATIONS, hidden_pods=["Pod/default/search"])

    assert counts(plan) == [3, 3, 0]


def test_change_that_tightens_one_target_gives_one_stall_warning() -> None:
    plan = compare(HALF, HALF | {"kubeReserved": {"memory": "1Gi"}})

    (finding,) = (item for item in plan.report.findings if item.code == "throttled-without-swap")
    assert finding.severity == "warning"
