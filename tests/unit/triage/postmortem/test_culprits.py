"""Tests for what has become of the cause of a shortage. The node has 8000Mi."""

from collections.abc import Sequence
from typing import Any

import pytest

from memqos.cgroup.tree import CgroupFiles, CgroupTree
from memqos.formats.timestamps import parse_log_time
from memqos.manifests.pods.spec import parse_pod
from memqos.triage.postmortem.analysis import OOMAnalysis
from memqos.triage.postmortem.causes.incident import KnownNode
from memqos.triage.postmortem.comparison import split_by_change
from memqos.triage.postmortem.current_node import CurrentNode
from memqos.triage.postmortem.explanations import KillExplanation
from memqos.triage.postmortem.report import explain_text
from tests.support.oom.logs import (
    CONTAINER,
    MIB,
    POD,
    UID,
    cgroup_report,
    killed_pod,
    log_text,
    node_report,
)


NEW, REPLICA, OTHER = (f"/kubepods/burstable/pod{letter * 32}" for letter in "abc")
NAMES = {UID: "a/web-x2x7k", "a" * 32: "a/web-b4b9z", "b" * 32: "a/web-c5c8z", "c" * 32: "a/db"}
NODE = KnownNode(pod_names=NAMES, capacity_bytes=8000 * MIB)
SERVICE, AGENT = "/system.slice/batch.service", "/system.slice/agent.service"
BYSTANDER = node_report(5, [("agent", 7000)])  # The agent has PID 9.
LIMITED, GONE = "cause-limited", "cause-gone"


def analyze(log: str, pods: Sequence[Any] = (), node: KnownNode = NODE) -> OOMAnalysis:
    parsed = [parse_pod("Pod", pod["metadata"], pod["spec"], pod["status"]) for pod in pods]
    return explain_text(log, parsed, pod_objects={"pods.json": pods}, node=node)


def changes(
    analysis: OOMAnalysis, limits_mib: dict[str, int], now: int = 200, eviction_age: int = 90
) -> list[str | None]:
    def age_of(kill: KillExplanation) -> float:
        return (
            eviction_age if kill.event.eviction else now - (parse_log_time(kill.event.when) or 0)
        )

    files = (
        CgroupFiles(path, 0, {"memory.max": str(size * MIB or "max")})
        for path, size in {"/kubepods": 0, **limits_mib}.items()
    )
    node = CurrentNode(CgroupTree(cgroups=tuple(files)), "-", (), {}, is_live=False)
    return [
        change.name if change else None
        for _, change in split_by_change(analysis, node, age_of, 3600)
    ]


def replica(name: str, limit: str | None, evicted_at: str = "") -> dict[str, Any]:
    pod = killed_pod(name, uid=name)
    pod["metadata"]["ownerReferences"] = [{"kind": "DaemonSet", "name": "api", "controller": True}]
    pod["spec"]["containers"][0]["resources"] = {"limits": {"memory": limit}} if limit else {}
    message = (
        f"The node was low on resource: memory. Container app was using {evicted_at}, request is "
        "64Mi, has larger consumption of memory."
    )
    evicted = {"phase": "Failed", "reason": "Evicted", "message": message}
    return pod | {"status": evicted if evicted_at else {"phase": "Running"}}


@pytest.mark.parametrize(
    ("limits_mib", "change"),
    [
        ({POD: 0}, None),
        ({POD: 7000}, None),
        ({POD: 512}, LIMITED),
        ({POD: 0, CONTAINER: 512}, LIMITED),
        ({NEW: 512}, LIMITED),
        ({NEW: 512, POD: 0}, None),
        ({NEW: 512, REPLICA: 0}, GONE),
        ({OTHER: 512}, GONE),
    ],
)
def test_pod_is_contained_only_if_each_replica_has_a_lower_limit(
    limits_mib: dict[str, int], change: str | None
) -> None:
    assert changes(analyze(log_text(node_report(7000))), limits_mib) == [change]


@pytest.mark.parametrize(("limits_mib", "change"), [({NEW: 512}, LIMITED), ({}, None)])
def test_terminating_runaway_does_not_hide_the_limit_of_its_replacement(
    limits_mib: dict[str, int], change: str | None
) -> None:
    pod = replica("web-x2x7k", None)
    pod["metadata"] |= {"namespace": "a", "uid": UID, "deletionTimestamp": "2026-01-01T00:00:00Z"}
    analysis = analyze(log_text(node_report(7000)), [pod])

    assert changes(analysis, {POD: 0, **limits_mib}) == [change]


def test_snapshot_shows_no_cure_for_a_later_kill() -> None:
    assert changes(analyze(log_text(node_report(7000))), {NEW: 512}, now=100) == [None]


@pytest.mark.parametrize(("pods", "change"), [(2, GONE), (3, "recurring")])
def test_runaways_in_three_successive_pods_recur(pods: int, change: str) -> None:
    log = "".join(
        log_text(node_report(7000), f"[{60 * run}.000000] ").replace(UID, str(run) * 32)
        for run in range(1, pods + 1)
    )

    assert changes(analyze(log), {}) == [change]


@pytest.mark.parametrize(
    ("pid", "limits_mib", "change"),
    [
        (9, {SERVICE: 512}, LIMITED),
        (9, {SERVICE: 0, AGENT: 512}, None),
        (9, {}, None),
        (10, {SERVICE: 512}, None),
        (10, {SERVICE: 512, AGENT: 512}, LIMITED),
    ],
)
def test_bystander_follows_the_service_with_the_same_pid_or_else_name(
    pid: int, limits_mib: dict[str, int], change: str | None
) -> None:
    log = log_text([*BYSTANDER, *cgroup_report(SERVICE, name="agent", pid=pid)])

    assert changes(analyze(log), limits_mib)[0] == change


def test_pod_cannot_pass_for_a_limited_service() -> None:
    log = log_text(BYSTANDER).replace(" 0 agent", " -997 agent")

    assert changes(analyze(log), {AGENT: 512}) == [None]


@pytest.mark.parametrize(
    ("usage", "limits", "change"),
    [
        ("6Gi", ["512Mi"], LIMITED),
        ("6Gi", ["7Gi"], None),
        ("6Gi", ["512Mi", None], None),
        ("6Gi", [], None),
        ("600Mi", ["512Mi"], None),
    ],
)
def test_evicted_runaway_needs_a_replacement_with_a_lower_limit(
    usage: str, limits: list[str | None], change: str | None
) -> None:
    pods = [replica(f"api-{index}", limit) for index, limit in enumerate(limits)]
    analysis = analyze(log_text(cgroup_report()), [*pods, replica("api-9", None, usage)])

    assert changes(analysis, {})[-1] == change


@pytest.mark.parametrize(
    ("age", "limits_mib", "change"),
    [
        (90, {NEW: 512}, LIMITED),
        (60, {NEW: 512}, LIMITED),  # kubelet records the eviction after the kill, whose age is 77.
        (90, {}, None),
        (10, {NEW: 512}, None),
        (900, {NEW: 512}, None),
    ],
)
def test_evicted_bystander_follows_a_runaway_that_was_killed_soon_afterward(
    age: int, limits_mib: dict[str, int], change: str | None
) -> None:
    analysis = analyze(log_text(node_report(7000)), [replica("api-0", None, "100Mi")])

    assert changes(analysis, limits_mib, eviction_age=age)[-1] == change


@pytest.mark.parametrize(
    ("usage", "limit", "node", "is_too_high"),
    [
        ("6Gi", "16Gi", NODE, True),
        ("2Gi", "3Gi", NODE, False),
        ("56Gi", "150Gi", KnownNode(), True),
    ],
)
def test_evicted_runaway_needs_a_limit_that_fits(
    usage: str, limit: str, node: KnownNode, is_too_high: bool
) -> None:
    analysis = analyze(log_text(cgroup_report()), [replica("api-0", limit, usage)], node)

    assert ("limit" in analysis.events[-1].diagnoses[0].advice.explanation) is is_too_high


@pytest.mark.parametrize(("limit", "is_too_high"), [("3Gi", False), ("16Gi", True)])
def test_killed_container_keeps_a_limit_that_fits(limit: str, is_too_high: bool) -> None:
    pod = killed_pod()
    resources = {"limits": {"memory": limit}, "requests": {"memory": "1Gi"}}
    pod["spec"]["containers"][0]["resources"] = resources

    (kill,) = analyze(log_text(node_report(2600, [("a", 2500), ("b", 2500)])), [pod]).events

    assert ("limit" in kill.diagnoses[0].advice.explanation) is is_too_high


@pytest.mark.parametrize(("others", "change"), [("ab", None), ("abcde", GONE)])
def test_removing_one_of_several_large_pods_is_no_change(others: str, change: str | None) -> None:
    report = node_report(2600, [(name, 5000 // len(others)) for name in others])

    assert changes(analyze(log_text(report)), {}) == [change]


def test_limit_ends_a_series_of_runaways() -> None:
    log = "".join(
        log_text(node_report(7000), f"[{60 * run}.000000] ").replace(UID, uid)
        for run, uid in enumerate(["1" * 32, "2" * 32, UID], start=1)
    )

    assert changes(analyze(log), {NEW: 512}) == [GONE, LIMITED]


def test_protected_service_is_found_by_its_name() -> None:
    log = log_text(BYSTANDER).replace(" 0 agent", " -900 agent")

    assert changes(analyze(log), {AGENT: 512}) == [LIMITED]


@pytest.mark.parametrize("node", [NODE, KnownNode()], ids=["read", "logged"])
@pytest.mark.parametrize(
    ("limit", "code", "has_size"),
    [
        ("3Gi", "process-memory", True),
        ("5Gi", "process-memory", False),
        ("276.5Gi", "overcommitted", False),
    ],
)
def test_status_gets_no_limit_above_the_size_of_the_node(
    node: KnownNode, limit: str, code: str, has_size: bool
) -> None:
    pod = killed_pod(uid="d" * 32)
    pod["spec"]["containers"][0]["resources"] = {"limits": {"memory": limit}}

    (cause,) = analyze(log_text(BYSTANDER), [pod], node).events[-1].diagnoses

    assert (cause.code, bool(cause.advice.edits)) == (code, has_size)


@pytest.mark.parametrize(
    ("second", "limits_mib", "change"),
    [(150, {}, LIMITED), (150, {AGENT: 0}, None), (50, {}, None)],
)
def test_stopped_service_has_the_limit_at_which_it_was_killed_later(
    second: int, limits_mib: dict[str, int], change: str | None
) -> None:
    at_limit = log_text(cgroup_report(AGENT, name="agent"), f"[{second}.000000] ")

    assert changes(analyze(log_text(BYSTANDER) + at_limit), limits_mib)[0] == change


def test_bystander_without_a_task_table_follows_the_next_victim() -> None:
    small, large = node_report(5)[-2:], node_report(7000)[-2:]
    later = log_text(large).replace(CONTAINER, SERVICE)
    later = later.replace("pid=8", "pid=9").replace("process 8", "process 9")

    assert changes(analyze(log_text(small) + later), {SERVICE: 512}) == [LIMITED, LIMITED]
