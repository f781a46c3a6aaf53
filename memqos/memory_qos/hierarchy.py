"""Identify the QoS class, pod and container of each cgroup from its path."""

from __future__ import annotations

import posixpath
import re
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from functools import lru_cache

from attrs import evolve, frozen

from memqos.base.qos import QOSClass
from memqos.base.wording import format_names, nearest
from memqos.cgroup.paths import (
    QOS_CGROUPS,
    is_kubepods,
    parent_of,
    parse_pod_name,
    parse_stray_name,
)
from memqos.errors import InputError
from memqos.manifests.pods.pod import Pod, ignore_false_mirrors
from memqos.memory_qos.model import BESTEFFORT, BURSTABLE, KUBEPODS
from memqos.reporting.findings import Finding


#: Prefix of the roles in the subtree that the gate NodeSystemPartition adds after 1.37.
PARTITION = "system:"

# Matches "system" with the cgroupfs driver, and "kubepods-system.slice" with systemd.
_PARTITION = re.compile(r"(?:(?:.*-)?kubepods-)?system(?:\.slice)?")
# Matches "burstable", "kubepods-burstable.slice" and "kubepods-system-burstable.slice".
_QOS = re.compile(r"(?:(?:.*-)?kubepods-(?:system-)?)?(burstable|besteffort)(?:\.slice)?")
# Matches a bare container ID, or a scope such as "docker-0123456789ab.scope".
_CONTAINER = re.compile(r"(?:cri-containerd-|crio-|docker-)?([0-9a-f]{12,64})(?:\.scope)?")


@frozen
class Identity:
    """The position of a cgroup in kubelet's hierarchy.

    Attributes:
        role: A node-level role such as ``kubepods``, or ``pod:<uid>``, or
            ``container:<uid>/<id>``. Empty if kubelet does not manage the cgroup.
        uid: The pod's UID, or None outside a pod.
        container_id: The container's ID, or None outside a container.
        qos: The pod's QoS class, or None outside a pod.
    """

    role: str
    uid: str | None = None
    container_id: str | None = None
    qos: QOSClass | None = None

    @property
    def is_pod(self) -> bool:
        """Whether this is a pod's own cgroup, and not one below it."""
        return self.role.startswith("pod:")


_OTHER = Identity("")


def identify(paths: Iterable[str]) -> Mapping[str, Identity]:
    """Return the identity of each cgroup by path, for either driver and any cgroupRoot.

    The node's kubepods is the one closest to the root. Deeper ones belong to nested clusters, such
    as kind, and get no role.

    Args:
        paths: Absolute paths within the cgroup mount, with parents before their children.
    """
    return _identify_all(tuple(paths))


def starts_at_kubepods(paths: Iterable[str]) -> bool:
    """Return whether the tree starts at kubepods instead of the root cgroup."""
    return any(_QOS.fullmatch(path[1:]) for path in paths if parent_of(path) == "/")


@lru_cache(maxsize=1)  # One command identifies the same tree several times.
def _identify_all(paths: tuple[str, ...]) -> Mapping[str, Identity]:
    kubepods_paths = {path for path in paths if is_kubepods(path)}
    depth = min((path.count("/") for path in kubepods_paths), default=0)
    identities: dict[str, Identity] = {}
    for path in paths:
        parent = identities.get(parent_of(path), _OTHER)
        if not parent.role and parent.uid is None:
            is_outermost = path.count("/") == depth and path in kubepods_paths
            identities[path] = Identity(KUBEPODS) if is_outermost else _OTHER
        else:
            identities[path] = _identify(path, parent)
    return identities


def _identify(path: str, parent: Identity) -> Identity:
    """Identify a cgroup below kubepods, given the identity of its parent."""
    name = posixpath.basename(path)
    if parent.uid is not None:
        match = _CONTAINER.fullmatch(name)
        if parent.container_id is not None or match is None:
            return evolve(parent, role="")
        role = f"container:{parent.uid}/{match[1]}"
        return Identity(role, parent.uid, match[1], parent.qos)
    # The system partition repeats the roles of kubepods, as in "system:qos:burstable".
    base = parent.role.removeprefix(PARTITION)
    prefix = parent.role.removesuffix(base)
    if base == KUBEPODS and (match := _QOS.fullmatch(name)):
        return Identity(prefix + (BURSTABLE if match[1] == "burstable" else BESTEFFORT))
    if uid := parse_pod_name(name):
        qos = QOS_CGROUPS.get(base.removeprefix("qos:"), QOSClass.GUARANTEED)
        return Identity(f"pod:{uid}", uid, None, qos)
    if parent.role == KUBEPODS and _PARTITION.fullmatch(name):
        return Identity(PARTITION + KUBEPODS)
    return _OTHER


def stray_containers(paths: Iterable[str]) -> Mapping[str, str]:
    """Return the paths of containers that are outside their pod's cgroup, by container ID.

    This happens when kubelet uses the systemd driver and containerd uses cgroupfs.
    """
    strays = ((path, parse_stray_name(posixpath.basename(path))) for path in paths)
    return {stray[1]: path for path, stray in strays if stray}


def pods_of_node(
    pods: Sequence[Pod], identities: Mapping[str, Identity], node: str | None = None
) -> tuple[Pod, ...]:
    """Select the pods that run on the node that a cgroup tree came from.

    If no pod is bound to any node, all pods are selected, except for those *at admission*.
    Those were captured as a webhook sees them, before scheduling, so no cgroup is expected.

    Args:
        pods: The pods of one or more nodes.
        identities: The result of `identify` for the tree.
        node: The node's name. Defaults to the result of `node_of`.
    """
    present = {item.uid for item in identities.values()}
    if not any(pod.node for pod in pods):
        return tuple(pod for pod in pods if pod.uid in present or not pod.is_new_and_unbound)
    node = node or node_of(pods, identities)
    pods = ignore_false_mirrors(pods, node)
    return tuple(pod for pod in pods if pod.uid in present or (node and pod.node == node))


def node_of(pods: Iterable[Pod], identities: Mapping[str, Identity]) -> str | None:
    """Infer which node a cgroup tree came from, or return None.

    Use the most common ``spec.nodeName`` of the pods in the tree. If the tree contains none of the
    pods, return a name only if all scheduled pods have the same ``spec.nodeName``, and the tree
    does not show other pods in place of their running ones.
    """
    present = {item.uid for item in identities.values()}
    bound = [pod for pod in pods if pod.node]
    in_tree = [pod for pod in bound if pod.uid in present]
    # A mirror pod names its cgroup's UID in an annotation, which a pod on any node can forge. So
    # mirror pods count only if there are no others.
    in_tree = [pod for pod in in_tree if pod.mirror_uid is None] or in_tree
    names = Counter(pod.node for pod in in_tree or bound)
    has_other_pods = any(present) and any(pod.container_ids for pod in bound)
    is_certain = bool(in_tree) or (len(names) == 1 and not has_other_pods)
    return names.most_common(1)[0][0] if is_certain else None


# Matches "web_shop_app-<container ID>.log", for container app of pod shop/web.
_LOG = re.compile(r"[^_]+_[^_]+_([^_]+)-([0-9a-f]{12,64})\.log")


@frozen(kw_only=True)
class CgroupNames:
    """The known names of the pods and containers in a cgroup tree.

    Attributes:
        identities: The identity of each cgroup, by path.
        pods: ``namespace/name`` by pod UID.
        containers: Container names by container ID.
        node: The node's name, or None if it is unknown.
    """

    identities: Mapping[str, Identity]
    pods: Mapping[str, str]
    containers: Mapping[str, str]
    node: str | None = None

    @property
    def labels(self) -> Mapping[str, str]:
        """Display names by cgroup path: ``namespace/pod`` or ``namespace/pod container``."""
        if not self.pods:
            return {}
        labels = {path: self._label(item) for path, item in self.identities.items()}
        return {path: label for path, label in labels.items() if label}

    def _label(self, identity: Identity) -> str:
        if identity.uid is None or not identity.role:
            return ""
        pod = self.pods.get(identity.uid, "")
        identifier = identity.container_id or ""  # Sandboxes and exited containers have no name.
        return f"{pod} {self.containers.get(identifier, identifier[:12])}".strip()

    def add_subject(self, finding: Finding) -> Finding:
        """Name the pod and container of a finding's cgroup, and those of its symptoms."""
        path = finding.path or ""
        while path and path not in self.identities:  # A killed container's cgroup is gone.
            path = parent_of(path)
        identity = self.identities.get(path, _OTHER)
        pod = self.pods.get(identity.uid or "")
        return evolve(
            finding,
            pod=finding.pod or (pod and f"Pod/{pod}"),
            container=self.containers.get(identity.container_id or "", finding.container),
            symptoms=tuple(map(self.add_subject, finding.symptoms)),
        )

    def find(self, pod: str, container: str | None = None) -> tuple[str, ...]:
        """Return the cgroup paths of a pod, or of one of its containers.

        Args:
            pod: ``namespace/name``, or a UID.
            container: A container name, or at least the first six characters of its ID.

        Raises:
            InputError: The pod or container is not in the tree.
        """
        uids = {uid for uid, name in self.pods.items() if name == pod} or {pod}
        container_ids = {
            path: identity.container_id
            for path, identity in self.identities.items()
            if identity.uid in uids and identity.role
        }
        if not container_ids:
            raise InputError(
                f"there is no such pod in the cgroup tree{self._hint(pod)}", source=pod
            )
        paths = tuple(
            path
            for path, container_id in container_ids.items()
            if self._matches(container_id, container)
        )
        if not paths:
            raise InputError("there is no such container in the pod", source=f"{pod}: {container}")
        return paths

    def _matches(self, container_id: str | None, query: str | None) -> bool:
        if container_id is None or query is None:
            return container_id == query  # None selects the pod's own cgroup.
        is_prefix = len(query) >= 6 and container_id.startswith(query)
        return is_prefix or self.containers.get(container_id) == query

    def _hint(self, pod: str) -> str:
        """Return a suggestion to append to the error for an unknown pod."""
        if not self.pods:
            return "; pod names are unknown, so pass its UID or a pod list"
        present = {item.uid for item in self.identities.values()}
        names = [name for uid, name in self.pods.items() if uid in present]
        in_any_namespace = (name for name in names if name.endswith(f"/{pod}"))
        suggestion = next(in_any_namespace, None) or nearest(pod, names)
        if suggestion:
            return f"; did you mean {suggestion}?"
        if not names:
            return "; none of the known pods is on this node"
        return f", which has {format_names(names)}"


def name_cgroups(
    paths: Iterable[str],
    pods: Sequence[Pod] | None = None,
    logs: tuple[Iterable[str], Iterable[str]] = ((), ()),
) -> CgroupNames:
    """Map cgroups to the names of their pods and containers.

    Source: ``GetPodContainerName`` in kubelet's cm package.

    Args:
        paths: Absolute paths within the cgroup mount. Missing ancestors are added.
        pods: Pods with UIDs and container IDs, or None to take the names from `logs`.
        logs: The entry names in /var/log/pods and in /var/log/containers.

    Returns:
        The identity of each cgroup, and the known pod and container names.
    """
    # A cgroup's identity depends on all of its ancestors.
    all_paths: dict[str, None] = {}
    for path in paths:
        missing = []
        while path and path not in all_paths:
            missing.append(path)
            path = parent_of(path)  # noqa: PLW2901  # walks up the tree
        all_paths.update(dict.fromkeys(reversed(missing)))
    identities = identify(all_paths)
    if pods is None:
        return CgroupNames(
            identities=identities,
            pods=_parse_pod_logs(logs[0]),
            containers=_parse_container_logs(logs[1]),
        )
    node = node_of(pods, identities)
    running = [pod for pod in ignore_false_mirrors(pods, node) if pod.uid is not None]
    return CgroupNames(
        identities=identities,
        pods={pod.uid or "": f"{pod.namespace}/{pod.name}" for pod in running},
        containers={identifier: name for pod in running for name, identifier in pod.container_ids},
        node=node,
    )


def _parse_pod_logs(names: Iterable[str]) -> Mapping[str, str]:
    """Map pod UIDs to names, given log directories named ``namespace_name_uid``."""
    parts = (name.split("_") for name in names)
    return {part[2]: f"{part[0]}/{part[1]}" for part in parts if len(part) == 3 and all(part)}


def _parse_container_logs(names: Iterable[str]) -> Mapping[str, str]:
    matches = (_LOG.fullmatch(name) for name in names)
    return {match[2]: match[1] for match in matches if match is not None}
