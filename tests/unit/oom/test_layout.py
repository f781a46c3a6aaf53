"""Tests for detecting cgroup layouts."""

from typing import Any

import pytest

from memqos.core import OOMClass
from memqos.errors import InputError
from memqos.oom.candidates import find_candidates
from memqos.oom.layout import children, class_sources, detect_layout, missing_cgroup_warnings
from memqos.reporting.missing_inputs import MissingInput


SYSTEM, RUNTIME = OOMClass.SYSTEM, OOMClass.PODRUNTIME
FILES = {"memory.current": "1\n"}
POD = "kubepods.slice/kubepods-besteffort.slice/kubepods-besteffort-pod1.slice"


@pytest.mark.parametrize(
    ("directories", "expected"),
    [
        (["init", "system/a", "podruntime/kubelet", "kubepods/besteffort/pod1"], "talos"),
        (["init.scope", "system.slice/a.service", "kubepods/besteffort/pod1"], "cgroupfs"),
        (["init.scope", "system.slice/kubelet.service", POD], "systemd"),
        ([], "talos"),
    ],
)
def test_layout_is_detected_from_top_level_cgroups(directories: list[str], expected: str) -> None:
    assert detect_layout(directories).name == expected


@pytest.mark.parametrize(
    ("pod", "driver"),
    [
        (f"container.slice/{POD}", "systemd"),
        ("a.slice/a-b.slice/a-b-kubepods.slice/a-b-kubepods-pod1.slice", "systemd"),
        # kind's nodes, from within
        ("kubelet.slice/kubelet-kubepods.slice/kubelet-kubepods-pod1.slice", "systemd"),
        ("kubelet/kubepods/besteffort/pod1", "cgroupfs"),
        ("kubelet/kubepods/pod1", "cgroupfs"),
        # and from the host
        ("docker/0123/kubelet/kubepods/burstable/pod1", "cgroupfs"),
    ],
)
def test_pods_are_detected_under_a_custom_cgroup_root(pod: str, driver: str) -> None:
    tree = {"system.slice": FILES, pod: FILES}
    layout = detect_layout(tree)
    assert (layout.name, layout.has_pods) == (driver, True)
    assert [candidate.path for candidate in find_candidates(tree, layout)] == [
        f"/sys/fs/cgroup/{pod}"
    ]


def test_shallowest_kubepods_wins_and_ties_are_rejected() -> None:
    nested = "docker/0123/kubelet/kubepods/pod9"
    assert POD in str(find_candidates({POD: FILES, nested: FILES}, detect_layout([POD, nested])))
    with pytest.raises(InputError, match="layout is ambiguous"):
        detect_layout(["kubepods", "kubepods.slice"])
    assert detect_layout(["kubepods", "kubepods.slice"], "systemd").name == "systemd"
    with pytest.raises(InputError, match="in one of the nodes"):
        detect_layout([nested, nested.replace("0123", "4567")])


def sources(*paths: str, **options: Any) -> tuple[tuple[str, ...], tuple[str, ...]]:
    """Return the cgroups that are read for the System and Podruntime classes."""
    tree = dict.fromkeys(("init.scope", POD, *paths), FILES)
    result = class_sources(detect_layout(tree, **options), tree)
    return result[SYSTEM][1:], result[RUNTIME]


@pytest.mark.parametrize(
    ("paths", "system", "runtime"),
    [
        (["system.slice"], ["system.slice"], []),
        (["system.slice", "system.slice/ssh.service"], ["system.slice"], []),
        (
            ["system.slice", "system.slice/ssh.service", "system.slice/containerd.service"],
            ["system.slice/*"],
            ["system.slice/containerd.service"],
        ),
        (["system.slice/ssh.service"], ["system.slice/*"], []),  # the slice was not recorded
        (["system.slice", "runtime.slice"], ["system.slice"], ["runtime.slice"]),
        (["kubereserved.slice"], [], ["kubereserved.slice"]),
        (["kubesvc.slice", "kubesvc.slice/docker.service"], [], ["kubesvc.slice/*"]),
        (["runtime.slice", "runtime.slice/agent.service"], [], ["runtime.slice"]),
        (["system.slice/k0sworker.service"], [], ["system.slice/k0sworker.service"]),
        (
            ["system.slice/snap.microk8s.daemon-kubelite.service"],
            [],
            ["system.slice/snap.microk8s.daemon-kubelite.service"],
        ),
    ],
)
def test_slice_is_summed_only_if_it_contains_runtime_units(
    paths: list[str], system: list[str], runtime: list[str]
) -> None:
    assert sources(*paths) == (tuple(system), tuple(runtime))


def test_slice_that_contains_pods_is_not_counted_as_runtime() -> None:
    paths = ("kubelet.slice/kubelet.service", "kubelet.slice/kubelet-kubepods.slice")
    tree = dict.fromkeys(paths, FILES)
    assert class_sources(detect_layout(tree), tree)[RUNTIME] == ("kubelet.slice/kubelet.service",)


def test_explicit_cgroups_override_detection() -> None:
    paths = ("system.slice", "system.slice/a.service", "system.slice/docker.service", "x.slice")
    assert sources(*paths, runtime=["x.slice"]) == (("system.slice",), ("x.slice",))
    named = sources(*paths, runtime=["system.slice/a.service"], system=["init.scope", "x.slice"])
    assert named == (("x.slice",), ("system.slice/a.service",))


def test_summed_argument_overrides_detection() -> None:
    tree = dict.fromkeys(
        ("system.slice", "system.slice/a.service", "system.slice/kubelet.service", POD), FILES
    )
    alone = class_sources(detect_layout(tree, summed=False), tree)
    assert alone[SYSTEM] == ("system.slice",)
    summed = class_sources(detect_layout(tree, summed=True), tree)
    assert summed[SYSTEM] == ("system.slice/*",)
    assert summed[OOMClass.BESTEFFORT] == (f"{POD.rpartition('/')[0]}/*",)


def test_missing_cgroups_warn_only_for_classes_in_use() -> None:
    tree = {"init.scope": FILES}
    pods, runtime = missing_cgroup_warnings(detect_layout(tree), tree)
    assert pods.message.startswith("found no pods")
    assert runtime.needs is MissingInput.RUNTIME_CGROUP
    assert list(missing_cgroup_warnings(detect_layout(tree), tree, {int(SYSTEM)})) == [pods]
    tree |= {POD: FILES, "runtime.slice": FILES}
    assert list(missing_cgroup_warnings(detect_layout(tree), tree)) == []


def test_candidates_are_listed_once_in_class_order() -> None:
    paths = (
        "init.scope",
        POD,
        POD.replace("besteffort", "burstable"),
        "kubepods.slice/kubepods-pod3.slice",
        "system.slice/containerd.service",
        "system.slice/ssh.service",
    )
    tree = dict.fromkeys(paths, FILES)
    result = find_candidates(tree, detect_layout(tree))
    assert [candidate.path.removeprefix("/sys/fs/cgroup/") for candidate in result] == list(
        paths[1:]
    )
    assert [int(candidate.oom_class) for candidate in result] == [0, 1, 2, 3, 4]
    assert {"", "kubepods.slice", "system.slice"} <= detect_layout(tree).protected


def test_children_include_ancestors_and_sort_bytewise() -> None:
    assert children(["a/c", "a/b/x", "é", "z"]) == {
        "": ["a", "z", "é"],
        "a": ["b", "c"],
        "a/b": ["x"],
    }
    names = ["\udcff", "\ud800", "é", "a", "\udc80"]  # ff, eda080, c3a9, 61, 80
    assert children(names) == {"": ["a", "\udc80", "é", "\ud800", "\udcff"]}
