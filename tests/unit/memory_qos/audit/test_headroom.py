"""Tests for the comparison of a node's usage with its eviction threshold and reservations."""

import json
import re
from pathlib import Path
from typing import Any

import pytest

from memqos.cgroup.tree import CgroupFiles, CgroupTree
from memqos.manifests.node import NodeFacts
from memqos.memory_qos.audit.auditor import audit_cgroups
from memqos.memory_qos.audit.headroom.node_memory import NodeMemory
from memqos.reporting.missing_inputs import MissingInput
from tests.support.memory_qos.audit_trees import (
    BURSTABLE,
    BURSTABLE_POD,
    CONTAINER,
    MIB,
    OTHER_POD,
    OTHER_UID,
    POD,
    STALL,
    UID,
    Cgroups,
    audit,
    flat,
    found,
    memory,
    pod_object,
    running_pod,
    skipped,
    tree,
    usage,
)
from tests.support.memory_qos.plans import STATIC, device_status


READINGS = json.loads(
    (Path(__file__).parents[3] / "data/inputs/real-kubelet/available-bytes.json").read_text()
)


def root(working_set: int) -> dict[str, object]:
    return {"memory.stat": flat(anon=working_set * MIB, file=0, inactive_file=0)}


def test_available_memory_equals_the_figure_of_a_real_kubelet() -> None:
    node = {"capacity_bytes": READINGS["meminfo kB"]["MemTotal"] * 1024}
    meminfo = "".join(f"{name}: {size} kB\n" for name, size in READINGS["meminfo kB"].items())
    expected = READINGS["summary node.memory"]["availableBytes"]

    exact = audit({"/": {"memory.stat": flat(**READINGS["root memory.stat"])}}, node=node)
    estimate = audit({}, node=node, tree={"meminfo": meminfo})

    assert exact.memory.available_bytes == expected
    assert estimate.memory.available_bytes == pytest.approx(expected, abs=MIB)


@pytest.mark.parametrize(("version", "available"), [("1.34", 9000), ("1.38", 5000)])
def test_hugepages_count_with_hugepage_aware_eviction(version: str, available: int) -> None:
    node = {"hugepage_bytes": 4000 * MIB}

    result = audit({"/": root(1000)}, {}, node=node, kubelet_version=version)

    assert result.memory.available_bytes == available * MIB


SOFT = {
    "evictionSoft": {"memory.available": "20%"},
    "evictionSoftGracePeriod": {"memory.available": "1m"},
}


@pytest.mark.parametrize(
    ("available", "config", "expected"),
    [
        (600, {}, []),
        (599, {}, ["warning"]),
        (99, {}, ["error"]),
        (100, {}, ["warning"]),  # kubelet evicts only below the threshold.
        (2501, SOFT, []),
        (2499, SOFT, ["warning"]),
        (99, SOFT, ["error"]),
        (2999, SOFT | {"evictionHard": {"memory.available": "3000Mi"}}, ["error"]),
        (600, {"evictionSoft": {"memory.available": "100%"}}, []),
        (500, {"evictionHard": {"memory.available": "100%"}}, []),
        (1500, SOFT, ["warning"]),
        (20, {"evictionHard": {"nodefs.available": "5%"}}, ["warning"]),
        (20, None, ["warning"]),
    ],
)
def test_headroom_is_compared_with_the_threshold(
    available: int, config: Any, expected: list[str]
) -> None:
    result = audit({"/": root(10000 - available)}, config)

    assert [item.severity for item in found(result, "eviction-headroom")] == expected
    assert skipped(result, "eviction-headroom") == (["kubelet-config"] if config is None else [])


def kubepods(available: int, cache: int = 0) -> dict[str, object]:
    """Return the files of a kubepods cgroup that is limited to 4000Mi."""
    return {
        "memory.max": 4000 * MIB,
        "memory.current": (4000 - available + 50) * MIB,
        "memory.stat": flat(inactive_file=50 * MIB, active_file=cache * MIB),
    }


ALLOCATABLE = "allocatableMemory.available"


@pytest.mark.parametrize(
    ("for_node", "for_pods", "config", "expected"),
    [
        (5000, 600, {}, []),
        (5000, 599, {}, [(ALLOCATABLE, "warning")]),
        (5000, 99, {}, [(ALLOCATABLE, "error")]),
        (5000, 100, {}, [(ALLOCATABLE, "warning")]),
        (300, 200, {}, [(ALLOCATABLE, "warning")]),
        (200, 300, {}, [("memory.available", "warning")]),
        (5000, 99, {"enforceNodeAllocatable": ["none"]}, []),
        (5000, 99, {"evictionHard": {"nodefs.available": "5%"}}, []),
        (5000, 99, None, []),
        (5000, 700, SOFT, []),
        (1000, 99, SOFT, [(ALLOCATABLE, "error")]),
        # A percentage refers to the limit of kubepods.
        (5000, 401, {"evictionHard": {"memory.available": "10%"}}, [(ALLOCATABLE, "warning")]),
        (5000, 399, {"evictionHard": {"memory.available": "10%"}}, [(ALLOCATABLE, "error")]),
    ],
)
def test_signal_that_is_nearer_to_its_threshold_is_reported(
    for_node: int, for_pods: int, config: Any, expected: Any
) -> None:
    result = audit({"/": root(10000 - for_node), "/kubepods": kubepods(for_pods)}, config)

    findings = found(result, "eviction-headroom")
    assert [(item.evidence["signal"], item.severity) for item in findings] == expected


@pytest.mark.parametrize(
    ("old", "new"), [("/kubepods", "/kubepods.slice"), ("/kubepods.slice", "/kubepods")]
)
def test_kubepods_of_an_earlier_cgroup_driver_does_not_hide_the_signal(old: str, new: str) -> None:
    result = audit({"/": root(5000), old: kubepods(4000), new: kubepods(200, cache=3000)}, {})

    (finding,) = found(result, "eviction-headroom")
    assert result.memory.allocatable_available_bytes == 200 * MIB
    assert finding.advice.type == "workaround"  # No pod holds the cache.


@pytest.mark.parametrize(
    ("held", "is_named"), [(3000, True), (1499, True), (1498, False), (1, False)]
)
def test_limit_is_advised_only_for_a_pod_that_holds_the_cache(held: int, is_named: bool) -> None:
    other = f"{POD[:-1]}1"
    cgroups = {"/": root(5000), "/kubepods": kubepods(200, cache=3000)}
    for path, cache in ((POD, held), (other, 1)):
        stat = flat(inactive_file=0, active_file=cache * MIB)
        cgroups[path] = {"memory.current": (cache + 10) * MIB, "memory.stat": stat}

    (finding,) = found(audit(cgroups, {}), "eviction-headroom")

    assert finding.advice.type == ("fix" if is_named else "workaround")
    assert (f"pod{UID}" in finding.advice.explanation) is is_named
    assert other.rpartition("/")[2] not in finding.advice.explanation


@pytest.mark.parametrize(
    ("config", "is_advised"),
    [
        ({}, True),
        (None, False),
        (
            {
                "memoryManagerPolicy": "Static",
                "reservedMemory": [{"numaNode": 0, "limits": {"memory": "100Mi"}}],
            },
            False,
        ),
    ],
)
def test_smaller_hugepage_pool_is_advised_only_if_the_policy_is_not_static(
    config: Any, is_advised: bool
) -> None:
    result = audit(
        {"/": root(5000)},
        config,
        tree={"meminfo": "MemAvailable: 1024 kB\n"},
        node={"hugepage_bytes": 4000 * MIB},
        kubelet_version="1.34",
    )

    (finding,) = found(result, "eviction-headroom")
    assert ("Shrink" in finding.advice.explanation) is is_advised


def test_pods_are_ranked_as_in_the_eviction_documentation() -> None:
    """Pods above their request come first, then low priorities, then a large excess."""
    specs = {
        "within-request": (3000, 4000, -5),
        "important": (2000, 100, 1000),
        "small-excess": (900, 800, 0),
        "large-excess": (500, 100, 0),
        "critical": (3000, 100, 2_000_000_000),
    }
    cgroups, pods = {"/": root(9800)}, []
    for number, (name, (used, request, priority)) in enumerate(specs.items()):
        uid = f"{UID[:-1]}{number}"
        cgroups[f"/kubepods/burstable/pod{uid}"] = usage(used + 50, inactive=50)
        container = {"name": "c", "resources": {"requests": {"memory": f"{request}Mi"}}}
        spec = {"priority": priority, "containers": [container]}
        metadata = {"name": name, "namespace": "a", "uid": uid}
        pods.append({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec})

    (finding,) = found(audit(cgroups, {}, pods=pods), "eviction-headroom")

    assert finding.evidence["pods"] == ["a/large-excess", "a/small-excess", "a/important"]
    assert "a/critical" in finding.message  # It is furthest above its request.


def test_daemons_are_compared_with_the_reservation() -> None:
    cgroups = {"/system": usage(900, 300), "/system/x": usage(500), "/init": usage(200)}
    cgroups["/kubepods"] = usage(5000)
    config = {"kubeReserved": {"memory": "500Mi"}, "systemReserved": {"memory": "299Mi"}}

    (finding,) = found(audit(cgroups, config), "reservation-exceeded")

    assert finding.evidence == {"actual": str(800 * MIB), "expected": str(799 * MIB)}
    assert not any(map(str.isdigit, finding.advice.explanation))
    assert not found(audit(cgroups, {"kubeReserved": {"memory": "1Gi"}}), "reservation-exceeded")
    assert not found(audit(cgroups, {"kubeReserved": {"memory": "800Mi"}}), "reservation-exceeded")


def test_largest_daemons_are_the_units_in_a_slice() -> None:
    sizes = {
        "/system.slice": 900,
        "/system.slice/a.service": 100,
        "/system.slice/system-b.slice": 700,
        "/system.slice/system-b.slice/b@1.service": 700,
        "/system.slice/system-b.slice/b@1.service/worker": 600,
        "/user.slice": 200,
    }

    result = audit({path: usage(size) for path, size in sizes.items()}, {})

    (finding,) = found(result, "reservation-exceeded")
    assert finding.evidence["actual"] == str(1100 * MIB)
    assert finding.message.endswith(
        "by /system.slice/system-b.slice/b@1.service (700Mi), /user.slice (200Mi), and "
        "/system.slice/a.service (100Mi)."
    )


@pytest.mark.parametrize(
    ("pods", "moves"),
    [
        (usage(9000), True),
        (usage(9000, inactive=8000), False),
        ({}, False),
        (usage(4950), False),
        (usage(4951), True),
    ],
)
def test_moving_pods_is_advised_only_if_they_use_the_memory(pods: Any, moves: bool) -> None:
    (finding,) = found(audit({"/": root(9900), "/kubepods": pods}, {}), "eviction-headroom")

    assert ("Move pods" in finding.advice.explanation) is moves


def test_eviction_advice_names_the_daemon_without_a_configuration() -> None:
    cgroups = {"/": root(9900), "/kubepods": usage(100), "/system.slice": usage(9800)}
    result = audit({**cgroups, "/system.slice/agent.service": usage(9700)})

    (finding,) = found(result, "eviction-headroom")
    assert "/system.slice/agent.service (9.5Gi)" in finding.advice.explanation


def test_usage_of_pods_is_unknown_without_their_cgroups() -> None:
    tree = CgroupTree(
        cgroups=(CgroupFiles("/", 0, {"memory.stat": str(root(9900)["memory.stat"])}),)
    )

    result = audit_cgroups(tree, {}, NodeFacts(capacity_bytes=10000 * MIB))

    (finding,) = found(result, "eviction-headroom")
    assert finding.advice.explanation.startswith("Find out whether pods")


def test_pods_below_a_cgroup_root_are_not_daemons() -> None:
    items = {"/k": 5100, "/k/kubelet": 100, "/k/kubepods": 5000, "/system": 200}
    cgroups = tuple(
        CgroupFiles(path, 0, {name: str(text) for name, text in usage(size).items()})
        for path, size in items.items()
    )

    assert audit_cgroups(CgroupTree(cgroups=cgroups)).memory.daemons_bytes == 300 * MIB


def test_daemon_without_statistics_is_a_skipped_check() -> None:
    result = audit({"/system": {"memory.current": 900 * MIB}}, {})

    assert skipped(result, "reservation-exceeded") == ["daemon-cgroups"]


def meminfo(**mebibytes: int) -> dict[str, str]:
    names = {"available": "MemAvailable", "free": "MemFree", "active": "Active(file)"}
    return {
        "meminfo": "".join(f"{names[key]}: {mib << 10} kB\n" for key, mib in mebibytes.items())
    }


# The margin is the default threshold of 100Mi, plus 5% of 10000Mi.
@pytest.mark.parametrize(
    ("available", "free", "hugepages", "version", "named"),
    [
        (600, 600, 4000, 36, None),
        (599, 599, 4000, 36, {"hugepages"}),
        (100, 2000, 0, 36, {"watermarks"}),
        (100, 2000, 2000, 36, {"hugepages", "watermarks"}),
        (100, 150, 10, 36, set()),
        # A cause explains at least a tenth of the difference.
        (100, 590, 490, 36, {"hugepages", "watermarks"}),
        (100, 589, 489, 36, set()),
        (100, 100, 2000, 37, set()),  # kubelet 1.37 subtracts the hugepages itself
    ],
)
def test_kernel_with_less_memory_than_kubelet_sees_is_a_warning(
    available: int, free: int, hugepages: int, version: int, named: set[str] | None
) -> None:
    result = audit(
        {"/": root(5000)},
        {},
        tree=meminfo(available=available, free=free),
        node={"hugepage_bytes": hugepages * MIB},
        kubelet_version=version,
    )

    assert [
        (item.severity, {word for word in ("hugepages", "watermarks") if word in item.message})
        for item in found(result, "eviction-headroom")
    ] == ([] if named is None else [("warning", named)])


@pytest.mark.parametrize(
    ("active", "available", "is_named"),
    [
        (8000, 8300, True),
        (200, 700, False),
        (900, 400, False),
        (600, 600, True),
        (599, 600, False),
        (600, 599, False),
    ],
)
def test_active_cache_is_named_only_if_it_explains_the_shortage(
    active: int, available: int, is_named: bool
) -> None:
    result = audit({"/": root(9500)}, {}, tree=meminfo(active=active, available=available))

    (finding,) = found(result, "eviction-headroom")
    assert ("page cache" in finding.message) is is_named


@pytest.mark.parametrize(
    ("used", "limit", "has_pods", "largest"),
    [
        (9800, 4000, False, [f"pod{OTHER_UID}", f"pod{UID}"]),
        (9800, 4000, True, ["default/a", "default/b"]),  # b is within its request
        (9800, 3001, False, None),  # its own limit explains the stall
        (9000, 4000, False, None),
        (9500, 4000, False, None),  # Exactly 5% of the node is available.
        (9501, 4000, False, [f"pod{OTHER_UID}", f"pod{UID}"]),
        (9800, 3333, False, None),  # The pod uses just over 90% of its limit.
        (9800, 3334, False, [f"pod{OTHER_UID}", f"pod{UID}"]),
    ],
)
def test_stall_below_the_limit_names_the_largest_pods_of_a_full_node(
    used: int, limit: int, has_pods: bool, largest: list[str] | None
) -> None:
    cgroups = {
        "/": root(used),
        POD: {**usage(3000), "memory.max": limit * MIB},
        CONTAINER: usage(3000) | STALL,
        OTHER_POD: usage(6000),
    }
    pods = [pod_object("a", UID, "100Mi"), pod_object("b", OTHER_UID, "6000Mi")]

    (finding,) = found(audit(cgroups, pods=pods if has_pods else None), "pressure")

    assert finding.evidence.get("pods") == largest


@pytest.mark.parametrize(
    ("free", "limit", "cause"),
    [(100, 4000, "node is short"), (100, 3001, "its memory limit"), (2000, 4000, "waits")],
)
def test_cause_of_a_stall_while_page_cache_counts_as_available(
    free: int, limit: int, cause: str
) -> None:
    cgroups = {
        "/": root(8000),
        POD: {**usage(3000), "memory.max": limit * MIB},
        CONTAINER: {**usage(3000), **STALL, "memory.max": limit * MIB},
    }

    (finding,) = found(audit(cgroups, tree=meminfo(available=2000, free=free)), "pressure")

    assert cause in finding.summary


@pytest.mark.parametrize(("in_unit", "holder"), [(400, "agent.service"), (0, "running units")])
def test_shared_memory_is_listed_before_and_after_a_restart(in_unit: int, holder: str) -> None:
    def holding(shmem: int) -> dict[str, object]:
        return usage(shmem + 1) | {"memory.stat": flat(inactive_file=0, shmem=shmem * MIB)}

    cgroups = {"/system.slice": holding(400), "/system.slice/agent.service": holding(in_unit)}

    (finding,) = found(audit(cgroups, {"kind": "KubeletConfiguration"}), "reservation-exceeded")

    assert f"{holder} (40" in finding.message
    assert finding.message.count("tmpfs") == 1
    assert "leak" not in finding.advice.explanation


@pytest.mark.parametrize(("used", "first"), [(100, "default/high"), (101, "default/low")])
def test_pod_that_uses_exactly_its_request_is_evicted_last(used: int, first: str) -> None:
    """The source is exceedMemoryRequests in kubelet's eviction manager."""
    cgroups = {"/": root(9800), POD: usage(used), OTHER_POD: usage(200)}
    pods = [pod_object("low", UID, "100Mi"), pod_object("high", OTHER_UID, "100Mi", priority=1)]

    (finding,) = found(audit(cgroups, {}, pods=pods), "eviction-headroom")

    assert finding.evidence["pods"][0] == first


@pytest.mark.parametrize(("available", "for_kernel"), [(600, MIB), (599, None)])
def test_shortage_is_reported_for_either_kubelet_or_the_kernel(
    available: int, for_kernel: int | None
) -> None:
    result = audit({"/": root(10000 - available)}, {}, tree=meminfo(available=1))

    (finding,) = found(result, "eviction-headroom")

    assert finding.evidence.get("mem_available_bytes") == for_kernel


@pytest.mark.parametrize(
    ("limit", "config", "allocatable"),
    [("max", None, 10000), ("max", {}, 9900), (9901 * MIB, {}, 9900), (9899 * MIB, {}, 9899)],
)
def test_lowest_known_bound_is_the_memory_that_pods_can_use(
    limit: object, config: Any, allocatable: int
) -> None:
    result = audit({"/kubepods": {"memory.max": limit}}, config)

    assert result.memory.allocatable_bytes == allocatable * MIB


NO_THRESHOLD = {"evictionHard": {"nodefs.available": "5%"}}
STALLED_POD: Cgroups = {POD: usage(100), CONTAINER: usage(100) | STALL}


@pytest.mark.parametrize(
    ("cgroups", "kernel", "config", "codes"),
    [
        ({"/": root(9900)}, {}, NO_THRESHOLD, {"eviction-headroom", "no-eviction-threshold"}),
        ({"/": root(9900)}, {}, {}, {"eviction-headroom"}),
        ({"/": root(9900)}, {}, None, {"eviction-headroom"}),
        ({"/": root(9900)}, meminfo(active=8000, available=8000), NO_THRESHOLD, set()),
        (STALLED_POD, meminfo(free=100), NO_THRESHOLD, {"pressure", "no-eviction-threshold"}),
        (STALLED_POD, meminfo(free=5000), NO_THRESHOLD, {"pressure"}),
    ],
)
def test_missing_threshold_is_reported_only_during_a_shortage(
    cgroups: Cgroups, kernel: dict[str, str], config: Any, codes: set[str]
) -> None:
    assert {item.code for item in audit(cgroups, config, tree=kernel).report.findings} == codes


@pytest.mark.parametrize(("capacity", "size"), [(900, "100Mi"), (2048, "204Mi"), (6000, "500Mi")])
def test_new_threshold_is_a_bounded_tenth_of_the_node_and_keeps_the_other_signals(
    capacity: int, size: str
) -> None:
    result = audit({"/": root(capacity)}, NO_THRESHOLD, node={"capacity_bytes": capacity * MIB})

    (finding,) = found(result, "no-eviction-threshold")
    (edit,) = finding.advice.edits
    assert edit.fields == {"evictionHard": {"nodefs.available": "5%", "memory.available": size}}


def test_full_node_is_only_a_warning_if_its_threshold_is_unknown() -> None:
    (finding,) = audit({"/": root(10001)}).report.findings

    assert (finding.severity, finding.evidence["actual"]) == ("warning", "0")


def test_node_signal_is_reported_if_both_are_equally_close() -> None:
    (finding,) = audit({"/": root(9800), "/kubepods": kubepods(200)}, {}).report.findings

    assert finding.evidence["signal"] == "memory.available"


@pytest.mark.parametrize(
    ("files", "expected"),
    [
        (kubepods(700), (700 * MIB, 100 * MIB)),
        (kubepods(-1), (0, 100 * MIB)),
        (kubepods(0) | usage(10, inactive=11), (4000 * MIB, 100 * MIB)),
        (kubepods(700) | {"memory.max": "max"}, (None, None)),
        (memory(max=4000) | {"memory.stat": flat(inactive_file=0)}, (None, None)),
    ],
)
def test_signal_for_pods_lies_between_zero_and_the_limit_of_kubepods(
    files: Any, expected: Any
) -> None:
    figures = audit({"/kubepods": files}, {}).memory

    assert (figures.allocatable_available_bytes, figures.allocatable_threshold_bytes) == expected


def test_figures_that_depend_on_an_unknown_capacity_are_unknown() -> None:
    cgroups: Cgroups = {"/": root(100), "/kubepods": {"memory.max": "max"}}

    result = audit(cgroups, {}, node={"capacity_bytes": None}, tree=meminfo(available=1))

    assert result.memory == NodeMemory(reserved_bytes=0)


@pytest.mark.parametrize(
    ("files", "kernel"),
    [
        (root(100) | memory(current=100), ""),  # the root of a container's cgroup namespace
        ({"memory.stat": flat(anon=MIB)}, ""),
        ({}, "MemAvailable: 1 kB\nInactive(file): 1 kB\n"),
        ({}, "AnonPages: 1 kB\nCached: 1 kB\nBuffers: 1 kB\nSwapCached: 1 kB\n"),
    ],
)
def test_partial_statistics_are_a_skipped_check(files: Any, kernel: str) -> None:
    result = audit({"/": files}, {}, tree={"meminfo": kernel})

    assert result.memory.available_bytes is None
    assert MissingInput.MEMORY_STATISTICS in skipped(result, "eviction-headroom")


def test_first_cgroup_does_not_replace_a_missing_root() -> None:
    reading = tree({"/a": {"stat": root(100)["memory.stat"]}})

    result = audit_cgroups(reading, {}, NodeFacts(capacity_bytes=10000 * MIB))

    assert result.memory.available_bytes is None


@pytest.mark.parametrize(
    ("config", "reserved", "needs"),
    [
        ({"kubeReserved": {"memory": "1Gi"}}, 1024 * MIB, []),
        (None, None, [MissingInput.KUBELET_CONFIG]),
        ("--max-pods=10", None, [MissingInput.COMPLETE_KUBELET_CONFIG]),
    ],
)
def test_reservation_is_known_only_from_a_complete_configuration(
    config: Any, reserved: int | None, needs: list[str]
) -> None:
    result = audit({"/system": usage(100)}, config)

    assert result.memory.reserved_bytes == reserved
    assert skipped(result, "reservation-exceeded") == needs


@pytest.mark.parametrize(
    ("cgroups", "expected"),
    [
        ({"/system": usage(100), POD: usage(500)}, 100 * MIB),
        ({"/system": usage(100), "/without-controller": {}}, 100 * MIB),
        ({"/system": usage(100), "/": usage(100)}, None),  # only a part of the tree
        ({POD: usage(500)}, None),
    ],
)
def test_daemons_are_the_measured_cgroups_beside_kubepods(
    cgroups: Cgroups, expected: int | None
) -> None:
    assert audit(cgroups).memory.daemons_bytes == expected


def test_pods_of_a_second_kubelet_are_not_daemons() -> None:
    files = {"current": MIB, "stat": flat(inactive_file=0)}
    paths = ("/a", "/a/kubepods", "/b", "/b/kubepods", "/system")

    assert audit_cgroups(tree(dict.fromkeys(paths, files))).memory.daemons_bytes == MIB


@pytest.mark.parametrize(
    ("path", "files", "excess"),
    [
        (POD, usage(100) | memory(max=100), 0),
        (BURSTABLE_POD, usage(100, inactive=10) | memory(low=30, max=200), 60),
        (BURSTABLE_POD, memory(current=100, min=30), 70),
        (BURSTABLE_POD, usage(10) | memory(low=30), 0),
        (BURSTABLE_POD, {}, 0),
    ],
)
def test_request_of_an_unlisted_pod_is_estimated_from_its_cgroup(
    path: str, files: Any, excess: int
) -> None:
    figures = audit({path: files}).memory

    assert figures.pod_excess == ((f"pod{UID}", excess * MIB),)
    assert figures.above_request == ()


@pytest.mark.parametrize(
    ("used", "above"), [(132, ()), (133, (("default/a", 133 * MIB, 100 * MIB),))]
)
def test_pod_barely_above_its_request_is_no_cause(used: int, above: Any) -> None:
    assert audit({BURSTABLE_POD: usage(used)}, pods=[running_pod()]).memory.above_request == above


@pytest.mark.parametrize(
    ("uid", "order"),
    [(OTHER_UID, [f"pod{OTHER_UID}", "default/a"]), ("1" * 32, ["default/a"])],
)
def test_unlisted_pod_is_ranked_with_the_default_priority_unless_it_is_static(
    uid: str, order: list[str]
) -> None:
    cgroups = {"/": root(9800), BURSTABLE_POD: usage(200), f"{BURSTABLE}/pod{uid}": usage(900)}

    (finding,) = found(audit(cgroups, pods=[running_pod()]), "eviction-headroom")

    assert finding.evidence["pods"] == order


@pytest.mark.parametrize(
    ("cgroups", "largest"),
    [
        ({"/kubepods": kubepods(0), **STALLED_POD}, [f"pod{UID}"]),
        ({"/system": memory(current=10, max=10), **STALLED_POD}, None),
        ({"/kubepods": kubepods(0), "/system": usage(10) | STALL}, None),
        ({"/kubepods": kubepods(0), CONTAINER: STALL}, None),  # It may be at its own limit.
    ],
)
def test_full_kubepods_explains_only_the_stall_of_a_pod_below_its_limit(
    cgroups: Cgroups, largest: list[str] | None
) -> None:
    (finding,) = found(audit(cgroups), "pressure")

    assert finding.evidence.get("pods") == largest


@pytest.mark.parametrize(
    ("used", "is_listed", "largest"),
    [
        (200, True, ["default/a"]),
        (201, True, ["default/a", "default/b"]),
        (201, False, [f"pod{OTHER_UID}", "default/a"]),
    ],
)
def test_pod_within_its_request_is_named_only_if_it_holds_the_most_memory(
    used: int, is_listed: bool, largest: list[str]
) -> None:
    cgroups = {"/": root(9800), BURSTABLE_POD: usage(200) | STALL, OTHER_POD: usage(used)}
    others = [pod_object("b", OTHER_UID, "1Gi")] if is_listed else []

    (finding,) = found(audit(cgroups, pods=[running_pod(), *others]), "pressure")

    assert finding.evidence["pods"] == largest


@pytest.mark.parametrize(
    ("system", "kube", "daemons", "settings"),
    [
        (1000, 1000, usage(999), ["systemReserved"]),
        (999, 1001, usage(999), ["kubeReserved"]),
        (1000, 1000, usage(1000), []),
        (601, 0, usage(100), ["systemReserved"]),
        (600, 0, usage(100), []),
        (1000, 1000, {}, []),
    ],
)
def test_larger_reservation_is_lowered_if_most_of_both_and_5_percent_of_the_node_are_unused(
    system: int, kube: int, daemons: Any, settings: list[str]
) -> None:
    config = {"systemReserved": {"memory": f"{system}Mi"}, "kubeReserved": {"memory": f"{kube}Mi"}}
    cgroups = {"/kubepods": kubepods(0), "/system": daemons, **STALLED_POD}

    (finding,) = found(audit(cgroups, config), "pressure")

    assert [name for name in config if name in finding.advice.explanation] == settings
    assert finding.advice.raises_request is (not settings)


@pytest.mark.parametrize(
    ("used", "config"), [(9800, {"kubeReserved": {"memory": "2Gi"}}), (5000, None)]
)
def test_reservation_is_not_lowered_if_it_is_unknown_or_the_whole_node_is_full(
    used: int, config: Any
) -> None:
    pods = usage(7952) | memory(max=7952)
    cgroups = {"/": root(used), "/kubepods": pods, "/system": usage(10), **STALLED_POD}

    (finding,) = found(audit(cgroups, config), "pressure")

    assert finding.advice.raises_request


RESERVED = {"kubeReserved": {"memory": "500Mi"}}


@pytest.mark.parametrize(
    ("daemons", "config", "blames_pods"),
    [(800, RESERVED, True), (801, RESERVED, False), (801, None, True)],
)
def test_shortage_is_blamed_on_the_pods_unless_the_daemons_have_the_larger_excess(
    daemons: int, config: Any, blames_pods: bool
) -> None:
    cgroups = {
        "/": root(9900),
        "/kubepods": usage(9000),
        BURSTABLE_POD: usage(9000) | memory(low=8700),
        "/system": usage(daemons),
    }

    (finding,) = found(audit(cgroups, config), "eviction-headroom")

    assert finding.advice.raises_request is blames_pods


def test_shortage_in_kubepods_is_blamed_on_the_pods_even_if_daemons_use_more() -> None:
    (finding,) = audit({"/": root(9000), "/kubepods": kubepods(200)}, {}).report.findings

    assert finding.advice.raises_request


@pytest.mark.parametrize(("for_kernel", "blames_pods"), [(501, True), (500, False)])
def test_kernels_shortage_is_blamed_on_the_pods_if_kubelet_differs_by_less_than_5_percent(
    for_kernel: int, blames_pods: bool
) -> None:
    cgroups = {"/": root(9000), "/kubepods": usage(8000)}

    result = audit(cgroups, {}, tree=meminfo(available=for_kernel), kubelet_version=36)

    (finding,) = found(result, "eviction-headroom")
    assert finding.advice.raises_request is blames_pods


def test_cache_is_not_dropped_if_its_holder_is_unknown() -> None:
    result = audit({"/kubepods": kubepods(200, cache=3000), POD: usage(3500)}, {})

    (finding,) = found(result, "eviction-headroom")
    assert finding.advice.commands == ()


@pytest.mark.parametrize(("second", "holders"), [(300, [OTHER_UID, UID]), (299, [OTHER_UID])])
def test_limit_is_advised_for_pods_with_a_tenth_of_the_largest_cache(
    second: int, holders: list[str]
) -> None:
    cgroups: Cgroups = {
        "/kubepods": kubepods(200, cache=3300),
        POD: {"memory.stat": flat(active_file=second * MIB)},
        OTHER_POD: {"memory.stat": flat(active_file=3000 * MIB)},
    }

    (finding,) = found(audit(cgroups, {}), "eviction-headroom")

    assert re.findall(f"{UID}|{OTHER_UID}", finding.advice.explanation) == holders


@pytest.mark.parametrize(
    ("paths", "kernel", "needs_root"),
    [
        ((), "6.12.0", True),
        ((), "6.12.0-talos", False),
        (("/init", "/podruntime", "/system"), "6.12.0", False),
    ],
)
def test_new_threshold_for_the_static_policy_is_planned_on_the_node_except_on_talos(
    paths: tuple[str, ...], kernel: str, needs_root: bool
) -> None:
    reserved = {"reservedMemory": [{"numaNode": 0, "limits": {"memory": "500Mi"}}]}
    cgroups = {"/": root(9900), **dict.fromkeys(paths, usage(1))}

    result = audit(cgroups, STATIC | NO_THRESHOLD | RESERVED | reserved, node={"kernel": kernel})

    (finding,) = found(result, "no-eviction-threshold")
    assert [command.needs_root for command in finding.advice.commands] == [needs_root]


@pytest.mark.parametrize(
    ("for_node", "for_pods", "config", "room"),
    [(1000, 2000, {}, 400), (2000, 1000, {}, 400), (1000, 0, None, 500)],
)
def test_room_ends_5_percent_above_the_threshold_of_the_nearer_signal(
    for_node: int, for_pods: int, config: Any, room: int
) -> None:
    figures = audit({"/": root(10000 - for_node), "/kubepods": kubepods(for_pods)}, config).memory

    assert not figures.lacks_room_for(room * MIB)
    assert figures.lacks_room_for(room * MIB + 1)


@pytest.mark.parametrize(("shmem", "is_listed"), [(100, False), (101, True)])
def test_shared_memory_outside_the_units_is_listed_above_a_tenth_of_their_slice(
    shmem: int, is_listed: bool
) -> None:
    files = usage(1000) | {"memory.stat": flat(inactive_file=0, shmem=shmem * MIB)}

    result = audit({"/system.slice": files, "/system.slice/a.service": usage(800)}, {})

    (finding,) = found(result, "reservation-exceeded")
    assert (f"{shmem}Mi" in finding.message) is is_listed


def test_slice_of_pods_is_not_the_largest_daemon() -> None:
    sizes = {
        "/daemon": MIB,
        "/kubepods.slice": 9 * MIB,
        "/kubepods.slice/kubepods-burstable.slice": 9 * MIB,
    }
    reading = tree(
        {path: {"current": size, "stat": flat(inactive_file=0)} for path, size in sizes.items()}
    )

    assert "/daemon" in str(audit_cgroups(reading).memory.daemons_fix)


def test_finding_about_a_daemon_does_not_hide_the_missing_threshold() -> None:
    cgroups = {"/": root(9900), "/kubepods": usage(100), "/system.slice": usage(9000)}

    assert found(audit(cgroups, NO_THRESHOLD | RESERVED), "no-eviction-threshold")


@pytest.mark.parametrize(
    ("unit", "is_advised"),
    [
        ("agent.service", True),
        ("kubelet.service", False),
        ("containerd.service", False),
        ("k3s-agent.service", False),
        ("snap.microk8s.daemon-kubelite.service", False),
        ("run-1.scope", False),
    ],
)
def test_only_an_ordinary_service_is_restarted_and_limited(unit: str, is_advised: bool) -> None:
    daemons = {"/system.slice": usage(9000), f"/system.slice/{unit}": usage(9000)}

    result = audit({"/": root(9900), "/kubepods": usage(100), **daemons}, {})

    (shortage,) = found(result, "eviction-headroom")
    (excess,) = found(result, "reservation-exceeded")
    assert ("restart" in shortage.advice.explanation) is is_advised
    assert ("MemoryMax=" in excess.advice.explanation) is is_advised


def test_small_service_is_not_restarted_for_memory_that_no_cgroup_holds() -> None:
    daemons = {"/system.slice": usage(500), "/system.slice/agent.service": usage(500)}

    result = audit({"/": root(9900), "/kubepods": usage(100), **daemons}, {})

    for code in ("eviction-headroom", "reservation-exceeded"):
        (finding,) = found(result, code)
        assert "restart" not in finding.advice.explanation


@pytest.mark.parametrize(
    ("available", "threshold"),
    [(100, "soft eviction threshold of 2.0Gi"), (99, "kubelet's eviction threshold of 100Mi")],
)
def test_message_names_the_lowest_threshold_that_was_crossed(
    available: int, threshold: str
) -> None:
    (finding,) = found(audit({"/": root(10000 - available)}, SOFT), "eviction-headroom")

    assert threshold in finding.message


# kubelet sees 1000Mi more than the kernel. The reservation and the pod's request are 100Mi each.
@pytest.mark.parametrize(
    ("daemon", "pod", "is_listed", "first"),
    [
        (1100, 100, True, "Check vm."),
        (1101, 100, True, "The system daemons"),
        (701, 500, True, "The system daemons"),
        (50, 1101, True, "Move pods"),
        (50, 1101, False, "Check vm."),
    ],
)
def test_excess_usage_comes_before_kernel_settings_if_it_is_larger_than_the_gap(
    daemon: int, pod: int, is_listed: bool, first: str
) -> None:
    result = audit(
        {"/": root(8900), "/system.slice": usage(daemon), BURSTABLE_POD: usage(pod)},
        {"systemReserved": {"memory": "100Mi"}},
        tree=meminfo(available=100, free=500),
        pods=[running_pod()] if is_listed else None,
    )

    (finding,) = found(result, "eviction-headroom")
    assert finding.advice.explanation.startswith(first)


@pytest.mark.parametrize(("version", "first"), [(37, "default/device"), (38, "default/plain")])
def test_dra_memory_delays_the_eviction_of_a_pod_from_1_38(version: int, first: str) -> None:
    """The source is GetResourceRequestQuantity, in kubelet 1.37.3 and 1.38.0-rc.0."""
    cgroups = {"/": root(9800), POD: usage(900), OTHER_POD: usage(200)}
    with_device = pod_object("device", UID, "100Mi") | {"status": device_status("4Gi")}
    pods = [with_device, pod_object("plain", OTHER_UID, "100Mi")]
    config = {"featureGates": {"DRANodeAllocatableResources": True}}

    result = audit(cgroups, config, pods=pods, kubelet_version=version)

    (finding,) = found(result, "eviction-headroom")
    assert finding.evidence["pods"][0] == first
