"""Tests for parsing pods. The vectors and conformance tests cover the resulting values."""

from typing import Any

import pytest

from memqos.base.qos import QOSClass
from memqos.base.quantity import NANO
from memqos.errors import InputError
from memqos.manifests.admission.api_server import default_requests
from memqos.manifests.pods.pod import (
    Container,
    ContainerRole,
    Pod,
    Resources,
    limits_declared,
    pod_limit,
    pod_request,
    qos_class,
    to_bytes,
)
from memqos.manifests.pods.spec import parse_pod


def amounts(memory: int) -> Resources:
    """Return resources with this many bytes of memory."""
    return Resources(memory=memory * NANO)


def pod(request: int, limit: int | None = None, **fields: Any) -> Pod:
    """Build a pod with one container."""
    limits = Resources() if limit is None else amounts(limit)
    container = Container("c", ContainerRole.APP, amounts(request), limits)
    return Pod(kind="Pod", namespace="default", name="p", containers=(container,), **fields)


def spec(**fields: Any) -> dict[str, Any]:
    """Build a PodSpec with one container that has no resources."""
    return {"containers": [{"name": "c"}]} | fields


def test_pod_level_amounts_replace_the_sum_and_overhead_is_added() -> None:
    plain = pod(5, 7, overhead=amounts(100))
    pod_level = pod(5, 7, requests=amounts(6), limits=amounts(20), overhead=amounts(100))
    unlimited = pod(5, overhead=amounts(100))

    assert [to_bytes(pod_request(item)) for item in (plain, pod_level, unlimited)] == [
        105,
        106,
        105,
    ]
    assert [to_bytes(pod_limit(item)) for item in (plain, pod_level, unlimited)] == [107, 120, 0]
    assert to_bytes(pod_limit(pod_level, pod_level=False)) == 107


def test_pod_level_cpu_limit_without_memory_is_burstable() -> None:
    cpu = Resources(cpu=NANO)

    assert qos_class(pod(5, requests=cpu, limits=cpu)) is QOSClass.BURSTABLE


@pytest.mark.parametrize(("minor_version", "expected"), [(36, "Burstable"), (37, "Guaranteed")])
def test_hugepages_alone_are_pod_level_resources(minor_version: int, expected: str) -> None:
    """The API server defaults the pod-level requests and, from 1.37, the limits."""
    amounts = {"cpu": "1", "memory": "1Gi"}
    resources = {"requests": amounts, "limits": amounts}
    spec = {
        "resources": {"limits": {"hugepages-2Mi": "4Mi"}},
        "containers": [{"name": "a", "resources": resources}],
    }

    defaulted = default_requests(
        parse_pod("Pod", {"name": "a"}, spec), minor_version=minor_version
    )

    assert defaulted.requests == defaulted.containers[0].requests
    assert qos_class(defaulted) == expected


def test_pod_level_request_of_zero_is_besteffort() -> None:
    parsed = parse_pod("Pod", {"name": "p"}, spec(resources={"requests": {"memory": "0"}}))

    assert qos_class(parsed) is QOSClass.BEST_EFFORT


def test_sidecar_limit_covers_a_later_init_container_before_1_37() -> None:
    limited = {"resources": {"limits": {"memory": 1}}}
    sidecar = {"name": "s", "restartPolicy": "Always", **limited}
    pod_spec = spec(containers=[{"name": "c", **limited}], initContainers=[sidecar, {"name": "i"}])

    parsed = parse_pod("Pod", {"name": "p"}, pod_spec)

    assert (limits_declared(parsed, minor_version=36), limits_declared(parsed)) == (True, False)

    pod_spec["initContainers"] = [{"name": "s", "restartPolicy": "Always"}]
    assert not limits_declared(parse_pod("Pod", {"name": "p"}, pod_spec), minor_version=36)


@pytest.mark.parametrize(
    ("metadata", "pod_spec", "critical"),
    [
        ({}, {}, False),
        ({}, {"priority": 2_000_000_000}, True),
        ({}, {"priority": 1_999_999_999}, False),
        ({}, {"priorityClassName": "system-node-critical"}, True),
        ({}, {"priorityClassName": "system-cluster-critical"}, True),
        ({}, {"priorityClassName": "high"}, False),
        ({"annotations": {"kubernetes.io/config.source": "file"}}, {}, True),
        ({"annotations": {"kubernetes.io/config.source": "api"}}, {}, False),
        ({"annotations": {"kubernetes.io/config.mirror": "ab"}}, {}, True),
        ({"annotations": None}, {}, False),
    ],
)
def test_static_and_system_priority_pods_are_critical(
    metadata: Any, pod_spec: Any, *, critical: bool
) -> None:
    parsed = parse_pod("Pod", {"name": "p"} | metadata, spec(**pod_spec))

    assert parsed.critical is critical


@pytest.mark.parametrize(
    ("phase", "active"),
    [("Running", True), ("Pending", True), (None, True), ("Succeeded", False), ("Failed", False)],
)
def test_terminated_pod_is_inactive(phase: str | None, *, active: bool) -> None:
    assert parse_pod("Pod", {"name": "p"}, spec(), {"phase": phase}).active is active


@pytest.mark.parametrize(("condition", "expected"), [("True", 1), ("False", 2)])
def test_pending_resize_uses_the_resources_in_the_status(condition: str, expected: int) -> None:
    resources = {"requests": {"memory": 2}}
    status = {
        "conditions": [{"type": "PodResizePending", "status": condition}],
        "containerStatuses": [{"name": "c", "resources": {"requests": {"memory": "1"}}}],
    }
    pod_spec = {"containers": [{"name": "c", "resources": resources}, {"name": "other"}]}

    parsed = parse_pod("Pod", {"name": "p"}, pod_spec, status)

    assert bool(parsed.resize) is (condition == "True")
    assert to_bytes(pod_request(parsed)) == expected


@pytest.mark.parametrize(
    ("metadata", "pod_spec", "path"),
    [
        ({}, spec(), "$.metadata.name"),
        ({"name": 5}, spec(), "$.metadata.name"),
        ({"generateName": 5}, spec(), "$.metadata.generateName"),
        ({"name": "p", "namespace": False}, spec(), "$.metadata.namespace"),
        ({"name": "p", "uid": 5}, spec(), "$.metadata.uid"),
        ({"name": "p"}, [], "$.spec"),
        ({"name": "p"}, {}, "$.spec"),
        ({"name": "p"}, {"initContainers": [{"name": "i"}]}, "$.spec"),
        ({"name": "p"}, {"containers": {"name": "c"}}, "$.spec.containers"),
        ({"name": "p"}, {"containers": ["c"]}, "$.spec.containers[0]"),
        ({"name": "p"}, {"containers": [{}]}, "$.spec.containers[0].name"),
        ({"name": "p"}, spec(runtimeClassName=1), "$.spec.runtimeClassName"),
        ({"name": "p"}, spec(overhead={"memory": "x"}), "$.spec.overhead.memory"),
        ({"name": "p"}, spec(resources={"limits": [1]}), "$.spec.resources.limits"),
        ({"name": "p"}, spec(resources={"limits": {"cpu": "-1"}}), "$.spec.resources.limits.cpu"),
    ],
)
def test_invalid_field_raises_with_its_json_path(metadata: Any, pod_spec: Any, path: str) -> None:
    with pytest.raises(InputError) as caught:
        parse_pod("Pod", metadata, pod_spec)

    assert caught.value.path == path
