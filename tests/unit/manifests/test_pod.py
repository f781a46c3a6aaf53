"""Reading pods; what follows from their amounts is in the vectors and the records of judge/."""

from typing import Any

import pytest

from memqos.errors import InputError
from memqos.manifests.admission import default_requests
from memqos.manifests.pod import (
    Container,
    ContainerRole,
    Pod,
    QOSClass,
    Resources,
    limits_declared,
    pod_limit,
    pod_request,
    qos_class,
    to_bytes,
)
from memqos.manifests.pod_spec import parse_pod
from memqos.quantity import NANO


def amounts(memory: int) -> Resources:
    """Make an amount of bytes."""
    return Resources(memory=memory * NANO)


def pod(request: int, limit: int | None = None, **fields: Any) -> Pod:
    """Make a pod of one container."""
    limits = Resources() if limit is None else amounts(limit)
    container = Container("c", ContainerRole.APP, amounts(request), limits)
    return Pod(kind="Pod", namespace="default", name="p", containers=(container,), **fields)


def spec(**fields: Any) -> dict[str, Any]:
    """Make a PodSpec of one container without resources."""
    return {"containers": [{"name": "c"}]} | fields


def test_pod_level_and_overhead() -> None:
    """Pod-level amounts replace the sum; overhead is added, to a limit only if there is one."""
    plain = pod(5, 7, overhead=amounts(100))
    given = pod(5, 7, requests=amounts(6), limits=amounts(20), overhead=amounts(100))
    unlimited = pod(5, overhead=amounts(100))

    assert [to_bytes(pod_request(each)) for each in (plain, given, unlimited)] == [105, 106, 105]
    assert [to_bytes(pod_limit(each)) for each in (plain, given, unlimited)] == [107, 120, 0]
    assert to_bytes(pod_limit(given, pod_level=False)) == 107


def test_a_pod_level_limit_of_cpu_alone() -> None:
    """Guaranteed needs a limit of memory, too (ComputePodQOS)."""
    cpu = Resources(cpu=NANO)

    assert qos_class(pod(5, requests=cpu, limits=cpu)) is QOSClass.BURSTABLE


@pytest.mark.parametrize(("release", "expected"), [(36, "Burstable"), (37, "Guaranteed")])
def test_hugepages_alone_are_pod_level_resources(release: int, expected: str) -> None:
    """The API server completes their requests, and from 1.37 on their limits."""
    amounts = {"cpu": "1", "memory": "1Gi"}
    resources = {"requests": amounts, "limits": amounts}
    spec = {
        "resources": {"limits": {"hugepages-2Mi": "4Mi"}},
        "containers": [{"name": "a", "resources": resources}],
    }

    given = default_requests(parse_pod("Pod", {"name": "a"}, spec), release=release)

    assert given.requests == given.containers[0].requests
    assert qos_class(given) == expected


def test_pod_level_amounts_of_0() -> None:
    """They are as good as none, whichever resources they name."""
    found = parse_pod("Pod", {"name": "p"}, spec(resources={"requests": {"memory": "0"}}))

    assert qos_class(found) is QOSClass.BEST_EFFORT


def test_an_init_container_without_a_limit() -> None:
    """Until 1.36 its phase counted: with a limited sidecar it needed none."""
    limited = {"resources": {"limits": {"memory": 1}}}
    sidecar = {"name": "s", "restartPolicy": "Always", **limited}
    given = spec(containers=[{"name": "c", **limited}], initContainers=[sidecar, {"name": "i"}])

    found = parse_pod("Pod", {"name": "p"}, given)

    assert (limits_declared(found, release=36), limits_declared(found)) == (True, False)

    given["initContainers"] = [{"name": "s", "restartPolicy": "Always"}]
    assert not limits_declared(parse_pod("Pod", {"name": "p"}, given), release=36)


@pytest.mark.parametrize(
    ("metadata", "given", "critical"),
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
def test_critical(metadata: Any, given: Any, *, critical: bool) -> None:
    """Static, mirror and system-priority pods never swap."""
    found = parse_pod("Pod", {"name": "p"} | metadata, spec(**given))

    assert found.critical is critical


@pytest.mark.parametrize(
    ("phase", "active"),
    [("Running", True), ("Pending", True), (None, True), ("Succeeded", False), ("Failed", False)],
)
def test_active(phase: str | None, *, active: bool) -> None:
    """Pods that have ended have no cgroup."""
    assert parse_pod("Pod", {"name": "p"}, spec(), {"phase": phase}).active is active


@pytest.mark.parametrize(("condition", "expected"), [("True", 1), ("False", 2)])
def test_pending_resize(condition: str, expected: int) -> None:
    """While kubelet has not taken a resize, the amounts are those of the status."""
    resources = {"requests": {"memory": 2}}
    status = {
        "conditions": [{"type": "PodResizePending", "status": condition}],
        "containerStatuses": [{"name": "c", "resources": {"requests": {"memory": "1"}}}],
    }
    given = {"containers": [{"name": "c", "resources": resources}, {"name": "other"}]}

    found = parse_pod("Pod", {"name": "p"}, given, status)

    assert bool(found.resize) is (condition == "True")
    assert to_bytes(pod_request(found)) == expected


@pytest.mark.parametrize(
    ("metadata", "given", "path"),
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
def test_malformed(metadata: Any, given: Any, path: str) -> None:
    """What cannot be understood names its field."""
    with pytest.raises(InputError) as caught:
        parse_pod("Pod", metadata, given)

    assert caught.value.path == path
