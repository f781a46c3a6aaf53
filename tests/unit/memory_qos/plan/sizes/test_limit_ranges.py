"""Tests for the findings about LimitRanges, and for the edits that a LimitRange rejects."""

from typing import Any

import pytest
from attrs import evolve

from memqos import parse_manifests, plan_cgroups
from memqos.memory_qos.plan.sizes.pod_edits import container_ref, resize
from memqos.reporting.findings import Finding, expand_findings
from memqos.reporting.resize import RAISE_LIMIT
from tests.support.memory_qos.plans import FACTOR, GUARANTEED, TIERED, edits, pod, resources


RANGE = "LimitRange/default/sizes"
POD = "Pod/default/p"


def limit_range(item_type: str = "Container", **sizes: str) -> dict[str, Any]:
    """Build a LimitRange with one item for memory."""
    item = {"type": item_type, **{key: {"memory": size} for key, size in sizes.items()}}
    return {"kind": "LimitRange", "metadata": {"name": "sizes"}, "spec": {"limits": [item]}}


def manifest(*containers: Any, **spec: Any) -> dict[str, Any]:
    """Build a Pod with one container for each set of resources."""
    return {"kind": "Pod", "metadata": {"name": "p"}, **pod(*containers, **spec)}


def checked(*objects: Any) -> list[Finding]:
    """Return the findings about the objects."""
    report = plan_cgroups(TIERED | FACTOR, pods=list(objects)).report
    return [item for item in expand_findings(report.findings) if item.pod]


@pytest.mark.parametrize(
    ("sizes", "expected"),
    [
        ({"default": "512m"}, [("limit-below-page", ["512Mi"])]),
        ({"max": "2000m"}, [("limit-below-page", ["2000Mi"])]),
        ({"default": "512e-3"}, [("limit-below-page", [])]),
        ({"default": " 512m"}, [("limit-below-page", ["512Mi"])]),
        ({"max": "4"}, [("limit-below-page", [])]),
        ({"default": "512m", "max": "256Mi"}, [("limit-below-page", [])]),
        ({"defaultRequest": "256", "default": "1Gi"}, [("request-below-page", ["256Mi"])]),
        ({"defaultRequest": "8192", "default": "1Gi"}, [("request-below-page", [])]),
        ({"default": "512Ki"}, [("limit-too-small", [])]),
        ({"defaultRequest": "256Mi", "default": "512Gi"}, [("limit-far-above-request", [])]),
        ({"defaultRequest": "256Mi", "max": "512Gi"}, []),
        ({"default": "1Gi", "defaultRequest": "1Gi"}, []),
    ],
)
@pytest.mark.parametrize("pods", [[], [manifest({})]], ids=["alone", "inherited"])
def test_wrong_value_is_reported_at_the_limit_range_only(
    sizes: dict[str, str], expected: Any, pods: list[Any]
) -> None:
    result = [item for item in checked(limit_range(**sizes), *pods) if item.severity != "info"]

    assert [(item.code, list(edits(item).values())) for item in result] == expected
    assert {item.pod for item in result} <= {RANGE}


def test_request_that_comes_from_min_is_reported_at_the_pod() -> None:
    result = checked(limit_range(min="256m"), manifest({}))

    assert ("request-below-page", POD) in {(item.code, item.pod) for item in result}
    assert RANGE not in {item.pod for item in result}


@pytest.mark.parametrize(("key", "status"), [("default", "OK"), ("max", "OK"), ("min", "UNKNOWN")])
def test_limit_range_alone_is_ok_only_if_a_size_was_checked(key: str, status: str) -> None:
    assert plan_cgroups(FACTOR, pods=[limit_range(**{key: "1Gi"})]).report.status() == status


def test_pods_share_their_limit_ranges_and_are_not_copied() -> None:
    running = (manifest(GUARANTEED) | {"metadata": {"name": name, "uid": name}} for name in "ab")
    written = parse_manifests([*running, limit_range(min="1Mi")]).written

    first, second = written.running()

    assert first is written.definitions[first.path].pod
    assert first.limit_ranges
    assert first.limit_ranges is second.limit_ranges


@pytest.mark.parametrize(
    ("sizes", "amounts", "expected"),
    [
        ({"default": "512m"}, resources("128Mi"), {RANGE}),
        ({"max": "512m"}, resources("128Mi", "256Mi"), {RANGE}),
        ({"default": "512m"}, resources(None, "512m"), {RANGE, POD}),
        ({"default": "512m"}, resources("2Gi", "1Gi"), {RANGE, POD}),
        ({"default": "64Mi"}, resources("128Mi"), {POD}),
        ({"default": "64Gi"}, resources("32Mi"), {POD}),
    ],
)
def test_pod_is_blamed_only_for_its_own_mistake(
    sizes: dict[str, str], amounts: Any, expected: set[str]
) -> None:
    assert {item.pod for item in checked(limit_range(**sizes), manifest(amounts))} == expected


@pytest.mark.parametrize(
    ("code", "workload", "item_type", "key", "allows", "rejects"),
    [
        ("min-equals-max", manifest(GUARANTEED), "Container", "min", "921Mi", "922Mi"),
        ("min-equals-max", manifest(GUARANTEED), "Pod", "maxLimitRequestRatio", "2", "1"),
        ("request-near-limit", manifest(resources("99Mi", "100Mi")), "Pod", "min", "90Mi", "91Mi"),
        ("limit-below-page", manifest(resources(None, "512m")), "Pod", "max", "512Mi", "511Mi"),
        # The API server also rejects these pods as they are.
        ("request-below-page", manifest(resources("32m")), "Container", "min", "32Mi", "33Mi"),
        ("limit-below-page", manifest(resources("1Mi", "512m")), "Pod", "max", "512Mi", "511Mi"),
        (
            "limit-below-page",
            manifest({}, resources=resources(None, "512m")),
            "Pod",
            "max",
            "512Mi",
            "511Mi",
        ),
    ],
)
def test_edit_gives_way_to_the_reason_if_a_limit_range_rejects_it(
    code: str, workload: Any, *, item_type: str, key: str, allows: str, rejects: str
) -> None:
    allowed, rejected = (
        next(
            item
            for item in checked(limit_range(item_type, **{key: size}), workload)
            if item.code == code
        )
        for size in (allows, rejects)
    )

    assert edits(allowed)
    assert not edits(rejected)
    assert f"LimitRange's {key}" in rejected.advice.explanation
    assert rejected.advice.side_effects == allowed.advice.side_effects


@pytest.mark.parametrize(("maximum", "has_edit"), [("2Gi", True), ("1Gi", False)])
def test_edit_of_a_running_pod_respects_the_limit_range(maximum: str, has_edit: bool) -> None:
    running = manifest(resources("1Gi", "1Gi")) | {"metadata": {"name": "p", "uid": "1"}}
    (stored,) = parse_manifests([limit_range(max=maximum), running]).written.running()

    change = evolve(RAISE_LIMIT, container=container_ref(stored.containers[0]), new_limit=2 << 30)
    advice = resize(stored, "", change)

    assert bool(advice.edits) is has_edit
