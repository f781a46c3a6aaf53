"""Roles off the paths of a tree, names, and the cgroups of one pod."""

import pytest

from memqos.errors import InputError
from memqos.manifests.pod import Pod, QOSClass
from memqos.memory_qos import CgroupNames, name_cgroups
from memqos.memory_qos.hierarchy import Identity, identify, pods_of_node


UID = "5f0c9a1e-0002-4b6d-9c3a-0d2e6f7a0002"
ESCAPED = UID.replace("-", "_")
STATIC = "0123456789abcdef0123456789abcdef"
ID = "0201" * 16


def roles(*paths: str) -> dict[str, str]:
    """Identify, and return the roles of what is kubelet's."""
    return {path: item.role for path, item in identify(paths).items() if item.role}


def test_cgroup_root() -> None:
    """A cgroupRoot is a level, or several, above; a static pod's UID is a hash."""
    top = "/edge.slice/edge-kubepods.slice"
    pod = f"{top}/edge-kubepods-besteffort.slice/edge-kubepods-besteffort-pod{STATIC}.slice"
    paths = ["/edge.slice", top, f"{top}/edge-kubepods-besteffort.slice", pod]

    assert list(roles(*paths).values()) == ["kubepods", "qos:besteffort", f"pod:{STATIC}"]


def test_cruns_inner_cgroup_is_the_containers() -> None:
    """What is below a container has no role, and nothing is expected of it."""
    pod = f"/kubepods/pod{UID}"
    found = identify(["/kubepods", pod, f"{pod}/crio-{ID}", f"{pod}/crio-{ID}/container"])

    assert found[f"{pod}/crio-{ID}/container"].role == ""


@pytest.mark.parametrize(
    "paths",
    [
        ["/kubepods", "/kubepods/system", "/kubepods/system/burstable"],
        [
            "/kubepods.slice",
            "/kubepods.slice/kubepods-system.slice",
            "/kubepods.slice/kubepods-system.slice/kubepods-system-burstable.slice",
        ],
    ],
)
def test_node_system_partition(paths: list[str]) -> None:
    """The gate's subtree is known, and its QoS cgroups are not taken for the node's."""
    assert list(roles(*paths).values()) == ["kubepods", "system:kubepods", "system:qos:burstable"]
    pod = f"{paths[-1]}/" + (
        f"kubepods-system-burstable-pod{ESCAPED}.slice" if "slice" in paths[0] else f"pod{UID}"
    )
    assert identify([*paths, pod])[pod] == Identity(f"pod:{UID}", UID, None, QOSClass.BURSTABLE)


def test_others_are_not_kubelets() -> None:
    """A service of that name elsewhere, a strange directory within: no role."""
    assert roles("/system.slice", "/system.slice/kubepods-helper.service") == {}
    assert roles("/kubepods", "/kubepods/x", "/kubepods/x/pod1") == {"/kubepods": "kubepods"}


@pytest.mark.parametrize("node", ["/kubepods/poda/0123456789ab", "/docker/0123456789ab"])
def test_a_cluster_in_a_container_is_not_kubelets(node: str) -> None:
    """The cgroups of kind's nodes look the same; the node's own kubepods is the outermost."""
    inner = f"{node}/kubelet/kubepods"
    paths = ["/kubepods", "/kubepods/poda", node, f"{node}/kubelet", inner, f"{inner}/podb"]

    assert set(roles(*paths).values()) <= {"kubepods", "pod:a", "container:a/0123456789ab"}
    assert list(roles(*paths[2:]).values()) in ([], ["kubepods", "pod:b"])


# --- names -------------------------------------------------------------------------------------


PLACE = f"/kubepods/pod{UID}"
PATHS = [f"{PLACE}/{ID}", f"{PLACE}/{ID}/container", f"{PLACE}/{'01' * 32}"]
PODS = [
    Pod(kind="Pod", namespace="shop", name="web", uid=UID, container_ids=(("app", ID),)),
    Pod(kind="Pod", namespace="shop", name="planned"),
]
LOGS = (
    [f"shop_web_{UID}", f"kube-system_etcd-a_{STATIC}", "lost+found", "a_b", "_x_y"],
    [f"web_shop_app-{ID}.log", "README", f"web_shop_{ID}.log"],
)
NAMES, NO_NAMES = name_cgroups(PATHS, PODS), name_cgroups(PATHS)


@pytest.mark.parametrize("names", [NAMES, name_cgroups(PATHS, logs=LOGS)])
def test_labels(names: CgroupNames) -> None:
    """A PodList tells all names, and so do kubelet's logs; a sandbox has its ID."""
    assert names.labels == {
        PLACE: "shop/web",
        PATHS[0]: "shop/web app",
        PATHS[2]: "shop/web 010101010101",
    }
    assert NO_NAMES.labels == {}


@pytest.mark.parametrize(
    ("names", "pod", "container", "expected"),
    [
        (NAMES, "shop/web", None, PLACE),
        (NO_NAMES, UID, None, PLACE),
        (NAMES, "shop/web", "app", PATHS[0]),
        (NO_NAMES, UID, ID[:12], PATHS[0]),
    ],
)
def test_find(names: CgroupNames, pod: str, container: str | None, expected: str) -> None:
    """By name or UID, and a container by name or the beginning of its id."""
    assert names.find(pod, container) == (expected,)


@pytest.mark.parametrize(
    ("names", "pod", "container", "message"),
    [
        (NAMES, "shop/db", None, "no such pod in the tree"),
        (NAMES, "web", None, "no such pod in the tree; did you mean shop/web?"),
        (NAMES, "shop/wbe", None, "no such pod in the tree; did you mean shop/web?"),
        (NO_NAMES, "shop/web", None, "give its UID"),
        (NAMES, "shop/web", "sidecar", "no such container"),
        (NO_NAMES, UID, "02", "no such container"),
    ],
)
def test_no_such_pod(names: CgroupNames, pod: str, container: str | None, message: str) -> None:
    """What is not there is an error, not an empty answer."""
    with pytest.raises(InputError, match=message):
        names.find(pod, container)


HERE = identify(["/kubepods", "/kubepods/poda", "/kubepods/podb", "/kubepods/podc"])


@pytest.mark.parametrize(
    ("nodes", "node", "expected"),
    [
        # What most of the tree's pods say; what is in the tree is there, whatever it says.
        ({"a": "n1", "b": "n1", "x": "n1", "y": "n2", "z": None}, None, "abx"),
        ({"a": "n1", "b": "n1", "c": "n2", "x": "n2"}, None, "abc"),
        ({"a": "n1", "b": None, "c": None, "x": "n1", "y": "n2"}, None, "abcx"),
        ({"a": None, "x": "n1", "y": "n2"}, None, "a"),
        # Nobody says anything: manifests, or the pods of one node.
        ({"a": None, "x": None}, None, "ax"),
        ({"a": None, "x": None}, "n1", "ax"),
        # None is in the tree: one name is this node's, of several nothing is known.
        ({"x": "n1", "y": "n1", "z": None}, None, "xy"),
        ({"x": "n1", "y": "n2", "z": None}, None, ""),
        # The name is known.
        ({"x": "n1", "y": "n2", "z": None}, "n2", "y"),
        ({"x": "n1", "y": "n1"}, "n2", ""),
        ({"a": "n1", "b": "n1", "x": "n1", "y": "n2"}, "n2", "aby"),
        ({}, None, ""),
    ],
)
def test_pods_of_a_node(nodes: dict[str, str | None], node: str | None, expected: str) -> None:
    """Pods of the tree always, those of the node besides, and those of other nodes never."""
    pods = [
        Pod(kind="Pod", namespace="d", name=uid, uid=uid, node=name) for uid, name in nodes.items()
    ]

    assert "".join(pod.name for pod in pods_of_node(pods, HERE, node)) == expected
