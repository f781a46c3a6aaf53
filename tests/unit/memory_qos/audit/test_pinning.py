"""Tests for the comparison of cpuset.mems with the Memory Manager's assignments."""

from typing import Any

import pytest

from memqos.memory_qos.audit.pinning import NUMAAssignments
from memqos.memory_qos.hierarchy import name_cgroups
from tests.support.audit_trees import (
    CONTAINER,
    MIB,
    POD,
    UID,
    audit,
    found,
    pod_object,
    skipped,
    usage,
)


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
