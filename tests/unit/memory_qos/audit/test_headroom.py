"""Tests for the comparison of a node's usage with its eviction threshold and reservations."""

import json
from pathlib import Path
from typing import Any

import pytest

from memqos.cgroup.tree import CgroupFiles, CgroupTree
from memqos.manifests.node import NodeFacts
from memqos.memory_qos.audit.auditor import audit_cgroups
from tests.support.audit_trees import (
    CONTAINER,
    MIB,
    OTHER_UID,
    POD,
    STALL,
    UID,
    audit,
    flat,
    found,
    pod_object,
    skipped,
    usage,
)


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
        f"/kubepods/pod{OTHER_UID}": usage(6000),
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
    cgroups = {"/": root(9800), POD: usage(used), f"/kubepods/pod{OTHER_UID}": usage(200)}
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
