"""Calculate memory.min, memory.low, memory.high and memory.max as kubelet does.

`container_memory` covers one container, and `plan_files` a whole node. A file that a plan omits
is not written, and keeps the kernel's default. Source: KEP-2570 and kubelet's cm package.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from functools import lru_cache
from math import floor
from typing import TypeVar

from attrs import frozen

from memqos._util import StrEnum, parse_int
from memqos.errors import InputError, require_page_size, require_type
from memqos.kubelet import rules as kubelet_rules
from memqos.kubelet.config import eviction_threshold_bytes
from memqos.kubelet.validation.features import ALPHA_FACTOR, GATED_POLICIES, Policy
from memqos.manifests import NodeFacts
from memqos.manifests.pod import (
    NO_DRA_MEMORY,
    Container,
    Pod,
    QOSClass,
    limits_declared,
    pod_limit,
    pod_request,
    qos_class,
    to_bytes,
)
from memqos.memory_qos.config import MemoryQOSConfig, known_minor_version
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
from memqos.memory_qos.swap import container_swap_max, pod_swap_max
from memqos.quantity import MAX_INT64
from memqos.versions import DEFAULT_KUBELET, Feature, first_kubelet, kubelet_has


_UNKNOWN = "?"
_MIN, _LOW, _HIGH, _MAX = "memory.min", "memory.low", "memory.high", "memory.max"
_SWAP_MAX = "memory.swap.max"
_Choice = TypeVar("_Choice", bound=StrEnum)


@frozen(kw_only=True)
class ContainerMemory:
    """The cgroup v2 values of a container, in bytes. None means that kubelet sets no value.

    Attributes:
        min: memory.min, which the kernel never reclaims.
        low: memory.low, which the kernel reclaims last.
        high: memory.high, above which the container is throttled.
        max: memory.max, at which the container is OOM-killed.
    """

    min: int | None
    low: int | None
    high: int | None
    max: int | None


def container_memory(
    *,
    qos_class: str,
    request_bytes: int | None = None,
    limit_bytes: int | None = None,
    throttling_factor: float | None = None,
    reservation_policy: str | None = None,
    node_allocatable_bytes: int | None = None,
    page_size: int = 4096,
    kubelet_version: str | int | None = None,
    pod_limit_bytes: int | None = None,
    dra_request_bytes: int = 0,
    dra_limit_bytes: int = 0,
) -> ContainerMemory:
    """Calculate the memory values that kubelet sets for a container with Memory QoS enabled.

    Source: KEP-2570, and generateLinuxContainerResources in kubelet.

    Args:
        qos_class: The pod's class: ``Guaranteed``, ``Burstable`` or ``BestEffort``. It is not
            checked against the sizes, because it also depends on the rest of the pod.
        request_bytes: The memory request. Defaults to the limit, as in the API server.
        limit_bytes: The memory limit. None or 0 means no limit.
        throttling_factor: ``memoryThrottlingFactor``, above 0 and at most 1. None is kubelet's
            default: no throttling from 1.37, and 0.9 before.
        reservation_policy: ``None`` (the default), ``TieredReservation``, or from 1.38 ``Hard``
            or ``Soft``. Before 1.36, memory.min protects every request under any policy.
        node_allocatable_bytes: Node capacity minus ``systemReserved`` and ``kubeReserved``.
            Required to throttle a container that has no limit.
        page_size: The node's page size in bytes. memory.high is rounded down to it.
        kubelet_version: A version such as ``"1.38"``, or its minor number. Defaults to
            `memqos.versions.DEFAULT_KUBELET`.
        pod_limit_bytes: The pod-level limit, which a container without a limit inherits.
        dra_request_bytes: The memory of DRA devices, which is added to the request.
        dra_limit_bytes: The memory of DRA devices, which is added to the container's own limit.

    Returns:
        The values that kubelet passes to the container runtime.

    Raises:
        TypeError: An argument has the wrong type.
        InputError: An argument is out of range, or `node_allocatable_bytes` is needed but missing.

    Example:
        >>> container_memory(qos_class="Burstable", request_bytes=256 << 20, limit_bytes=512 << 20,
        ...                  throttling_factor=0.9, reservation_policy="TieredReservation")
        ContainerMemory(min=None, low=268435456, high=510025728, max=536870912)
    """
    minor_version = _validate_version(kubelet_version)
    qos = _validate_choice(QOSClass, qos_class, "qos_class")
    policy = _validate_policy(reservation_policy, minor_version)
    factor = _validate_factor(throttling_factor, minor_version)
    _validate_sizes(
        request_bytes=request_bytes,
        limit_bytes=limit_bytes,
        node_allocatable_bytes=node_allocatable_bytes,
        page_size=page_size,
        pod_limit_bytes=pod_limit_bytes,
        dra_request_bytes=dra_request_bytes,
        dra_limit_bytes=dra_limit_bytes,
    )
    require_page_size(page_size)
    limit = limit_bytes or 0
    request = limit if request_bytes is None else request_bytes
    if 0 < limit < request:
        raise InputError(f"request_bytes ({request}) exceeds limit_bytes ({limit})")

    total_request = request + dra_request_bytes
    high = None
    if factor is not None and _is_throttled(request, limit, pod_limit_bytes, minor_version):
        if not limit and node_allocatable_bytes is None:
            raise InputError(
                "node_allocatable_bytes is required to calculate memory.high for a container "
                "that has no limit"
            )
        total_limit = limit + dra_limit_bytes if limit else 0
        high = memory_high(total_request, total_limit, node_allocatable_bytes, factor, page_size)
    protection = _protection(total_request, policy, qos, minor_version)
    if not protection and kubelet_has(minor_version, Feature.RESERVATION_POLICY):
        protection = {_MIN: 0, _LOW: 0}
    return ContainerMemory(
        min=protection.get(_MIN),
        low=protection.get(_LOW),
        high=high,
        max=_container_max(limit, dra_limit_bytes, pod_limit_bytes),
    )


def _is_throttled(
    request: int, limit: int, pod_limit_bytes: int | None, minor_version: int
) -> bool:
    if not limit and kubelet_has(minor_version, Feature.MEMORY_QOS_BETA):
        return not pod_limit_bytes  # With a pod-level limit, the pod cgroup throttles instead.
    return request != limit


def _protection(request: int, policy: Policy, qos: QOSClass, minor_version: int) -> dict[str, int]:
    """Return the memory.min or memory.low value that protects a memory request."""
    if not request:
        return {}
    if not kubelet_has(minor_version, Feature.RESERVATION_POLICY):
        return {_MIN: request}
    if policy is Policy.TIERED:
        return {_MIN if qos is QOSClass.GUARANTEED else _LOW: request}
    if policy is Policy.NONE or qos is QOSClass.BEST_EFFORT:
        return {}
    return {_MIN if policy is Policy.HARD else _LOW: request}


def _container_max(limit: int, dra_limit: int, pod_limit_bytes: int | None) -> int | None:
    return limit + dra_limit if limit else pod_limit_bytes or None


def _validate_version(version: str | int | None) -> int:
    minor_version = known_minor_version(version)
    if minor_version is None:
        return DEFAULT_KUBELET
    if not kubelet_has(minor_version, Feature.MEMORY_QOS):
        raise InputError(f"kubelet_version must be 1.{first_kubelet(Feature.MEMORY_QOS)} or later")
    return minor_version


def _validate_choice(choices: type[_Choice], value: str, name: str) -> _Choice:
    require_type(value, str, name)
    try:
        return choices(value)
    except ValueError:
        raise InputError(f"{name} must be one of {', '.join(choices)}, not {value!r}") from None


def _validate_policy(name: str | None, minor_version: int) -> Policy:
    policy = Policy.NONE if name is None else _validate_choice(Policy, name, "reservation_policy")
    if policy in GATED_POLICIES and not kubelet_has(minor_version, Feature.HARD_AND_SOFT):
        first = first_kubelet(Feature.HARD_AND_SOFT)
        raise InputError(
            f"reservation_policy {policy} requires kubelet_version 1.{first} or later"
        )
    return policy


def _validate_factor(factor: object, minor_version: int) -> float | None:
    if factor is None:
        return None if kubelet_has(minor_version, Feature.MEMORY_QOS_BETA) else ALPHA_FACTOR
    if isinstance(factor, bool) or not isinstance(factor, (int, float)):
        raise TypeError(f"throttling_factor must be a number, not {type(factor).__name__}")
    if not 0 < factor <= 1:
        raise InputError(f"throttling_factor must be above 0 and at most 1, not {factor}")
    return factor


def _validate_sizes(**sizes: object) -> None:
    for name, size in sizes.items():
        if size is None and name not in ("page_size", "dra_request_bytes", "dra_limit_bytes"):
            continue
        if isinstance(size, bool) or not isinstance(size, int):
            raise TypeError(
                f"{name} must be an integer number of bytes, not {type(size).__name__}"
            )
        if not 0 <= size <= MAX_INT64:
            raise InputError(f"{name} must be between 0 and 2^63-1")


def node_allocatable(config: MemoryQOSConfig, node: NodeFacts) -> Allocatable:
    """Calculate node allocatable memory. An invalid reservation or threshold counts as 0."""
    capacity = node.capacity_bytes
    reserved = config.system_reserved_bytes + config.kube_reserved_bytes
    if capacity is None:
        return Allocatable(reservation=None, status=None, absolute=None, kubepods_max=None)
    is_invalid = any(error.code == kubelet_rules.EVICTION_INVALID.code for error in config.errors)
    threshold = None if is_invalid else config.kubelet.memory_available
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
    """Calculate the cgroup values of a node and its pods, without running any checks."""
    allocatable = node_allocatable(config, node)
    requests = {QOSClass.GUARANTEED: 0, QOSClass.BURSTABLE: 0, QOSClass.BEST_EFFORT: 0}
    pod_cgroups: list[PlannedCgroup] = []
    for pod in pods:
        if not pod.active:
            continue
        qos = qos_class(pod, pod_level=config.pod_level_resources)
        # kubelet counts pod-level requests here even with PodLevelResources off.
        requests[qos] += to_bytes(pod_request(pod, dra=config.dra_memory))
        pod_cgroups += _pod_cgroups(config, node, pod, qos, allocatable, driver)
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
            limit = allocatable.kubepods_max if role == KUBEPODS else None
            files = _files({_MAX: limit or None, **protection.get(role, {})})
            cgroups.append(PlannedCgroup(role, path, files))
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

    The values are based on the total memory request of each QoS class.
    """
    if not config.enabled and not config.is_beta:
        return {}
    total = guaranteed + burstable
    if not config.has_policy:
        return {KUBEPODS: {_MIN: total or None}, BURSTABLE: {_MIN: burstable or None}}
    reset = {_MIN: 0, _LOW: 0}
    if not config.protects:
        values = {KUBEPODS: dict(reset), BURSTABLE: dict(reset), BESTEFFORT: dict(reset)}
    elif config.policy is Policy.TIERED:
        values = {KUBEPODS: {_MIN: total, _LOW: burstable}, BURSTABLE: {_MIN: 0, _LOW: burstable}}
    else:
        file = _MIN if config.policy is Policy.HARD else _LOW
        values = {KUBEPODS: {**reset, file: total}, BURSTABLE: {**reset, file: burstable}}
    if not kubelet_has(config.minor_version, Feature.QOS_CGROUP_RESET):
        del values[BURSTABLE][_MIN]
        values.pop(BESTEFFORT, None)
    if not config.is_beta:
        del values[KUBEPODS][_LOW]  # kubernetes/kubernetes#140267
    return values


def _files(values: Mapping[str, int | str | None]) -> dict[str, str]:
    """Convert values to file contents, and omit those that are not set."""
    return {file: str(value) for file, value in values.items() if value is not None}


def _pod_cgroups(
    config: MemoryQOSConfig,
    node: NodeFacts,
    pod: Pod,
    qos: QOSClass,
    allocatable: Allocatable,
    driver: Driver,
) -> list[PlannedCgroup]:
    """Return a pod's cgroup, followed by the cgroups of its containers."""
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
    request = to_bytes(pod_request(pod, pod_level=pod_level, dra=config.dra_memory))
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
    values.update(_protection(request, config.policy, qos, config.minor_version))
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
    """Return the values that kubelet passes to the runtime for a container."""
    limit = to_bytes(container.limits.memory)
    inherited = to_bytes(pod.limits.memory) if config.pod_level_resources and pod.limits else None
    dra = container.dra if config.dra_memory else NO_DRA_MEMORY
    values: dict[str, int | str | None] = {
        _MAX: _container_max(limit, to_bytes(dra.limit), inherited)
    }
    if node.cgroup_version != 2:
        return _files(values)
    has_oom_group = kubelet_has(config.minor_version, Feature.OOM_GROUP)
    if has_oom_group and not config.kubelet.single_process_oom_kill:
        values["memory.oom.group"] = 1
    values[_SWAP_MAX] = container_swap_max(config, node, pod, container, qos)
    if not config.enabled:
        return _files({**values, _HIGH: "max" if config.is_beta else None})
    request = to_bytes(container.requests.memory)
    if pod.resize and limit:
        # The status takes the two values from different sources, so either can change first.
        request = min(request, limit)
    memory = container_memory(
        qos_class=qos,
        request_bytes=request,
        limit_bytes=limit,
        throttling_factor=config.factor,
        reservation_policy=config.policy,
        node_allocatable_bytes=allocatable.absolute or 0,  # If unknown, memory.high is omitted.
        page_size=node.page_size,
        kubelet_version=config.minor_version,
        pod_limit_bytes=inherited,
        dra_request_bytes=to_bytes(dra.request),
        dra_limit_bytes=to_bytes(dra.limit),
    )
    return _files({**values, _MIN: memory.min, _LOW: memory.low, _HIGH: memory.high})


def memory_high(
    request: int, limit: int, allocatable: int | None, factor: float, page_size: int
) -> int | None:
    """Calculate memory.high in bytes, or return None if kubelet does not set it.

    The value is ``request + factor * (limit - request)``, rounded down to a page.

    Args:
        request: The memory request of the container or pod, in bytes.
        limit: The memory limit in bytes, or 0 for no limit.
        allocatable: `Allocatable.absolute`, which replaces a missing limit. None if unknown.
        factor: ``memoryThrottlingFactor``.
        page_size: The page size in bytes.
    """
    ceiling = limit or allocatable
    if not ceiling:
        return None
    # Keep kubelet's order of float64 operations: exact arithmetic can round to a different page.
    threshold = float(request) + (float(ceiling) - float(request)) * factor
    high = int(float(floor(threshold)) / float(page_size)) * page_size
    return high if high > request else None


@lru_cache(maxsize=4096)  # Most cgroups share a few values.
def page_floor(text: str, page_size: int) -> str:
    """Round a written value down to whole pages, as the kernel does when it stores it."""
    if text == "max" or parse_int(text) >= MAX_INT64:
        return "max"
    return str(parse_int(text) // page_size * page_size)
