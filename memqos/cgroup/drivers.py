"""Build the paths that each cgroup driver gives kubelet's cgroups, relative to the mount."""

from __future__ import annotations

import posixpath
from enum import StrEnum
from functools import lru_cache

from memqos.base.qos import QOSClass


class Driver(StrEnum):
    """kubelet's cgroup driver."""

    SYSTEMD = "systemd"
    CGROUPFS = "cgroupfs"


def cgroup_name(components: tuple[str, ...], driver: Driver) -> str:
    """Convert the components of a kubelet cgroup name to a path.

    >>> cgroup_name(("kubepods", "pod1-2"), Driver.SYSTEMD)
    'kubepods.slice/kubepods-pod1_2.slice'
    """
    if driver is Driver.CGROUPFS:
        return "/".join(components)
    escaped = [component.replace("-", "_") for component in components]
    names = ["-".join(escaped[: index + 1]) + ".slice" for index in range(len(escaped))]
    return "/".join(names)


def kubepods_path(driver: Driver, cgroup_root: str = "/") -> str:
    """Return the path of kubepods. `cgroup_root` uses cgroupfs syntax with either driver."""
    return cgroup_name(_kubepods_parts(cgroup_root), driver)


def qos_path(qos: QOSClass, driver: Driver, cgroup_root: str = "/") -> str:
    """Return the path of a QoS class cgroup. For Guaranteed pods, this is kubepods."""
    return cgroup_name(_qos_parts(qos, cgroup_root), driver)


@lru_cache(maxsize=16)  # Pods that are not created yet share a placeholder for the UID.
def pod_path(qos: QOSClass, uid: str, driver: Driver, cgroup_root: str = "/") -> str:
    """Return the path of a pod's cgroup."""
    return cgroup_name((*_qos_parts(qos, cgroup_root), f"pod{uid}"), driver)


def reserved_path(cgroup: str, driver: Driver) -> str:
    """Return the path of ``systemReservedCgroup`` or ``kubeReservedCgroup``.

    The systemd driver uses only the last component, in which each hyphen starts a nested slice.
    """
    if driver is Driver.CGROUPFS:
        return cgroup.strip("/")
    base = posixpath.basename(cgroup.rstrip("/")).removesuffix(".slice")
    return cgroup_name(tuple(base.split("-")), driver)


def _kubepods_parts(cgroup_root: str) -> tuple[str, ...]:
    return (*(part for part in cgroup_root.split("/") if part), "kubepods")


def _qos_parts(qos: QOSClass, cgroup_root: str) -> tuple[str, ...]:
    names = {QOSClass.BURSTABLE: ("burstable",), QOSClass.BEST_EFFORT: ("besteffort",)}
    return (*_kubepods_parts(cgroup_root), *names.get(qos, ()))
