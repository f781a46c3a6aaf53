"""Tests for the findings about a planned node."""

from typing import Any

import pytest
from attrs import evolve

from memqos.memory_qos.plan.node.node_checks import node_findings, startup_errors
from tests.support.memory_qos.plans import (
    DRA,
    FACTOR,
    SLICE,
    STATIC,
    SYSTEM,
    TIERED,
    V1,
    edits,
    findings,
    planned,
    pod,
    resources,
)


MIB = 1 << 20
RESERVED = {"kubeReserved": {"memory": "1Gi"}}
HUGEPAGES = {"kubeReserved": {"hugepages-2Mi": "4Mi"}}
STATIC_HUGEPAGES = STATIC | HUGEPAGES | {"reservedMemory": [{"limits": {"memory": "100Mi"}}]}
OPTIONS = {"memoryManagerPolicyOptions": {"memory-drift-tolerance": "auto"}}


@pytest.mark.parametrize(
    ("kind", "requests_and_nodes", "severities"),
    [
        ("Pod", [("1Gi", "a"), ("9Gi", "b"), ("9Gi", "b")], ["error"]),
        ("Pod", [("1Gi", "a"), ("9Gi", "a"), ("9Gi", "b")], []),
        ("Pod", [("9Gi", None), ("9Gi", None)], []),
        # The eviction threshold of 100Mi leaves 16284Mi of the node for requests.
        ("Pod", [("16284Mi", "a"), ("1Mi", "a")], ["warning"]),
        ("DaemonSet", [("16283Mi", None), ("1Mi", None)], []),
        ("DaemonSet", [("16283Mi", None), ("2Mi", None)], ["warning"]),
        # A pod that is too large by itself has its own finding.
        ("Pod", [("17Gi", "a"), ("1Gi", "a")], []),
    ],
)
def test_protection_of_the_fullest_node_is_compared_with_allocatable(
    kind: str, requests_and_nodes: list[tuple[str, str | None]], severities: list[str]
) -> None:
    specs = [pod(resources(request), nodeName=node) for request, node in requests_and_nodes]
    plan = planned(TIERED, *specs)

    result = node_findings(plan, [evolve(item, kind=kind) for item in plan.pods])

    code = "protection-exceeds-allocatable"
    assert [item.severity for item in result if item.code == code] == severities


@pytest.mark.parametrize(
    ("settings", "hugepages", "codes"),
    [
        (HUGEPAGES, (("hugepages-2Mi", 4 * MIB),), []),
        (HUGEPAGES, (("hugepages-2Mi", 2 * MIB),), ["reservation-exceeds-capacity"]),
        # reservedMemory must include the hugepages, unless the node lacks that page size.
        (STATIC_HUGEPAGES, None, ["reserved-memory-invalid"]),
        (STATIC_HUGEPAGES, (("hugepages-1Gi", 0),), []),
    ],
)
def test_reservations_are_checked_against_the_hugepages_of_the_node(
    settings: Any, hugepages: Any, codes: list[str]
) -> None:
    assert list(findings(settings, minor_version=38, hugepages_by_size=hugepages)) == codes


@pytest.mark.parametrize("factor", [2, 90])
def test_error_behind_an_invalid_setting_is_reported_too(factor: int) -> None:
    settings = STATIC | {"memoryThrottlingFactor": factor}

    assert list(findings(settings)) == ["factor-range", "reserved-memory-invalid"]


@pytest.mark.parametrize(
    ("settings", "minor_version", "is_running", "codes"),
    [
        (OPTIONS, None, False, ["manager-policy-invalid"]),
        (OPTIONS, None, True, []),
        (OPTIONS, 37, False, []),  # A release without KEP-6232 ignores the options.
        ({"cpuManagerPolicy": "static"}, 37, False, ["reservation-invalid"]),
        ({"cpuManagerPolicy": "static"}, 37, True, []),
    ],
)
def test_running_kubelet_has_accepted_its_policy_options_and_reserved_cpus(
    settings: Any, minor_version: Any, is_running: bool, codes: list[str]
) -> None:
    plan = planned(settings, minor_version=minor_version)

    assert [item.code for item in startup_errors(plan, is_running=is_running).findings] == codes


@pytest.mark.parametrize(
    ("settings", "node", "setting_by_code"),
    [
        ({}, {"minor_version": 35}, {}),
        (SYSTEM, {}, {"reserved-protected": "enforceNodeAllocatable"}),
        (DRA, {}, {"gate-not-planned": "featureGates.DRANodeAllocatableResources"}),
        (DRA, {"minor_version": 38}, {}),
        (
            {"featureGates": DRA["featureGates"] | {"QOSReserved": True}},
            {"minor_version": 38},
            {"gate-not-planned": "featureGates.QOSReserved"},
        ),
        (RESERVED | {"enforceNodeAllocatable": [], "cgroupsPerQOS": False}, {}, {}),
        (V1 | TIERED | {"cgroupRoot": "/edge"}, {"cgroup_version": 1}, {"cgroup-v1": None}),
    ],
)
def test_setting_is_reported_only_where_it_matters(
    settings: Any, node: Any, setting_by_code: dict[str, str | None]
) -> None:
    result = findings(settings, **node)

    assert {code: item.setting for code, item in result.items()} == setting_by_code


def test_fix_that_enforces_pods_removes_none() -> None:
    finding = findings(RESERVED | {"enforceNodeAllocatable": ["none"]})["pods-not-enforced"]

    assert edits(finding) == {"enforceNodeAllocatable": ["pods"]}


@pytest.mark.parametrize(
    ("settings", "code", "drains"),
    [
        ({}, "kernel-livelock", False),
        (FACTOR, "kernel-livelock", True),
        (SLICE, "cgroup-root-slice", True),
    ],
)
def test_node_is_drained_only_for_a_needed_reboot_or_a_new_cgroup_root(
    settings: Any, code: str, drains: bool
) -> None:
    advice = findings(settings, kernel="5.4.0")[code].advice

    assert any("drain" in command.argv for command in advice.commands) is drains
