"""Measure the system daemons."""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

from attrs import evolve

from memqos.base.quantity import format_bytes
from memqos.base.wording import join_words
from memqos.cgroup.paths import is_below, parent_of
from memqos.cgroup.values import MAX
from memqos.memory_qos.audit.audited import AuditedNode
from memqos.memory_qos.audit.headroom.signals import _EXPLAINS_PERCENT, _LISTED, _working_set
from memqos.memory_qos.model import KUBEPODS
from memqos.memory_qos.sizing import NODE_SERVICE, limit_daemon
from memqos.reporting.advice import Advice, fix


FREE_SHMEM = "A restart does not free files in tmpfs, so delete them or move them to disk."


class _Daemon(NamedTuple):
    name: str
    size: int
    shmem: int

    @property
    def is_mostly_shmem(self) -> bool:
        return self.shmem > self.size / 2

    @property
    def may_restart(self) -> bool:
        """Whether this is a systemd service other than kubelet and the container runtime."""
        is_service = self.name.startswith("/system.slice/") and self.name.endswith(".service")
        return is_service and not NODE_SERVICE.search(self.name)


def _daemons(node: AuditedNode) -> dict[str, int] | None:
    """Return the working set of each subtree outside kubepods, or None if it is unknown."""
    kubepods = [item.path for item in node.cgroups if item.role == KUBEPODS]
    if node.tree.is_subtree:
        return None

    def has_pods(path: str) -> bool:
        return any(is_below(item, [path]) for item in kubepods)

    sizes = {}
    for cgroup in node.tree.cgroups:
        is_outside = not is_below(cgroup.path, kubepods) and not has_pods(cgroup.path)
        if is_outside and has_pods(parent_of(cgroup.path)) and "memory.current" in cgroup.files:
            if (size := _working_set(cgroup)) is None:
                return None
            sizes[cgroup.path] = size
    return sizes or None


def _largest_daemons(daemons: dict[str, int], node: AuditedNode) -> list[_Daemon]:
    """Return the largest daemons. The measured units of a systemd slice replace it."""
    sizes = dict(daemons)
    for cgroup in node.tree.cgroups:
        parent = parent_of(cgroup.path)
        if parent in sizes and parent.endswith(".slice") and (size := _working_set(cgroup)):
            sizes[cgroup.path] = size
    found = []
    for path, size in sizes.items():
        units = [item for item in node.children.get(path, ()) if item.path in sizes]
        shmem = node.by_path[path].stat("shmem") - sum(unit.stat("shmem") for unit in units)
        if not units:
            found.append(_Daemon(path, size, shmem))
        elif shmem > size * _EXPLAINS_PERCENT / 100:  # It stays when a unit's cgroup is removed.
            found.append(_Daemon(f"{path} outside its running units", shmem, shmem))
    return sorted(found, key=lambda daemon: -daemon.size)[:_LISTED]


def _list_daemons(daemons: Iterable[_Daemon]) -> str:
    return join_words(
        [
            f"{daemon.name} ({format_bytes(daemon.size)}"
            + (", mostly in tmpfs or shared memory)" if daemon.is_mostly_shmem else ")")
            for daemon in daemons
        ]
    )


def _free_daemon(daemon: _Daemon, node: AuditedNode) -> Advice:
    advice = fix("Check that daemon for a leak.")
    if daemon.is_mostly_shmem:
        advice = fix(FREE_SHMEM)
    elif daemon.may_restart:
        restart = fix("Unless that usage is normal, restart the service.")
        advice = _limit_leak(daemon, node) or restart
    return evolve(
        advice,
        explanation="First free memory outside the pods, where the most is used by "
        f"{_list_daemons([daemon])}. {advice.explanation}",
    )


def _limit_leak(daemon: _Daemon, node: AuditedNode) -> Advice | None:
    """Advise a restart and a limit for a daemon, unless it has a limit."""
    unit = node.by_path.get(daemon.name)
    if unit is not None and unit.sizes["memory.max"] < MAX:
        return None
    remedy = f"If {daemon.name} leaks, restart it, and then limit it with MemoryMax=."
    return limit_daemon(fix(remedy))
