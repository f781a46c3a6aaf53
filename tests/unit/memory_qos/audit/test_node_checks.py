"""Tests for the audit of a node's cgroup mount, kernel and total protection."""

from typing import Any

import pytest

from tests.support.memory_qos.audit_trees import (
    BURSTABLE_CONTAINER,
    CONTAINER,
    ID,
    MIB,
    POD,
    STALL,
    audit,
    found,
    memory,
    running_pod,
    throttled,
    usage,
)
from tests.support.memory_qos.plans import FACTOR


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


@pytest.mark.parametrize(("hybrid", "code"), [(False, "cgroup-v1"), (True, "cgroup-hybrid")])
def test_memory_controller_on_cgroup_v1_is_an_error(hybrid: bool, code: str) -> None:
    (finding,) = audit({}, tree={"version": 1, "hybrid": hybrid}).report.findings

    assert (finding.code, finding.severity) == (code, "error")


@pytest.mark.parametrize(("config", "severity"), [(FACTOR, "warning"), ({}, "info")])
def test_old_kernel_is_a_warning_if_a_container_will_get_memory_high(
    config: Any, severity: str
) -> None:
    result = audit(
        {BURSTABLE_CONTAINER: STALL},
        config,
        node={"kernel": "5.4.0"},
        pods=[running_pod()],
        kubelet_version=37,
    )

    assert [item.severity for item in found(result, "kernel-livelock")] == [severity]


@pytest.mark.parametrize(
    ("kubepods", "pod", "container", "severities"),
    [
        (0, 0, 0, []),
        (10, 10, 10, ["info"]),
        (10, 10, 0, ["warning"]),
        (0, 10, 0, []),  # The unprotected ancestor is the problem.
    ],
)
def test_missing_recursiveprot_is_a_warning_if_a_container_depends_on_it(
    kubepods: int, pod: int, container: int, severities: list[str]
) -> None:
    sizes = {"/kubepods": kubepods, POD: pod, CONTAINER: container}
    cgroups = {path: memory(current=10, min=size) for path, size in sizes.items()}
    sandbox = {f"{POD}/{ID}": memory(current=0)}

    findings = found(audit(cgroups | sandbox, tree={"recursive": False}), "recursiveprot-missing")

    assert [item.severity for item in findings] == severities


@pytest.mark.parametrize(
    ("current", "command"),
    [
        ("rw", "mount -o remount,memory_recursiveprot none /sys/fs/cgroup"),
        (
            "ro,seclabel,nosuid,favordynmods",
            "mount -o remount,nosuid,favordynmods,memory_recursiveprot none /sys/fs/cgroup",
        ),
        ("", "grep cgroup2 /proc/mounts"),
    ],
)
def test_remount_keeps_the_current_options(current: str, command: str) -> None:
    tree = {"recursive": False, "mount_options": tuple(filter(None, current.split(",")))}

    result = audit({"/kubepods": memory(current=10, min=10)}, tree=tree)

    (finding,) = found(result, "recursiveprot-missing")
    (advised,) = finding.advice.commands
    assert (" ".join(advised.argv), advised.needs_root) == (command, bool(current))


def test_one_cgroup_with_memory_low_is_enough_to_report_mglru() -> None:
    result = audit({"/a": memory(current=1, low=1), "/b": usage(1)}, tree={"mglru": True})

    assert [item.code for item in result.report.findings] == ["low-not-floor"]
