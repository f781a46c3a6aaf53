"""Navigate cgroup paths, and recognize the names that kubelet gives to its cgroups.

Source: ``GetPodContainerName`` in kubelet's cm package.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import NamedTuple


#: The standard mount point.
MOUNT = "/sys/fs/cgroup"

# With a custom cgroupRoot, the systemd driver prefixes a name with those of its parents.
_KUBEPODS = re.compile(r"kubepods|(?:.+-)?kubepods\.slice")
_POD = re.compile(
    r"(?:(?:.*-)?kubepods(?:-system)?(?:-burstable|-besteffort)?-)?"
    r"pod([0-9a-zA-Z_-]+?)(\.slice)?"
)
# A UUID, or the manifest hash of a static pod.
_UID = re.compile(r"[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}|[0-9a-f]{32}")
_NAME_MAX = 255


def is_below(path: str, roots: Iterable[str]) -> bool:
    """Return whether a cgroup is one of `roots` or a descendant of one."""
    return any(root in (path, "/") or path.startswith(f"{root}/") for root in roots)


def parent_of(path: str) -> str:
    """Return the path of a cgroup's parent, or "" for the root."""
    return path.rpartition("/")[0] or ("/" if path != "/" else "")


def is_kubepods(path: str) -> bool:
    """Return whether a path names the kubepods cgroup, the ancestor of all pods."""
    return _KUBEPODS.fullmatch(path.rpartition("/")[2]) is not None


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
    uid = parse_pod_name(path.rpartition("/")[2])
    return uid if uid is not None and _UID.fullmatch(uid) else None


class PodPath(NamedTuple):
    """A pod's UID, and a path relative to the pod's cgroup, which is empty for that cgroup."""

    uid: str
    child: str


def find_pod(path: str) -> PodPath | None:
    """Return the outermost pod that contains a cgroup, or None. A pod can name its own cgroups."""
    names = path.split("/")
    for depth, name in enumerate(names, start=1):
        if uid := pod_uid(name):
            return PodPath(uid, "/".join(names[depth:]))
    return None
