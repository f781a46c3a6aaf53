"""Find the system daemons that use the most memory, and say how to get it back.

The *daemons* are all cgroups outside kubepods, which kubeReserved and systemReserved should cover.
A restart frees what a daemon has leaked, but not its *shmem*: files in tmpfs, and shared memory.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import NamedTuple

from attrs import evolve

from memqos.base.quantity import format_bytes
from memqos.base.wording import join_words
from memqos.cgroup.paths import is_below, parent_of
from memqos.cgroup.values import MAX
from memqos.memory_qos.audit.audited import AuditedNode
from memqos.memory_qos.audit.headroom.signals import working_set_bytes
from memqos.memory_qos.model import KUBEPODS
from memqos.memory_qos.sizing import NODE_SERVICE
from memqos.reporting.advice import Advice, fix
from memqos.reporting.resize import SET_MEMORY_MAX


FREE_SHMEM = "A restart does not free files in tmpfs, so delete them or move them to disk."
_MAX_NAMED_DAEMONS = 3
# The shmem that stopped units have left in a slice is named above this share of the slice.
_NOTABLE_SHMEM_PERCENT = 10


class Daemon(NamedTuple):
    """A user of memory outside kubepods. Sizes are in bytes."""

    path: str
    size: int
    shmem: int
    has_limit: bool = False
    is_slice_remainder: bool = False  # It is only the shmem of a slice that no running unit holds.

    @property
    def is_mostly_shmem(self) -> bool:
        """Whether a restart would leave most of the memory in use."""
        return self.shmem > self.size / 2

    @property
    def may_restart(self) -> bool:
        """Whether this is a systemd service other than kubelet and the container runtime."""
        is_service = self.path.startswith("/system.slice/") and self.path.endswith(".service")
        return is_service and not NODE_SERVICE.search(self.path)


def measure_daemon_subtrees(node: AuditedNode) -> dict[str, int]:
    """Return the working set of each subtree outside kubepods, such as /system.slice, by path.

    The result is empty if any of them is unknown.
    """
    if node.tree.is_subtree:
        return {}
    kubepods_paths = [cgroup.path for cgroup in node.cgroups if cgroup.role == KUBEPODS]

    def contains_kubepods(path: str) -> bool:
        return any(is_below(kubepods, [path]) for kubepods in kubepods_paths)

    sizes = {}
    for cgroup in node.tree.cgroups:
        if is_below(cgroup.path, kubepods_paths) or contains_kubepods(cgroup.path):
            continue
        # With a cgroupRoot, kubepods is nested, and subtrees branch off at each of its ancestors.
        starts_subtree = contains_kubepods(parent_of(cgroup.path))
        if starts_subtree and "memory.current" in cgroup.files:
            size = working_set_bytes(cgroup)
            if size is None:
                return {}
            sizes[cgroup.path] = size
    return sizes


def find_largest_daemons(subtree_sizes: Mapping[str, int], node: AuditedNode) -> list[Daemon]:
    """Return the largest daemons, largest first. A systemd slice is broken down into its units."""
    sizes = dict(subtree_sizes)
    for cgroup in node.tree.cgroups:  # Parents come first, so this also reaches nested slices.
        parent = parent_of(cgroup.path)
        if parent in sizes and parent.endswith(".slice") and (size := working_set_bytes(cgroup)):
            sizes[cgroup.path] = size

    daemons = []
    for path, size in sizes.items():
        audited = node.by_path[path]
        units = [child for child in node.children.get(path, ()) if child.path in sizes]
        own_shmem = audited.stat("shmem") - sum(unit.stat("shmem") for unit in units)
        if not units:
            has_limit = audited.sizes["memory.max"] < MAX
            daemons.append(Daemon(path, size, own_shmem, has_limit=has_limit))
        elif own_shmem > size * _NOTABLE_SHMEM_PERCENT / 100:
            # Shmem stays charged to the slice when the cgroup of a unit is removed.
            daemons.append(Daemon(path, size=own_shmem, shmem=own_shmem, is_slice_remainder=True))
    return sorted(daemons, key=lambda daemon: -daemon.size)[:_MAX_NAMED_DAEMONS]


def list_daemons(daemons: Iterable[Daemon]) -> str:
    """Name each daemon with its size."""
    entries = []
    for daemon in daemons:
        part = " outside its running units" if daemon.is_slice_remainder else ""
        shmem = ", mostly in tmpfs or shared memory" if daemon.is_mostly_shmem else ""
        entries.append(f"{daemon.path}{part} ({format_bytes(daemon.size)}{shmem})")
    return join_words(entries)


def advise_freeing_daemon(largest: Daemon) -> Advice:
    """Name the largest daemon as the first place to free memory, and say how."""
    if largest.is_mostly_shmem:
        advice = fix(FREE_SHMEM)
    elif not largest.may_restart:
        advice = fix("Check that daemon for a leak.")
    elif largest.has_limit:
        advice = fix("Unless that usage is normal, restart the service.")
    else:
        advice = advise_restart_and_limit(largest)
    return evolve(
        advice,
        explanation="First free memory outside the pods, where the most is used by "
        f"{list_daemons([largest])}. {advice.explanation}",
    )


def advise_restart_and_limit(service: Daemon) -> Advice:
    """Advise on a service that may leak, may be restarted, and has no limit yet."""
    remedy = f"If {service.path} leaks, restart it, and then limit it with MemoryMax=."
    return fix(remedy, changes=[SET_MEMORY_MAX])
