"""Tests for selecting a victim in a cgroup tree, and for the guards."""

from __future__ import annotations

from pathlib import PurePosixPath
from typing import Any

import pytest

from memqos.cgroup.paths import MOUNT
from memqos.core.expression import OOMClass
from memqos.core.victim import Candidate, Selection
from memqos.oom.candidates import (
    Guards,
    find_candidates,
    guarded_candidates,
    select_victim_in_tree,
)
from memqos.oom.config import parse_oom_config
from memqos.oom.layout import detect_layout
from memqos.oom.recording import replay
from memqos.oom.samples import Sample
from memqos.reporting.report import Report


A = "5f0c9a1e-0000-4000-8000-00000000000a"
B = "5f0c9a1e-0000-4000-8000-00000000000b"
STATIC = "0123456789abcdef0123456789abcdef"


def is_protected(path: str, uid: str) -> bool:
    """Return whether protecting a UID protects the only pod of a tree."""
    tree: dict[str, dict[str, str]] = {path: {}}
    candidates = guarded_candidates(tree, detect_layout(tree), Guards(protected=(uid,)))
    return any(candidate.is_protected for candidate in candidates)


@pytest.mark.parametrize("uid", [A, A[:13]])
@pytest.mark.parametrize(
    "path",
    [
        f"kubepods/pod{A}",
        f"kubepods.slice/kubepods-pod{A.replace('-', '_')}.slice",
    ],
)
def test_uid_or_its_prefix_protects_a_pod_with_both_cgroup_drivers(path: str, uid: str) -> None:
    assert is_protected(path, uid)
    assert not is_protected(path, B)


PATH = f"{MOUNT}/kubepods/besteffort/pod1"


def test_candidate_sizes_come_from_the_matching_files() -> None:
    names = ("current", "peak", "max")
    files = {f"memory.{name}": f"{size}\n" for size, name in enumerate(names, start=1)}
    (candidate,) = find_candidates({"kubepods/besteffort/pod1": files}, detect_layout((), "talos"))
    assert candidate == Candidate(PATH, OOMClass.BESTEFFORT, 1, 2, 3)


def victim(selection: Selection) -> str | None:
    """Return the victim's path."""
    return None if selection.victim is None else selection.victim.candidate.path


LARGE, SMALL = (f"kubepods/besteffort/pod{uid}" for uid in (A, B))


def guarded_victim(large: dict[str, str], guards: Guards) -> str | None:
    """Select between a large pod with the given files and a small pod."""
    files = {"memory.max": "max\n", "cgroup.events": "populated 1\nfrozen 0\n"}
    tree = {
        "kubepods": {},
        "kubepods/besteffort": {},
        LARGE: {**files, "memory.current": "9", **large},
        SMALL: {**files, "memory.current": "5"},
    }
    path = victim(select_victim_in_tree(parse_oom_config(), tree, guards=guards))
    return None if path is None else path.removeprefix(f"{MOUNT}/")


@pytest.mark.parametrize(
    ("guard", "file", "text"),
    [
        ("skip_unpopulated", "cgroup.events", "populated 0\nfrozen 0\n"),
        ("skip_unknown_limit", "memory.max", ""),
        ("skip_unknown_limit", "memory.max", "-1\n"),
    ],
)
def test_guard_skips_only_the_cgroups_it_targets(guard: str, file: str, text: str) -> None:
    every = {
        "skip_unpopulated": Guards(skip_unpopulated=True),
        "skip_unknown_limit": Guards(skip_unknown_limit=True),
    }
    for name, guards in every.items():
        assert guarded_victim({}, guards) == LARGE
        assert guarded_victim({file: text}, guards) == (SMALL if name == guard else LARGE)
    assert guarded_victim({file: text}, Guards()) == LARGE


@pytest.mark.parametrize(
    "guards",
    [
        Guards(protected=(A,)),
        Guards(own=frozenset({f"kubepods/besteffort/pod{A}"})),
    ],
)
def test_protecting_the_large_pod_selects_the_small_one(guards: Guards) -> None:
    assert guarded_victim({}, guards) == SMALL


@pytest.mark.parametrize(
    ("guards", "expected"),
    [
        (Guards(), "x"),
        (Guards(skip_unpopulated=True), "x"),
        (Guards(skip_unknown_limit=True), None),
    ],
)
def test_pod_without_files_has_an_unknown_limit(guards: Guards, expected: str | None) -> None:
    tree = {"kubepods/besteffort/x/container": {"memory.current": "1"}}
    config = parse_oom_config(ranking="1.0")
    path = victim(select_victim_in_tree(config, tree, guards=guards))
    assert path == (expected and f"{MOUNT}/kubepods/besteffort/{expected}")


LARGE_SLICE = f"kubepods.slice/kubepods-pod{A.replace('-', '_')}.slice"
SMALL_SLICE = "kubepods.slice/kubepods-besteffort.slice/x"
TREE = {
    LARGE_SLICE: {"memory.current": "9\n"},
    SMALL_SLICE: {"memory.current": "5\n"},
    "system.slice/containerd.service": {},
    "system.slice/sshd.service": {},
}


def test_tree_selection_follows_the_class_order_setting() -> None:
    for strict, expected in ((True, SMALL_SLICE), (False, LARGE_SLICE)):
        config = parse_oom_config(ranking="double(memory_current.value())", strict=strict)
        selection = select_victim_in_tree(config, TREE)
        assert victim(selection) == f"{MOUNT}/{expected}"
        assert (selection.layout, selection.report.status()) == ("systemd", "OK")


def test_unknown_usage_warns_only_if_no_candidate_has_a_value() -> None:
    tree: dict[str, dict[str, str]] = {path: {} for path in TREE}
    (note,) = select_victim_in_tree(parse_oom_config(), tree).report.unchecked
    assert note.message.startswith("no cgroup has a memory.current")
    tree[LARGE_SLICE] = {"memory.current": "9\n"}
    assert select_victim_in_tree(parse_oom_config(), tree).report == Report()


@pytest.mark.parametrize(
    ("uids", "named"),
    [
        ([A], None),
        ([A, B], f"{B}, so"),
        ([STATIC, B, "y", "z"], f"{STATIC}, {B}, y and 1 more, so"),
        ([STATIC, B, "y"], f"{STATIC}, {B}, y, so"),
    ],
)
def test_protected_uid_without_a_pod_warns(uids: list[str], named: str | None) -> None:
    selection = select_victim_in_tree(parse_oom_config(), TREE, guards=Guards(protected=(*uids,)))
    assert [f"UID {named}" in warning.message for warning in selection.report.notes] == (
        [True] if named else []
    )
    assert all(
        "kubernetes.io/config.hash" in warning.message for warning in selection.report.notes
    )


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ((None, {}), "config is of type NoneType; expected OOMConfig"),
        ((parse_oom_config(), []), "tree is of type list; expected Mapping"),
    ],
)
def test_wrong_argument_type_names_the_argument(arguments: Any, message: str) -> None:
    with pytest.raises(TypeError, match=f"^{message}$"):
        select_victim_in_tree(*arguments)


def test_large_unclassified_cgroup_warns() -> None:
    """Docker-in-Docker containers can escape to the root cgroup."""
    tree = {
        "init": {"memory.current": "9" * 9},
        "kubepods/besteffort/pod1": {"memory.current": str(5 << 20)},
        "podruntime/kubelet": {"memory.current": str(1 << 20)},
        "docker": {"memory.current": str(7 << 20)},
    }
    (warning,) = select_victim_in_tree(parse_oom_config(), tree).report.notes
    assert warning.message == (
        "cgroup docker uses 7Mi, but the OOM handler never kills it, because it belongs "
        "to no class of pods or node services; "
        "look for a privileged pod that created it"
    )
    tree["docker"] = {"memory.current": str(4 << 20)}
    assert select_victim_in_tree(parse_oom_config(), tree).report == Report()


@pytest.mark.parametrize(
    ("usage", "files", "codes"),
    [
        ("memory_peak", {}, ["peak-only"]),
        ("memory_peak", {"memory.peak": "9"}, []),
        ("memory_peak.or(memory_current)", {}, []),
    ],
)
def test_ranking_by_peak_warns_only_on_a_node_without_the_file(
    usage: str, files: dict[str, str], codes: list[str]
) -> None:
    config = parse_oom_config(ranking=f"double({usage}.orValue(0u))")
    selection = select_victim_in_tree(config, {LARGE: {"memory.current": "9", **files}})
    assert [finding.code for finding in selection.report.findings] == codes


@pytest.mark.parametrize("usage", [0, 900])
@pytest.mark.parametrize(("talos", "is_broken"), [("1.13.4", True), ("1.13.6", False)])
def test_selection_says_if_talos_fails_without_a_trigger(
    talos: str, is_broken: bool, usage: int
) -> None:
    """See siderolabs/talos#12526."""
    document = {"cgroupRankingExpression": "double(memory_current.orValue(0u))"}
    config = parse_oom_config(document, talos=talos)

    notes = select_victim_in_tree(config, {LARGE: {"memory.current": str(usage)}}).report.notes

    assert set(config.notes) <= set(notes)
    assert any(note.is_essential for note in notes) is is_broken


def test_selection_says_that_a_disabled_handler_kills_nothing() -> None:
    selection = select_victim_in_tree(parse_oom_config({"triggerExpression": "false"}), TREE)

    assert any("never fires" in note["message"] for note in selection.to_dict()["notes"])


def test_selection_warns_only_about_the_variables_of_the_ranking() -> None:
    config = parse_oom_config(
        trigger="d_qos_memory_current[Burstable] > 1.0",
        ranking='path.contains("postgres") ? 0.0 : 1.0',
        talos="1.13.6",
    )

    selection = select_victim_in_tree(config, TREE)

    assert [item.code for item in selection.report.findings] == ["path-has-no-names"]


POOL = "virtualmachines.partition/shared.partition"


def talos_tree(workload: str) -> dict[str, dict[str, str]]:
    """Return a tree with one Burstable pod, and a larger workload whose parents are larger yet."""
    parents = {
        str(path): {"memory.current": "9999"} for path in PurePosixPath(workload).parents[:-1]
    }
    pod = {"kubepods/burstable/pod1": {"memory.current": "99"}}
    return {**parents, **pod, workload: {"memory.current": "999"}}


@pytest.mark.parametrize(
    "workload", ["taloscontainers/db", "virtualmachines.partition/db", f"{POOL}/db"]
)
@pytest.mark.parametrize(("talos", "is_ranked"), [(None, True), ("1.15.0", True), ("1.14", False)])
def test_talos_own_workload_is_ranked_since_1_15(
    workload: str, talos: str | None, is_ranked: bool
) -> None:
    tree = talos_tree(workload)
    config = parse_oom_config(trigger="true", talos=talos)

    selection = select_victim_in_tree(config, tree)
    (step,) = replay(config, [Sample(seconds=0, tree=tree, proc={})])

    victim = workload if is_ranked else "kubepods/burstable/pod1"
    assert selection.victim is not None
    assert selection.victim.path == f"/sys/fs/cgroup/{victim}"
    assert step.victim == selection.victim
    assert selection.report.is_conclusive
    assert not any("never kills" in note.message for note in selection.report.notes)


@pytest.mark.parametrize(
    ("workload", "service"),
    [
        ("taloscontainers/db", "taloscontainers"),
        ("taloscontainers/db", "taloscontainers/db"),
        (f"{POOL}/db", "virtualmachines.partition"),
        (f"{POOL}/db", POOL),
        (f"{POOL}/db", f"{POOL}/db"),
    ],
)
def test_workload_that_is_declared_a_service_is_not_ranked_with_pods(
    workload: str, service: str
) -> None:
    tree = talos_tree(workload)

    candidates = find_candidates(tree, detect_layout(tree, system=[service]))

    with_pods = [item.path for item in candidates if item.oom_class < OOMClass.PODRUNTIME]
    assert with_pods == ["/sys/fs/cgroup/kubepods/burstable/pod1"]


@pytest.mark.parametrize("name", ["systemd", "cgroupfs"])
def test_other_layouts_do_not_rank_the_cgroups_of_talos_workloads(name: str) -> None:
    tree = {"taloscontainers/db": {}, f"{POOL}/db": {}}

    assert find_candidates(tree, detect_layout(tree, name)) == ()
