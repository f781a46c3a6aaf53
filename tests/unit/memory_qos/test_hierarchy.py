"""Tests for identifying and naming cgroups from their paths."""

import pytest

from memqos.base.qos import QOSClass
from memqos.errors import InputError
from memqos.manifests.pods.pod import Pod
from memqos.memory_qos.hierarchy import CgroupNames, Identity, identify, name_cgroups, pods_of_node


UID = "5f0c9a1e-0002-4b6d-9c3a-0d2e6f7a0002"
ESCAPED = UID.replace("-", "_")
STATIC = "0123456789abcdef0123456789abcdef"
ID = "0201" * 16


def roles(*paths: str) -> dict[str, str]:
    """Return the roles of the cgroups that kubelet manages."""
    return {path: item.role for path, item in identify(paths).items() if item.role}


def test_static_pod_is_identified_below_a_custom_cgroup_root() -> None:
    top = "/edge.slice/edge-kubepods.slice"
    pod = f"{top}/edge-kubepods-besteffort.slice/edge-kubepods-besteffort-pod{STATIC}.slice"
    paths = ["/edge.slice", top, f"{top}/edge-kubepods-besteffort.slice", pod]

    assert list(roles(*paths).values()) == ["kubepods", "qos:besteffort", f"pod:{STATIC}"]


def test_cgroup_below_a_container_has_no_role() -> None:
    pod = f"/kubepods/pod{UID}"
    identities = identify(["/kubepods", pod, f"{pod}/crio-{ID}", f"{pod}/crio-{ID}/container"])

    assert identities[f"{pod}/crio-{ID}/container"].role == ""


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
def test_system_partition_has_separate_roles(paths: list[str]) -> None:
    assert list(roles(*paths).values()) == ["kubepods", "system:kubepods", "system:qos:burstable"]
    pod = f"{paths[-1]}/" + (
        f"kubepods-system-burstable-pod{ESCAPED}.slice" if "slice" in paths[0] else f"pod{UID}"
    )
    assert identify([*paths, pod])[pod] == Identity(f"pod:{UID}", UID, None, QOSClass.BURSTABLE)


def test_similarly_named_cgroups_have_no_role() -> None:
    assert roles("/system.slice", "/system.slice/kubepods-helper.service") == {}
    assert roles("/kubepods", "/kubepods/x", "/kubepods/x/pod1") == {"/kubepods": "kubepods"}


@pytest.mark.parametrize("node", ["/kubepods/poda/0123456789ab", "/docker/0123456789ab"])
def test_nested_cluster_has_no_roles(node: str) -> None:
    inner = f"{node}/kubelet/kubepods"
    paths = ["/kubepods", "/kubepods/poda", node, f"{node}/kubelet", inner, f"{inner}/podb"]

    assert set(roles(*paths).values()) <= {"kubepods", "pod:a", "container:a/0123456789ab"}
    assert list(roles(*paths[2:]).values()) in ([], ["kubepods", "pod:b"])


POD_PATH = f"/kubepods/pod{UID}"
PATHS = [f"{POD_PATH}/{ID}", f"{POD_PATH}/{ID}/container", f"{POD_PATH}/{'01' * 32}"]
PODS = [
    Pod(kind="Pod", namespace="shop", name="web", uid=UID, container_ids=(("app", ID),)),
    Pod(kind="Pod", namespace="shop", name="planned"),
]
LOGS = (
    [f"shop_web_{UID}", f"kube-system_etcd-a_{STATIC}", "lost+identities", "a_b", "_x_y"],
    [f"web_shop_app-{ID}.log", "README", f"web_shop_{ID}.log"],
)
NAMES, NO_NAMES = name_cgroups(PATHS, PODS), name_cgroups(PATHS)


@pytest.mark.parametrize("names", [NAMES, name_cgroups(PATHS, logs=LOGS)])
def test_labels_come_from_pods_or_log_names(names: CgroupNames) -> None:
    assert names.labels == {
        POD_PATH: "shop/web",
        PATHS[0]: "shop/web app",
        PATHS[2]: "shop/web 010101010101",
    }
    assert NO_NAMES.labels == {}


@pytest.mark.parametrize(
    ("names", "pod", "container", "expected"),
    [
        (NAMES, "shop/web", None, POD_PATH),
        (NO_NAMES, UID, None, POD_PATH),
        (NAMES, "shop/web", "app", PATHS[0]),
        (NO_NAMES, UID, ID[:12], PATHS[0]),
    ],
)
def test_find_accepts_names_and_ids(
    names: CgroupNames, pod: str, container: str | None, expected: str
) -> None:
    assert names.find(pod, container) == (expected,)


@pytest.mark.parametrize(
    ("names", "pod", "container", "message"),
    [
        (NAMES, "shop/db", None, "no such pod in the cgroup tree"),
        (NAMES, "web", None, "no such pod in the cgroup tree; did you mean shop/web?"),
        (NAMES, "shop/wbe", None, "no such pod in the cgroup tree; did you mean shop/web?"),
        (NO_NAMES, "shop/web", None, "pass its UID"),
        (NAMES, "shop/web", "sidecar", "no such container"),
        (NO_NAMES, UID, "02", "no such container"),
    ],
)
def test_find_rejects_an_unknown_pod_or_container(
    names: CgroupNames, pod: str, container: str | None, message: str
) -> None:
    with pytest.raises(InputError, match=message):
        names.find(pod, container)


IDENTITIES = identify(["/kubepods", "/kubepods/poda", "/kubepods/podb", "/kubepods/podc"])


@pytest.mark.parametrize(
    ("nodes", "node", "expected"),
    [
        # The majority determines the node. Pods in the tree are always selected.
        ({"a": "n1", "b": "n1", "x": "n1", "y": "n2", "z": None}, None, "abx"),
        ({"a": "n1", "b": "n1", "c": "n2", "x": "n2"}, None, "abc"),
        ({"a": "n1", "b": None, "c": None, "x": "n1", "y": "n2"}, None, "abcx"),
        ({"a": None, "x": "n1", "y": "n2"}, None, "a"),
        # No pod is bound to a node.
        ({"a": None, "x": None}, None, "ax"),
        ({"a": None, "x": None}, "n1", "ax"),
        # No pod is in the tree, so the node is inferred only if all pods agree.
        ({"x": "n1", "y": "n1", "z": None}, None, "xy"),
        ({"x": "n1", "y": "n2", "z": None}, None, ""),
        # The name is known.
        ({"x": "n1", "y": "n2", "z": None}, "n2", "y"),
        ({"x": "n1", "y": "n1"}, "n2", ""),
        ({"a": "n1", "b": "n1", "x": "n1", "y": "n2"}, "n2", "aby"),
        ({}, None, ""),
    ],
)
def test_pods_are_selected_if_in_the_tree_or_bound_to_its_node(
    nodes: dict[str, str | None], node: str | None, expected: str
) -> None:
    pods = [
        Pod(kind="Pod", namespace="d", name=uid, uid=uid, node=name) for uid, name in nodes.items()
    ]

    assert "".join(pod.name for pod in pods_of_node(pods, IDENTITIES, node)) == expected
