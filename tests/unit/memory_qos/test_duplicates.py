"""Tests that each problem is reported once."""

from typing import Any

import pytest
from attrs import evolve

from memqos.manifests.node import NodeFacts
from memqos.memory_qos.audit.auditor import audit_cgroups
from memqos.memory_qos.audit.event_checks import event_findings
from memqos.memory_qos.audit.events import event_deltas
from memqos.memory_qos.cluster import cluster_status
from memqos.memory_qos.cluster_results import Proposal
from memqos.memory_qos.plan.pipeline import plan_cgroups
from memqos.reporting.report import Report
from memqos.reporting.suppressions import IgnoreRule, Suppressions, suppress
from tests.support.memory_qos.audit_trees import ID, MIB, tree


POD = "/kubepods/poda"
CONTAINER = f"{POD}/{ID}"
TIERED = {"memoryReservationPolicy": "TieredReservation"}
NODE = NodeFacts(name="a", kubelet_version="v1.37.0", capacity_bytes=8 << 30)
OVERSIZED = {
    "kind": "Pod",
    "metadata": {"name": "web"},
    "spec": {
        "nodeName": "a",
        "containers": [{"name": "app", "resources": {"requests": {"memory": "9Gi"}}}],
    },
}


def measure(events: dict[str, str], pod_limit: int = 4 * MIB, **options: Any) -> list[Any]:
    """Return the findings for events that occur once each, given as words by cgroup."""
    limits = {"/kubepods": 64 * MIB, POD: pod_limit, CONTAINER: 4 * MIB, "/a.service": 4 * MIB}
    before = {path: {"max": limit, "events.local": "max 0"} for path, limit in limits.items()}
    after = dict(before)
    for path, names in events.items():
        counters = "".join(f"{name} 1\n" for name in names.split())
        after[path] = {**before[path], "events.local": counters}
    return list(event_findings(event_deltas(tree(before), tree(after)), **options))


@pytest.mark.parametrize(
    ("in_pod", "in_container", "pod_limit", "expected"),
    [
        ("max oom", "oom_kill", 4, [("oom-kill", "oom", "max-hit")]),
        ("max oom", "oom_kill", 8, [("oom-kill", "oom", "max-hit")]),
        ("max", "max oom oom_kill", 4, [("oom-kill", "max-hit")]),
        ("max", "max oom oom_kill", 8, [("max-hit",), ("oom-kill", "max-hit")]),
        ("max", "high", 4, [("max-hit",), ("throttled",)]),
    ],
)
def test_events_at_one_limit_are_one_problem(
    in_pod: str, in_container: str, pod_limit: int, expected: Any
) -> None:
    findings = measure({POD: in_pod, CONTAINER: in_container}, pod_limit * MIB)

    assert [finding.codes for finding in findings] == expected


def test_selected_container_keeps_a_cause_in_its_pod() -> None:
    (finding,) = measure({POD: "max oom", CONTAINER: "oom_kill"}, subtrees=[CONTAINER])

    assert f"{POD} reached its limit" in finding.message
    assert "resources.limits.memory" in finding.advice.explanation


def test_kill_at_the_kubepods_limit_does_not_advise_raising_it() -> None:
    (finding,) = measure({"/kubepods": "max oom", CONTAINER: "oom_kill"})

    assert finding.advice.explanation.startswith("Move pods")


@pytest.mark.parametrize("event", ["high", "max"])
def test_advice_for_a_host_service_names_no_kubernetes_setting(event: str) -> None:
    (finding,) = measure({"/a.service": event})

    assert finding.advice.commands == ()
    for word in ("manifest", "memoryThrottlingFactor", "container"):
        assert word not in str(finding.advice)


def test_oversized_pod_is_one_problem_in_a_plan_and_in_a_cluster() -> None:
    plan = plan_cgroups(TIERED, NODE, OVERSIZED)
    status = cluster_status([NODE], {"a": {"kubeletconfig": TIERED}}, [OVERSIZED])

    examples = [group.example for group in status.findings]
    for findings in (plan.report.findings, status.nodes[0].report.findings, examples):
        assert [finding.codes for finding in Report(findings=findings).failures(["warning"])] == [
            ("protection-exceeds-allocatable", "request-above-allocatable")
        ]


def test_unprotected_ancestor_is_one_problem_that_each_descendant_shows() -> None:
    protected = {"current": MIB, "min": MIB}
    audit = audit_cgroups(tree({"/kubepods": {"min": 0}, POD: protected, CONTAINER: protected}))

    (finding,) = audit.report.findings
    path = finding.symptoms[-1].path or ""
    assert [item.path for item in audit.below([path]).report.findings] == [path]


def test_suppressing_the_main_finding_promotes_its_symptom() -> None:
    findings = measure({CONTAINER: "max oom oom_kill"})
    rule = IgnoreRule(code="oom-kill", reason="expected", source="test")

    report = suppress(Report(findings=findings), Suppressions(rules=(rule,)))

    assert [finding.codes for finding in report.findings] == [("max-hit",)]


def test_failing_on_a_code_does_not_let_errors_pass() -> None:
    findings = measure({CONTAINER: "oom oom_kill"})

    assert [item.code for item in Report(findings=findings).failures(["throttled"])] == [
        "oom-kill"
    ]


def counters(event: str, count: int, paths: tuple[str, ...]) -> Any:
    """Build a tree in which an event occurred in the container, whether or not it still exists."""
    own = {path: count if path == CONTAINER else 0 for path in paths}
    return tree(
        {
            path: {"events": f"{event} {count}", "events.local": f"{event} {own[path]}"}
            for path in paths
        }
    )


@pytest.mark.parametrize(
    ("event", "depths", "subtree", "expected"),
    [
        ("oom_kill", (3, 3), "/", [("oom-kill", CONTAINER)]),
        ("oom_kill", (3, 2), "/", [("oom-kill", POD)]),
        ("oom_kill", (2, 2), "/", [("oom-kill", POD)]),
        ("oom_kill", (3, 1), "/", [("oom-kill", "/kubepods")]),
        ("oom_kill", (3, 2), CONTAINER, [("oom-kill", POD)]),
        ("oom_kill", (3, 2), "/a.service", []),
        ("high", (3, 2), "/", [("throttled", POD)]),
        ("high", (2, 2), "/", []),
    ],
)
def test_events_of_a_removed_cgroup_are_reported_once_at_its_parent(
    event: str, depths: tuple[int, int], subtree: str, expected: Any
) -> None:
    lineage = ("/kubepods", POD, CONTAINER)
    before = counters(event, 0, lineage[: depths[0]])
    after = counters(event, 1, lineage[: depths[1]])

    findings = event_findings(event_deltas(before, after), subtrees=[subtree])

    assert [(finding.code, finding.path) for finding in findings] == expected


def test_nodes_that_need_different_fixes_are_not_grouped() -> None:
    reservations = {"a": "1Gi", "b": "2Gi", "c": "1Gi"}
    nodes = [evolve(NODE, name=name) for name in reservations]
    configz = {
        name: {"kubeletconfig": {"systemReserved": {"memory": size}}}
        for name, size in reservations.items()
    }
    proposal = Proposal(patch={"memoryManagerPolicy": "Static"})

    status = cluster_status(nodes, configz, [], proposal=proposal)

    assert [group.nodes for group in status.findings] == [("a", "c"), ("b",)]


def test_kill_is_reported_once_if_a_capture_omits_a_level() -> None:
    before, after = (
        tree(
            {
                "/kubepods": {"events": f"oom_kill {count}", "events.local": "oom_kill 0"},
                CONTAINER: {"events": f"oom_kill {count}", "events.local": f"oom_kill {count}"},
            }
        )
        for count in (0, 1)
    )

    findings = event_findings(event_deltas(before, after))

    assert [finding.path for finding in findings] == [CONTAINER]


@pytest.mark.parametrize(("failures", "blames_pod"), [(1, True), (2, False)])
def test_pod_limit_is_not_blamed_if_a_removed_container_reached_its_own(
    failures: int, blames_pod: bool
) -> None:
    before = tree({POD: {"events": "oom 0\noom_kill 0", "events.local": "oom 0"}})
    after = tree({POD: {"events": f"oom {failures}\noom_kill 1", "events.local": "oom 1"}})

    findings = event_findings(event_deltas(before, after))

    assert any("reached its limit" in finding.message for finding in findings) is blames_pod
