"""Tests for the cluster status."""

from typing import Any

import pytest
from attrs import evolve

from memqos import serialize
from memqos.errors import InputError
from memqos.manifests import NodeFacts
from memqos.memory_qos import ClusterStatus, Health, Proposal, cluster_status
from memqos_cli.output import document
from memqos_cli.output.memory_qos.cluster import status_fields, status_text
from tests.support.cluster import TIERED, pod_object
from tests.support.program import CommandResult


GIB = 1 << 30
NODE = NodeFacts(name="a", kubelet_version="v1.37.0", capacity_bytes=16 * GIB)
PODS = [pod_object("shop/web", "a", "1Gi", "1Gi"), pod_object("batch/db", "a", "6Gi", "8Gi")]
CONFIGZ = {"kubeletconfig": TIERED}
ALPHA = {"featureGates": {"MemoryQoS": True}, "memoryThrottlingFactor": 0.9}


def evaluate(config: object, version: str = "v1.37.0", **options: Any) -> ClusterStatus:
    node = evolve(NODE, kubelet_version=version)
    return cluster_status([node], {"a": {"kubeletconfig": config}}, PODS, **options)


def node_json(status: ClusterStatus) -> Any:
    """Return the first node of the JSON output, validated against the schema."""
    output = document.render(serialize.document("ClusterStatus", status_fields(status)), "json")
    return CommandResult(0, output, "").json["nodes"][0]


@pytest.mark.parametrize(
    ("version", "config", "minimum", "low", "cells"),
    [
        ("v1.37.0", {}, 0, 0, "off None None 0%"),
        ("v1.37.0", TIERED | {"memoryThrottlingFactor": 0.7}, 1, 6, "0.7 Tiered None 50%"),
        ("v1.34.3-eks-1", ALPHA, 7, 0, "0.9* Legacy None 50%"),
        ("v1.36.3", {"memoryThrottlingFactor": 0.9}, 0, 0, "off* None None 0%"),
    ],
)
def test_row_shows_the_effective_settings(
    version: str, config: dict[str, Any], minimum: int, low: int, cells: str
) -> None:
    reserved = {"kubeReserved": {"memory": "1Gi"}, "evictionHard": {"memory.available": "1Gi"}}

    status = evaluate(config | reserved, version)

    assert node_json(status)["protection"] == {
        "minBytes": minimum * GIB,
        "lowBytes": low * GIB,
        "allocatableBytes": 14 * GIB,
        "share": (minimum + low) / 14,
    }
    assert cells in " ".join(status_text(status, wide=False, verbose=False).split())


@pytest.mark.parametrize(
    "response",
    [
        None,
        InputError("forbidden"),
        [],
        {"kubeletconfig": {}},
        {"kubeletconfig": "text"},
        {"kubeletconfig": {"memoryThrottlingFactor": "high"}},
        {"kubeletconfig": {"memoryThrottlingFactor": 1e308}},
    ],
)
def test_unusable_configz_makes_only_that_node_unknown(response: object) -> None:
    status = cluster_status([NODE, evolve(NODE, name="b")], {"a": response, "b": CONFIGZ}, PODS)

    assert [node.health for node in status.nodes] == [Health.UNKNOWN, Health.OK]
    assert (node_json(status)["settings"], node_json(status)["protection"]) == (None, None)
    assert (status.health, status.differences) == (Health.UNKNOWN, ())
    assert "a: UNKNOWN" in status_text(status, wide=True, verbose=True)


@pytest.mark.parametrize("version", ["", "v1.30.1"])
def test_missing_or_unsupported_version_is_unknown(version: str) -> None:
    assert evaluate(ALPHA, version).health is Health.UNKNOWN


def test_vendor_feature_gate_of_a_running_kubelet_is_accepted() -> None:
    assert evaluate({"featureGates": {"AdminNetworkPolicy": True}}).health is Health.OK


def test_unreadable_pod_leaves_totals_unknown() -> None:
    pods = [*PODS, pod_object("shop/bad", "a", "much", "more")]

    node = node_json(cluster_status([NODE], {"a": CONFIGZ}, pods))

    assert (node["status"], node["protection"]) == ("UNKNOWN", None)
    assert node["reason"].startswith("pod shop/bad: ")


def test_windows_node_does_not_change_the_verdict() -> None:
    status = cluster_status([NODE, NodeFacts(name="w", system="windows")], {"a": CONFIGZ}, [])

    assert (status.health, status.nodes[1].health) == (Health.OK, Health.SKIPPED)


def test_finished_and_unscheduled_pods_are_not_counted() -> None:
    pods = [PODS[0] | {"status": {"phase": "Succeeded"}}, pod_object("a/b", "", "1Gi", "1Gi")]

    assert cluster_status([NODE], {"a": CONFIGZ}, pods).nodes[0].pods == 0


def test_findings_and_their_fixes_name_the_deployment() -> None:
    pods = [pod_object(f"shop/web-{name}", "a", "1Gi", "1Gi", "web") for name in "xy"]

    status = cluster_status([NODE], {"a": CONFIGZ}, pods, fail_on=["min-equals-max"])

    group = status.findings[0]
    assert (status.health, group.workload, group.pods) == (Health.FAIL, "Deployment/shop/web", 2)
    assert [edit.target for edit in group.example.advice.edits] == ["Deployment/shop/web"]


@pytest.mark.parametrize(("use", "health"), [(True, Health.OK), (False, Health.FAIL)])
def test_annotation_suppresses_a_finding(use: bool, health: Health) -> None:
    pod = pod_object("shop/web", "a", "1Gi", "1Gi")
    pod["metadata"]["annotations"] = {"memqos/ignore": "min-equals-max: no page cache"}

    status = cluster_status(
        [NODE], {"a": CONFIGZ}, [pod], fail_on=["warning"], use_annotations=use
    )

    assert (status.health, status.nodes[0].ignored) == (health, use)


def test_minority_setting_is_a_difference() -> None:
    configz = {"a": {"kubeletconfig": {"maxPods": 110}}, "b": CONFIGZ, "c": CONFIGZ}

    status = cluster_status([evolve(NODE, name=name) for name in configz], configz, [])

    assert [(item.setting, item.value, item.nodes) for item in status.differences] == [
        ("memoryReservationPolicy", "None", ("a",))
    ]


@pytest.mark.parametrize(
    ("current", "patch", "expected"),
    [(0.9, {}, None), (0.8, {}, 0.8), (0.9, {"memoryThrottlingFactor": 0.9}, 0.9)],
)
def test_upgrade_drops_only_a_factor_that_may_be_the_default(
    current: float, patch: dict[str, Any], expected: float | None
) -> None:
    proposal = Proposal(patch=patch, minor_version=37)

    status = evaluate(ALPHA | {"memoryThrottlingFactor": current}, "v1.36.3", proposal=proposal)

    assert node_json(status)["proposed"]["settings"]["memoryThrottlingFactor"] == expected
    assert ("throttling-dropped" in node_json(status)["findings"]) == (expected is None)
    assert ("assumed to be the old default" in status.assumptions[-1]) == (expected is None)


def test_patch_removes_null_fields_and_keeps_the_others() -> None:
    proposal = Proposal(patch={"memoryThrottlingFactor": None})

    status = evaluate(TIERED | {"memoryThrottlingFactor": 0.7}, proposal=proposal)

    text = " ".join(status_text(status, wide=False, verbose=False).split())
    assert "a 1.37 off Tiered None 44% 1 (1 delayed)" in text  # memory.high of batch/db


def test_rejected_proposal_fails_at_any_threshold() -> None:
    status = evaluate(TIERED, proposal=Proposal(patch={"memoryThrottlingFactor": 2}), fail_on=[])

    assert (status.health, status.nodes[0].proposed) == (Health.FAIL, None)


def test_check_that_needs_the_nodes_files_is_listed_as_skipped() -> None:
    reserved = [{"numaNode": 0, "limits": {"memory": "100Mi"}}]
    status = evaluate({"memoryManagerPolicy": "Static", "reservedMemory": reserved})

    assert status.health is Health.OK
    assert "reserved-memory-nodes" in [
        item["check"] for item in node_json(status)["skippedChecks"]
    ]
    assert "reserved-memory-nodes (1 node)" in status_text(status, wide=False, verbose=False)


def test_factor_that_a_proposal_sets_is_not_marked_as_an_old_default() -> None:
    status = evaluate({"maxPods": 9}, proposal=Proposal(patch={"memoryThrottlingFactor": 0.9}))

    text = status_text(status, wide=False, verbose=False)
    assert "0.9*" not in text
    assert "Memory QoS is inactive" in text
    assert "merged into each node's configuration" in text
