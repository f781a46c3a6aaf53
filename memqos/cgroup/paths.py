"""Navigate cgroup paths, and recognize the names that kubelet gives to its cgroups.

Source: ``GetPodContainerName`` in kubelet's cm package.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Collection, Iterable
from itertools import pairwise
from typing import NamedTuple

from memqos.base.qos import QOSClass


#: The standard mount point.
MOUNT = "/sys/fs/cgroup"
#: The parents of the containers and virtual machines that Talos runs outside Kubernetes.
TALOS_CONTAINERS, TALOS_VIRTUAL_MACHINES = "taloscontainers", "virtualmachines.partition"
#: The name of the child cgroup in which crun runs a container. See `container_scope`.
CRUN_CHILD = "container"

# With a custom cgroupRoot, the systemd driver prefixes a name with those of its parents:
# `kubelet-kubepods.slice`
_KUBEPODS = re.compile(r"kubepods|(?:.+-)?kubepods\.slice")
# `pod1` with the cgroupfs driver, and `kubelet-kubepods-pod1.slice` with systemd
_POD = re.compile(
    r"(?:(?:.*-)?kubepods(?:-system)?(?:-burstable|-besteffort)?-)?"
    r"pod([0-9a-zA-Z_-]+?)(\.slice)?"
)
#: A UUID, or the manifest hash of a static pod (the annotation kubernetes.io/config.hash).
POD_UID = re.compile(r"[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}|[0-9a-f]{32}")
# `kubepods-burstable-poda.slice:cri-containerd:` and a container ID
_STRAY = re.compile(r"([^:]+\.slice):[^:]+:([0-9a-f]{12,64})")
_NAME_MAX = 255

#: The QoS classes that have a cgroup of their own, by its name.
QOS_CGROUPS = {"burstable": QOSClass.BURSTABLE, "besteffort": QOSClass.BEST_EFFORT}


def is_below(path: str, roots: Iterable[str]) -> bool:
    """Return whether a cgroup is one of `roots` or a descendant of one."""
    return any(root in (path, "/") or path.startswith(f"{root}/") for root in roots)


def parent_of(path: str) -> str:
    """Return the path of a cgroup's parent, or "" for the root."""
    return path.rpartition("/")[0] or ("/" if path != "/" else "")


def is_talos_workload(path: str) -> bool:
    """Return whether a cgroup is among Talos' own containers and virtual machines.

    The path starts with a slash, and may include `MOUNT`.
    """
    return is_below(
        path.removeprefix(MOUNT), (f"/{TALOS_CONTAINERS}", f"/{TALOS_VIRTUAL_MACHINES}")
    )


def is_kubepods(path: str) -> bool:
    """Return whether a path names the kubepods cgroup, the ancestor of all pods."""
    return _KUBEPODS.fullmatch(posixpath.basename(path)) is not None


def parse_pod_name(name: str) -> str | None:
    """Return the UID in the name of a pod's cgroup, with either driver, or None for other names.

    Any UID is accepted, so the caller must know that the cgroup is below kubepods.
    """
    # A log can contain a longer name, which would be slow to match.
    match = _POD.fullmatch(name) if len(name) <= _NAME_MAX else None
    if match is None:
        return None
    return match[1].replace("_", "-") if match[2] else match[1]


def pod_uid(path: str) -> str | None:
    """Extract the pod UID from a cgroup path.

    Source: ``GetPodContainerName`` in kubelet's cm package.

    Args:
        path: The cgroup path, in the format of either cgroup driver.

    Returns:
        The UID, or None if the path is not a pod's cgroup.
    """
    uid = parse_pod_name(posixpath.basename(path))
    return uid if uid is not None and POD_UID.fullmatch(uid) else None


def parse_stray_name(name: str) -> tuple[str, str] | None:
    """Return the pod's slice and the container's ID in the name of a stray container's cgroup.

    If kubelet uses the systemd driver and containerd does not, runc uses systemd's
    ``slice:prefix:name`` literally as a directory name. Return None for other names.
    """
    match = _STRAY.fullmatch(name)
    return (match[1], match[2]) if match and "kubepods" in match[1] else None


class PodPath(NamedTuple):
    """A pod's UID, a path relative to its cgroup (empty for that cgroup), and its QoS class."""

    uid: str
    child: str
    qos: QOSClass

    @property
    def is_nested(self) -> bool:
        """Whether a container created the cgroup for itself, as systemd in a container does."""
        return self.child.partition("/")[2] not in ("", CRUN_CHILD)


def find_pod(path: str) -> PodPath | None:
    """Return the outermost pod that contains a cgroup, or None. A pod can name its own cgroups."""
    names = path.split("/")
    for depth, (parent, name) in enumerate(pairwise(["", *names]), start=1):
        pod, *container = parse_stray_name(name) or (name,)
        if uid := pod_uid(pod):
            classes = (
                qos for key, qos in QOS_CGROUPS.items() if key == parent or f"-{key}-" in pod
            )
            child = "/".join([*container, *names[depth:]])
            return PodPath(uid, child, next(classes, QOSClass.GUARANTEED))
    return None


def container_scope(path: str) -> str:
    """Return the container's scope if `path` is crun's child of it, and otherwise `path`.

    runc runs a container in one cgroup, such as ``crio-ID.scope``. crun runs it in the child
    ``crio-ID.scope/container``, and writes most values to both cgroups. The two are one container,
    which memqos reports under the path of the scope.

    Source: observed with crun 1.21 and the systemd cgroup driver.
    """
    pod = find_pod(path) if path.endswith(CRUN_CHILD) else None
    if pod and "/" in pod.child and not pod.is_nested:
        return parent_of(path)
    return path


def crun_child(scope: str, paths: Collection[str]) -> str | None:
    """Return crun's child of a container's scope, if it is among `paths`."""
    child = f"{scope}/{CRUN_CHILD}"
    return child if child in paths and container_scope(child) == scope else None
