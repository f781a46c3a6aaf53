"""Tests for the comparison of cpuset.mems with the Memory Manager's assignments."""

from typing import Any

import pytest

from memqos.memory_qos.audit.pinning import NUMAAssignments
from memqos.memory_qos.hierarchy import name_cgroups
from memqos.reporting.missing_inputs import MissingInput
from tests.support.memory_qos.audit_trees import (
    BURSTABLE,
    CONTAINER,
    ID,
    MIB,
    OTHER_POD,
    OTHER_UID,
    POD,
    UID,
    audit,
    found,
    memory,
    pod_object,
    skipped,
    usage,
)
from tests.support.memory_qos.plans import STATIC


@pytest.mark.parametrize(
    ("mems", "assigned", "is_named", "errors", "needs"),
    [
        ("0", {0}, True, 0, []),
        ("0-1", {0, 1}, True, 0, []),
        ("", {0, 1}, True, 0, []),
        ("1", {0}, True, 1, []),
        ("0-1", {0}, True, 1, []),
        ("", {0}, True, 1, []),
        ("1", {0}, False, 1, []),
        ("", {0}, False, 0, ["pods"]),  # It may be the sandbox.
        (None, {0}, True, 0, ["cpusets"]),
    ],
)
def test_cpuset_is_compared_with_the_assignment(
    mems: str | None, assigned: set[int], is_named: bool, errors: int, needs: list[str]
) -> None:
    logs = [f"db_a_app-{'a' * 64}.log"] if is_named else []
    result = audit(
        {CONTAINER: {} if mems is None else {"cpuset.mems": mems}},
        names=name_cgroups([CONTAINER], None, ([], logs)),
        assignments=NUMAAssignments(frozenset({0, 1}), {UID: {"app": frozenset(assigned)}}),
    )

    assert len(found(result, "numa-pinning")) == errors
    assert skipped(result, "numa-pinning") == needs


POD_LEVEL = {"resources": {"requests": {"memory": "1Gi"}, "limits": {"memory": "1Gi"}}}


@pytest.mark.parametrize(
    ("is_static", "limit", "spec", "names_exception"),
    [
        (True, 64 * MIB, None, [True]),
        (True, 64 * MIB, {}, [False]),
        (True, 64 * MIB, POD_LEVEL, []),
        (True, "max", None, []),  # only the sandbox runs
        (False, 64 * MIB, None, []),
    ],
)
def test_running_guaranteed_pod_needs_an_assignment_in_a_static_checkpoint(
    is_static: bool, limit: object, spec: dict[str, Any] | None, names_exception: list[bool]
) -> None:
    result = audit(
        {CONTAINER: {**usage(1), "memory.max": limit}},
        pods=None if spec is None else [pod_object("db", UID, "64Mi", **spec)],
        assignments=NUMAAssignments(frozenset({0}), {}, is_static=is_static),
    )

    findings = found(result, "numa-pinning")
    assert ["pod-level" in item.message for item in findings] == names_exception
    assert {(item.path, item.severity) for item in findings} <= {(POD, "warning")}


ON_NODE_0 = NUMAAssignments({0, 1}, {UID: {"app": {0}}}, is_static=True)
RUNNING = memory(current=1, max=64)


@pytest.mark.parametrize(
    ("config", "needs"), [({}, []), (STATIC, [MissingInput.NUMA_ASSIGNMENTS])]
)
def test_only_the_static_policy_needs_a_checkpoint(config: Any, needs: list[str]) -> None:
    assert skipped(audit({}, config), "numa-pinning") == needs


@pytest.mark.parametrize(
    ("path", "mismatches"),
    [
        (CONTAINER, [("0", "1")]),
        (POD, []),
        (f"{CONTAINER}/nested", []),
        (f"{POD}/{'b' * 64}", []),
        (f"{OTHER_POD}/{'c' * 64}", []),
    ],
)
def test_only_the_cgroup_of_an_assigned_container_is_compared(
    path: str, mismatches: list[tuple[str, str]]
) -> None:
    sandbox = f"{POD}/{ID}"
    cgroups = {sandbox: {"cpuset.mems": ""}, path: {"cpuset.mems": "1"}}
    names = name_cgroups(cgroups, None, ([], [f"db_a_debugger-{'b' * 64}.log"]))

    findings = found(audit(cgroups, names=names, assignments=ON_NODE_0), "numa-pinning")

    assert [
        (item.evidence["expected"], item.evidence["actual"]) for item in findings
    ] == mismatches


def test_container_that_the_pod_list_lacks_needs_a_current_list() -> None:
    pods = [pod_object("db", UID, "64Mi")]

    result = audit({CONTAINER: {"cpuset.mems": ""}}, pods=pods, assignments=ON_NODE_0)

    assert skipped(result, "numa-pinning") == [MissingInput.CURRENT_PODS]


@pytest.mark.parametrize(
    ("pod", "files", "is_reported"),
    [
        (OTHER_POD, RUNNING | {"cgroup.events": "populated 1"}, True),
        (OTHER_POD, RUNNING | {"cgroup.events": "populated 0"}, False),
        (OTHER_POD, RUNNING | memory(current=0), False),
        (f"{BURSTABLE}/pod{OTHER_UID}", RUNNING, False),
        (POD, RUNNING, False),  # It has an assignment.
    ],
)
def test_missing_assignment_is_reported_once_for_a_guaranteed_pod_with_processes(
    pod: str, files: dict[str, object], is_reported: bool
) -> None:
    sandbox, container = f"{pod}/{ID}", f"{pod}/{'a' * 64}"
    cgroups = {sandbox: usage(1), container: files, f"{container}/nested": files}

    findings = found(audit(cgroups, assignments=ON_NODE_0), "numa-pinning")

    assert [item.path for item in findings] == [pod] * is_reported


@pytest.mark.parametrize(("files", "spec"), [(RUNNING, POD_LEVEL), ({}, {})])
def test_pod_that_needs_no_assignment_does_not_hide_the_next_one(files: Any, spec: Any) -> None:
    result = audit(
        {CONTAINER: files, f"{OTHER_POD}/{ID}": RUNNING},
        pods=[pod_object("db", UID, "64Mi", **spec)],
        assignments=NUMAAssignments({0}, {}, is_static=True),
    )

    assert [item.path for item in found(result, "numa-pinning")] == [OTHER_POD]
