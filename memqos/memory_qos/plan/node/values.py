"""Calculate the cgroup values of a whole node as kubelet does.

A file that a plan omits is not written, and keeps the kernel's default. Source: KEP-2570 and
kubelet's cm package.
"""

from __future__ import annotations

from collections.abc import Hashable, Iterable, Iterator, Mapping
from functools import lru_cache
from typing import NamedTuple

from attrs import evolve

from memqos.base._util import parse_int
from memqos.base.qos import QOSClass, ReservationPolicy
from memqos.base.quantity import MAX_INT64
from memqos.base.versions import Feature, kubelet_has
from memqos.cgroup.drivers import Driver, kubepods_path, pod_path, qos_path, reserved_path
from memqos.core.calculator import (
    container_max,
    container_memory,
    is_throttled,
    memory_high,
    request_protection,
)
from memqos.kubelet.config import KubeletConfig, unknown_reservations
from memqos.kubelet.reservations import pods_limit_bytes
from memqos.kubelet.talos_hugepages import hugepage_bytes
from memqos.kubelet.thresholds import eviction_threshold_bytes
from memqos.manifests.node import NodeFacts
from memqos.manifests.pods.pod import (
    NO_DRA_MEMORY,
    Container,
    Pod,
    limits_declared,
    pod_limit,
    qos_class,
    to_bytes,
    without_identity,
)
from memqos.memory_qos.config import MemoryQOSConfig
from memqos.memory_qos.model import (
    BESTEFFORT,
    BURSTABLE,
    KUBE_RESERVED,
    KUBEPODS,
    SYSTEM_RESERVED,
    UNKNOWN,
    Allocatable,
    Plan,
    PlannedCgroup,
    container_role,
    pod_role,
)
from memqos.memory_qos.swap import container_swap_max, pod_swap_max
from memqos.reporting.rules import kubelet as kubelet_rules


_MIN, _LOW, _HIGH, _MAX = "memory.min", "memory.low", "memory.high", "memory.max"
_SWAP_MAX = "memory.swap.max"


def node_allocatable(config: MemoryQOSConfig, node: NodeFacts) -> Allocatable:
    """Calculate node allocatable memory, or use the Node's if the reservations are not given."""
    calculated, reported = _calculate_allocatable(config, node), node.allocatable_bytes
    if reported is None or _is_reserved_memory_known(config.kubelet):
        return calculated
    if reported in (calculated.status, calculated.absolute):
        return calculated  # The Node shows no reservation that the configuration lacks.
    is_enforced = "pods" in config.kubelet.enforce_node_allocatable
    return Allocatable(
        status=reported if calculated.status is None else min(reported, calculated.status),
        absolute=reported,
        kubepods_max=None if is_enforced else node.capacity_bytes,
        is_estimate=True,
    )


def node_after_change(current: Plan, proposed: KubeletConfig) -> NodeFacts:
    """Return the node of a plan, without the sizes that a change can outdate."""
    pools = hugepage_bytes(proposed.source.talos_pools)
    is_talos_input = proposed.source.talos_settings is not None
    if is_talos_input and pools != hugepage_bytes(current.config.kubelet.source.talos_pools):
        return evolve(current.node, hugepage_bytes=pools, allocatable_bytes=None)
    # The Node's figure reflects the current settings. If the current plan did not need it, the new
    # plan must not fall back on it, or a new eviction threshold could look like a hidden
    # reservation.
    keeps_reservations = _reserved_memory(current.config.kubelet) == _reserved_memory(proposed)
    if current.allocatable.is_estimate and keeps_reservations:
        return current.node
    return evolve(current.node, allocatable_bytes=None)


def _reserved_memory(config: KubeletConfig) -> tuple[object, ...]:
    """Return the settings that decide how much memory is reserved."""
    limit = config.source.talos_resources.pods_limit
    return config.system_reserved.get("memory"), config.kube_reserved.get("memory"), limit


def _is_reserved_memory_known(config: KubeletConfig) -> bool:
    if "kubeReserved" in unknown_reservations(config):  # A tool or a missing file adds it.
        return False
    return any(_reserved_memory(config)) or config.source.shows_defaults


def _calculate_allocatable(config: MemoryQOSConfig, node: NodeFacts) -> Allocatable:
    """Calculate node allocatable memory. An invalid reservation or threshold counts as 0."""
    capacity = node.capacity_bytes
    absolute = _unreserved_bytes(config, capacity)
    if absolute is None:
        return Allocatable(status=None, absolute=None, kubepods_max=None)
    is_invalid = any(error.code == kubelet_rules.EVICTION_INVALID.code for error in config.errors)
    threshold = None if is_invalid else config.kubelet.memory_available
    threshold_bytes = eviction_threshold_bytes(threshold, capacity or 0)
    return Allocatable(
        status=max(0, absolute - threshold_bytes - (node.hugepage_bytes or 0)),
        absolute=absolute,
        kubepods_max=absolute if "pods" in config.kubelet.enforce_node_allocatable else capacity,
    )


def _unreserved_bytes(config: MemoryQOSConfig, capacity: int | None) -> int | None:
    """Return the capacity minus the reservations, or None if that is unknown."""
    kubelet = config.kubelet
    if capacity is None and kubelet.has_relative_threshold:
        return None
    if kubelet.source.talos_resources.pods_limit:
        return pods_limit_bytes(kubelet, capacity)
    if capacity is None or unknown_reservations(kubelet):
        return None
    return max(0, capacity - config.reserved_bytes)


def _with_derived_reservation(config: MemoryQOSConfig, capacity: int | None) -> MemoryQOSConfig:
    """Add the memory that Talos reserves so that kubepods gets its limit, if it has one."""
    limit = pods_limit_bytes(config.kubelet, capacity)
    if limit is None or capacity is None:
        return config
    return evolve(config, system_reserved_bytes=max(0, capacity - limit))


def counts_on_node(pod: Pod, node: NodeFacts) -> bool:
    """Return whether a planned pod is part of a node's totals.

    A pod that is captured before scheduling, as a webhook sees it, runs nowhere yet. It adds
    nothing to a specific node (one with a `selected_name`), but counts on one that stands for any.
    """
    return not (pod.is_new_and_unbound and node.selected_name)


def plan_files(
    config: MemoryQOSConfig, node: NodeFacts, pods: Iterable[Pod], driver: Driver = Driver.SYSTEMD
) -> Plan:
    """Calculate the cgroup values of a node and its pods, without running any checks."""
    config = _with_derived_reservation(config, node.capacity_bytes)
    allocatable = node_allocatable(config, node)
    requests = {QOSClass.GUARANTEED: 0, QOSClass.BURSTABLE: 0, QOSClass.BEST_EFFORT: 0}
    pod_cgroups: list[PlannedCgroup] = []
    calculated: dict[Hashable, _PodValues] = {}
    for pod in pods:
        if not pod.active:
            continue
        key = without_identity(pod)
        if (values := calculated.get(key)) is None:
            values = calculated[key] = _pod_values(config, node, pod, allocatable)
        if counts_on_node(pod, node):
            requests[values.qos] += values.request_bytes
        path = pod_path(values.qos, pod.uid or UNKNOWN, driver, config.kubelet.cgroup_root)
        pod_cgroups += _pod_cgroups(pod.path, path, values)
    guaranteed, burstable = requests[QOSClass.GUARANTEED], requests[QOSClass.BURSTABLE]
    node_cgroups = _node_cgroups(config, node, allocatable, guaranteed, burstable, driver)
    return Plan(
        config=config,
        node=node,
        driver=driver,
        cgroups=(*node_cgroups, *pod_cgroups),
        allocatable=allocatable,
        guaranteed_bytes=guaranteed,
        burstable_bytes=burstable,
    )


def _node_cgroups(
    config: MemoryQOSConfig,
    node: NodeFacts,
    allocatable: Allocatable,
    guaranteed: int,
    burstable: int,
    driver: Driver,
) -> list[PlannedCgroup]:
    """Calculate the values of kubepods, the QoS class cgroups and the reserved cgroups."""
    root = config.kubelet.cgroup_root
    protection = _qos_protection(config, guaranteed, burstable) if node.cgroup_version == 2 else {}
    paths = {
        KUBEPODS: kubepods_path(driver, root),
        BURSTABLE: qos_path(QOSClass.BURSTABLE, driver, root),
        BESTEFFORT: qos_path(QOSClass.BEST_EFFORT, driver, root),
    }
    cgroups = []
    if config.kubelet.cgroups_per_qos:
        for role, path in paths.items():
            # None is a limit that memqos cannot calculate, and 0 is no limit.
            limit = allocatable.kubepods_max if role == KUBEPODS else 0
            files = _files({_MAX: limit or None, **protection.get(role, {})})
            unknown = (_MAX,) if limit is None else ()
            cgroups.append(PlannedCgroup(role, path, files, unknown_files=unknown))
    for role, cgroup, size in (
        (SYSTEM_RESERVED, config.kubelet.system_reserved_cgroup, config.system_reserved_bytes),
        (KUBE_RESERVED, config.kubelet.kube_reserved_cgroup, config.kube_reserved_bytes),
    ):
        if role in config.kubelet.enforce_node_allocatable and cgroup and size:
            files = {"memory.max": str(size)}
            if config.enabled and node.cgroup_version == 2:  # under every policy
                files["memory.min"] = str(size)
            cgroups.append(PlannedCgroup(role, reserved_path(cgroup, driver), files))
    return cgroups


def _qos_protection(
    config: MemoryQOSConfig, guaranteed: int, burstable: int
) -> Mapping[str, Mapping[str, int | None]]:
    """Calculate memory.min and memory.low for kubepods and the QoS class cgroups.

    The values are based on the total memory request of each QoS class. kubelet writes a 0 to clear
    an old value, and does not write a file that is None or missing here.
    """
    if not config.enabled and not config.is_beta:
        return {}  # Only since the beta (1.37) does kubelet clear the values when the gate is off.
    total = guaranteed + burstable
    if not config.has_policy:
        return {KUBEPODS: {_MIN: total or None}, BURSTABLE: {_MIN: burstable or None}}
    reset = {_MIN: 0, _LOW: 0}
    if not config.protects:
        values = {KUBEPODS: dict(reset), BURSTABLE: dict(reset), BESTEFFORT: dict(reset)}
    elif config.policy is ReservationPolicy.TIERED:
        values = {KUBEPODS: {_MIN: total, _LOW: burstable}, BURSTABLE: {_MIN: 0, _LOW: burstable}}
    else:
        file = _MIN if config.policy is ReservationPolicy.HARD else _LOW
        values = {KUBEPODS: {**reset, file: total}, BURSTABLE: {**reset, file: burstable}}
    # Those are the values of the newest kubelet. Older versions write fewer of the files.
    if not kubelet_has(config.minor_version, Feature.QOS_CGROUP_RESET):
        del values[BURSTABLE][_MIN]
        values.pop(BESTEFFORT, None)
    if not config.is_beta:
        del values[KUBEPODS][_LOW]  # kubernetes/kubernetes#140267
    return values


def _files(values: Mapping[str, int | str | None]) -> dict[str, str]:
    """Convert values to file contents, and omit those that are not set."""
    return {file: str(value) for file, value in values.items() if value is not None}


class _PodValues(NamedTuple):
    """What replicas share. Each container has its name, its files and its unknown files."""

    qos: QOSClass
    request_bytes: int
    files: Mapping[str, str]
    containers: list[tuple[str, Mapping[str, str], tuple[str, ...]]]


def _pod_values(
    config: MemoryQOSConfig, node: NodeFacts, pod: Pod, allocatable: Allocatable
) -> _PodValues:
    qos = qos_class(pod, pod_level=config.pod_level_resources)
    request = config.bytes_in_qos_total(pod)
    pod_files = _pod_files(config, node, pod, qos) if config.kubelet.cgroups_per_qos else {}
    values = _PodValues(qos, request, pod_files, [])
    for container in pod.containers:
        files = _container_files(config, node, pod, container, qos, allocatable)
        known = {file: value for file, value in files.items() if value != UNKNOWN}
        unknown = tuple(file for file in files if file not in known)
        values.containers.append((container.name, known, unknown))
    return values


def _pod_cgroups(pod: str, path: str, values: _PodValues) -> Iterator[PlannedCgroup]:
    """Yield a pod's cgroup, followed by the cgroups of its containers."""
    yield PlannedCgroup(pod_role(pod), path, values.files, pod, None, values.qos)
    container_path = f"{path}/{UNKNOWN}"
    for name, files, unknown in values.containers:
        role = container_role(pod, name)
        yield PlannedCgroup(role, container_path, files, pod, name, values.qos, None, unknown)


def _pod_files(
    config: MemoryQOSConfig, node: NodeFacts, pod: Pod, qos: QOSClass
) -> dict[str, str]:
    pod_level = config.pod_level_resources
    request = config.request_bytes(pod)
    limit = to_bytes(pod_limit(pod, pod_level=pod_level, dra=config.dra_memory))
    if qos is QOSClass.BEST_EFFORT or not limits_declared(
        pod, minor_version=config.minor_version, pod_level=pod_level
    ):
        limit = 0
    values: dict[str, int | str | None] = {_MAX: limit or None}
    if node.cgroup_version != 2:
        return _files(values)
    values[_SWAP_MAX] = pod_swap_max(config, node, pod, qos)
    if not config.enabled:
        return _files(values)
    values.update(request_protection(request, config.policy, qos, config.minor_version))
    has_pod_resources = pod_level and pod.requests is not None
    if has_pod_resources and config.is_beta and config.factor is not None:
        values[_HIGH] = memory_high(request, limit, None, config.factor, node.page_size)
    return _files(values)


def _container_files(
    config: MemoryQOSConfig,
    node: NodeFacts,
    pod: Pod,
    container: Container,
    qos: QOSClass,
    allocatable: Allocatable,
) -> dict[str, str]:
    """Return the values that kubelet passes to the runtime for a container, or `UNKNOWN`."""
    limit = to_bytes(container.limits.memory)
    inherited = to_bytes(pod.limits.memory) if config.pod_level_resources and pod.limits else None
    dra = container.dra if config.dra_memory else NO_DRA_MEMORY
    values: dict[str, int | str | None] = {
        _MAX: container_max(limit, to_bytes(dra.limit), inherited)
    }
    if node.cgroup_version != 2:
        return _files(values)
    has_oom_group = kubelet_has(config.minor_version, Feature.OOM_GROUP)
    if has_oom_group and not config.kubelet.single_process_oom_kill:
        values["memory.oom.group"] = 1
    values[_SWAP_MAX] = container_swap_max(config, node, pod, container, qos)
    if not config.enabled:
        # Since the beta (1.37), kubelet passes "max" to end any earlier throttling.
        return _files({**values, _HIGH: "max" if config.is_beta else None})
    request = to_bytes(container.requests.memory)
    if pod.resize and limit:
        # During an in-place resize, both values come from the pod's status, where either can
        # change first. The request can then briefly exceed the limit.
        request = min(request, limit)
    memory = container_memory(
        qos_class=qos,
        request_bytes=request,
        limit_bytes=limit,
        throttling_factor=config.factor,
        reservation_policy=config.policy,
        node_allocatable_bytes=allocatable.absolute or 0,
        page_size=node.page_size,
        kubelet_version=config.minor_version,
        pod_limit_bytes=inherited,
        dra_request_bytes=to_bytes(dra.request),
        dra_limit_bytes=to_bytes(dra.limit),
    )
    values |= {_MIN: memory.min, _LOW: memory.low, _HIGH: memory.high}
    lacks_ceiling = config.throttles and not limit and allocatable.absolute is None
    if lacks_ceiling and is_throttled(request, limit, inherited, config.minor_version):
        values[_HIGH] = UNKNOWN
    return _files(values)


@lru_cache(maxsize=4096)  # Most cgroups share a few values.
def page_floor(text: str, page_size: int) -> str:
    """Round a written value down to whole pages, as the kernel does when it stores it."""
    if text == "max" or parse_int(text) >= MAX_INT64:
        return "max"
    return str(parse_int(text) // page_size * page_size)
