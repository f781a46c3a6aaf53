"""Read the version, options and top directories of a node's cgroup mount."""

from __future__ import annotations

import os
from typing import NamedTuple

from memqos.adapters.fs.host import Host
from memqos.adapters.node.records import HIERARCHY_RECORD
from memqos.errors import HostIOError


CGROUP_MOUNT = "sys/fs/cgroup"
#: Files that identify a cgroup tree and its version.
CGROUP_MARKERS = ("cgroup.controllers", "memory/cgroup.procs", "unified/cgroup.controllers")
#: PID 1 has the host's mount table. Our own is the fallback.
MOUNT_TABLES = ("proc/1/mounts", "proc/mounts")
#: The QoS cgroups below kubepods, for each cgroup driver.
_QOS_CGROUPS = {
    "kubepods": {"burstable", "besteffort"},
    "kubepods.slice": {"kubepods-burstable.slice", "kubepods-besteffort.slice"},
}


class Mount(NamedTuple):
    """The version and options of a node's cgroup mount.

    Attributes:
        version: 1 or 2; None if unknown.
        hybrid: Whether a cgroup v1 node also has a cgroup2 mount.
        options: The cgroup2 mount options; None if unknown.
    """

    version: int | None
    hybrid: bool
    options: tuple[str, ...] | None

    @property
    def recursive(self) -> bool | None:
        """Whether memory_recursiveprot is set, or None if unknown."""
        return None if self.options is None else "memory_recursiveprot" in self.options

    @property
    def is_local(self) -> bool:
        """Whether memory_localevents is set, so that memory.events excludes descendants."""
        return "memory_localevents" in (self.options or ())


def read_mount(host: Host, *, root: str | None = None) -> Mount:
    """Detect the cgroup version and mount options from the mount table and marker files.

    Raises:
        HostIOError: `root` is a node's root directory instead of a cgroup tree.
    """
    if root is not None:
        if os.path.isdir(os.path.join(root, CGROUP_MOUNT)):
            raise HostIOError(
                root, f"this is not a cgroup tree; pass its {CGROUP_MOUNT} subdirectory"
            )
        is_v2 = os.path.exists(os.path.join(root, "cgroup.controllers"))
        # A copy may lack the root cgroup's files, so assume v2 unless there are signs of v1.
        is_v1 = not is_v2 and any(
            os.path.exists(os.path.join(root, name))
            for name in ("memory/cgroup.procs", "memory.usage_in_bytes")
        )
        unified = os.path.exists(os.path.join(root, "unified", "cgroup.controllers"))
        if is_v1 or (unified and not is_v2):
            return Mount(1, hybrid=unified, options=None)
        return Mount(2, hybrid=False, options=None)
    v1 = v2 = hybrid = False
    options = None
    for line in _read_mount_table(host):
        fields = line.split(" ")
        if len(fields) < 4:
            continue
        # Calico mounts cgroup2 at /run/calico/cgroup, even on a node with cgroup v1.
        if fields[2] == "cgroup2" and fields[1].endswith((CGROUP_MOUNT, "/unified")):
            v2 = v2 or fields[1].endswith("/cgroup")
            hybrid = hybrid or fields[1].endswith("/unified")
            options = tuple(fields[3].split(","))
        elif fields[2] == "cgroup":
            v1 = True
    if v2 or (not v1 and host.exists(f"{CGROUP_MOUNT}/cgroup.controllers")):
        return Mount(2, hybrid=False, options=options)
    if v1 or host.exists(f"{CGROUP_MOUNT}/memory/cgroup.procs"):
        hybrid = hybrid or host.exists(f"{CGROUP_MOUNT}/unified/cgroup.controllers")
        return Mount(1, hybrid=hybrid, options=options)
    return Mount(None, hybrid=False, options=None)


def may_run_guaranteed_pods(host: Host, cgroup_root: str) -> bool:
    """Return False only if the cgroup tree shows that no Guaranteed pod is running.

    That is the case if kubepods contains only the Burstable and BestEffort cgroups. The tree is
    not searched for kubepods if `cgroup_root`, kubelet's ``cgroupRoot``, is not the default.
    """
    tops = [top for top in _QOS_CGROUPS if host.exists(f"{CGROUP_MOUNT}/{top}")]
    if not tops or cgroup_root.strip("/"):
        return True
    for top in tops:
        try:
            names = host.list(f"{CGROUP_MOUNT}/{top}")
        except HostIOError:
            return True
        # Interface files are named like memory.max.
        children = {name for name in names if "." not in name.removesuffix(".slice")}
        if not children or not children <= _QOS_CGROUPS[top]:
            return True
    return False


def read_cgroup_version(host: Host) -> int | None:
    """Return the node's cgroup version, 1 or 2, or None if it is unknown."""
    if version := read_mount(host).version:
        return version
    return {"1": 1, "2": 2}.get(host.find_text(HIERARCHY_RECORD).strip())


def _read_mount_table(host: Host) -> list[str]:
    for table in MOUNT_TABLES:
        try:
            return host.read_text(table).splitlines()
        except HostIOError:
            continue
    return []
