"""Tests for the audit of a node's cgroup mount, kernel and total protection."""

import pytest

from tests.support.audit_trees import CONTAINER, MIB, audit, found, throttled


@pytest.mark.parametrize(("stall", "severity"), [(0, "warning"), (1, "warning"), (7, "error")])
def test_old_kernel_is_an_error_when_throttling_is_observed(stall: int, severity: str) -> None:
    result = audit({CONTAINER: throttled(101, 0, stall, stall)}, node={"kernel": "5.4.0"})

    assert [item.severity for item in found(result, "kernel-livelock")] == [severity]


@pytest.mark.parametrize(
    ("file", "second", "severities"),
    [("memory.min", 4000, []), ("memory.min", 4001, ["error"]), ("memory.low", 4001, [])],
)
def test_top_level_cgroups_may_protect_the_whole_node(
    file: str, second: int, severities: list[str]
) -> None:
    result = audit({"/a": {file: 6000 * MIB}, "/b": {file: second * MIB}})

    assert [
        item.severity for item in found(result, "protection-exceeds-allocatable")
    ] == severities
