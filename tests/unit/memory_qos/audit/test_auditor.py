"""The audit's rules beyond the vectors, which tests/cli/commands/test_audit_cgroups.py asks."""

from collections.abc import Iterator, Mapping
from typing import Any

import pytest
from attrs import evolve

from memqos.cgroup import CgroupFiles, CgroupTree
from memqos.errors import InputError
from memqos.kubelet.config import KubeletConfig
from memqos.manifests import NodeFacts
from memqos.manifests.pod import Container, ContainerRole, Pod, Resources
from memqos.memory_qos import Audit, FindingCode, audit_cgroups
from memqos.quantity import NANO


MIB = 1 << 20
TIERED = KubeletConfig(memory_reservation_policy="TieredReservation")
OFF = KubeletConfig(feature_gates={"MemoryQoS": False})
ID = "0201" * 16


def tree(cgroups: Mapping[str, Mapping[str, Any]], **mount: Any) -> CgroupTree:
    """Make a tree; files are given as `current`, `min`, `low`, `high`, `max` and others."""
    return CgroupTree(
        cgroups=tuple(
            CgroupFiles(path, 0, {f"memory.{name}": str(text) for name, text in files.items()})
            for path, files in cgroups.items()
        ),
        **mount,
    )


def told(found: Audit) -> list[tuple[str, str, str | None]]:
    """Return code, severity and path."""
    return [(str(item.code), str(item.severity), item.path) for item in found.findings]


def pod(uid: str, request: int, runtime_class: str | None = None) -> Pod:
    """Make a Burstable pod of one container that runs."""
    amounts = Resources(memory=request * NANO)
    return Pod(
        kind="Pod",
        namespace="default",
        name=uid,
        uid=uid,
        containers=(Container("c", ContainerRole.APP, amounts),),
        runtime_class=runtime_class,
        container_ids=(("c", ID),),
    )


def test_two_containers_fill_a_pod() -> None:
    """What counts is the children's sum, even where no cgroup has min equal to max."""
    inner = "/kubepods/podg"
    found = audit_cgroups(
        tree(
            {
                "/kubepods": {"min": 300},
                inner: {"min": 0, "max": 300},
                f"{inner}/{'a' * 64}": {"min": 100, "max": 200},
                f"{inner}/{'b' * 64}": {"min": 200},
            }
        )
    )

    assert ("min-equals-max", "warning", inner) in told(found)


@pytest.mark.parametrize(
    ("usage", "recursive", "expected"),
    [(MIB, False, ["warning"]), (0, False, ["info"]), (MIB, True, []), (MIB, None, [])],
)
def test_cruns_inner_cgroup_relies_on_the_mount_option(
    usage: int, recursive: bool | None, expected: list[str]
) -> None:
    """The `container` of crun below the scope has no values of its own."""
    held = {"current": MIB, "min": MIB}
    inner = f"/kubepods/podg/crio-{ID}"
    paths = {"/kubepods": held, "/kubepods/podg": held, inner: held}
    found = audit_cgroups(
        tree({**paths, f"{inner}/container": {"current": usage}}, recursive=recursive)
    )

    assert [severity for code, severity, _ in told(found)] == expected


@pytest.mark.parametrize(("mglru", "expected"), [(True, 1), (False, 0), (None, 0)])
def test_memory_low_is_no_floor_under_mglru(mglru: bool | None, expected: int) -> None:
    """It is said where memory.low protects anything at all."""
    for file, times in (("low", expected), ("min", 0)):
        found = audit_cgroups(tree({"/k": {"current": MIB, file: MIB}}, mglru=mglru))
        assert [code for code, _, _ in told(found)] == ["low-not-floor"] * times


def test_top_level_memory_min_beyond_the_machine() -> None:
    """What is promised as hard protection cannot be more than there is."""
    node = NodeFacts(capacity_bytes=400 * MIB)
    found = audit_cgroups(tree({"/a": {"min": 300 * MIB}, "/b": {"min": 200 * MIB}}), node=node)

    assert told(found) == [("protection-exceeds-allocatable", "error", None)]


@pytest.mark.parametrize(("own", "expected"), [(899, []), (950, ["warning"]), (1001, ["error"])])
def test_kubepods_beyond_allocatable(own: int, expected: list[str]) -> None:
    """From what kubectl shows on a warning, from the absolute allocatable on an error."""
    # Of 1024 MiB 24 are reserved, and 100 are the eviction threshold.
    kubelet = evolve(TIERED, system_reserved={"memory": "24Mi"})
    found = audit_cgroups(
        tree({"/kubepods": {"min": own * MIB}}), kubelet, NodeFacts(capacity_bytes=1024 * MIB)
    )

    assert [severity for _, severity, path in told(found) if path] == expected


@pytest.mark.parametrize("key", ["high", "oom_kill"])
def test_old_kernel_with_symptoms(key: str) -> None:
    """Throttling on a kernel before 5.9 makes its warning an error; an OOM kill does not."""
    before, after = (
        tree({"/a": {"high": MIB, "events": f"{key} {count}", "events.local": f"{key} {count}"}})
        for count in (0, 1)
    )
    found = audit_cgroups(after, node=NodeFacts(kernel="5.4.0"), before=before)

    expected = "error" if key == "high" else "warning"
    assert ("kernel-livelock", expected, None) in told(found)


ON = KubeletConfig(feature_gates={"MemoryQoS": True})


@pytest.mark.parametrize(
    ("minor_version", "kubelet", "role", "file", "expected"),
    [
        (37, OFF, "container", "high", "resize"),
        (37, OFF, "container", "low", "container-restart"),
        (37, TIERED, "container", "high", "resize"),
        (37, ON, "container", "high", "container-restart"),
        (37, ON, "container", "low", "resize"),
        (36, OFF, "container", "high", "container-restart"),
        (37, OFF, "pod", "low", "pod-recreate"),
        (37, OFF, "kubepods", "min", "kubelet-start"),
        (36, OFF, "kubepods", "min", "never"),
        (37, OFF, "system", "min", "never"),
        # Asked before the rollback, it is what clears the value afterwards.
        (37, TIERED, "kubepods", "min", "kubelet-start"),
        (34, ON, "kubepods", "min", "never"),
    ],
)
def test_what_clears_it(
    minor_version: int, kubelet: KubeletConfig, role: str, file: str, expected: str
) -> None:
    """The table of the specification: restart, resize, kubelet's start, or nothing.

    With the gate off a resize carries memory.high=max, but neither min nor low.
    """
    places = {
        "system": "/system.slice",
        "kubepods": "/kubepods",
        "pod": "/kubepods/poda",
        "container": f"/kubepods/poda/{ID}",
    }
    reserved = KubeletConfig(
        feature_gates=kubelet.feature_gates,
        memory_reservation_policy=kubelet.memory_reservation_policy,
        system_reserved_cgroup="/system.slice",
    )
    cgroups = {path: {"current": MIB} for path in places.values()}
    cgroups[places[role]][file] = MIB
    found = audit_cgroups(tree(cgroups), reserved, kubelet_version=minor_version, rollback=True)

    (item,) = (item for item in found.findings if item.code.startswith("stale-"))
    assert item.cleared_by == expected


# --- what is not kubelet's and runc's ------------------------------------------------------------


@pytest.mark.parametrize(
    ("runtime_class", "present", "missing"),
    [
        ("gvisor", False, 0),
        ("kata-qemu", True, 0),
        ("team-a", False, 0),  # whatever it is called: none of its containers has a cgroup
        ("nvidia", True, 0),
        ("nvidia", False, 1),
        (None, False, 1),
    ],
)
def test_sandboxed_pods(runtime_class: str | None, present: bool, missing: int) -> None:
    """The pod's own cgroup is kubelet's whatever the runtime; its containers may be none."""
    place = "/kubepods/burstable/poda"
    cgroups = {
        "/kubepods": {"min": MIB, "low": MIB},
        "/kubepods/besteffort": {},
        "/kubepods/burstable": {"low": MIB},
        place: {"low": 0},
    }
    if present:
        cgroups[f"{place}/{ID}"] = {"low": MIB, "min": 0}
    found = audit_cgroups(tree(cgroups), TIERED, pods=[pod("a", MIB, runtime_class)])

    codes = [str(item.code) for item in found.findings]
    assert codes.count("cgroup-missing") == missing
    assert ("value-missing", "error", place) in told(found)
    is_noted = runtime_class is not None and runtime_class != "nvidia"
    assert any(f"runtimeClassName {runtime_class}" in text for text in found.notes) is is_noted


def test_containers_outside_their_pods() -> None:
    """The cgroupfs driver takes systemd's `slice:prefix:name` for a directory's name."""
    service = "/system.slice/containerd.service"
    inner = "/kubepods.slice/kubepods-burstable.slice"
    name = "kubepods-burstable-poda.slice"
    paths = ["/system.slice", service, f"{service}/{name}:cri-containerd:{ID}"]
    paths += ["/kubepods.slice", "/kubepods.slice/kubepods-besteffort.slice", inner]
    cgroups: dict[str, dict[str, int]] = {path: {} for path in (*paths, f"{inner}/{name}")}

    for pods in (None, [pod("a", 0)]):
        findings = audit_cgroups(tree(cgroups), KubeletConfig(), pods=pods).findings
        (found,) = (item for item in findings if item.code is FindingCode.CGROUP_MISSING)
        assert found.path is None  # or it would be left out where one pod is asked for
        assert f"1 container, such as {paths[2]}" in found.message
        assert "SystemdCgroup = true" in found.advice.steps[1].description

    left = tree({f"/{name}:cri-containerd:{ID}": {"current": 0}})
    assert audit_cgroups(left).findings == ()


def test_several_kubelets() -> None:
    """The nodes of kind are containers of one machine; each kubelet sums up its own pods."""
    cgroups: dict[str, dict[str, int]] = {}
    pods = []
    for name, size in (("a", MIB), ("b", 2 * MIB)):
        top = f"/docker-{name}/kubepods"
        cgroups |= {f"/docker-{name}": {}, top: {"min": size, "low": size}}
        cgroups |= {f"{top}/besteffort": {}, f"{top}/burstable": {"low": size}}
        cgroups |= {f"{top}/burstable/pod{name}": {"low": size}}
        pods.append(evolve(pod(name, size), container_ids=()))
    found = audit_cgroups(tree(cgroups), TIERED, pods=pods)

    assert [item for item in found.findings if item.code.startswith("value-")] == []
    assert any("of which the tree has 2" in note for note in found.notes)


def test_a_pod_without_a_status() -> None:
    """Its containers are in the tree, and nothing says which is which."""
    nameless = evolve(pod("a", MIB), container_ids=())
    place = f"/kubepods/burstable/pod{nameless.uid}"
    folders: dict[str, dict[str, int]] = {"/kubepods": {}, "/kubepods/burstable": {}}
    cgroups = {**folders, place: {"low": MIB}, f"{place}/{ID}": {"low": 7}}

    crashed = evolve(nameless, ended_ids=(("c", "0301" * 16),))
    for item, is_noted in ((nameless, True), (crashed, False), (pod("a", MIB), False)):
        notes = audit_cgroups(tree(cgroups), TIERED, pods=[item]).notes
        assert any("without container IDs" in note for note in notes) is is_noted


def test_a_node_of_unknown_capacity() -> None:
    """What is worked out from it is not compared."""
    files = tree({"/kubepods": {}, "/kubepods/burstable": {}, "/kubepods/burstable/poda": {}})
    for capacity, is_noted in ((None, True), (64 << 30, False)):
        node = NodeFacts(capacity_bytes=capacity)
        skipped = audit_cgroups(files, TIERED, node, [pod("a", MIB)]).skipped
        assert any(item.needs == "node-capacity" for item in skipped) is is_noted


def test_a_pod_that_does_not_run_yet() -> None:
    """Kubelet makes its cgroup when it starts it: nothing is missing."""
    waiting = evolve(pod("a", MIB), container_ids=())
    cgroups: dict[str, dict[str, int]] = {
        path: {} for path in ("/kubepods", "/kubepods/besteffort", "/kubepods/burstable")
    }

    for item, missing in ((waiting, 0), (pod("a", MIB), 2)):
        codes = [
            finding.code for finding in audit_cgroups(tree(cgroups), TIERED, pods=[item]).findings
        ]
        assert codes.count(FindingCode.CGROUP_MISSING) == missing


def test_a_refused_configuration_is_not_compared_with() -> None:
    """Kubelet cannot run with it, so what is there comes from another."""
    refused = KubeletConfig(memory_throttling_factor=7.0)
    found = audit_cgroups(tree({"/kubepods": {"min": 0, "low": 0}}), refused, pods=[pod("a", MIB)])

    assert told(found) == [("factor-range", "error", None)]


def test_a_tree_without_kubelet() -> None:
    """A machine that is not a node has nothing that could be wrong: say so."""
    for path, expected in (("/kubepods.slice", False), ("/system.slice", True)):
        notes = audit_cgroups(tree({path: {}})).notes
        assert any("there is no kubepods cgroup" in text for text in notes) is expected


@pytest.mark.parametrize("path", ["/burstable", "/kubelet-kubepods-besteffort.slice"])
def test_kubepods_alone(path: str) -> None:
    """An audit that misses every pod in it finds no fault."""
    with pytest.raises(InputError, match="this is kubepods alone"):
        audit_cgroups(tree({path: {}}), KubeletConfig(), NodeFacts())


def test_part_of_a_tree() -> None:
    """The real root has no memory.current; in a container there is more above than is seen."""
    for files, expected in (({}, False), ({"current": MIB}, True)):
        notes = audit_cgroups(tree({"/": files, "/kubepods": {}})).notes
        assert any("part of the cgroup tree" in text for text in notes) is expected


# --- a tree that moves while it is read ----------------------------------------------------------


def node_tree(parent: int, child: int, *, top: int = 8 * MIB) -> CgroupTree:
    """Make kubepods with one pod, and what they use."""
    return tree(
        {
            "/kubepods": {"current": parent, "min": top},
            "/kubepods/poda": {"current": child, "min": 8 * MIB},
        }
    )


def trees(*given: CgroupTree) -> Any:
    """Return a reader that gives one tree after another."""
    found: Iterator[CgroupTree] = iter(given)
    return lambda: next(found)


def test_protection_is_checked_again() -> None:
    """Only what is ineffective both times is reported; the second tree is the answer."""
    void, fine = node_tree(8 * MIB, 8 * MIB, top=0), node_tree(8 * MIB, 8 * MIB)
    expected = [(FindingCode.INEFFECTIVE_ANCESTOR, "error", "/kubepods/poda")]

    assert told(audit_cgroups(void)) == expected
    assert told(audit_cgroups(void, reread=trees(void))) == expected
    assert told(audit_cgroups(void, reread=trees(fine))) == []
    assert told(audit_cgroups(fine, reread=trees())) == []  # and no second look where all is well
