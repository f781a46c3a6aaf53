"""Tests for which containers a preview measures, and for the numbers that it derives."""

from collections.abc import Mapping
from typing import Any

import pytest
from attrs import evolve

from memqos.memory_qos.model import Plan, UsagePreview
from memqos.memory_qos.plan.node.throttled import memory_consumers
from memqos.memory_qos.plan.usage.checks import NO_TMPFS, preview_usage
from memqos.memory_qos.plan.usage.readings import NodeUsage, Usage
from tests.support.memory_qos.plans import (
    DRA,
    GUARANTEED,
    ON,
    PLAIN,
    SWAP,
    SYSTEM,
    TIERED,
    V1,
    device_status,
    edits,
    planned,
    pod,
    resources,
)


MIB = 1 << 20
GIB = 1 << 30
HALF = {"memoryThrottlingFactor": 0.5}
WEB = resources("100Mi", "300Mi")  # memory.high is 200Mi with HALF.
EXITED = {"containerID": "containerd://a", "state": {"terminated": {"exitCode": 0}}}
INIT = [{"name": "init", "resources": WEB}]


def preview(
    plan: Plan, used: Mapping[str | None, int], current: Plan | None = None, **options: bool
) -> Plan:
    """Preview a plan with these bytes of anonymous memory, by container. None is the pod."""
    readings = {("u", name): Usage(size, size) for name, size in used.items()}
    plan = evolve(plan, pods=tuple(evolve(item, uid="u") for item in plan.pods))
    return preview_usage(plan, NodeUsage(readings=readings, **options), current=current)


def usage_of(plan: Plan) -> UsagePreview:
    """Return the usage of a plan that must have one."""
    assert plan.usage is not None
    return plan.usage


def missing_usage(plan: Plan) -> list[str]:
    """Return the inputs that the check of the usage lacked."""
    return [item.needs for item in plan.report.skipped if item.check == "would-stall"]


@pytest.mark.parametrize(
    ("settings", "cgroup_version", "needs"),
    [
        (HALF, 2, ["usage"]),
        ({}, 2, []),
        (HALF | V1, 1, []),
        ({"memoryThrottlingFactor": 2}, 2, []),
    ],
)
def test_usage_is_needed_only_if_kubelet_starts_and_throttles(
    settings: Any, cgroup_version: int, needs: list[str]
) -> None:
    plan = planned(settings, cgroup_version=cgroup_version)

    assert missing_usage(preview(plan, {})) == needs


@pytest.mark.parametrize(
    ("settings", "workload", "is_incomplete"),
    [
        (HALF, pod(WEB), False),
        (HALF, pod(WEB, WEB), True),
        (HALF, pod(WEB, GUARANTEED), False),
        ({}, pod({}, {}), False),
        (HALF, PLAIN, True),  # It has a reading, but its memory.high is unknown.
        (HALF, pod(WEB, initContainers=INIT), True),
        (
            HALF,
            pod(
                WEB,
                initContainers=INIT,
                status={"initContainerStatuses": [{"name": "init", **EXITED}]},
            ),
            False,
        ),
        # An app container that has exited will start again.
        (
            HALF,
            pod(
                WEB,
                WEB,
                initContainers=[{"name": "init", "resources": GUARANTEED}],
                status={"containerStatuses": [{"name": "c1", **EXITED}]},
            ),
            True,
        ),
    ],
)
def test_check_is_incomplete_if_a_container_that_can_stall_was_not_compared(
    settings: Any, workload: Any, is_incomplete: bool
) -> None:
    plan = preview(planned(settings, workload, capacity_bytes=None), {"c0": MIB})

    assert missing_usage(plan) == (["container-usage"] if is_incomplete else [])


@pytest.mark.parametrize(
    ("settings", "workload", "node", "request_high_and_limit"),
    [
        (HALF, PLAIN, {}, (0, 8 * GIB, None)),
        ({}, PLAIN, {"capacity_bytes": None}, (0, None, None)),
        (
            HALF,
            pod(resources("1Gi", "3Gi"), status=device_status("1Gi")),
            {},
            (GIB, 2 * GIB, 3 * GIB),
        ),
        (
            HALF | DRA,
            pod(resources("1Gi", "3Gi"), status=device_status("1Gi")),
            {"minor_version": 38},
            (2 * GIB, 3 * GIB, 4 * GIB),
        ),
        # Usage can pass a memory.high that is one page below the limit.
        (HALF, pod(resources(str(GIB - 8192), "1Gi")), {}, (GIB - 8192, GIB - 4096, GIB)),
        # kubelet 1.36 derives memory.high from the node, so the pod's limit is reached first.
        (
            HALF | ON,
            pod(resources("1Gi"), resources=resources("1Gi", "2Gi")),
            {"minor_version": 36},
            (GIB, None, 2 * GIB),
        ),
    ],
)
def test_container_is_listed_with_the_memory_high_that_it_can_reach(
    settings: Any, workload: Any, node: Any, request_high_and_limit: Any
) -> None:
    plan = preview(planned(settings, workload, **node), {None: MIB, "c0": MIB})

    item = usage_of(plan).containers[0]
    assert (item.request_bytes, item.high_bytes, item.limit_bytes) == request_high_and_limit


def test_container_closest_to_memory_high_comes_first_and_decides_the_factor() -> None:
    workload = pod(GUARANTEED, resources("1Gi", "3Gi"), WEB)

    usage = usage_of(preview(planned(HALF, workload), {"c0": GIB, "c1": GIB, "c2": 250 * MIB}))

    assert [item.container for item in usage.containers] == ["c2", "c1", "c0"]
    assert usage.suggested_factor == 0.88  # 10% more than 250Mi is 175Mi above the request.


@pytest.mark.parametrize(
    ("limit", "needed_bytes", "factor"),
    [
        ("300Mi", 200 * MIB, 0.5),
        ("300Mi", 200 * MIB + 2, 0.51),
        # A factor of 0.5 gives half a page more than 200Mi, which kubelet rounds down.
        (str(300 * MIB + 4096), 200 * MIB + 2, 0.51),
        # Below 0.5, memory.high rounds down to the request, and kubelet does not set it.
        (str(100 * MIB + 8192), MIB, 0.5),
    ],
)
def test_needed_factor_is_the_lowest_whose_memory_high_leaves_headroom(
    limit: str, needed_bytes: int, factor: float
) -> None:
    plan = planned(HALF, pod(resources("100Mi", limit)))

    (row,) = preview(plan, {"c0": needed_bytes * 10 // 11}).workload_usage

    assert row.lowest_factor == factor


def test_factor_applies_to_the_node_if_kubelet_1_36_ignores_the_pod_limit() -> None:
    workload = pod(resources("1Gi"), resources=resources("1Gi", "12Gi"))

    plan = preview(planned(HALF | ON, workload, minor_version=36), {"c0": 5 * GIB - MIB})

    assert plan.workload_usage[0].lowest_factor == 0.3  # 1Gi + 0.3 * (16Gi - 1Gi) is 5.5Gi.


@pytest.mark.parametrize(("total_mib", "codes"), [(200, []), (201, ["cache-above-high"])])
def test_exactly_ten_percent_is_enough_headroom(total_mib: int, codes: list[str]) -> None:
    plan = planned(HALF, pod(WEB))
    plan = evolve(plan, pods=(evolve(plan.pods[0], uid="u"),))
    usage = NodeUsage(readings={("u", "c0"): Usage(total_mib * MIB, 200 * MIB * 10 // 11)})

    report = preview_usage(plan, usage).report

    assert [item.code for item in report.findings if item.container] == codes


@pytest.mark.parametrize(
    ("containers", "minor_version", "swap_mib"),
    [
        ([resources("20Mi"), resources("40Mi")], 37, 30),
        ([resources("20Mi"), resources("40Mi")], 38, 30),
        ([{}], 37, 0),
        ([{}], 38, 50),  # From 1.38, the pod's request gives its cgroup a share.
    ],
)
def test_pod_stalls_beyond_the_swap_that_both_it_and_its_containers_get(
    containers: list[Any], minor_version: int, swap_mib: int
) -> None:
    """With 8Gi of swap on a 16Gi node, a swap limit is half of the request."""
    workload = pod(*containers, resources=WEB)
    plan = planned(HALF | SWAP, workload, minor_version=minor_version, swap_bytes=8 * GIB)
    most = (200 + swap_mib) * MIB

    assert not preview(plan, {None: most}).report.failures()
    assert [item.code for item in preview(plan, {None: most + 1}).report.failures()] == [
        "would-stall"
    ]


def test_limit_is_raised_for_the_container_that_would_stall() -> None:
    (finding,) = preview(planned(HALF, pod(WEB, WEB)), {"c1": 290 * MIB}).report.failures()

    # memory.high must be above 319Mi.
    assert edits(finding) == {"containers[c1].resources.limits.memory": "539Mi"}


def test_hidden_pod_does_not_hide_the_next_one() -> None:
    plan = planned(HALF, pod(WEB))
    hidden = evolve(plan.pods[0], name="hidden")

    consumers = memory_consumers(evolve(plan, pods=(hidden, *plan.pods)))

    assert [item.pod.name for item in consumers] == ["p"]


@pytest.mark.parametrize(
    ("settings", "includes_tmpfs", "has_note"),
    [(HALF, False, True), (HALF, True, False), ({}, False, False)],
)
def test_missing_tmpfs_usage_matters_only_with_throttling(
    settings: Any, includes_tmpfs: bool, has_note: bool
) -> None:
    plan = preview(planned(settings, pod(WEB)), {"c0": MIB}, includes_tmpfs=includes_tmpfs)

    assert (NO_TMPFS in plan.report.notes) is has_note


@pytest.mark.parametrize(
    ("settings", "container", "minor_version", "recursive", "protected_mib", "spread_mib"),
    [
        ({}, WEB, 37, True, 0, 0),
        (TIERED | SYSTEM, GUARANTEED, 37, True, 250, 0),
        # A Burstable pod has only memory.low, but can inherit memory.min from kubepods.
        (TIERED, WEB, 37, True, 100, 100),
        (TIERED, WEB, 37, False, 0, 0),
        (ON, WEB, 35, True, 100, 0),
    ],
)
def test_protection_beyond_the_memory_min_of_a_pod_counts_as_spread(
    settings: Any,
    container: Any,
    minor_version: int,
    recursive: bool,
    protected_mib: int,
    spread_mib: int,
) -> None:
    plan = planned(settings, pod(container), minor_version=minor_version)

    usage = usage_of(preview(plan, {None: 250 * MIB, "c0": MIB}, recursive=recursive))

    assert usage.never_reclaimed_before == usage.never_reclaimed_after == protected_mib * MIB
    assert usage.spread_bytes == spread_mib * MIB


@pytest.mark.parametrize(("used", "protected"), [({None: GIB}, GIB), ({}, 0)])
def test_pod_is_protected_once_and_only_for_its_measured_usage(used: Any, protected: int) -> None:
    plan = preview(planned(TIERED, pod(GUARANTEED, GUARANTEED)), {"c0": MIB, **used})

    assert usage_of(plan).never_reclaimed_after == protected


def test_current_protection_is_unknown_if_kubelet_rejects_the_current_configuration() -> None:
    current = planned({"memoryThrottlingFactor": 2}, pod(WEB))

    plan = preview(planned(TIERED, pod(WEB)), {"c0": MIB}, current)

    assert usage_of(plan).never_reclaimed_before is None


def test_report_gives_the_remaining_room_and_the_number_of_unmeasured_containers() -> None:
    report = preview(planned(HALF, pod(WEB, WEB, WEB)), {"c0": 190 * MIB}).report

    (finding,) = (item for item in report.findings if item.container)
    assert "10Mi" in finding.message.split()
    assert any("2" in note.message.split() for note in report.notes)
