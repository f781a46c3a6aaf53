"""Tests for the pods that one file has together with a ResourceQuota."""

import re
from typing import Any

import pytest

from memqos import parse_manifests, plan_cgroups
from memqos.errors import InputError
from memqos.reporting.report import Status
from tests.support.memory_qos.quotas import (
    BLOCKED,
    ERROR,
    OMITTED,
    OPEN,
    Object,
    answers,
    autoscaler,
    container,
    default_sizes,
    priority_class,
    priority_scope,
    quota,
    rolling,
    workload,
)


LIMIT = {"memory": "1Gi"}
NO_SIZES = [container("app")]
UNSIZED_INIT = workload(initContainers=[container("prepare")])


def codes(*objects: Object, version: int = 37) -> list[str]:
    plan = plan_cgroups({}, None, list(objects), kubelet_version=version)
    return [code for code, _ in answers(plan.to_dict())]


def only_message(*objects: Object) -> str:
    (finding,) = plan_cgroups({}, None, list(objects)).report.findings
    return finding.message


@pytest.mark.parametrize(
    ("objects", "expected"),
    [
        ([workload(replicas=4)], Status.FAIL),
        ([UNSIZED_INIT], Status.UNKNOWN),
        ([rolling(replicas=3)], Status.OK),
    ],
)
def test_each_answer_has_its_status(objects: list[Object], expected: Status) -> None:
    report = plan_cgroups({}, None, [quota(), *objects]).report

    assert (report.status(), len(report.findings)) == (expected, 1)


@pytest.mark.parametrize(
    ("replicas", "scaler", "expected"),
    [
        (1, autoscaler(3), []),
        (1, autoscaler(4), [ERROR]),
        (None, autoscaler(4), [ERROR]),
        (4, autoscaler(1), [ERROR]),
        (0, autoscaler(4), []),
        (1, autoscaler(4, "api"), []),
        (1, autoscaler(4, kind="Deployment"), []),
        (1, autoscaler(4) | {"metadata": {"name": "web", "namespace": "bank"}}, []),
        (1, autoscaler(4) | {"apiVersion": "example.com/v1"}, []),
        (1, autoscaler(None), []),
        (1, autoscaler("4"), []),
    ],
)
def test_workload_counts_the_higher_of_its_replicas_and_its_autoscalers_minimum(
    replicas: int | None, scaler: Object, expected: list[str]
) -> None:
    assert codes(quota(), workload(replicas=replicas), scaler) == expected


@pytest.mark.parametrize(
    ("replicas", "strategy", "is_blocked"),
    [
        (1, {}, True),
        (3, {}, True),
        (4, {}, False),
        (1, {"type": "Recreate"}, False),
        (1, {"type": "RollingUpdate", "rollingUpdate": {"maxUnavailable": 1}}, False),
        (1, {"rollingUpdate": {"maxSurge": 0}}, False),
        (1, {"rollingUpdate": {"maxSurge": "0%", "maxUnavailable": "10%"}}, False),
        (8, {"rollingUpdate": {"maxUnavailable": 0}}, True),
        (8, {"rollingUpdate": {"maxUnavailable": "0%"}}, True),
        (9, {"rollingUpdate": {"maxUnavailable": "10%"}}, True),
        (10, {"rollingUpdate": {"maxUnavailable": "10%"}}, False),
        (1, {"rollingUpdate": {"maxUnavailable": "100%"}}, False),
        (1, {"rollingUpdate": {"maxUnavailable": ["what"]}}, False),
    ],
)
def test_full_quota_blocks_an_update_that_must_add_a_pod_first(
    replicas: int, strategy: dict[str, Any], is_blocked: bool
) -> None:
    deployment = rolling(replicas=replicas, **strategy)

    assert codes(quota(f"{replicas}Gi"), deployment) == ([BLOCKED] if is_blocked else [])
    assert codes(quota(f"{replicas + 1}Gi"), deployment) == []


@pytest.mark.parametrize(
    ("limit", "others", "expected"),
    [
        ("4Gi", [workload("db", 2)], [BLOCKED]),
        ("4Gi", [rolling("api", 2)], [BLOCKED, BLOCKED]),
        ("5Gi", [rolling("api", 2)], []),
        ("3Gi", [rolling("api", 2)], [ERROR]),
        ("3Gi", [autoscaler(3, kind="Deployment")], [BLOCKED]),
        ("4Gi", [autoscaler(4, kind="Deployment")], []),
        ("3Gi", [workload("agent", None, "DaemonSet"), rolling("idle", 0)], []),
    ],
)
def test_update_needs_room_for_one_pod_beside_all_others(
    limit: str, others: list[Object], expected: list[str]
) -> None:
    assert codes(quota(limit), rolling(replicas=2), *others) == expected


@pytest.mark.parametrize("replicas", [3, 4], ids=["update", "total"])
def test_quota_with_the_totals_of_the_message_ends_the_finding(replicas: int) -> None:
    sized = [container("app", limits={"memory": "1Gi", "cpu": 1})]
    web = workload("web", replicas, "Deployment", containers=sized)
    hard = {"limits.memory": "3Gi", "requests.cpu": "3"}

    message = only_message(quota(hard=hard), web)

    totals = dict(re.findall(r"or ([a-z.]+), [^(]*\((\w+)\)", message))
    assert totals == {"limits.memory": "4Gi", "requests.cpu": "4"}
    assert codes(quota(hard=totals), web) == []


def test_error_stays_with_the_workload_that_is_largest_without_an_autoscaler() -> None:
    objects = [quota(), workload("db", 3), workload(), autoscaler(9)]

    assert answers(plan_cgroups({}, None, objects).to_dict()) == [(ERROR, "db")]


def test_each_exceeded_quota_has_its_own_error() -> None:
    assert codes(quota(), quota("2Gi", "team"), workload(replicas=4)) == [ERROR, ERROR]


def test_omitted_sizes_are_one_warning_that_names_each_container_and_quota() -> None:
    quotas = [quota(), quota(name="compute", hard={"cpu": 4})]

    plan = plan_cgroups({}, None, [*quotas, UNSIZED_INIT])

    (finding,) = plan.report.findings
    for word in ("app", "prepare", "limits.memory", "requests.cpu", "budget", "compute"):
        assert finding.message.count(word) >= 1
    assert "ResourceQuota" not in str([plan.report.notes, plan.report.skipped])


@pytest.mark.parametrize(
    "fixed",
    [
        [workload(initContainers=[container("prepare", limits=LIMIT)])],
        [UNSIZED_INIT, default_sizes(memory="64Mi")],
    ],
)
def test_each_fix_for_an_omitted_size_ends_the_finding(fixed: list[Object]) -> None:
    assert codes(quota(), UNSIZED_INIT, default_sizes(cpu="1")) == [OMITTED]
    assert codes(quota(), *fixed) == []


@pytest.mark.parametrize(
    ("key", "pod_level", "containers", "is_omitted"),
    [
        ("limits.memory", {"requests": LIMIT}, NO_SIZES, True),
        ("limits.memory", {"limits": {"cpu": 1}}, NO_SIZES, True),
        ("requests.cpu", {"limits": LIMIT}, NO_SIZES, True),
        ("limits.memory", {"limits": LIMIT}, NO_SIZES, False),
        ("memory", {"limits": LIMIT}, NO_SIZES, False),
        ("limits.memory", {"limits": {"cpu": 1}}, [container("app", limits=LIMIT)], False),
        # The API server copies the containers' total into a missing pod-level request.
        ("memory", {"limits": {"cpu": 1}}, [container("a", requests=LIMIT), *NO_SIZES], False),
    ],
)
def test_pod_level_size_satisfies_only_its_own_key_from_1_38(
    key: str, pod_level: Object, containers: list[Object], is_omitted: bool
) -> None:
    objects = [quota(hard={key: "3Gi"}), workload(resources=pod_level, containers=containers)]

    assert codes(*objects, version=37) == []
    assert codes(*objects, version=38) == ([OMITTED] if is_omitted else [])


@pytest.mark.parametrize(
    ("scope", "pod", "expected"),
    [
        (priority_scope("NotIn", "usual"), {}, []),
        (priority_scope("DoesNotExist"), {}, []),
        (priority_scope("In", "usual"), {}, [OPEN]),
        (priority_scope("Exists"), {}, [OPEN]),
        (priority_scope("In", "high"), {}, []),
        (priority_scope("NotIn", "high"), {}, [ERROR]),
        (priority_scope("In", "usual"), {"priorityClassName": "usual"}, [ERROR]),
        (priority_scope("NotIn", "usual"), {"priorityClassName": "high"}, [ERROR]),
    ],
)
@pytest.mark.parametrize(("limit", "replicas"), [("3Gi", 4), ("512Mi", 1)])
def test_scope_that_a_default_class_decides_causes_no_error(
    scope: Object, pod: Object, expected: list[str], limit: str, replicas: int
) -> None:
    objects = [quota(limit, scopeSelector=scope), workload(replicas=replicas, **pod)]
    classes = [priority_class("usual"), priority_class("high", is_default=False)]

    assert codes(*objects, *classes) == expected


def test_parse_manifests_accepts_a_pod_that_a_default_class_takes_out_of_a_quota() -> None:
    objects = [quota("512Mi", scopeSelector=priority_scope("DoesNotExist")), workload()]

    assert parse_manifests([*objects, priority_class("usual")]).written.definitions
    with pytest.raises(InputError, match="ResourceQuota"):
        parse_manifests(objects)


@pytest.mark.parametrize("policy", [quota(), default_sizes(memory="1Gi")])
@pytest.mark.parametrize("spell", [str.lower, str.upper, str.capitalize])
def test_policy_whose_kind_is_in_the_wrong_case_is_refused(policy: Object, spell: Any) -> None:
    with pytest.raises(InputError, match=rf"did you mean {policy['kind']}\?"):
        codes(policy | {"kind": spell(policy["kind"])}, workload())


@pytest.mark.parametrize(
    ("kind", "version"),
    [("Rollout", "argoproj.io/v1alpha1"), ("DeploymentConfig", "apps.openshift.io/v1")],
)
def test_other_controllers_count_like_a_deployment(kind: str, version: str) -> None:
    fitting, exceeding = (workload("web", n, kind) | {"apiVersion": version} for n in (3, 4))

    assert codes(quota(), fitting) == []
    assert codes(quota(), exceeding) == [ERROR]
    assert codes(quota(), fitting, autoscaler(4, kind=kind)) == [ERROR]


@pytest.mark.parametrize(("namespace", "count"), [("shop", 1), ("bank", 0)])
def test_one_note_names_the_kinds_that_the_totals_leave_out(namespace: str, count: int) -> None:
    template = workload()["spec"]["template"]
    others = [
        {"apiVersion": "v1", "kind": "Pod", "spec": template["spec"]},
        {"apiVersion": "batch/v1", "kind": "Job", "spec": {"template": template}},
        workload(kind="DaemonSet"),
    ]
    named = [item | {"metadata": {"name": "other", "namespace": namespace}} for item in others]

    report = plan_cgroups({}, None, [quota("1Gi"), quota(name="more"), workload(), *named]).report

    notes = [note.message for note in report.notes if "quota" in note.message]
    assert (report.status(), len(notes)) == (Status.OK, count)
    assert all(kind in note for note in notes for kind in ("DaemonSet", "Job", "Pod"))
