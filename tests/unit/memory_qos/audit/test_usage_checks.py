"""Tests for the throttling, stalls and OOM kills that one reading of the cgroups shows."""

from typing import Any

import pytest

from tests.support.audit_trees import (
    CONTAINER,
    MIB,
    POD,
    STALL,
    Cgroups,
    audit,
    flat,
    found,
    throttled,
    usage,
)


@pytest.mark.parametrize(
    ("files", "expected"),
    [
        (throttled(101, 20, 15, 15), [("livelock-suspected", "error")]),
        (throttled(110, 0, 90, 0), [("livelock-suspected", "error")]),  # one task of several
        (throttled(101, 0, 7, 7), [("throttled", "warning")]),
        (throttled(101, 90, 15, 15), [("throttled", "warning")]),
        (throttled(101, 90, 1, 1), [("throttled", "info")]),
        (throttled(101, 90, 0, 0), []),
        (throttled(50, 0, 15, 15), [("pressure", "warning")]),
        # KEP-2570 calls more than 5% significant, and suspects a livelock above 10%.
        (throttled(101, 0, 5, 5), [("throttled", "info")]),
        (throttled(101, 0, 5.01, 5.01), [("throttled", "warning")]),
        (throttled(101, 0, 10, 10), [("throttled", "warning")]),
        (throttled(101, 0, 10.01, 10.01), [("livelock-suspected", "error")]),
        (throttled(50, 0, 5, 5), []),
        (throttled(50, 0, 5.01, 5.01), [("pressure", "warning")]),
        # The kernel throttles only above memory.high.
        (throttled(100, 0, 15, 15), [("pressure", "warning")]),
        (throttled(110, 10, 90, 0), []),
        (throttled(110, 9, 90, 0), [("livelock-suspected", "error")]),
        # Page cache excuses a stall if it is most of the usage, and the rest fits.
        (throttled(102, 51, 15, 15), [("livelock-suspected", "error")]),
        (throttled(102, 52, 15, 15), [("throttled", "warning")]),
        (throttled(300, 199, 15, 15), [("livelock-suspected", "error")]),
        # memory.stat includes tmpfs in "file", but the kernel cannot drop it.
        (throttled(101, 0, 15, 15, shmem=90), [("livelock-suspected", "error")]),
        (throttled(110, 5, 90, 0, shmem=90), [("livelock-suspected", "error")]),
    ],
)
def test_throttling_needs_usage_above_high_and_pressure(files: Any, expected: Any) -> None:
    findings = audit({CONTAINER: files}).report.findings

    assert [(item.code, item.severity) for item in findings if item.path] == expected


@pytest.mark.parametrize(
    ("path", "has_command"),
    [
        (CONTAINER, True),
        (f"{CONTAINER}/container", True),  # crun
        (f"{CONTAINER}/system.slice", False),  # The workload set this value.
        (CONTAINER.removeprefix("/kubepods"), False),  # a copy of one QoS class
    ],
)
def test_write_needs_a_container_whose_path_on_the_node_is_known(
    path: str, has_command: bool
) -> None:
    (finding,) = found(audit({path: throttled(101, 0, 7, 7)}), "throttled")

    files = [command.output_file for command in finding.advice.commands]
    assert files == [f"/sys/fs/cgroup{path}/memory.high"] * has_command


def test_stall_below_a_throttled_pod_is_one_problem() -> None:
    files = throttled(110, 0, 50, 50)
    result = audit({POD: files, CONTAINER: {"memory.pressure": files["memory.pressure"]}})

    (finding,) = result.report.findings
    assert (finding.path, finding.codes) == (POD, ("livelock-suspected", "throttled", "pressure"))


@pytest.mark.parametrize(
    ("is_local", "expected"),
    [
        (False, {POD: 3, CONTAINER: 2}),
        (True, {POD: 5, CONTAINER: 3}),
    ],
)
def test_each_kill_in_an_existing_pod_is_counted_once(is_local: bool, expected: Any) -> None:
    counts = {"/kubepods": 9, "/kubepods/burstable": 1, POD: 5, CONTAINER: 2, f"{CONTAINER}/x": 1}
    cgroups = {path: {"memory.events": flat(oom_kill=count)} for path, count in counts.items()}

    findings = found(audit(cgroups, tree={"local_events": is_local}), "oom-kill")

    assert {item.path: item.evidence["count"] for item in findings} == expected
    assert {item.severity for item in findings} == {"warning"}


@pytest.mark.parametrize("has_local", [False, True])
@pytest.mark.parametrize(
    ("enforced", "limit", "service_ooms", "ancestor"),
    [
        (["pods", "system-reserved"], 512, 0, "/system.slice"),
        (["pods"], 512, 0, None),
        (["pods", "system-reserved"], 400, 0, None),  # not kubelet's value
        (["pods", "system-reserved"], 513, 0, None),
        (["pods", "system-reserved"], 512, 3, None),  # the service has a limit of its own
    ],
)
def test_kill_of_a_daemon_is_blamed_only_on_a_limit_that_kubelet_enforces(
    enforced: list[str], limit: int, service_ooms: int, ancestor: str | None, has_local: bool
) -> None:
    config = {
        "systemReserved": {"memory": "512Mi"},
        "systemReservedCgroup": "/system.slice",
        "enforceNodeAllocatable": enforced,
    }
    local = {"memory.events.local": flat(oom=3 - service_ooms)} if has_local else {}
    cgroups: Cgroups = {
        "/system.slice": {
            "memory.max": limit * MIB,
            "memory.events": flat(oom=3, oom_kill=3),
            **local,
        },
        "/system.slice/a.service": {"memory.events": flat(oom=service_ooms, oom_kill=3)},
    }

    (finding,) = found(audit(cgroups, config), "oom-kill")

    assert finding.evidence.get("ancestor") == ancestor


@pytest.mark.parametrize(
    ("current", "refaults", "thrashes"),
    [(99, 1_810_822, True), (99, 0, False), (99, 25_600, False), (50, 1_810_822, False)],
)
def test_thrashing_needs_a_stall_at_the_limit_and_many_refaults(
    current: int, refaults: int, thrashes: bool
) -> None:
    files = throttled(current, 0, 30, 30) | {
        "memory.high": "max",
        "memory.max": 100 * MIB,
        "memory.stat": flat(workingset_refault_file=refaults),
    }

    (finding,) = found(audit({CONTAINER: files}), "pressure")

    assert ("refaulted_bytes" in finding.evidence) == thrashes


@pytest.mark.parametrize(
    ("current", "page_size", "refaults", "refaulted_bytes"),
    [
        (90, 4096, 76_800, 300 * MIB),
        (90, 4096, 76_799, None),
        (89, 4096, 76_800, None),
        (90, 65536, 4800, 300 * MIB),
    ],
)
def test_thrashing_starts_at_90_percent_of_the_limit_and_three_times_its_size_in_refaults(
    current: int, page_size: int, refaults: int, refaulted_bytes: int | None
) -> None:
    files = {
        **STALL,
        "memory.current": current * MIB,
        "memory.max": 100 * MIB,
        "memory.stat": flat(workingset_refault_file=refaults),
    }

    (finding,) = found(audit({CONTAINER: files}, tree={"page_size": page_size}), "pressure")

    assert finding.evidence.get("refaulted_bytes") == refaulted_bytes


@pytest.mark.parametrize(("extra", "ancestor"), [(4095, "/kube"), (4096, None)])
def test_enforced_limit_is_the_reservation_rounded_down_to_a_page(
    extra: int, ancestor: str | None
) -> None:
    config = {
        "kubeReserved": {"memory": str(512 * MIB + extra)},
        "kubeReservedCgroup": "/kube",
        "enforceNodeAllocatable": ["pods", "kube-reserved"],
    }
    files = usage(512) | STALL | {"memory.max": 512 * MIB}

    (finding,) = found(audit({"/kube": files}, config), "pressure")

    assert finding.evidence.get("ancestor") == ancestor
