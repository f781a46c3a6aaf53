"""Tests for node allocatable memory, and for which cgroup files kubelet writes."""

from typing import Any

import pytest

from memqos.kubelet.config import parse_kubelet_config, with_source
from memqos.manifests.node import NodeFacts
from memqos.memory_qos.config import resolve_config
from memqos.memory_qos.plan.node.values import node_after_change, node_allocatable, plan_files
from tests.support.memory_qos.plans import (
    FACTOR,
    GUARANTEED,
    OFF,
    ON,
    PLAIN,
    POD_LEVEL_OFF,
    SMALL,
    SYSTEM,
    TIERED,
    V1,
    device_status,
    planned,
    pod,
    resources,
)


MIB = 1 << 20
GIB = 1 << 30
RESERVED = {"systemReserved": {"memory": "50Mi"}}
POD_LEVEL = pod({}, resources=resources("1Gi", "2Gi"))


@pytest.mark.parametrize(
    ("settings", "source", "reported_mib", "status_absolute_and_max_mib", "is_estimate"),
    [
        ({}, {}, 700, (700, 700, None), True),
        ({}, {}, 950, (900, 950, None), True),
        ({"enforceNodeAllocatable": []}, {}, 700, (700, 700, 1000), True),
        (RESERVED, {"added_reservations": ("kubeReserved",)}, 700, (700, 700, None), True),
        # The default eviction threshold of 100Mi explains the whole difference.
        ({}, {}, 900, (900, 1000, 1000), False),
        ({}, {"shows_defaults": True}, 700, (900, 1000, 1000), False),
        (RESERVED, {}, 700, (850, 950, 950), False),
        ({"kubeReserved": {"memory": "900Mi"}}, {}, 700, (0, 100, 100), False),
    ],
)
def test_allocatable_of_the_node_is_used_only_if_reservations_are_not_given(
    settings: Any,
    source: Any,
    reported_mib: int,
    status_absolute_and_max_mib: Any,
    is_estimate: bool,
) -> None:
    kubelet = with_source(parse_kubelet_config(settings), **source)
    node = NodeFacts(capacity_bytes=1000 * MIB, allocatable_bytes=reported_mib * MIB)

    result = node_allocatable(resolve_config(kubelet, minor_version=37), node)

    expected = [size and size * MIB for size in status_absolute_and_max_mib]
    assert [result.status, result.absolute, result.kubepods_max] == expected
    assert result.is_estimate is is_estimate


@pytest.mark.parametrize(
    ("current", "proposed", "expected"),
    [({}, FACTOR, 15 * GIB), ({}, RESERVED, None), (RESERVED, RESERVED, None)],
)
def test_change_keeps_the_allocatable_of_the_node_only_as_an_unchanged_estimate(
    current: Any, proposed: Any, expected: int | None
) -> None:
    plan = planned(current, allocatable_bytes=15 * GIB)

    assert node_after_change(plan, parse_kubelet_config(proposed)).allocatable_bytes == expected


def test_finished_pod_does_not_count_but_the_next_one_does() -> None:
    finished = pod(resources("1Gi"), status={"phase": "Succeeded"})

    assert planned(TIERED, finished, SMALL).burstable_bytes == 64 * MIB


def test_cgroup_v1_gets_only_limits() -> None:
    plan = planned(V1 | TIERED | FACTOR | SYSTEM, SMALL, cgroup_version=1)

    assert {file for cgroup in plan.cgroups for file in cgroup.files} == {"memory.max"}


@pytest.mark.parametrize(
    ("settings", "role", "is_planned"),
    [
        ({"enforceNodeAllocatable": []}, "kubepods", True),
        ({"enforceNodeAllocatable": [], "cgroupsPerQOS": False}, "kubepods", False),
        (SYSTEM, "system-reserved", True),
        (SYSTEM | {"systemReserved": {"cpu": "1"}}, "system-reserved", False),
    ],
)
def test_node_cgroup_is_planned_only_if_kubelet_manages_its_memory(
    settings: Any, role: str, is_planned: bool
) -> None:
    plan = planned(settings)

    assert plan.kubelet_starts
    assert (role in {cgroup.role for cgroup in plan.cgroups}) is is_planned


@pytest.mark.parametrize(
    ("workload", "kubepods", "burstable"),
    [
        (PLAIN, None, None),
        (pod(GUARANTEED), str(GIB), None),
        (SMALL, str(64 * MIB), str(64 * MIB)),
    ],
)
def test_kubelet_1_35_writes_memory_min_only_for_a_class_with_requests(
    workload: Any, kubepods: str | None, burstable: str | None
) -> None:
    cgroups = planned(ON, workload, minor_version=35).cgroups

    assert [cgroup.files.get("memory.min") for cgroup in cgroups[:2]] == [kubepods, burstable]


@pytest.mark.parametrize(
    ("workload", "minor_version", "file", "expected"),
    [
        (POD_LEVEL, 36, "memory.high", None),
        (POD_LEVEL, 37, "memory.high", str(1536 * MIB)),
        (pod(GUARANTEED, resources={}, status={"qosClass": "BestEffort"}), 37, "memory.max", None),
    ],
)
def test_file_of_a_pod_depends_on_its_class_and_the_version(
    workload: Any, minor_version: int, file: str, expected: str | None
) -> None:
    plan = planned(ON | {"memoryThrottlingFactor": 0.5}, workload, minor_version=minor_version)

    assert plan.cgroups[-2].files.get(file) == expected


@pytest.mark.parametrize(
    ("settings", "workload", "minor_version", "file", "expected"),
    [
        ({}, SMALL, 27, "memory.oom.group", None),
        ({}, SMALL, 28, "memory.oom.group", "1"),
        ({"singleProcessOOMKill": True}, SMALL, 37, "memory.oom.group", None),
        (OFF, SMALL, 36, "memory.high", None),
        (OFF, SMALL, 37, "memory.high", "max"),
        ({}, POD_LEVEL, 37, "memory.max", str(2 * GIB)),
        (POD_LEVEL_OFF, POD_LEVEL, 37, "memory.max", None),
        ({}, pod(GUARANTEED, status=device_status("1Gi")), 38, "memory.max", str(GIB)),
        (TIERED, pod(resources("1Gi"), status={"resize": "Deferred"}), 37, "memory.low", str(GIB)),
    ],
)
def test_file_of_a_container_depends_on_the_settings_and_the_version(
    settings: Any, workload: Any, minor_version: int, file: str, expected: str | None
) -> None:
    plan = planned(settings, workload, minor_version=minor_version)

    assert plan.cgroups[-1].files.get(file) == expected


@pytest.mark.parametrize(
    ("settings", "workload", "unknown"),
    [(FACTOR, PLAIN, ("memory.high",)), (FACTOR, SMALL, ()), ({}, PLAIN, ())],
)
def test_only_a_throttled_container_without_a_limit_needs_the_capacity(
    settings: Any, workload: Any, unknown: tuple[str, ...]
) -> None:
    assert planned(settings, workload, capacity_bytes=None).cgroups[-1].unknown_files == unknown


def test_reserved_cgroup_is_not_planned_if_another_file_must_name_it() -> None:
    kubelet = parse_kubelet_config({**RESERVED, "enforceNodeAllocatable": ["system-reserved"]})
    config = resolve_config(with_source(kubelet, is_partial=True), minor_version=37)

    plan = plan_files(config, NodeFacts(), [])

    assert "system-reserved" not in {cgroup.role for cgroup in plan.cgroups}
