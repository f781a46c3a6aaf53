"""Tests for kills that repeat. A kill is written as (seconds since boot, pod, limit in MiB)."""

from collections.abc import Iterable
from typing import Any

import pytest

from memqos.manifests.pods.pod import Container, ContainerRole, Pod
from memqos.triage.postmortem.analysis import OOMAnalysis
from memqos.triage.postmortem.causes.incident import UNKNOWN_NODE, KnownNode
from memqos.triage.postmortem.parsing.parser import parse_log
from memqos.triage.postmortem.report import explain_log, explain_text
from memqos.triage.postmortem.series import find_series
from tests.support.oom.logs import ID, MIB, POD, UID, cgroup_report, log_text, node_report


type Kills = Iterable[tuple[int, str, int]]
A, B, C, D = (UID[:-1] + letter for letter in "abcd")
DOUBLED = [(10, A, 64), (20, B, 128)]


def replica(uid: str, **fields: Any) -> Pod:
    return Pod(kind="Pod", namespace="a", name=uid, uid=uid, owner="db", **fields)


def kernel_log(kills: Kills, name: str = "app") -> str:
    text = ""
    for time, uid, mib in kills:
        report = log_text(
            cgroup_report(POD, name=name, pid=time, anon=mib - 4), f"[{time:5}.000000] "
        )
        text += report.replace(UID, uid).replace("524288kB", f"{mib << 10}kB")
    return text


def analyze(
    kills: Kills, node: KnownNode = UNKNOWN_NODE, pods: list[Pod] | None = None
) -> OOMAnalysis:
    log = parse_log(kernel_log(kills))
    return explain_log(log, pods, source="-", min_equals_max=None, node=node)


@pytest.mark.parametrize(
    ("kills", "node", "earlier_mib"),
    [
        (DOUBLED, UNKNOWN_NODE, [64]),
        (DOUBLED[::-1], UNKNOWN_NODE, [64]),
        ([*DOUBLED, (30, C, 256)], UNKNOWN_NODE, [128]),
        ([(10, A, 64), (20, A, 128)], KnownNode(running_pods={A}), [64]),
        (DOUBLED, KnownNode(pod_names={A: "a/web-x2x7k", B: "a/web-b4b9z"}), [64]),
        (DOUBLED, KnownNode(pod_names={A: "a/web", B: "a/db"}), [0, 0]),
        (DOUBLED, KnownNode(running_pods={A, B}), [0, 0]),
        ([*DOUBLED, (30, A, 64)], UNKNOWN_NODE, [0, 0]),
        ([*DOUBLED, (30, A, 64)], KnownNode(pod_names={A: "a/web-x2x7k", B: "a/web-b4b9z"}), [64]),
        ([(10, A, 128), (20, B, 64)], UNKNOWN_NODE, [0, 0]),
    ],
)
def test_only_one_workload_at_rising_limits_may_leak(
    kills: Kills, node: KnownNode, earlier_mib: list[int]
) -> None:
    findings = analyze(kills, node).report.findings

    assert [item.evidence.get("earlier_limit_bytes", 0) // MIB for item in findings] == earlier_mib


def test_pod_with_a_similar_name_does_not_replace_one_that_is_still_listed() -> None:
    pods = [
        Pod(kind="Pod", namespace="a", name="web-x2x7k", uid=A),
        Pod(kind="Pod", namespace="a", name="web-b4b9z", uid=B),
    ]

    findings = analyze(DOUBLED, pods=pods).report.findings

    assert [item.evidence.get("earlier_limit_bytes") for item in findings] == [None, None]


@pytest.mark.parametrize(
    ("kills", "now", "is_ongoing"),
    [
        ([(100, A, 64), (200, B, 64), (250, C, 64)], 550, True),
        ([(100, A, 64), (200, B, 64), (250, C, 64)], 551, False),
        ([(100, A, 64), (200, B, 64), (250, C, 64)], None, False),
        ([(100, A, 64), (3000, B, 64), (6000, C, 64)], 9600, True),
        ([(100, A, 64), (3000, B, 64), (6000, C, 64)], 9601, False),
        ([(100, A, 64), (200, B, 64), (250, C, 64), (9000, D, 64)], 9000, False),
        # A new count starts only after both an hour and three times the longest gap.
        ([(100, A, 64), (200, B, 64), (250, C, 64), (3850, D, 64)], 3850, True),
        ([(100, A, 64), (200, B, 64), (250, C, 64), (3851, D, 64)], 3851, False),
        ([(100, A, 64), (2100, B, 64), (2200, C, 64), (8200, D, 64)], 8200, True),
        ([(100, A, 64), (2100, B, 64), (2200, C, 64), (8201, D, 64)], 8201, False),
        ([(100, A, 64), (110, B, 64), (130, C, 64), (400, D, 64)], 600, True),
        ([(100, A, 64), (9000, B, 64), (18000, C, 64), (27000, D, 64)], 27000, True),
        ([(100, A, 64), (200, B, 64), (250, B, 64)], 250, False),
        ([(100, A, 64), (200, B, 64), (250, C, 32)], 250, False),
        ([(100, A, 64), (200, B, 64), (210, A, 64), (250, C, 64)], 250, False),
    ],
)
def test_series_needs_three_successive_pods_and_ends_after_three_gaps(
    kills: Kills, now: int | None, is_ongoing: bool
) -> None:
    events = analyze(kills).events

    series = find_series(events, lambda kill: now and now - float(kill.event.when), 3600)

    assert list(series) == ([("app", 64 * MIB)] if is_ongoing else [])


@pytest.mark.parametrize(
    ("kills", "state", "limits_mib"),
    [
        (DOUBLED, {}, [64, 128]),
        (DOUBLED, {"active": False}, [128]),
        (DOUBLED, {"is_being_deleted": True}, [128]),
        ([*DOUBLED, (30, A, 64)], {}, [64, 128]),
        ([*DOUBLED, (30, A, 64)], {"is_being_deleted": True}, [128]),
    ],
)
def test_listed_replicas_are_separate_problems_while_both_run(
    kills: Kills, state: dict[str, Any], limits_mib: list[int]
) -> None:
    findings = analyze(kills, pods=[replica(A, **state), replica(B)]).report.findings

    assert [item.evidence["limit_bytes"] for item in findings] == [
        size * MIB for size in limits_mib
    ]


@pytest.mark.parametrize(
    ("other", "may_leak"), [((30, A, 64), False), ((5, B, 128), False), ((5, A, 64), True)]
)
def test_kill_of_another_process_can_show_that_pods_ran_at_the_same_time(
    other: tuple[int, str, int], may_leak: bool
) -> None:
    analysis = explain_text(kernel_log(DOUBLED) + kernel_log([other], "sh"))

    assert any(kill.may_leak for kill in analysis.events) is may_leak


def test_leak_follows_a_pod_that_was_recreated_at_the_higher_limit() -> None:
    (finding,) = analyze([*DOUBLED, (30, C, 128)], pods=[replica(C)]).report.findings

    assert (finding.pod, finding.evidence["earlier_limit_bytes"]) == (f"Pod/a/{C}", 64 * MIB)


def test_only_container_may_leak_from_the_limit_of_its_pod_to_its_own() -> None:
    pod = replica(UID, containers=(Container("app", ContainerRole.APP),))
    at_own_limit = log_text(cgroup_report(pid=20), "[   20.000000] ")

    (finding,) = explain_text(kernel_log([(10, UID, 256)]) + at_own_limit, [pod]).report.findings

    assert finding.evidence["earlier_limit_bytes"] == 256 * MIB
    assert [edit.fields for edit in finding.advice.edits] == [
        {"containers[app].resources.limits.memory": "1Gi"}
    ]


def test_containers_with_equal_limits_each_get_their_edit() -> None:
    ids = {"web": "a" * 64, "proxy": "b" * 64}
    containers = tuple(Container(name, ContainerRole.APP) for name in ids)
    pod = replica(UID, containers=containers, ended_ids=tuple(ids.items()))
    text = "".join(
        log_text(cgroup_report(f"{POD}/{identifier}", name=name, pid=pid))
        for pid, (name, identifier) in enumerate([("web", "c" * 64), *ids.items()], start=7)
    )

    findings = explain_text(text, [pod]).report.findings

    assert [(item.evidence["count"], item.advice.edits[0].fields) for item in findings] == [
        (2, {"containers[web].resources.limits.memory": "1Gi"}),
        (1, {"containers[proxy].resources.limits.memory": "1Gi"}),
    ]


@pytest.mark.parametrize(
    ("other", "targets"), [("a/db", ["Pod/a/web-0", "Pod/a/db"]), ("a/web-1", ["Pod/a/web-1"])]
)
def test_workloads_with_the_same_program_and_limit_each_get_their_edit(
    other: str, targets: list[str]
) -> None:
    node = KnownNode(pod_names={A: "a/web-0", B: other}, container_names={ID: "app"})

    findings = analyze([(10, A, 64), (20, B, 64)], node).report.findings

    assert [item.advice.edits[0].target for item in findings] == targets


REPLICAS = {A: "a/web-x2x7k", B: "a/web-b4b9z"}


@pytest.mark.parametrize(
    ("later", "pod_names", "is_certain"),
    [
        (kernel_log([(20, B, 128)]), REPLICAS, True),
        (kernel_log([(20, A, 128)]), {}, True),
        (kernel_log([(20, B, 128)]), {}, False),
        (kernel_log([(20, C, 64), (30, B, 128)]), {}, False),
        (kernel_log([(20, B, 1000)]), REPLICAS, None),
        (kernel_log([(20, B, 128)]), {A: "a/db", B: "a/web"}, None),
        (kernel_log([(20, B, 128)], "proxy"), REPLICAS, None),
        (kernel_log([(5, B, 128)]), {}, None),
    ],
    ids=["replica", "resized", "unnamed", "rising", "fits", "other", "sidecar", "before"],
)
def test_limit_is_not_doubled_below_the_earlier_usage_of_its_workload(
    later: str, pod_names: dict[str, str], is_certain: bool | None
) -> None:
    log = parse_log(log_text(node_report(2000), "[   10.000000] ").replace(UID, A) + later)
    node = KnownNode(pod_names=pod_names)

    analysis = explain_log(log, None, source="-", min_equals_max=None, node=node)

    kill = analysis.events[-1]
    assert kill.peak == (None if is_certain is None else (2000 * MIB, is_certain))
    assert ("2.0Gi" in kill.diagnoses[0].advice.explanation) is (is_certain is not None)


@pytest.mark.parametrize("name", ["java", "python3.12", "exe", "gvisor_sentry"])
@pytest.mark.parametrize(("pod_names", "groups"), [({}, 2), ({B: "a/web"}, 2), (REPLICAS, 1)])
def test_name_of_a_runtime_alone_does_not_make_two_pods_one_leak(
    name: str, pod_names: dict[str, str], groups: int
) -> None:
    analysis = explain_text(kernel_log(DOUBLED, name), node=KnownNode(pod_names=pod_names))

    assert len(analysis.groups) == groups


@pytest.mark.parametrize(("old", "new"), [("/burstable/", "/"), (" w1 ", " w2 ")])
def test_program_in_another_qos_class_or_on_another_node_is_no_leak(old: str, new: str) -> None:
    earlier, later = (kernel_log([kill]).replace("] ", "] w1 kernel: ") for kill in DOUBLED)

    assert len(explain_text(earlier + later).groups) == 1
    assert len(explain_text(earlier + later.replace(old, new)).groups) == 2


@pytest.mark.parametrize(("created", "groups"), [(5, 2), (15, 1)])
def test_pod_that_is_older_than_a_kill_did_not_replace_its_victim(
    created: int, groups: int
) -> None:
    log = kernel_log(DOUBLED).replace("[   ", "1970-01-01T00:00:").replace("] ", "Z w1 kernel: ")

    assert len(explain_text(log, [replica(B, created=created)]).groups) == groups
