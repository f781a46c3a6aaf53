"""Name the memory settings that differ between two plans, with their values.

A proposed file replaces the current one, so a setting that it omits is lost without showing in
any edited line. Throttling, protection and the hard threshold for ``memory.available`` have their
own entries in `BehaviorChange`, and this module lists the rest.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import suppress

from memqos.base.quantity import bytes_quantity, is_hugepages, parse_exact_quantity
from memqos.errors import InputError
from memqos.kubelet.config import (
    ALLOCATABLE_AVAILABLE,
    MEMORY_AVAILABLE,
    KubeletConfig,
    unknown_reservations,
)
from memqos.kubelet.talos_resources import PODS_LIMIT
from memqos.memory_qos.model import UNKNOWN, Plan, SettingChange


#: The name of a setting, and its value as text. None or "" means that it is not set.
type _Setting = tuple[str, str | None]


def setting_changes(old: Plan, new: Plan) -> tuple[SettingChange, ...]:
    """List the settings whose effective value changes. Both plans must have values."""
    before, after = _memory_settings(old), _memory_settings(new)
    return tuple(
        SettingChange(name, before.get(name) or None, after.get(name) or None)
        for name in before | after
        if _comparable(before.get(name)) != _comparable(after.get(name))
    )


def _comparable(value: str | None) -> object:
    """Make 1Gi equal to 1024Mi, and a size of 0 equal to none."""
    with suppress(InputError):
        return parse_exact_quantity(value or "0").nanos
    return value


def _memory_settings(plan: Plan) -> dict[str, str | None]:
    kubelet = plan.config.kubelet
    settings = (
        *_reservations(plan),
        *_eviction_settings(kubelet),
        *_memory_manager_settings(kubelet),
        *_cgroup_settings(kubelet),
    )
    return dict(settings)


def _reservations(plan: Plan) -> Iterator[_Setting]:
    kubelet = plan.config.kubelet
    reservations = {
        "systemReserved": kubelet.system_reserved,
        "kubeReserved": kubelet.kube_reserved,
    }
    for field, amounts in reservations.items():
        yield f"{field}.memory", _reserved_memory(plan, field, amounts)
        for resource, amount in amounts.items():
            if is_hugepages(resource):
                yield f"{field}.{resource}", amount
    yield "qosReserved.memory", kubelet.qos_reserved.get("memory")
    if limit := kubelet.source.talos_resources.pods_limit:
        size = limit.resolve(plan.node.capacity_bytes)
        yield PODS_LIMIT, f"{limit.percent}%" if size is None else _exact_size(size)
    yield "hugepages", _exact_size(plan.node.hugepage_bytes or 0)


def _reserved_memory(plan: Plan, field: str, amounts: Mapping[str, str]) -> str | None:
    kubelet = plan.config.kubelet
    if field == "systemReserved" and kubelet.source.talos_resources.pods_limit:
        # Talos reserves what its limit for kubepods leaves of the machine's memory.
        is_known = plan.node.capacity_bytes and plan.allocatable.absolute is not None
        return _exact_size(plan.config.system_reserved_bytes) if is_known else UNKNOWN
    if "memory" in amounts:
        return amounts["memory"]
    # The plan is an estimate if the Node shows a reservation that the configuration does not.
    is_hidden = field in unknown_reservations(kubelet) or plan.allocatable.is_estimate
    return UNKNOWN if is_hidden else None


def _exact_size(size: int) -> str | None:
    return str(bytes_quantity(size)) if size else None


def _eviction_settings(kubelet: KubeletConfig) -> Iterator[_Setting]:
    hard = kubelet.eviction_hard or {}
    yield f"evictionHard.{ALLOCATABLE_AVAILABLE}", hard.get(ALLOCATABLE_AVAILABLE)
    for signal in (MEMORY_AVAILABLE, ALLOCATABLE_AVAILABLE):
        yield f"evictionSoft.{signal}", kubelet.eviction_soft.get(signal)
        yield f"evictionSoftGracePeriod.{signal}", kubelet.eviction_soft_grace_period.get(signal)
        yield f"evictionMinimumReclaim.{signal}", kubelet.eviction_minimum_reclaim.get(signal)


def _memory_manager_settings(kubelet: KubeletConfig) -> Iterator[_Setting]:
    yield "memoryManagerPolicy", kubelet.memory_manager_policy
    for option, value in kubelet.memory_manager_policy_options.items():
        yield f"memoryManagerPolicyOptions.{option}", str(value)
    for entry in kubelet.reserved_memory:
        for resource, amount in entry.limits.items():
            field = "reservedMemory" if resource == "memory" else f"reservedMemory.{resource}"
            yield f"{field} (NUMA node {entry.numa_node})", str(amount)


def _cgroup_settings(kubelet: KubeletConfig) -> Iterator[_Setting]:
    # An entry such as system-reserved-compressible limits only the CPU.
    for key in ("pods", "system-reserved", "kube-reserved"):
        yield f"enforceNodeAllocatable: {key}", _flag(key in kubelet.enforce_node_allocatable)
    yield "systemReservedCgroup", kubelet.system_reserved_cgroup
    yield "kubeReservedCgroup", kubelet.kube_reserved_cgroup
    yield "cgroupsPerQOS", _flag(kubelet.cgroups_per_qos)
    yield "cgroupRoot", kubelet.cgroup_root
    yield "singleProcessOOMKill", _flag(kubelet.single_process_oom_kill)
    yield "failSwapOn", _flag(kubelet.fail_swap_on)
    yield "memorySwap.swapBehavior", kubelet.swap_behavior or "NoSwap"


def _flag(value: bool | None) -> str:
    return "true" if value else "false"
