"""Which cgroups make up which class, wherever a node keeps its pods and its runtime."""

from typing import Any

import pytest

from memqos.errors import InputError
from memqos.oom import OOMClass, detect_layout
from memqos.oom.candidates import find_candidates
from memqos.oom.layout import children, class_sources, missing_cgroup_warnings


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
def test_names(directories: list[str], expected: str) -> None:
    """By what stands at the top."""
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
def test_pods_below_any_cgroup_root(pod: str, driver: str) -> None:
    """Kubelet's own cgroup is known by its name, and the driver by the form of that."""
    tree = {"system.slice": FILES, pod: FILES}
    layout = detect_layout(tree)
    assert (layout.name, layout.has_pods) == (driver, True)
    assert [each.path for each in find_candidates(tree, layout)] == [f"/sys/fs/cgroup/{pod}"]


def test_pods_of_nested_clusters() -> None:
    """Those nearest to the root are the node's; of two at one height it cannot be told."""
    nested = "docker/0123/kubelet/kubepods/pod9"
    assert POD in str(find_candidates({POD: FILES, nested: FILES}, detect_layout([POD, nested])))
    with pytest.raises(InputError, match="layout is ambiguous"):
        detect_layout(["kubepods", "kubepods.slice"])
    assert detect_layout(["kubepods", "kubepods.slice"], "systemd").name == "systemd"
    with pytest.raises(InputError, match="in one of the nodes"):
        detect_layout([nested, nested.replace("0123", "4567")])


def sources(*paths: str, **more: Any) -> tuple[tuple[str, ...], tuple[str, ...]]:
    """Return where the figures of the system and of the runtime come from."""
    tree = dict.fromkeys(("init.scope", POD, *paths), FILES)
    found = class_sources(detect_layout(tree, **more), tree)
    return found[SYSTEM][1:], found[RUNTIME]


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
def test_runtime(paths: list[str], system: list[str], runtime: list[str]) -> None:
    """A slice is read itself, unless units of the runtime lie in it: then units are added up."""
    assert sources(*paths) == (tuple(system), tuple(runtime))


def test_a_runtime_beside_pods() -> None:
    """A slice that holds the pods as well is not the runtime's."""
    paths = ("kubelet.slice/kubelet.service", "kubelet.slice/kubelet-kubepods.slice")
    tree = dict.fromkeys(paths, FILES)
    assert class_sources(detect_layout(tree), tree)[RUNTIME] == ("kubelet.slice/kubelet.service",)


def test_named_by_the_user() -> None:
    """What is named counts in place of what is found."""
    paths = ("system.slice", "system.slice/a.service", "system.slice/docker.service", "x.slice")
    assert sources(*paths, runtime=["x.slice"]) == (("system.slice",), ("x.slice",))
    named = sources(*paths, runtime=["system.slice/a.service"], system=["init.scope", "x.slice"])
    assert named == (("x.slice",), ("system.slice/a.service",))


def test_sums() -> None:
    """On request everything is added up, or nothing."""
    tree = dict.fromkeys(
        ("system.slice", "system.slice/a.service", "system.slice/kubelet.service", POD), FILES
    )
    alone = class_sources(detect_layout(tree, summed=False), tree)
    assert alone[SYSTEM] == ("system.slice",)
    summed = class_sources(detect_layout(tree, summed=True), tree)
    assert summed[SYSTEM] == ("system.slice/*",)
    assert summed[OOMClass.BESTEFFORT] == (f"{POD.rpartition('/')[0]}/*",)


def test_gaps() -> None:
    """What every node has and this one has not, as far as it matters."""
    tree = {"init.scope": FILES}
    pods, runtime = missing_cgroup_warnings(detect_layout(tree), tree)
    assert pods.startswith("no pods found")
    assert "container runtime" in runtime
    assert missing_cgroup_warnings(detect_layout(tree), tree, {int(SYSTEM)}) == [pods]
    tree |= {POD: FILES, "runtime.slice": FILES}
    assert missing_cgroup_warnings(detect_layout(tree), tree) == []


def test_candidates() -> None:
    """Pods of the three classes, then the runtime, then the units; the runtime only once."""
    paths = (
        "init.scope",
        POD,
        POD.replace("besteffort", "burstable"),
        "kubepods.slice/kubepods-pod3.slice",
        "system.slice/containerd.service",
        "system.slice/ssh.service",
    )
    tree = dict.fromkeys(paths, FILES)
    found = find_candidates(tree, detect_layout(tree))
    assert [each.path.removeprefix("/sys/fs/cgroup/") for each in found] == list(paths[1:])
    assert [int(each.oom_class) for each in found] == [0, 1, 2, 3, 4]
    assert {"", "kubepods.slice", "system.slice"} <= detect_layout(tree).protected


def test_children() -> None:
    """Directories that only lead to others count too, in the order of their bytes."""
    assert children(["a/c", "a/b/x", "é", "z"]) == {
        "": ["a", "z", "é"],
        "a": ["b", "c"],
        "a/b": ["x"],
    }
    names = ["\udcff", "\ud800", "é", "a", "\udc80"]  # ff, eda080, c3a9, 61, 80
    assert children(names) == {"": ["a", "\udc80", "é", "\ud800", "\udcff"]}
