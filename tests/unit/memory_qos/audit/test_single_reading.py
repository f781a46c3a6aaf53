"""Tests for the audit rules about throttling, OOM kills, headroom and NUMA pinning."""

import json
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import pytest

from memqos.cgroup.tree import CgroupFiles, CgroupTree
from memqos.findings import Finding, expand_findings
from memqos.manifests.node import NodeFacts
from memqos.memory_qos.audit.auditor import Audit, audit_cgroups
from memqos.memory_qos.audit.pinning import NUMAAssignments
from memqos.memory_qos.hierarchy import name_cgroups


MIB = 1 << 20
READINGS = json.loads(
    (Path(__file__).parents[3] / "data/inputs/real-kubelet/available-bytes.json").read_text()
)
UID = "00000000-0000-4000-8000-000000000000"
POD = f"/kubepods/pod{UID}"
CONTAINER = f"{POD}/{'a' * 64}"
Cgroups = Mapping[str, Mapping[str, object]]


def flat(**values: int) -> str:
    return "".join(f"{name} {value}\n" for name, value in values.items())


def usage(mebibytes: int, inactive: int = 0) -> dict[str, object]:
    return {"memory.current": mebibytes * MIB, "memory.stat": flat(inactive_file=inactive * MIB)}


def root(working_set: int) -> dict[str, object]:
    return {"memory.stat": flat(anon=working_set * MIB, file=0, inactive_file=0)}


def audit(
    cgroups: Cgroups,
    config: Mapping[str, Any] | None = None,
    *,
    tree: Mapping[str, Any] | None = None,
    node: Mapping[str, Any] | None = None,
    **options: Any,
) -> Audit:
    """Audit a node with 10000Mi of memory. Missing ancestors are added."""
    paths = name_cgroups(["/kubepods", *cgroups])._identities
    items = [
        CgroupFiles(path, 0, {name: f"{text}\n".replace("\n\n", "\n") for name, text in files})
        for path in paths
        for files in [cgroups.get(path, {}).items()]
    ]
    facts: dict[str, Any] = {"capacity_bytes": 10000 * MIB, **(node or {})}
    reading = CgroupTree(cgroups=tuple(items), **(tree or {}))
    return audit_cgroups(reading, config, NodeFacts(**facts), **options)


def found(result: Audit, code: str) -> list[Finding]:
    return [item for item in expand_findings(result.report.findings) if item.code == code]


def skipped(result: Audit, code: str) -> list[str]:
    return [item.needs for item in result.report.skipped if item.check == code]


def throttled(
    current: int, cache: int, some: float, full: float, shmem: int = 0
) -> dict[str, object]:
    averages = "avg60=0.00 avg300=0.00 total=1"
    return {
        "memory.current": current * MIB,
        "memory.high": 100 * MIB,
        "memory.stat": flat(file=(cache + shmem) * MIB, shmem=shmem * MIB),
        "memory.pressure": f"some avg10={some} {averages}\nfull avg10={full} {averages}",
    }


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


@pytest.mark.parametrize(
    ("sizes", "code", "severities"),
    [
        ({"high": 99, "max": 100}, "high-not-below-max", []),
        ({"high": 100, "max": 100}, "high-not-below-max", ["info"]),
        ({"high": 100, "min": 100, "low": 100}, "high-below-protection", []),
        ({"high": 100, "min": 101, "low": 1}, "high-below-protection", ["error"]),
        ({"high": 100, "min": 1, "low": 101}, "high-below-protection", ["error"]),
    ],
)
def test_memory_high_must_lie_between_the_protection_and_the_limit(
    sizes: dict[str, int], code: str, severities: list[str]
) -> None:
    files = {f"memory.{name}": size * MIB for name, size in sizes.items()}

    assert [item.severity for item in found(audit({CONTAINER: files}), code)] == severities


@pytest.mark.parametrize("file", ["memory.min", "memory.low"])
@pytest.mark.parametrize(("second", "severities"), [(40, []), (41, ["warning"])])
def test_children_may_claim_all_of_their_parents_protection(
    file: str, second: int, severities: list[str]
) -> None:
    sizes = {"/kubepods": 100, POD: 60, f"{POD[:-1]}1": second}

    result = audit({path: {file: size * MIB} for path, size in sizes.items()})

    assert [item.severity for item in found(result, "protection-overcommit")] == severities


@pytest.mark.parametrize(
    ("protected", "severities"),
    [(8900, []), (8901, ["warning"]), (9000, ["warning"]), (9001, ["error"])],
)
def test_protection_is_an_error_only_above_the_limit_of_kubepods(
    protected: int, severities: list[str]
) -> None:
    """The limit is 9000Mi, of which the eviction threshold leaves 8900Mi allocatable."""
    config = {"memoryReservationPolicy": "TieredReservation", "kubeReserved": {"memory": "1000Mi"}}

    result = audit({"/kubepods": {"memory.min": protected * MIB}}, config)

    findings = found(result, "protection-exceeds-allocatable")
    assert [item.severity for item in findings] == severities


def test_stall_below_a_throttled_pod_is_one_problem() -> None:
    files = throttled(110, 0, 50, 50)
    result = audit({POD: files, CONTAINER: {"memory.pressure": files["memory.pressure"]}})

    (finding,) = result.report.findings
    assert (finding.path, finding.codes) == (POD, ("livelock-suspected", "throttled", "pressure"))


@pytest.mark.parametrize(("stall", "severity"), [(0, "warning"), (1, "warning"), (7, "error")])
def test_old_kernel_is_an_error_when_throttling_is_observed(stall: int, severity: str) -> None:
    result = audit({CONTAINER: throttled(101, 0, stall, stall)}, node={"kernel": "5.4.0"})

    assert [item.severity for item in found(result, "kernel-livelock")] == [severity]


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


def meminfo(**mebibytes: int) -> dict[str, str]:
    names = {"available": "MemAvailable", "free": "MemFree", "active": "Active(file)"}
    return {
        "meminfo": "".join(f"{names[key]}: {mib << 10} kB\n" for key, mib in mebibytes.items())
    }


def pod_object(name: str, uid: str, request: str, **spec: Any) -> dict[str, Any]:
    container = {"name": "app", "resources": {"requests": {"memory": request}}}
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": name, "uid": uid},
        "spec": {"containers": [container], **spec},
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


STALL = {"memory.pressure": throttled(0, 0, 40, 40)["memory.pressure"]}
OTHER_UID = UID.replace("0", "1")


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


@pytest.mark.parametrize(("in_unit", "holder"), [(400, "agent.service"), (0, "running units")])
def test_shared_memory_is_listed_before_and_after_a_restart(in_unit: int, holder: str) -> None:
    def holding(shmem: int) -> dict[str, object]:
        return usage(shmem + 1) | {"memory.stat": flat(inactive_file=0, shmem=shmem * MIB)}

    cgroups = {"/system.slice": holding(400), "/system.slice/agent.service": holding(in_unit)}

    (finding,) = found(audit(cgroups, {"kind": "KubeletConfiguration"}), "reservation-exceeded")

    assert f"{holder} (40" in finding.message
    assert finding.message.count("tmpfs") == 1
    assert "leak" not in finding.advice.explanation


@pytest.mark.parametrize("name", ["app", "sshd.service", "s*.scope"])
def test_leftover_in_any_child_of_a_pod_is_reset_without_naming_a_host_unit(name: str) -> None:
    path = f"/kubepods.slice/kubepods-pod{UID.replace('-', '_')}.slice/{name}"
    cgroups = {path: {"memory.high": MIB}, f"{path}/nested": {"memory.high": MIB}}

    (finding,) = found(audit(cgroups, rollback=True), "stale-high")

    (command,) = finding.advice.commands
    assert command.output_file == f"/sys/fs/cgroup{path}/memory.high"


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


@pytest.mark.parametrize(
    ("pages", "severity"),
    [
        ([100], "warning"),
        ([99], "info"),
        ([99, 0], "info"),
        ([50, 49], "warning"),
        ([49, 49], "info"),
    ],
)
def test_rounding_may_take_one_page_from_the_protection_for_each_further_container(
    pages: list[int], severity: str
) -> None:
    cgroups = {POD: {"memory.min": 100 * 4096, "memory.max": 100 * 4096}}
    for number, count in enumerate(pages):
        cgroups[f"{POD}/{number:064}"] = {"memory.min": count * 4096}

    assert [item.severity for item in found(audit(cgroups), "min-equals-max")] == [severity]


TIERED = {"memoryReservationPolicy": "TieredReservation"}


@pytest.mark.parametrize(
    ("ooms", "config", "severity"),
    [(1, TIERED, "warning"), (0, TIERED, "info"), (1, {}, "info"), (1, None, "info")],
)
def test_pod_between_restarts_is_at_risk_only_after_an_oom_on_a_node_with_protection(
    ooms: int, config: Any, severity: str
) -> None:
    files = {"memory.min": MIB, "memory.max": MIB, "memory.events.local": flat(oom=ooms)}

    result = audit({POD: files, CONTAINER: {}}, config, kubelet_version=37)

    assert [item.severity for item in found(result, "min-equals-max")] == [severity]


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


@pytest.mark.parametrize(
    ("parent", "used", "is_listed", "effective"),
    [
        (100, 100, True, []),
        (99, 100, True, [99]),
        (99, 99, True, []),  # A cgroup claims only the protection that it uses.
        (99, 100, False, []),
        (0, 100, False, [0]),
    ],
)
def test_partial_protection_is_reported_only_for_a_listed_pod(
    parent: int, used: int, is_listed: bool, effective: list[int]
) -> None:
    sizes = {
        "/kubepods": parent,
        "/kubepods/burstable": parent,
        f"/kubepods/burstable/pod{UID}": 100,
    }
    cgroups = {path: usage(used) | {"memory.low": size * MIB} for path, size in sizes.items()}
    pods = [pod_object("a", UID, "100Mi")] if is_listed else None

    findings = found(audit(cgroups, TIERED, pods=pods, kubelet_version=37), "ineffective-ancestor")

    assert [int(item.evidence["actual"]) // MIB for item in findings] == effective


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
