"""Which cgroup is what: kubelet's roles, pods and containers, read off the paths of a tree."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from functools import lru_cache
from typing import NamedTuple

from attrs import frozen

from memqos._util import nearest
from memqos.cgroup import parent_of
from memqos.errors import InputError
from memqos.manifests.pod import Pod, QOSClass
from memqos.memory_qos.model import BESTEFFORT, BURSTABLE, KUBEPODS


#: Prefix of the roles in the subtree that the gate NodeSystemPartition adds after 1.37.
PARTITION = "system:"

_KUBEPODS = re.compile(r"(?:.*-)?kubepods(?:\.slice)?")
_PARTITION = re.compile(r"(?:(?:.*-)?kubepods-)?system(?:\.slice)?")
_QOS = re.compile(r"(?:(?:.*-)?kubepods-(?:system-)?)?(burstable|besteffort)(?:\.slice)?")
_POD = re.compile(
    r"(?:(?:.*-)?kubepods(?:-system)?(?:-burstable|-besteffort)?-)?"
    r"pod([0-9a-zA-Z_-]+?)(\.slice)?"
)
_CONTAINER = re.compile(r"(?:cri-containerd-|crio-|docker-)?([0-9a-f]{12,64})(?:\.scope)?")
# What runc's cgroupfs driver makes of the name that a systemd driver would take apart.
_STRAY = re.compile(r"[^:]+\.slice:[^:]+:([0-9a-f]{12,64})")
_CLASSES = {"burstable": QOSClass.BURSTABLE, "besteffort": QOSClass.BEST_EFFORT}


class Identity(NamedTuple):
    """What a cgroup is.

    Attributes:
        role: as plans name it; ``pod:<uid>`` and ``container:<uid>/<id>`` before a plan is
            matched; empty for what is not kubelet's.
        uid: the pod's, None outside pods.
        container_id: None outside containers.
        qos: the class, None outside pods.
    """

    role: str
    uid: str | None = None
    container_id: str | None = None
    qos: QOSClass | None = None


_OTHER = Identity("")


def identify(paths: Iterable[str]) -> Mapping[str, Identity]:
    """Return what each cgroup is, for either driver and any cgroupRoot.

    Of several kubepods the one nearest to the root is the node's: the others are those of a
    cluster that runs in containers, as kind does, and are not kubelet's here.

    Args:
        paths: absolute within the mount, parents before children.
    """
    return _identify_all(tuple(paths))


def is_kubepods(paths: Iterable[str]) -> bool:
    """Tell the tree of kubepods alone, whose own name is not in it."""
    return any(_QOS.fullmatch(path[1:]) for path in paths if parent_of(path) == "/")


@lru_cache(maxsize=1)  # names, counters and an audit ask for the same tree
def _identify_all(paths: tuple[str, ...]) -> Mapping[str, Identity]:
    tops = {path for path in paths if _KUBEPODS.fullmatch(path.rpartition("/")[2])}
    depth = min((path.count("/") for path in tops), default=0)
    found: dict[str, Identity] = {}
    for path in paths:
        parent = found.get(parent_of(path), _OTHER)
        if not parent.role and parent.uid is None:
            is_top = path.count("/") == depth and path in tops
            found[path] = Identity(KUBEPODS) if is_top else _OTHER
        else:
            found[path] = _identify(path, parent)
    return found


def _identify(path: str, parent: Identity) -> Identity:
    """Return what a cgroup below kubepods is."""
    name = path.rpartition("/")[2]
    if parent.uid is not None:
        match = _CONTAINER.fullmatch(name)
        if parent.container_id is not None or match is None:
            return parent._replace(role="")
        role = f"container:{parent.uid}/{match[1]}"
        return Identity(role, parent.uid, match[1], parent.qos)
    base = parent.role.removeprefix(PARTITION)
    prefix = parent.role.removesuffix(base)
    if base == KUBEPODS and (match := _QOS.fullmatch(name)):
        return Identity(prefix + (BURSTABLE if match[1] == "burstable" else BESTEFFORT))
    if match := _POD.fullmatch(name):
        uid = match[1].replace("_", "-") if match[2] else match[1]
        qos = _CLASSES.get(base.removeprefix("qos:"), QOSClass.GUARANTEED)
        return Identity(f"pod:{uid}", uid, None, qos)
    if parent.role == KUBEPODS and _PARTITION.fullmatch(name):
        return Identity(PARTITION + KUBEPODS)
    return _OTHER


def stray_containers(paths: Iterable[str]) -> Mapping[str, str]:
    """Return the path of each container outside its pod's cgroup, by its ID.

    containerd makes such where kubelet uses the systemd driver and runc does not.
    """
    matches = [(path, _STRAY.fullmatch(path.rpartition("/")[2])) for path in paths]
    return {match[1]: path for path, match in matches if match and "kubepods" in match[0]}


def pods_of_node(
    pods: Sequence[Pod], identities: Mapping[str, Identity], node: str | None = None
) -> tuple[Pod, ...]:
    """Choose the pods of the node that a tree is of: those in it, and those that should be.

    Those of other nodes have no cgroup in it, and neither have pods that are not scheduled. Where
    no pod says its node, all count as its own.

    Args:
        pods: of one node or of many.
        identities: of every path.
        node: its name; by default that of `node_of`.
    """
    present = {item.uid for item in identities.values()}
    if not any(pod.node for pod in pods):
        return tuple(pods)
    node = node or node_of(pods, identities)
    return tuple(pod for pod in pods if pod.uid in present or (node and pod.node == node))


def node_of(pods: Iterable[Pod], identities: Mapping[str, Identity]) -> str | None:
    """Return the name of the node that a tree is of, None where the pods do not say.

    It is the one that most pods in the tree say, or the only one that pods say at all.
    """
    present = {item.uid for item in identities.values()}
    named = [pod for pod in pods if pod.node]
    inside = [pod for pod in named if pod.uid in present]
    names = Counter(pod.node for pod in inside or named)
    return names.most_common(1)[0][0] if inside or len(names) == 1 else None


_LOG = re.compile(r"[^_]+_[^_]+_([^_]+)-([0-9a-f]{12,64})\.log")


@frozen(kw_only=True)
class CgroupNames:
    """What the pods and containers of a tree are called, as far as that is known.

    Attributes:
        identities: what each cgroup is, by path.
        pods: UID to ``namespace/name``.
        containers: id to the container's name.
        node: the name of the node that the tree is of, None where no pod says it.
    """

    identities: Mapping[str, Identity]
    pods: Mapping[str, str]
    containers: Mapping[str, str]
    node: str | None = None

    @property
    def labels(self) -> Mapping[str, str]:
        """``namespace/name`` of pods, with the container's name for containers, by path."""
        if not self.pods:
            return {}
        labels = {path: self._label(item) for path, item in self.identities.items()}
        return {path: label for path, label in labels.items() if label}

    def _label(self, identity: Identity) -> str:
        if identity.uid is None or not identity.role:
            return ""
        pod = self.pods.get(identity.uid, "")
        identifier = identity.container_id or ""  # the sandbox and what has ended have no name
        return f"{pod} {self.containers.get(identifier, identifier[:12])}".strip()

    def find(self, pod: str, container: str | None = None) -> tuple[str, ...]:
        """Return the paths of a pod, or of its containers of a name.

        Args:
            pod: ``namespace/name``, or a UID.
            container: its name, or the beginning of its id.

        Raises:
            InputError: there is no such pod or container.
        """
        uids = {uid for uid, name in self.pods.items() if name == pod} or {pod}
        found = {
            path: item for path, item in self.identities.items() if item.uid in uids and item.role
        }
        if not found:
            raise InputError(f"no such pod in the tree{self._hint(pod)}", source=pod)
        if container is None:
            return tuple(path for path, item in found.items() if item.container_id is None)
        inner = tuple(
            path
            for path, item in found.items()
            if item.container_id is not None
            and (
                self.containers.get(item.container_id) == container
                or (len(container) >= 6 and item.container_id.startswith(container))
            )
        )
        if not inner:
            raise InputError("no such container in the pod", source=f"{pod}: {container}")
        return inner

    def _hint(self, pod: str) -> str:
        """Say which pod may have been meant."""
        if not self.pods:
            return "; names are known from --pods or /var/log/pods only, so give its UID"
        here = {item.uid for item in self.identities.values()}
        names = [name for uid, name in self.pods.items() if uid in here]
        same = (name for name in names if name.endswith(f"/{pod}"))
        near = next(same, None) or nearest(pod, names)
        return f"; did you mean {near}?" if near else ""


def name_cgroups(
    paths: Iterable[str],
    pods: Sequence[Pod] | None = None,
    logs: tuple[Iterable[str], Iterable[str]] = ((), ()),
) -> CgroupNames:
    """Find out what the cgroups of a tree are called.

    Args:
        paths: absolute within the mount; their ancestors are added.
        pods: with their UIDs and container ids; None: not known.
        logs: without pods, the names of kubelet's log directories of pods, such as
            ``kube-system_coredns-x_5f0c9a1e-…``, and of its links to containers' logs, such as
            ``coredns-x_kube-system_coredns-0201….log``.
    """
    # What a cgroup is depends on what it is in, up to the root.
    every: dict[str, None] = {}
    for path in paths:
        new = []
        while path and path not in every:
            new.append(path)
            path = parent_of(path)  # noqa: PLW2901  # up to the first that is known
        every.update(dict.fromkeys(reversed(new)))
    identities = identify(every)
    if pods is None:
        return CgroupNames(
            identities=identities, pods=_of_pods(logs[0]), containers=_of_logs(logs[1])
        )
    known = [pod for pod in pods if pod.uid is not None]
    return CgroupNames(
        identities=identities,
        pods={pod.uid or "": f"{pod.namespace}/{pod.name}" for pod in known},
        containers={identifier: name for pod in known for name, identifier in pod.container_ids},
        node=node_of(pods, identities),
    )


def _of_pods(names: Iterable[str]) -> Mapping[str, str]:
    """Read UID and name of directories; others than those of pods are left out."""
    parts = (name.split("_") for name in names)
    return {part[2]: f"{part[0]}/{part[1]}" for part in parts if len(part) == 3 and all(part)}


def _of_logs(names: Iterable[str]) -> Mapping[str, str]:
    matches = (_LOG.fullmatch(name) for name in names)
    return {match[2]: match[1] for match in matches if match is not None}
