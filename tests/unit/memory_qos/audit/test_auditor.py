"""Tests for audit rules that the vectors of the audit-cgroups command do not cover."""

from collections.abc import Iterator
from typing import Any

import pytest
from attrs import evolve

from memqos.base.quantity import NANO
from memqos.cgroup.tree import CgroupTree
from memqos.errors import InputError
from memqos.kubelet.config import KubeletConfig
from memqos.manifests.node import NodeFacts
from memqos.manifests.pods.pod import Container, ContainerRole, Pod, Resources
from memqos.memory_qos.audit.auditor import audit_cgroups, draft_audit
from memqos.memory_qos.audit.result import Audit
from tests.support.memory_qos.audit_trees import ID, MIB, tree


TIERED = KubeletConfig(memory_reservation_policy="TieredReservation")
OFF = KubeletConfig(feature_gates={"MemoryQoS": False})


def summarize(audit: Audit) -> list[tuple[str, str, str | None]]:
    """Return the code, severity and path of each finding."""
    return [(str(item.code), str(item.severity), item.path) for item in audit.report.findings]


def pod(uid: str, request: int, runtime_class: str | None = None) -> Pod:
    """Build a Burstable pod with one running container."""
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


def test_min_equals_max_uses_the_total_of_all_containers() -> None:
    inner = "/kubepods/podg"
    audit = audit_cgroups(
        tree(
            {
                "/kubepods": {"min": 300},
                inner: {"min": 0, "max": 300},
                f"{inner}/{'a' * 64}": {"min": 100, "max": 200},
                f"{inner}/{'b' * 64}": {"min": 200},
            }
        )
    )

    assert ("min-equals-max", "warning", inner) in summarize(audit)


@pytest.mark.parametrize(
    ("usage", "recursive", "expected"),
    [(MIB, False, ["warning"]), (0, False, ["info"]), (MIB, True, []), (MIB, None, [])],
)
def test_nested_crun_cgroup_requires_recursiveprot(
    usage: int, recursive: bool | None, expected: list[str]
) -> None:
    held = {"current": MIB, "min": MIB}
    inner = f"/kubepods/podg/crio-{ID}"
    paths = {"/kubepods": held, "/kubepods/podg": held, inner: held}
    audit = audit_cgroups(
        tree({**paths, f"{inner}/container": {"current": usage}}, recursive=recursive)
    )

    assert [severity for code, severity, _ in summarize(audit)] == expected


@pytest.mark.parametrize(("mglru", "expected"), [(True, 1), (False, 0), (None, 0)])
def test_mglru_is_reported_only_if_memory_low_is_effective(
    mglru: bool | None, expected: int
) -> None:
    for file, times in (("low", expected), ("min", 0)):
        audit = audit_cgroups(tree({"/k": {"current": MIB, file: MIB}}, mglru=mglru))
        assert [code for code, _, _ in summarize(audit)] == ["low-not-floor"] * times


def test_total_memory_min_above_capacity_is_an_error() -> None:
    node = NodeFacts(capacity_bytes=400 * MIB)
    audit = audit_cgroups(tree({"/a": {"min": 300 * MIB}, "/b": {"min": 200 * MIB}}), node=node)

    assert summarize(audit) == [("protection-exceeds-allocatable", "error", None)]


@pytest.mark.parametrize(("own", "expected"), [(899, []), (950, ["warning"]), (1001, ["error"])])
def test_kubepods_min_warns_above_schedulable_and_fails_above_its_limit(
    own: int, expected: list[str]
) -> None:
    # The node has 1024Mi, a 24Mi reservation and a 100Mi eviction threshold.
    kubelet = evolve(TIERED, system_reserved={"memory": "24Mi"})
    audit = audit_cgroups(
        tree({"/kubepods": {"min": own * MIB}}), kubelet, NodeFacts(capacity_bytes=1024 * MIB)
    )

    assert [severity for _, severity, path in summarize(audit) if path] == expected


def test_old_kernel_is_a_warning_if_a_cgroup_can_be_throttled() -> None:
    audit = audit_cgroups(tree({"/a": {"high": MIB}}), node=NodeFacts(kernel="5.4.0"))

    assert ("kernel-livelock", "warning", None) in summarize(audit)


ON = KubeletConfig(feature_gates={"MemoryQoS": True})
POSSIBLE_ROLLBACK = ("stale-protection-effective", "warning", "/kubepods")


@pytest.mark.parametrize(
    ("minor_version", "kubelet", "role", "file", "expected"),
    [
        (37, OFF, "container", "high", "resize"),
        (37, OFF, "container", "low", "container-restart"),
        (37, TIERED, "container", "high", "container-restart"),
        (37, ON, "container", "high", "container-restart"),
        (37, ON, "container", "low", "resize"),
        (36, OFF, "container", "high", "container-restart"),
        (37, OFF, "pod", "low", "pod-recreate"),
        (37, OFF, "kubepods", "min", "kubelet-start"),
        (36, OFF, "kubepods", "min", "never"),
        (37, OFF, "system", "min", "never"),
        # With Memory QoS still on, the audit previews the rollback.
        (37, TIERED, "kubepods", "min", "kubelet-start"),
        (34, ON, "kubepods", "min", "never"),
    ],
)
def test_stale_value_names_the_event_that_clears_it(
    minor_version: int, kubelet: KubeletConfig, role: str, file: str, expected: str
) -> None:
    paths = {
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
    cgroups = {path: {"current": MIB} for path in paths.values()}
    cgroups[paths[role]][file] = MIB
    audit = audit_cgroups(tree(cgroups), reserved, kubelet_version=minor_version, rollback=True)

    (item,) = (item for item in audit.report.findings if item.code.startswith("stale-"))
    assert item.evidence.get("cleared_by") == expected


@pytest.mark.parametrize(
    ("runtime_class", "present", "missing"),
    [
        ("gvisor", False, 0),
        ("kata-qemu", True, 0),
        ("team-a", False, 0),  # An unknown class without container cgroups is a sandbox.
        ("nvidia", True, 0),
        ("nvidia", False, 1),
        (None, False, 1),
    ],
)
def test_sandboxed_pod_is_checked_without_its_containers(
    runtime_class: str | None, present: bool, missing: int
) -> None:
    pod_path = "/kubepods/burstable/poda"
    cgroups = {
        "/kubepods": {"min": MIB, "low": MIB},
        "/kubepods/besteffort": {},
        "/kubepods/burstable": {"low": MIB},
        pod_path: {"low": 0},
    }
    if present:
        cgroups[f"{pod_path}/{ID}"] = {"low": MIB, "min": 0}
    audit = draft_audit(tree(cgroups), TIERED, NodeFacts(), [pod("a", MIB, runtime_class)])

    codes = [str(item.code) for item in audit.report.findings]
    assert codes.count("cgroup-missing") == missing
    assert ("value-missing", "error", pod_path) in summarize(audit)
    is_noted = runtime_class is not None and runtime_class != "nvidia"
    assert (
        any(f"runtimeClassName {runtime_class}" in note.message for note in audit.report.notes)
        is is_noted
    )


def test_container_outside_its_pod_reveals_a_driver_mismatch() -> None:
    service = "/system.slice/containerd.service"
    inner = "/kubepods.slice/kubepods-burstable.slice"
    name = "kubepods-burstable-poda.slice"
    paths = ["/system.slice", service, f"{service}/{name}:cri-containerd:{ID}"]
    paths += ["/kubepods.slice", "/kubepods.slice/kubepods-besteffort.slice", inner]
    cgroups: dict[str, dict[str, int]] = {path: {} for path in (*paths, f"{inner}/{name}")}

    for pods in (None, [pod("a", 0)]):
        findings = draft_audit(tree(cgroups), KubeletConfig(), NodeFacts(), pods).report.findings
        (finding,) = (item for item in findings if item.code == "cgroup-missing")
        assert finding.path is None  # Selecting one pod must not hide it.
        assert f"1 container, such as {paths[2]}" in finding.message
        assert "SystemdCgroup = true" in finding.advice.steps[1].description

    empty = tree({f"/{name}:cri-containerd:{ID}": {"current": 0}})
    assert audit_cgroups(empty).report.findings == ()


def test_totals_are_skipped_with_several_kubelets() -> None:
    cgroups: dict[str, dict[str, int]] = {}
    pods = []
    for name, size in (("a", MIB), ("b", 2 * MIB)):
        top = f"/docker-{name}/kubepods"
        cgroups |= {f"/docker-{name}": {}, top: {"min": size, "low": size}}
        cgroups |= {f"{top}/besteffort": {}, f"{top}/burstable": {"low": size}}
        cgroups |= {f"{top}/burstable/pod{name}": {"low": size}}
        pods.append(evolve(pod(name, size), container_ids=()))
    audit = draft_audit(tree(cgroups), TIERED, NodeFacts(), pods)

    assert [item for item in audit.report.findings if item.code.startswith("value-")] == []
    assert any("the tree has 2 kubepods" in note.message for note in audit.report.notes)


def test_pod_without_container_ids_gets_a_note() -> None:
    without_ids = evolve(pod("a", MIB), container_ids=())
    pod_path = f"/kubepods/burstable/pod{without_ids.uid}"
    parents: dict[str, dict[str, int]] = {"/kubepods": {}, "/kubepods/burstable": {}}
    cgroups = {**parents, pod_path: {"low": MIB}, f"{pod_path}/{ID}": {"low": 7}}

    crashed = evolve(without_ids, ended_ids=(("c", "0301" * 16),))
    for item, is_noted in ((without_ids, True), (crashed, False), (pod("a", MIB), False)):
        notes = draft_audit(tree(cgroups), TIERED, NodeFacts(), [item]).report.notes
        assert any("without container IDs" in note.message for note in notes) is is_noted


def test_unknown_capacity_is_listed_as_missing_input() -> None:
    files = tree({"/kubepods": {}, "/kubepods/burstable": {}, "/kubepods/burstable/poda": {}})
    for capacity, is_noted in ((None, True), (64 << 30, False)):
        node = NodeFacts(capacity_bytes=capacity)
        skipped = draft_audit(files, TIERED, node, [pod("a", MIB)]).report.skipped
        assert any(item.needs == "node-capacity" for item in skipped) is is_noted


def test_pending_pod_needs_no_cgroup() -> None:
    waiting = evolve(pod("a", MIB), container_ids=())
    cgroups: dict[str, dict[str, int]] = {
        path: {} for path in ("/kubepods", "/kubepods/besteffort", "/kubepods/burstable")
    }

    for item, missing in ((waiting, 0), (pod("a", MIB), 1)):
        codes = [
            finding.code
            for finding in draft_audit(tree(cgroups), TIERED, NodeFacts(), [item]).report.findings
        ]
        assert codes.count("cgroup-missing") == missing


def test_rejected_configuration_is_the_only_finding() -> None:
    rejected = KubeletConfig(memory_throttling_factor=7.0)
    audit = draft_audit(
        tree({"/kubepods": {"min": 0, "low": 0}}), rejected, NodeFacts(), [pod("a", MIB)]
    )

    assert summarize(audit) == [("factor-range", "error", None)]


def test_tree_without_kubepods_skips_the_cgroups_of_pods() -> None:
    for path, expected in (("/kubepods.slice", False), ("/system.slice", True)):
        skipped = audit_cgroups(tree({path: {}})).report.skipped
        assert any(item.check == "pod-cgroups" for item in skipped) is expected


@pytest.mark.parametrize("path", ["/burstable", "/kubelet-kubepods-besteffort.slice"])
def test_tree_that_starts_at_kubepods_is_rejected(path: str) -> None:
    with pytest.raises(InputError, match="starts at kubepods"):
        audit_cgroups(tree({path: {}}), KubeletConfig(), NodeFacts())


def test_root_with_memory_current_is_noted_as_a_partial_tree() -> None:
    for files, expected in (({}, False), ({"current": MIB}, True)):
        notes = audit_cgroups(tree({"/": files, "/kubepods": {}})).report.notes
        assert any("part of the cgroup tree" in note.message for note in notes) is expected


def node_tree(parent: int, child: int, *, top: int = 8 * MIB) -> CgroupTree:
    """Build a tree of kubepods and one pod, given the usage of each."""
    return tree(
        {
            "/kubepods": {"current": parent, "min": top},
            "/kubepods/poda": {"current": child, "min": 8 * MIB},
        }
    )


def trees(*readings: CgroupTree) -> Any:
    """Return a function that returns the next tree on each call."""
    remaining: Iterator[CgroupTree] = iter(readings)
    return lambda: next(remaining)


def test_ineffective_protection_must_appear_in_both_readings() -> None:
    ineffective, effective = node_tree(8 * MIB, 8 * MIB, top=0), node_tree(8 * MIB, 8 * MIB)
    expected = [("ineffective-ancestor", "error", "/kubepods/poda")]

    assert summarize(audit_cgroups(ineffective)) == expected
    assert summarize(audit_cgroups(ineffective, reread=trees(ineffective))) == expected
    assert summarize(audit_cgroups(ineffective, reread=trees(effective))) == []
    assert (
        summarize(audit_cgroups(effective, reread=trees())) == []
    )  # A healthy tree is read once.


ON = KubeletConfig(feature_gates={"MemoryQoS": True})


def burstable_tree(file: str, **pod_files: int) -> CgroupTree:
    """Build a tree in which one file protects a Burstable pod at every level."""
    unset = {"current": MIB, "min": 0, "low": 0, "high": "max", "max": "max"}
    protected = {**unset, file: MIB}
    return tree(
        {
            "/kubepods": protected,
            "/kubepods/besteffort": unset,
            "/kubepods/burstable": protected,
            "/kubepods/burstable/podb": {**protected, **pod_files},
            f"/kubepods/burstable/podb/{ID}": {**protected, "swap.max": 0},
        }
    )


@pytest.mark.parametrize("pods", [None, [pod("b", MIB)]])
def test_values_that_only_an_older_version_writes_are_not_called_stale(pods: Any) -> None:
    audit = draft_audit(burstable_tree("min"), ON, NodeFacts(), pods)

    assert summarize(audit) == []
    assert audit.report.skipped[0].needs == "kubelet-version"


@pytest.mark.parametrize(("config", "is_uncertain"), [(ON, True), (KubeletConfig(), False)])
def test_stale_high_needs_the_version_if_an_older_kubelet_would_throttle(
    config: KubeletConfig, is_uncertain: bool
) -> None:
    cgroups = tree({"/kubepods": {}, "/kubepods/poda": {}, f"/kubepods/poda/{ID}": {"high": MIB}})

    audit = audit_cgroups(cgroups, config)

    assert [item.code for item in audit.report.findings] == ["stale-high"]
    assert (audit.report.skipped[0].needs == "kubelet-version") is is_uncertain


def test_values_of_either_an_older_version_or_a_rollback_are_one_warning() -> None:
    protected = {"current": MIB, "min": MIB}
    audit = audit_cgroups(tree({"/kubepods": protected, "/kubepods/poda": protected}), ON)

    assert summarize(audit) == [POSSIBLE_ROLLBACK]
    assert "1.34 or 1.35, but not in 1.37" in audit.report.findings[0].message
    assert audit.report.findings[0].advice.commands == ()
    assert audit.version_assumed
    assert "match 1.34 or 1.35" in audit.report.notes[0].message
    assert audit.report.skipped[0].needs == "kubelet-version"


def test_version_that_ignores_the_policy_can_match() -> None:
    config = evolve(ON, memory_reservation_policy="TieredReservation")

    audit = draft_audit(burstable_tree("min"), config, NodeFacts(), [pod("b", MIB)])

    assert summarize(audit) == []


def test_value_that_is_wrong_in_every_version_is_reported() -> None:
    audit = draft_audit(burstable_tree("min", max=9 * MIB), ON, NodeFacts(), [pod("b", MIB)])

    assert [item.file for item in audit.report.findings] == ["memory.max"]


@pytest.mark.parametrize(
    ("file", "config", "options"),
    [
        ("min", ON, {"kubelet_version": "1.37"}),
        ("min", ON, {"rollback": True, "kubelet_version": 37}),
        ("min", OFF, {}),
        ("min", KubeletConfig(), {}),
        ("low", ON, {}),
    ],
)
def test_stale_protection_is_reported_unless_another_version_can_explain_it(
    file: str, config: KubeletConfig, options: Any
) -> None:
    audit = audit_cgroups(burstable_tree(file), config, **options)

    assert ("stale-protection-effective", "error", "/kubepods") in summarize(audit)


def test_rollback_is_not_verified_if_the_version_decides_what_is_stale() -> None:
    audit = audit_cgroups(tree({"/kubepods": {"current": MIB, "min": MIB}}), ON, rollback=True)

    assert (audit.report.status(), audit.report.findings) == ("UNKNOWN", ())
    assert [item.needs for item in audit.report.skipped] == ["kubelet-version"]


def test_rollback_is_not_previewed_if_the_version_decides_what_is_stale() -> None:
    """With this configuration, 1.36 sets memory.high and 1.37 does not."""
    cgroups = {"/kubepods": {}, "/kubepods/podg": {}, f"/kubepods/podg/{ID}": {"high": MIB}}
    config = evolve(TIERED, feature_gates={"MemoryQoS": True})

    audit = audit_cgroups(tree(cgroups), config, rollback=True)

    assert not audit.is_preview
    assert "kubelet-version" in [item.needs for item in audit.report.skipped]


def test_rollback_is_not_previewed_with_a_configuration_that_kubelet_rejects() -> None:
    config = evolve(TIERED, memory_throttling_factor=2.0)

    audit = audit_cgroups(burstable_tree("low"), config, kubelet_version=37, rollback=True)

    assert not audit.is_preview
    assert any(item.prevents_startup for item in audit.report.findings)


@pytest.mark.parametrize(
    ("file", "is_leftover"),
    [
        ("min", True),  # A Burstable pod has it before 1.36, but not under TieredReservation.
        ("low", False),  # Only the pod list says that the pod has no memory request.
    ],
)
def test_audit_points_to_resets_only_for_leftovers(file: str, is_leftover: bool) -> None:
    path = "/kubepods/burstable/poda"
    parents: dict[str, Any] = {"/kubepods": {}, "/kubepods/burstable": {}}
    cgroups = tree({**parents, path: {"current": MIB, file: MIB}})
    container = Container("c", ContainerRole.APP, Resources(cpu=NANO))
    listed = evolve(pod("a", 0), containers=(container,), container_ids=())

    audit = draft_audit(cgroups, TIERED, NodeFacts(), [listed], kubelet_version=37)
    rollback = audit_cgroups(cgroups, TIERED, kubelet_version=37, rollback=True)

    (stale,) = (item for item in audit.report.findings if item.code.startswith("stale-"))
    assert ("audit-cgroups -v" in stale.advice.explanation) is is_leftover
    resets = [
        step.output_file for item in rollback.report.findings for step in item.advice.commands
    ]
    assert resets == [f"/sys/fs/cgroup{path}/memory.{file}"] * is_leftover


def test_rollback_keeps_memory_min_of_a_burstable_pod_if_the_version_is_unknown() -> None:
    """Before 1.36, kubelet ignores the policy and sets this value."""
    config = evolve(TIERED, feature_gates={"MemoryQoS": True})

    audit = audit_cgroups(burstable_tree("min"), config, rollback=True)

    assert (audit.report.status(), audit.report.findings) == ("UNKNOWN", ())


@pytest.mark.parametrize("per_qos", [True, False])
def test_qos_cgroups_are_expected_only_with_cgroups_per_qos(per_qos: bool) -> None:
    config = {"cgroupsPerQOS": per_qos, "enforceNodeAllocatable": []}

    report = audit_cgroups(tree({"/system.slice": {}}), config, pods=[]).report

    assert {item.code for item in report.findings} == ({"cgroup-missing"} if per_qos else set())


def test_object_without_a_uid_is_skipped_with_a_note() -> None:
    template = evolve(pod("a", MIB), uid=None)

    notes = draft_audit(tree({"/kubepods": {}}), TIERED, NodeFacts(), [template]).report.notes

    assert any("1 object without a pod UID" in note.message for note in notes)
