"""Every cgroup file that kubelet, or the runtime on its behalf, writes for memory.

A file that a plan does not name is not written: the kernel's default stays.
Source: KEP-2570, and kubelet's cm package in 1.34 to 1.37.
"""

from __future__ import annotations

from collections.abc import Iterable
from functools import lru_cache
from math import floor

from memqos._util import parse_int
from memqos.kubelet.config import eviction_threshold_bytes
from memqos.manifests import NodeFacts
from memqos.manifests.pod import (
    Container,
    Pod,
    QOSClass,
    limits_declared,
    pod_limit,
    pod_request,
    qos_class,
    to_bytes,
)
from memqos.memory_qos.config import MemoryQOSConfig
from memqos.memory_qos.findings import FindingCode
from memqos.memory_qos.model import (
    BESTEFFORT,
    BURSTABLE,
    KUBE_RESERVED,
    KUBEPODS,
    SYSTEM_RESERVED,
    Allocatable,
    Plan,
    PlannedCgroup,
)
from memqos.memory_qos.paths import Driver, kubepods_path, pod_path, qos_path, reserved_path
from memqos.versions import (
    Feature,
    kubelet_has,
)


_UNKNOWN = "?"


def node_allocatable(config: MemoryQOSConfig, node: NodeFacts) -> Allocatable:
    """Work out node allocatable; amounts that kubelet refuses count as 0."""
    capacity = node.capacity_bytes
    reserved = config.system_reserved_bytes + config.kube_reserved_bytes
    if capacity is None:
        return Allocatable(reservation=None, status=None, absolute=None, kubepods_max=None)
    refused = any(error.code is FindingCode.EVICTION_INVALID for error in config.errors)
    threshold = None if refused else config.kubelet.memory_available
    reservation = reserved + eviction_threshold_bytes(threshold, capacity)
    absolute = max(0, capacity - reserved)
    return Allocatable(
        reservation=reservation,
        status=max(0, capacity - reservation - (node.hugepage_bytes or 0)),
        absolute=absolute,
        kubepods_max=absolute if "pods" in config.kubelet.enforce_node_allocatable else capacity,
    )


def plan_files(
    config: MemoryQOSConfig, node: NodeFacts, pods: Iterable[Pod], driver: Driver = Driver.SYSTEMD
) -> Plan:
    """Work out the files of a node with its pods, and judge nothing."""
    allocatable = node_allocatable(config, node)
    sums = {QOSClass.GUARANTEED: 0, QOSClass.BURSTABLE: 0, QOSClass.BEST_EFFORT: 0}
    planned: list[PlannedCgroup] = []
    for pod in pods:
        if not pod.active:
            continue
        qos = qos_class(pod, pod_level=config.pod_level_resources)
        sums[qos] += to_bytes(pod_request(pod))  # whatever the gate PodLevelResources
        planned += _pod_cgroups(config, node, pod, qos, allocatable, driver)
    guaranteed, burstable = sums[QOSClass.GUARANTEED], sums[QOSClass.BURSTABLE]
    own = _node_cgroups(config, node, allocatable, guaranteed, burstable, driver)
    return Plan(
        config=config,
        node=node,
        driver=driver,
        cgroups=(*own, *planned),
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
    """Plan kubepods, the QoS cgroups and the reserved ones."""
    root = config.kubelet.cgroup_root
    top: dict[str, str] = {}
    low: dict[str, str] = {}
    if allocatable.kubepods_max:
        top["memory.max"] = str(allocatable.kubepods_max)
    if node.cgroup_version == 2 and config.enabled and not config.has_policy:
        if guaranteed + burstable:
            top["memory.min"] = str(guaranteed + burstable)
        if burstable:
            low["memory.min"] = str(burstable)
    elif node.cgroup_version == 2 and config.enabled:
        tiered = config.tiered
        top["memory.min"] = str(guaranteed + burstable if tiered else 0)
        if config.is_beta:  # 1.36 does not write it, so Burstable protection was void
            top["memory.low"] = str(burstable if tiered else 0)
        low["memory.low"] = str(burstable if tiered else 0)
    elif node.cgroup_version == 2 and config.is_beta:  # reset once, at kubelet's start
        top |= {"memory.min": "0", "memory.low": "0"}
        low["memory.low"] = "0"
    found = []
    if config.kubelet.cgroups_per_qos:
        found = [
            PlannedCgroup(KUBEPODS, kubepods_path(driver, root), top),
            PlannedCgroup(BURSTABLE, qos_path(QOSClass.BURSTABLE, driver, root), low),
            PlannedCgroup(BESTEFFORT, qos_path(QOSClass.BEST_EFFORT, driver, root), {}),
        ]
    for role, cgroup, size in (
        (SYSTEM_RESERVED, config.kubelet.system_reserved_cgroup, config.system_reserved_bytes),
        (KUBE_RESERVED, config.kubelet.kube_reserved_cgroup, config.kube_reserved_bytes),
    ):
        if role in config.kubelet.enforce_node_allocatable and cgroup and size:
            files = {"memory.max": str(size)}
            if config.enabled and node.cgroup_version == 2:  # whatever the policy
                files["memory.min"] = str(size)
            found.append(PlannedCgroup(role, reserved_path(cgroup, driver), files))
    return found


def _pod_cgroups(
    config: MemoryQOSConfig,
    node: NodeFacts,
    pod: Pod,
    qos: QOSClass,
    allocatable: Allocatable,
    driver: Driver,
) -> list[PlannedCgroup]:
    """Plan a pod's own cgroup and its containers'."""
    path = pod_path(qos, pod.uid or _UNKNOWN, driver, config.kubelet.cgroup_root)
    name = pod.path
    files = _pod_files(config, node, pod, qos) if config.kubelet.cgroups_per_qos else {}
    return [
        PlannedCgroup(f"pod:{name}", path, files, name, None, qos),
        *(
            PlannedCgroup(
                f"container:{name}/{container.name}",
                f"{path}/{_UNKNOWN}",
                _container_files(config, node, pod, container, qos, allocatable),
                name,
                container.name,
                qos,
            )
            for container in pod.containers
        ),
    ]


def _pod_files(
    config: MemoryQOSConfig, node: NodeFacts, pod: Pod, qos: QOSClass
) -> dict[str, str]:
    pod_level = config.pod_level_resources
    request = to_bytes(pod_request(pod, pod_level=pod_level))
    limit = to_bytes(pod_limit(pod, pod_level=pod_level))
    if qos is QOSClass.BEST_EFFORT or not limits_declared(
        pod, release=config.release, pod_level=pod_level
    ):
        limit = 0
    files = {"memory.max": str(limit)} if limit else {}
    if node.cgroup_version != 2 or not config.enabled:
        return files
    if config.tiered and request:
        files[_protection(config, qos)] = str(request)
    own = pod_level and pod.requests is not None
    if own and limit and config.is_beta and config.factor is not None:
        high = memory_high(request, limit, None, config.factor, node.page_size)
        if high is not None:
            files["memory.high"] = str(high)
    return files


def _protection(config: MemoryQOSConfig, qos: QOSClass) -> str:
    """Return the file that protects the requests of a class."""
    is_hard = qos is QOSClass.GUARANTEED or not config.has_policy
    return "memory.min" if is_hard else "memory.low"


def _container_files(
    config: MemoryQOSConfig,
    node: NodeFacts,
    pod: Pod,
    container: Container,
    qos: QOSClass,
    allocatable: Allocatable,
) -> dict[str, str]:
    """Return what the runtime writes for a container; the sandbox gets none of it."""
    request, own = to_bytes(container.requests.memory), to_bytes(container.limits.memory)
    limit = own
    if not own and config.pod_level_resources and pod.limits is not None:
        limit = to_bytes(pod.limits.memory)
    files = {"memory.max": str(limit)} if limit else {}
    if node.cgroup_version != 2:
        return files
    if (
        kubelet_has(config.release, Feature.OOM_GROUP)
        and not config.kubelet.single_process_oom_kill
    ):
        files["memory.oom.group"] = "1"
    swap = _swap_max(config, node, pod, container, qos)
    if swap is not None:
        files["memory.swap.max"] = str(swap)
    if not config.enabled:
        if config.is_beta:
            files["memory.high"] = "max"
        return files
    if config.tiered and request:
        files[_protection(config, qos)] = str(request)
    elif config.has_policy:
        files |= {"memory.min": "0", "memory.low": "0"}
    high = _container_high(config, node, pod, container, allocatable)
    if high is not None:
        files["memory.high"] = str(high)
    return files


def _container_high(
    config: MemoryQOSConfig,
    node: NodeFacts,
    pod: Pod,
    container: Container,
    allocatable: Allocatable,
) -> int | None:
    if config.factor is None:
        return None
    request, limit = to_bytes(container.requests.memory), to_bytes(container.limits.memory)
    if config.is_beta:
        pod_limit_memory = pod.limits is not None and to_bytes(pod.limits.memory)
        if not limit and config.pod_level_resources and pod_limit_memory:
            return None  # the pod's own cgroup throttles
        if request and request == limit:
            return None
    elif request == limit:  # and so BestEffort (0 == 0) is left out
        return None
    return memory_high(request, limit, allocatable.absolute, config.factor, node.page_size)


def memory_high(
    request: int, limit: int, allocatable: int | None, factor: float, page_size: int
) -> int | None:
    """Return memory.high in bytes, None where kubelet writes none.

    Args:
        request: of the container or pod; bytes.
        limit: 0 for none; bytes.
        allocatable: stands in for an absent limit; the absolute one, None if it is not known.
        factor: ``memoryThrottlingFactor``.
        page_size: bytes.
    """
    top = limit or allocatable
    if not top:
        return None
    # IEEE doubles in this very order: exact arithmetic gives another page for some factors.
    x = float(request) + (float(top) - float(request)) * factor
    high = int(float(floor(x)) / float(page_size)) * page_size
    return high if high > request else None


def _swap_max(
    config: MemoryQOSConfig, node: NodeFacts, pod: Pod, container: Container, qos: QOSClass
) -> int | None:
    """Return memory.swap.max of a container in bytes: NoSwap or LimitedSwap.

    None where kubelet writes none, and where the capacity that it is a share of is not known.
    """
    request, limit = to_bytes(container.requests.memory), to_bytes(container.limits.memory)
    if node.swap_bytes is None:
        return None
    if (
        config.kubelet.swap_behavior != "LimitedSwap"
        or pod.critical
        or qos is not QOSClass.BURSTABLE
        or request == limit
    ):
        return 0
    if node.capacity_bytes is None:
        return None
    if not 0 < request <= node.capacity_bytes:
        return 0
    return int(float(request) / float(node.capacity_bytes) * float(node.swap_bytes))


@lru_cache(maxsize=4096)  # most are one of a few
def page_floor(text: str, page_size: int) -> str:
    """Return what the kernel reads back after a value was written: whole pages, or ``max``."""
    if text == "max" or parse_int(text) >= 2**63 - 1:
        return "max"
    return str(parse_int(text) // page_size * page_size)
