"""Tests that a container's scope and the child in which crun runs it count as one container."""

import pytest
from attrs import evolve

from memqos.cgroup.paths import MOUNT, container_scope
from memqos.memory_qos.audit.event_checks import event_findings
from memqos.memory_qos.audit.events import CgroupState, EventDelta, Window, join_crun_deltas
from memqos.reporting.findings import Finding
from memqos.reporting.rules import Severity
from tests.support.memory_qos.audit_trees import (
    BURSTABLE,
    BURSTABLE_POD,
    ID,
    MIB,
    audit,
    found,
    memory,
    running_pod,
    throttled,
)
from tests.support.memory_qos.audit_trees import BURSTABLE_CONTAINER as SCOPE
from tests.support.memory_qos.plans import OFF


CHILD = f"{SCOPE}/container"
HOLDERS = [[SCOPE], [CHILD], [SCOPE, CHILD]]


def written(finding: Finding) -> list[str | None]:
    return [command.output_file for command in finding.advice.commands]


def measure(scope: dict[str, int], child: dict[str, int]) -> list[Finding]:
    events = {"/kubepods": {}, BURSTABLE: {}, BURSTABLE_POD: {}, SCOPE: scope, CHILD: child}
    deltas = {
        path: EventDelta(
            CgroupState.SAME, local=local, stall_full_us=9_000_000, window=Window(0, 10)
        )
        for path, local in events.items()
    }
    return list(event_findings(deltas))


@pytest.mark.parametrize(
    "path",
    [
        f"{BURSTABLE_POD}/container",
        f"{SCOPE}/my-container",
        f"{CHILD}/container",
        f"{CHILD}/machine.slice/crio-{ID}.scope/container",
        "/system.slice/app.service/container",
    ],
)
def test_other_cgroups_named_container_stand_alone(path: str) -> None:
    assert container_scope(path) == path


@pytest.mark.parametrize("holders", HOLDERS)
@pytest.mark.parametrize("name", ["min", "low", "high"])
def test_old_value_fails_and_is_cleared_wherever_it_is(name: str, holders: list[str]) -> None:
    file = f"memory.{name}"
    cgroups = {path: {file: "max" if name == "high" else "0"} for path in (SCOPE, CHILD)}
    cgroups |= {path: {file: str(MIB)} for path in (*holders, f"{CHILD}/system.slice")}

    (finding,) = audit(cgroups, OFF, rollback=True, kubelet_version="1.37").report.findings

    assert (finding.path, finding.severity, finding.symptoms) == (SCOPE, Severity.ERROR, ())
    assert written(finding) == [f"{MOUNT}{path}/{file}" for path in holders]


@pytest.mark.parametrize("scope", [SCOPE, f"{BURSTABLE_POD}/{ID}"], ids=["listed", "unlisted"])
def test_container_has_one_row_with_the_value_of_the_child(scope: str) -> None:
    cgroups = {scope: {"memory.high": "max"}, f"{scope}/container": {"memory.high": str(MIB)}}

    result = audit(cgroups, OFF, pods=[running_pod()], kubelet_version="1.37")

    assert [(item.path, item.high) for item in result.containers] == [(scope, MIB)]
    assert [item.path for item in found(result, "stale-high")] == [scope]


def test_contradiction_in_both_cgroups_is_one_finding() -> None:
    result = audit(dict.fromkeys((SCOPE, CHILD), memory(min=20, high=10)))

    assert [item.path for item in found(result, "high-below-protection")] == [SCOPE]


@pytest.mark.parametrize("holders", HOLDERS)
def test_stall_is_one_problem_wherever_memory_high_is(holders: list[str]) -> None:
    files = throttled(110, 0, 90, 90)
    cleared = dict.fromkeys((SCOPE, CHILD), files | {"memory.high": "max"})

    (finding,) = audit(cleared | dict.fromkeys(holders, files)).report.findings

    assert (finding.code, finding.path) == ("livelock-suspected", SCOPE)
    assert written(finding) == [f"{MOUNT}{path}/memory.high" for path in holders]


@pytest.mark.parametrize(("scope", "child"), [(80, 80), (80, 0), (0, 80)])
def test_measured_throttling_counts_once_and_clears_both(scope: int, child: int) -> None:
    (finding,) = measure({"high": scope}, {"high": child})

    counts = [item.evidence["actual"] for item in finding.symptoms if item.code == "throttled"]
    assert (finding.path, counts) == (SCOPE, ["80"])
    assert written(finding) == [f"{MOUNT}{path}/memory.high" for path in (SCOPE, CHILD)]


def test_kill_in_the_child_at_the_limit_of_the_scope_is_one_problem() -> None:
    (finding,) = measure({"max": 9, "oom": 1}, {"oom_kill": 2})

    assert (finding.code, finding.path, finding.evidence["actual"]) == ("oom-kill", SCOPE, "2")


def test_reclaim_below_memory_low_counts_once() -> None:
    findings = measure({"low": 7}, {"low": 7})

    assert [item.evidence["actual"] for item in findings if item.code == "low-breached"] == ["7"]


def test_page_cache_is_known_if_only_the_child_cannot_swap() -> None:
    scope = EventDelta(CgroupState.SAME, usage=3 * MIB, unreclaimable=2 * MIB)
    child = evolve(scope, may_swap=False)

    assert join_crun_deltas({SCOPE: scope, CHILD: child})[SCOPE].reclaimable == MIB


def test_nested_cgroup_that_ends_is_not_blamed_for_the_double_count() -> None:
    deltas = {
        SCOPE: EventDelta(CgroupState.SAME, events={"high": 160}, local={"high": 80}),
        CHILD: EventDelta(CgroupState.SAME, events={"high": 80}, local={"high": 80}),
        f"{CHILD}/user.slice": EventDelta(CgroupState.REMOVED),
    }

    (finding,) = event_findings(deltas)

    assert (finding.code, finding.symptoms) == ("throttled", ())
