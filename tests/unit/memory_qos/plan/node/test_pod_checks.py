"""Tests for the findings about a planned pod, and for their edits."""

from typing import Any

import pytest
from attrs import evolve

from memqos.base.distributions import GKE
from memqos.kubelet.config import parse_kubelet_config, with_source
from memqos.memory_qos.config import resolve_config
from memqos.memory_qos.plan.sizes.min_advice import node_wide_fix
from memqos.placement.site import site_of
from memqos.placement.steps import place_advice
from memqos.reporting.advice import fix
from tests.support.memory_qos.plans import (
    DRA,
    FACTOR,
    ON,
    POD_LEVEL_OFF,
    TIERED,
    V1,
    device_status,
    edits,
    findings,
    pod,
    resources,
)


LIMIT = "containers[c0].resources.limits.memory"
CPU = {"requests": {"cpu": "1"}}
BEST_EFFORT = {"qosClass": "BestEffort"}
INIT = [
    {"name": "large", "resources": resources("2Gi")},
    {"name": "equal", "resources": resources("1Gi")},
]
INIT_PEAK = pod(resources("1Gi"), initContainers=INIT)
POD_LEVEL_INIT_PEAK = pod(resources("1Gi"), initContainers=INIT, resources=resources("3Gi"))
ONE_PAGE = {side: {"cpu": "1", "memory": "4096"} for side in ("requests", "limits")}


@pytest.mark.parametrize(
    ("workload", "code"),
    [
        (INIT_PEAK, "init-peak"),
        (pod(resources("99Mi", "100Mi")), "request-near-limit"),
        (pod(resources("17Gi")), "protection-exceeds-allocatable"),
    ],
)
def test_finding_about_memory_qos_needs_its_settings_and_cgroup_v2(
    workload: Any, code: str
) -> None:
    settings = V1 | TIERED | FACTOR

    assert code in findings(settings, workload)
    assert code not in findings(settings, workload, cgroup_version=1)
    assert code not in findings({}, workload)


@pytest.mark.parametrize(
    ("settings", "workload", "code", "is_reported"),
    [
        ({}, pod(CPU, {}, resources={}, status=BEST_EFFORT), "empty-pod-resources", True),
        ({}, pod({}, resources={}, status=BEST_EFFORT), "empty-pod-resources", False),
        ({}, pod(CPU, status=BEST_EFFORT), "empty-pod-resources", False),
        (TIERED, pod(ONE_PAGE), "min-equals-max", True),
        (TIERED, pod(ONE_PAGE, ONE_PAGE), "min-equals-max", True),
        (TIERED, POD_LEVEL_INIT_PEAK, "init-peak", False),
        (TIERED | POD_LEVEL_OFF, POD_LEVEL_INIT_PEAK, "init-peak", True),
        (FACTOR, pod(CPU), "besteffort-throttled", False),
    ],
)
def test_pod_is_reported_only_if_it_meets_every_condition_of_the_rule(
    settings: Any, workload: Any, code: str, is_reported: bool
) -> None:
    assert (code in findings(settings, workload)) is is_reported


def test_init_peak_names_the_large_container_and_has_no_edit() -> None:
    finding = findings(TIERED, INIT_PEAK)["init-peak"]

    assert (finding.evidence["container"], edits(finding)) == ("large", {})


def test_device_memory_counts_toward_the_allocatable_memory() -> None:
    workload = pod(resources("16001Mi"), status=device_status("284Mi"))  # 16284Mi is allocatable.

    assert "request-above-allocatable" in findings(DRA, workload, minor_version=38)


@pytest.mark.parametrize(
    ("workload", "expected"),
    [
        (pod(resources("0", "512m")), {LIMIT: "512Mi"}),
        (pod(resources("0", "16384m")), {LIMIT: "16384Mi"}),
        (pod(resources("0", "512m"), resources=CPU), {LIMIT: "512Mi"}),
        # The API server would reject a size above the pod-level values.
        (pod(resources("512m", "512m"), resources=resources("64Mi")), {}),
    ],
)
def test_millibytes_become_mebibytes_unless_the_pod_sets_memory(
    workload: Any, expected: Any
) -> None:
    assert edits(findings({}, workload)["limit-below-page"]) == expected


@pytest.mark.parametrize(
    ("settings", "minor_version", "unavailable", "is_offered"),
    [
        (TIERED, 37, "featureGates", True),
        (TIERED, 37, "memoryReservationPolicy", False),
        (ON, 35, "memoryReservationPolicy", True),
        (ON, 35, "featureGates", False),
        ({}, 37, "featureGates", False),
    ],
)
def test_node_wide_fix_needs_protection_that_the_platform_can_turn_off(
    settings: Any, minor_version: int, unavailable: str, is_offered: bool
) -> None:
    platform = evolve(GKE, unavailable=(unavailable,), hints={})
    kubelet = with_source(parse_kubelet_config(settings), distribution=platform)

    step = node_wide_fix(resolve_config(kubelet, minor_version=minor_version))
    advice = place_advice(evolve(fix("Lower it."), alternative=step), site_of(kubelet))

    assert (advice.alternative is not None) is is_offered


# The node has 16Gi, less the default eviction threshold of 100Mi, which leaves 16284Mi.
@pytest.mark.parametrize(
    ("workload", "container"),
    [
        (pod(resources("40Gi"), resources("64Mi")), "c0"),
        (pod(resources("40Gi"), initContainers=INIT), "c0"),
        (pod(resources("10Gi"), resources("12Gi")), "c1"),
        (pod(*[resources("1Gi")] * 16, initContainers=INIT), "large"),
        (pod(resources("1Gi"), resources=resources("40Gi")), None),
    ],
)
def test_oversized_pod_names_its_largest_request_and_has_no_edit(
    workload: Any, container: str | None
) -> None:
    finding = findings({}, workload)["request-above-allocatable"]

    assert (finding.evidence.get("container"), edits(finding)) == (container, {})


def test_lower_request_is_not_advised_if_the_overhead_alone_exceeds_the_node() -> None:
    workload = pod(resources("1Gi"), overhead={"memory": "17Gi"})

    finding = findings(TIERED, workload)["protection-exceeds-allocatable"]

    assert finding.advice.explanation == "Use a larger node."
