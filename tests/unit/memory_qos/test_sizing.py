"""Tests for the advice to double a limit."""

import json
from typing import Any

import pytest

from memqos import plan_cgroups
from memqos.base.qos import QOSClass
from memqos.base.quantity import NANO
from memqos.manifests.pods.pod import Container, ContainerRole, Pod, Resources
from memqos.manifests.pods.spec import parse_pod
from memqos.memory_qos.plan.sizes.pod_edits import raise_some_limit
from memqos.memory_qos.reached_limit import ReachedLimit
from memqos.memory_qos.sizing import double_limit
from memqos.reporting.advice import Advice
from memqos.reporting.cautions import FEWER_PODS_FIT, REQUEST_FOLLOWS_LIMIT
from tests.support.cluster.objects import pod_object


MIB = 1 << 20
LIMIT, REQUEST = "resources.limits.memory", "resources.requests.memory"
APP = "containers[app]."


def advise(reached_mib: int, app_mib: int = 100, pod_mib: int = 0, **facts: Any) -> Advice:
    """Advise on the container app, in a pod that also has a 20Mi sidecar."""

    def limits(mib: int) -> Resources:
        return Resources(memory=mib * MIB * NANO or None)

    containers = (
        Container("app", ContainerRole.APP, limits=limits(app_mib)),
        Container("proxy", ContainerRole.SIDECAR, limits=limits(20)),
        Container("debug", ContainerRole.EPHEMERAL),
    )
    pod = Pod(kind="Pod", namespace="a", name="b", containers=containers, limits=limits(pod_mib))
    facts = {"pod": "a/b", "manifest": pod, "container": "app", **facts}
    return double_limit(ReachedLimit(size_bytes=reached_mib * MIB, **facts))


@pytest.mark.parametrize(
    ("reached_mib", "facts", "paths", "size"),
    [
        (100, {}, [APP + LIMIT], "200Mi"),
        (120, {"is_pod_cgroup": True}, [APP + LIMIT], "200Mi"),
        (20, {"container": "proxy"}, [f"initContainers[proxy].{LIMIT}"], "40Mi"),
        (100, {"qos": QOSClass.GUARANTEED}, [APP + LIMIT, APP + REQUEST], "200Mi"),
        (100, {"pod_mib": 500}, [APP + LIMIT], "200Mi"),
        (100, {"pod_mib": 200}, [APP + LIMIT], "200Mi"),
        (100, {"app_mib": 199}, [APP + LIMIT], "200Mi"),
        (110, {"pod_mib": 110, "is_pod_cgroup": True}, [LIMIT], "220Mi"),
        (
            110,
            {"pod_mib": 110, "app_mib": 0, "qos": QOSClass.GUARANTEED},
            [LIMIT, REQUEST],
            "220Mi",
        ),
        (100, {"pod_mib": 100}, [LIMIT, APP + LIMIT], "200Mi"),
        (100, {"node_bytes": 220 * MIB}, [APP + LIMIT], "200Mi"),
    ],
)
def test_edit_doubles_the_limit_that_was_reached(
    reached_mib: int, facts: dict[str, Any], paths: list[str], size: str
) -> None:
    (edit,) = advise(reached_mib, **facts).edits

    doubled = [path for path, value in edit.fields.items() if value == size]
    assert (edit.target, doubled) == ("Pod/a/b", paths)
    assert all(path.endswith(REQUEST) for path in edit.fields.keys() - paths)


@pytest.mark.parametrize(
    ("facts", "size"),
    [
        ({"node_bytes": 219 * MIB}, "219Mi"),
        ({"app_mib": 300}, "300Mi"),
        ({"app_mib": 200}, "200Mi"),
        ({"pod_mib": 150}, "150Mi"),
        ({"container": None}, "200Mi"),
        ({"container": "a].b", "manifest": None}, "200Mi"),
    ],
    ids=[
        "node-too-small",
        "already-raised",
        "already-doubled",
        "above-pod-level",
        "unnamed",
        "hostile-name",
    ],
)
def test_edit_that_would_be_wrong_is_left_out(facts: dict[str, Any], size: str) -> None:
    advice = advise(100, **facts)

    assert advice.edits == ()
    assert size in advice.explanation


@pytest.mark.parametrize(
    ("facts", "caution"),
    [
        ({"pod_mib": 150}, REQUEST_FOLLOWS_LIMIT),  # The pod-level limit must be raised first.
        ({"manifest": None, "qos": QOSClass.BURSTABLE}, REQUEST_FOLLOWS_LIMIT),
        ({"qos": QOSClass.GUARANTEED}, FEWER_PODS_FIT),
    ],
)
def test_doubled_limit_warns_if_the_request_can_rise(facts: dict[str, Any], caution: str) -> None:
    assert advise(100, **facts).side_effects == (caution,)


@pytest.mark.parametrize(
    ("request_mib", "annotation", "kept"),
    [
        (100, "", "100Mi"),
        (50, "", None),
        (50, "memory request for container app", "50Mi"),
        (50, "cpu, memory request for container app; memory limit for container app", "50Mi"),
        (50, "cpu request for container app; memory limit for container app", None),
        (50, "memory request for container app-2; memory request for init container a", None),
    ],
)
def test_edit_keeps_a_request_that_would_rise_with_the_limit(
    request_mib: int, annotation: str, kept: str | None
) -> None:
    body = pod_object("a/b", "node-1", f"{request_mib}Mi", "100Mi")
    body["metadata"]["annotations"] = {
        "kubernetes.io/limit-ranger": f"LimitRanger plugin set: {annotation}"
    }
    (manifest,) = plan_cgroups({}, pods=json.dumps({"kind": "Pod"} | body)).pods

    advice = advise(100, manifest=manifest)

    (edit,) = advice.edits
    assert (edit.fields[APP + LIMIT], edit.fields.get(APP + REQUEST)) == ("200Mi", kept)
    assert advice.side_effects == ()


def test_size_of_a_service_has_a_unit_that_systemd_accepts() -> None:
    advice = double_limit(ReachedLimit(size_bytes=100 * MIB, setting="MemoryMax="))

    assert "200M " in advice.explanation


def test_ephemeral_container_cannot_get_a_limit() -> None:
    assert advise(120, container="debug", is_pod_cgroup=True).edits == ()


@pytest.mark.parametrize(
    ("resources", "may_follow"),
    [
        ({"limits": {"memory": "1Gi"}}, True),
        ({"requests": {"memory": "1Gi"}, "limits": {"memory": "1Gi"}}, True),
        ({"requests": {"memory": "1Gi"}, "limits": {"memory": "2Gi"}}, False),
    ],
)
def test_request_follows_an_unnamed_limit_only_if_it_may_be_a_copy(
    resources: dict[str, object], may_follow: bool
) -> None:
    containers = [{"name": "app", "resources": resources}, {"name": "unlimited"}]
    pod = parse_pod("Pod", {"name": "p"}, {"containers": containers})

    assert (REQUEST_FOLLOWS_LIMIT in raise_some_limit(pod).cautions()) is may_follow
