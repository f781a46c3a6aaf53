"""Tests for the startup checks of the CPU, Topology and Container Managers."""

import json
from typing import Any

import pytest

from memqos.kubelet.config import KubeletConfig
from memqos.memory_manager.startup.other_managers import (
    check_cgroup_version,
    check_cpu_state,
    check_numa_limit,
    check_reserved_cgroups,
    check_swap,
)
from memqos.reporting.advice import edited_fields
from memqos.reporting.findings import Finding, Note
from memqos.reporting.missing_inputs import SkippedCheck
from tests.support.inputs.vectors import v3_text
from tests.support.memory_manager.static_node import kubelet_config


DEFAULTS = kubelet_config({})
PARTIAL = kubelet_config({}, is_partial=True)
STATIC = {"cpuManagerPolicy": "static"}
TWO_RESERVED = STATIC | {"kubeReserved": {"cpu": "2"}}
STRICT = TWO_RESERVED | {"cpuManagerPolicyOptions": {"strict-cpu-reservation": "true"}}
FOUR_CPUS = frozenset(range(4))
REJECTED = "cpu-manager-state"


def outcome(check: Finding | Note | SkippedCheck | None) -> str:
    """Return "passes", the input that an undecided check needs, or the code of an error."""
    if check is None:
        return "passes"
    return check.code if isinstance(check, Finding) else f"needs {check.needs}"


def cpu_state(shared: str, assigned: str = "", **fields: Any) -> bytes:
    """Return a ``cpu_manager_state`` without a checksum, which kubelet accepts."""
    entries = {"db": {"main": assigned}} if assigned else {}
    document = {"policyName": "static", "defaultCpuSet": shared, "entries": entries}
    return json.dumps(document | fields).encode()


@pytest.mark.parametrize(
    ("config", "node_count", "expected"),
    [
        (None, 8, []),
        (None, 9, ["needs kubelet-config"]),
        (PARTIAL, 9, ["needs complete-kubelet-config"]),
        (DEFAULTS, 9, []),
        (
            kubelet_config({"topologyManagerPolicy": "restricted"}, is_partial=True, is_pool=True),
            9,
            ["numa-node-limit"],
        ),
    ],
)
def test_more_than_eight_numa_nodes_depend_on_the_topology_policy(
    config: KubeletConfig | None, node_count: int, expected: list[str]
) -> None:
    report = check_numa_limit(config, node_count, 37)

    assert [*map(outcome, report.findings), *map(outcome, report.skipped)] == expected


@pytest.mark.parametrize(
    ("config", "has_swap", "expected"),
    [
        (DEFAULTS, False, "passes"),
        (DEFAULTS, True, "swap-refused"),
        (DEFAULTS, None, "needs swap-devices"),
        (kubelet_config({"failSwapOn": False}), True, "passes"),
        (PARTIAL, True, "needs complete-kubelet-config"),
        (None, True, "needs kubelet-config"),
    ],
)
def test_swap_is_refused_only_if_fail_swap_on_is_known_to_be_true(
    config: KubeletConfig | None, expected: str, *, has_swap: bool | None
) -> None:
    assert outcome(check_swap(config, has_swap=has_swap)) == expected


@pytest.mark.parametrize(
    ("config", "cgroup_version", "minor", "expected"),
    [
        (DEFAULTS, 2, 35, "passes"),
        (DEFAULTS, 1, 34, "passes"),
        (DEFAULTS, 1, 35, "cgroup-v1-refused"),
        (DEFAULTS, None, 35, "needs cgroup-version"),
        (DEFAULTS, 1, None, "needs kubelet-version"),
        (PARTIAL, 1, 35, "needs complete-kubelet-config"),
        (None, 1, 35, "needs kubelet-config"),
        (kubelet_config({"failCgroupV1": False}), 1, 35, "passes"),
        (kubelet_config({"failCgroupV1": True}, is_partial=True), 1, None, "cgroup-v1-refused"),
        (kubelet_config({"singleProcessOOMKill": False}), 1, 34, "cgroup-v1-refused"),
    ],
)
def test_cgroup_v1_is_refused_by_a_setting_or_by_default_since_1_35(
    config: KubeletConfig | None, cgroup_version: int | None, minor: int | None, expected: str
) -> None:
    check = check_cgroup_version(config, cgroup_version, minor or 37, version_assumed=not minor)

    assert outcome(check) == expected


def test_fix_for_cgroup_v1_turns_the_refusal_off() -> None:
    error = check_cgroup_version(DEFAULTS, 1, 35, version_assumed=False)

    assert isinstance(error, Finding)
    assert edited_fields(error.advice) == {"failCgroupV1": False}


@pytest.mark.parametrize(
    ("driver", "expected"),
    [("systemd", "reserved-service"), ("cgroupfs", "passes"), ("", "needs cgroup-driver")],
)
def test_service_as_a_reserved_cgroup_fails_only_with_the_systemd_driver(
    driver: str, expected: str
) -> None:
    fields = {
        "cgroupDriver": driver,
        "enforceNodeAllocatable": ["kube-reserved"],
        "kubeReservedCgroup": "/system.slice/kubelet.service",
    }

    assert outcome(check_reserved_cgroups(kubelet_config(fields))) == expected


@pytest.mark.parametrize(
    ("fields", "state", "expected"),
    [
        pytest.param(TWO_RESERVED, cpu_state("0-3"), "passes", id="all-shared"),
        pytest.param(
            TWO_RESERVED, cpu_state("0-1", "2-3"), "needs reserved-cpus", id="enough-shared"
        ),
        pytest.param(TWO_RESERVED, cpu_state("0", "1-3"), REJECTED, id="too-few-shared"),
        pytest.param(STRICT, cpu_state("2-3"), "needs reserved-cpus", id="strict"),
        pytest.param(STRICT, cpu_state("2-4"), REJECTED, id="strict-with-an-offline-cpu"),
        pytest.param(
            TWO_RESERVED,
            v3_text({"policyName": "static", "podEntries": {"db": {"cpuSet": "1"}}}).encode(),
            "passes",
            id="empty",
        ),
        pytest.param(TWO_RESERVED, b"\n" + cpu_state("0-3"), "passes", id="blank-line"),
        pytest.param(
            TWO_RESERVED,
            b"Warning\n" + cpu_state("0-3"),
            "needs cpu-checkpoint",
            id="copied-with-a-banner",
        ),
    ],
)
def test_cpu_state_must_leave_room_for_the_reserved_cpus(
    fields: dict[str, Any], state: bytes, expected: str
) -> None:
    check = check_cpu_state(
        kubelet_config(fields), state, FOUR_CPUS, minor_version=37, pod_level_gate=True
    )

    assert outcome(check) == expected


@pytest.mark.parametrize(
    ("config", "state", "online", "expected"),
    [
        (None, cpu_state("0-3", "4"), FOUR_CPUS, REJECTED),
        (None, cpu_state("0-3", "4"), None, "needs kubelet-config"),
        (None, cpu_state("0-4", policyName="none"), FOUR_CPUS, "needs kubelet-config"),
        (None, cpu_state("1-3"), FOUR_CPUS, "needs kubelet-config"),
        (
            kubelet_config(STATIC, may_hide_reserved_cpu=True),
            cpu_state("0-2", "3"),
            FOUR_CPUS,
            "needs reserved-cpus",
        ),
        (
            kubelet_config(STRICT | {"kubeReserved": {}}, may_hide_reserved_cpu=True),
            cpu_state("2-3"),
            FOUR_CPUS,
            "needs reserved-cpus",
        ),
        (PARTIAL, cpu_state("0-3"), FOUR_CPUS, "needs complete-kubelet-config"),
        (kubelet_config(TWO_RESERVED, is_partial=True), cpu_state("1-3"), FOUR_CPUS, REJECTED),
    ],
)
def test_only_an_offline_cpu_is_an_error_unless_the_policy_is_known(
    config: KubeletConfig | None, state: bytes, online: frozenset[int] | None, expected: str
) -> None:
    check = check_cpu_state(config, state, online, minor_version=37, pod_level_gate=False)

    assert outcome(check) == expected


@pytest.mark.parametrize(
    ("state", "minor", "expected"),
    [
        (cpu_state("0-2", entries={"container-id": "3"}), 36, "needs runtime-containers"),
        (cpu_state("0-2", entries={"container-id": "3"}), 37, REJECTED),
        (cpu_state("0-2", entries={"container-id": "3"}), None, "needs kubelet-version"),
        (cpu_state("0-3", checksum=1), None, REJECTED),
    ],
)
def test_first_cpu_format_depends_on_the_version_but_a_wrong_checksum_does_not(
    state: bytes, minor: int | None, expected: str
) -> None:
    check = check_cpu_state(
        kubelet_config(TWO_RESERVED),
        state,
        FOUR_CPUS,
        minor_version=minor or 37,
        pod_level_gate=False,
        version_assumed=not minor,
    )

    assert outcome(check) == expected


@pytest.mark.parametrize(
    ("fields", "edit"), [(STATIC, {"systemReserved": {"cpu": "1"}}), (TWO_RESERVED, {})]
)
def test_switch_to_the_static_cpu_policy_adds_a_missing_reservation(
    fields: dict[str, Any], edit: dict[str, Any]
) -> None:
    config = kubelet_config(fields, may_hide_reserved_cpu=True)
    state = cpu_state("", policyName="none")

    error = check_cpu_state(config, state, FOUR_CPUS, minor_version=37, pod_level_gate=False)

    assert isinstance(error, Finding)
    assert (error.code, edited_fields(error.advice)) == (REJECTED, edit)
