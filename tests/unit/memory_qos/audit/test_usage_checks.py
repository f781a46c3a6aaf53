"""Tests for the throttling, stalls and OOM kills that one reading of the cgroups shows."""

import re
from typing import Any

import pytest

from memqos.reporting.advice import AdviceType
from memqos.reporting.missing_inputs import MissingInput
from tests.support.memory_qos.audit_trees import (
    BURSTABLE,
    BURSTABLE_CONTAINER,
    BURSTABLE_POD,
    CONTAINER,
    MIB,
    POD,
    STALL,
    Cgroups,
    audit,
    flat,
    found,
    memory,
    running_pod,
    skipped,
    throttled,
    usage,
)
from tests.support.memory_qos.plans import FACTOR, OFF, ON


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


THRASHING = STALL | {"memory.stat": flat(workingset_refault_file=1_000_000)}


def test_throttling_is_reported_without_memory_stat() -> None:
    (finding,) = audit({CONTAINER: STALL | memory(current=101, high=100)}).report.findings

    assert finding.code == "livelock-suspected"


def test_short_throttling_of_a_pod_does_not_explain_the_stall_of_its_container() -> None:
    result = audit({POD: throttled(101, 0, 1, 1) | memory(max=200), CONTAINER: STALL})

    needs_action = {
        item.code: item.advice.type is not AdviceType.NO_ACTION for item in result.report.findings
    }
    assert needs_action == {"throttled": False, "pressure": True}


def test_stall_of_the_root_cgroup_is_not_a_finding() -> None:
    assert audit({"/": STALL}).report.findings == ()


@pytest.mark.parametrize(
    ("cgroups", "limits"),
    [
        ({BURSTABLE_CONTAINER: STALL | memory(current=300, max=300)}, ["600Mi"]),
        ({BURSTABLE_CONTAINER: THRASHING | memory(current=300, max=300)}, ["600Mi"]),
        # The lower of two limits counts, even if the pod list is out of date.
        (
            {
                BURSTABLE_POD: memory(current=400, max=420),
                BURSTABLE_CONTAINER: STALL | memory(current=400, max=400),
            },
            ["800Mi"],
        ),
        # The limit of a pod's cgroup also includes its overhead.
        ({BURSTABLE_POD: memory(current=320, max=320), BURSTABLE_CONTAINER: STALL}, ["600Mi"]),
        ({BURSTABLE_POD: STALL | memory(current=300, max=300)}, []),
        ({BURSTABLE: memory(current=300, max=300), BURSTABLE_CONTAINER: STALL}, []),
    ],
)
def test_edit_doubles_the_limit_at_which_a_container_stalls(
    cgroups: Cgroups, limits: list[str]
) -> None:
    (finding,) = found(audit(cgroups, {}, pods=[running_pod()], kubelet_version=37), "pressure")

    assert [size for edit in finding.advice.edits for size in edit.fields.values()] == limits


def test_stall_without_a_limit_to_raise_is_measured_first() -> None:
    (finding,) = found(audit({CONTAINER: STALL | memory(current=99, high=100)}), "pressure")

    assert [command.argv for command in finding.advice.commands] == [
        ("memqos", "measure-events", CONTAINER)
    ]


@pytest.mark.parametrize(
    ("stall", "refaults", "advice"),
    [
        (1, 1_000_000, AdviceType.NO_ACTION),
        (7, 1_000_000, AdviceType.FIX),
        (7, 0, AdviceType.WORKAROUND),
    ],
)
def test_higher_limit_replaces_the_workaround_only_for_significant_thrashing(
    stall: int, refaults: int, advice: AdviceType
) -> None:
    files = throttled(101, 0, stall, stall) | memory(max=110)
    files["memory.stat"] = flat(workingset_refault_file=refaults)

    (finding,) = found(audit({CONTAINER: files}), "throttled")

    assert finding.advice.type is advice


@pytest.mark.parametrize(("avg10", "avg60"), [(40, 20), (20, 40)])
def test_sustained_stall_is_the_lower_of_two_averages(avg10: int, avg60: int) -> None:
    line = f"avg10={avg10} avg60={avg60} avg300=0 total=1"
    files = (
        THRASHING | memory(current=100, max=100) | {"memory.pressure": f"some {line}\nfull {line}"}
    )

    (finding,) = found(audit({CONTAINER: files}), "pressure")

    assert finding.evidence["thrashing_stall_percent"] == 20


@pytest.mark.parametrize(
    ("high", "events", "pod_limit", "blames_high"),
    [
        (100 * MIB, flat(high=1), 500, True),
        (100 * MIB, flat(high=0), 500, False),
        (100 * MIB, flat(high=1, max=1), 500, False),
        (100 * MIB, flat(high=1), 105, False),
        ("max", flat(high=1), 500, False),
    ],
)
def test_stall_is_blamed_on_memory_high_only_if_no_limit_of_the_pod_was_reached(
    high: object, events: str, pod_limit: int, blames_high: bool
) -> None:
    reached = {"memory.events": flat(max=1)}
    cgroups = {
        "/kubepods": memory(current=900, max=900) | reached,
        POD: memory(current=99, max=pod_limit) | reached,
        CONTAINER: memory(current=99, max=105)
        | STALL
        | {"memory.high": high, "memory.events": events},
    }

    (finding,) = found(audit(cgroups), "pressure")

    assert ("memory.high" in finding.summary) is blames_high


@pytest.mark.parametrize(
    ("path", "files", "expected"),
    [
        (CONTAINER, STALL | memory(current=1), True),
        (CONTAINER, STALL | memory(high=2), True),
        (CONTAINER, STALL | memory(current=1, high=2), False),
        (CONTAINER, {"memory.pressure": throttled(0, 0, 0, 0)["memory.pressure"]}, False),
        (POD, STALL, False),
    ],
)
def test_throttling_check_is_skipped_if_a_stalled_container_lacks_a_file(
    path: str, files: dict[str, object], expected: bool
) -> None:
    assert (MissingInput.CGROUP_FILES in skipped(audit({path: files}), "throttled")) is expected


HALFWAY = ON | {"memoryThrottlingFactor": 0.5}


@pytest.mark.parametrize(
    ("protection", "is_listed", "config", "limits"),
    [
        ({}, True, HALFWAY, ["365Mi"]),
        (memory(low=100), False, HALFWAY, ["365Mi"]),
        (memory(min=100), False, HALFWAY, ["365Mi"]),
        ({}, False, HALFWAY, []),
        ({}, True, ON | FACTOR, []),
        (memory(low=100), False, HALFWAY | OFF, []),
        (memory(low=100), False, HALFWAY | {"memoryReservationPolicy": "Invalid"}, []),
    ],
)
def test_limit_has_a_size_only_if_the_request_and_the_factor_explain_memory_high(
    protection: dict[str, object], is_listed: bool, config: Any, limits: list[str]
) -> None:
    """With 10% of headroom, 211Mi needs 232.1Mi, which is halfway from 100Mi to 364.2Mi."""
    files = STALL | memory(current=211, high=200, max=300) | protection
    pod = running_pod()
    pod["spec"]["containers"].append({"name": "other"})

    result = audit(
        {BURSTABLE_CONTAINER: files}, config, pods=[pod] if is_listed else None, kubelet_version=36
    )

    (finding,) = found(result, "throttled")
    assert re.findall(r"\d+Mi", finding.advice.explanation) == limits


ONE_OOM = {"memory.events": flat(oom=1)}


@pytest.mark.parametrize(
    ("parent", "files", "is_local", "ancestor"),
    [
        ("/kube", ONE_OOM, False, None),
        ("/kube", ONE_OOM, True, "/kube"),
        ("/kube", {"memory.events.local": flat(oom=1)}, False, "/kube"),
        ("/kube", {}, True, None),
        ("/unrelated", ONE_OOM, True, None),
    ],
)
def test_oom_in_another_cgroup_does_not_show_that_the_reservation_was_reached(
    parent: str, files: dict[str, object], is_local: bool, ancestor: str | None
) -> None:
    config = {
        "kubeReserved": {"memory": "512Mi"},
        "kubeReservedCgroup": "/kube",
        "enforceNodeAllocatable": ["pods", "kube-reserved"],
    }
    cgroups: Cgroups = {
        parent: memory(max=512) | files,
        f"{parent}/limited": ONE_OOM,
        f"{parent}/victim": {"memory.events": flat(oom_kill=1)},
    }

    (finding,) = found(audit(cgroups, config, tree={"local_events": is_local}), "oom-kill")

    assert finding.evidence.get("ancestor") == ancestor


@pytest.mark.parametrize(
    ("counter", "codes"),
    [
        *((name, []) for name in ("active_file", "slab_reclaimable")),
        *((name, ["livelock-suspected"]) for name in ("kernel", "sock", "unevictable")),
    ],
)
def test_only_file_pages_and_reclaimable_slab_can_end_a_stall(
    counter: str, codes: list[str]
) -> None:
    stat = flat(inactive_file=0, **{counter: 10 * MIB})
    files = throttled(110, 10, 90, 0) | {"memory.stat": stat}

    assert [item.code for item in audit({CONTAINER: files}).report.findings] == codes


@pytest.mark.parametrize(("shmem", "is_blamed"), [(256, False), (257, True)])
def test_tmpfs_is_blamed_above_half_of_an_enforced_limit(shmem: int, is_blamed: bool) -> None:
    config = {
        "kubeReserved": {"memory": "512Mi"},
        "kubeReservedCgroup": "/kube",
        "enforceNodeAllocatable": ["pods", "kube-reserved"],
    }
    files = STALL | memory(current=512, max=512) | {"memory.stat": flat(shmem=shmem * MIB)}

    (finding,) = found(audit({"/kube": files}, config), "pressure")

    assert ("tmpfs" in finding.advice.explanation) is is_blamed
