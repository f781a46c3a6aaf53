"""Calculate memory.min, memory.low, memory.high and memory.max as kubelet does.

Source: KEP-2570 and kubelet's cm package.
"""

from __future__ import annotations

from math import floor
from typing import Literal

from attrs import frozen

from memqos.base.arguments import require_page_size
from memqos.base.qos import QOSClass, ReservationPolicy
from memqos.base.versions import Feature, kubelet_has
from memqos.core._arguments import (
    validate_choice,
    validate_factor,
    validate_optional_size,
    validate_policy,
    validate_size,
    validate_version,
)
from memqos.errors import InputError


_MIN, _LOW = "memory.min", "memory.low"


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
    qos_class: QOSClass | Literal["Guaranteed", "Burstable", "BestEffort"],
    request_bytes: int | None = None,
    limit_bytes: int | None = None,
    throttling_factor: float | None = None,
    reservation_policy: ReservationPolicy
    | Literal["None", "TieredReservation", "Hard", "Soft"]
    | None = None,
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
            Required to throttle a container that has no limit. The Node's ``status.allocatable``
            is lower, because it also excludes the eviction threshold and hugepages.
        page_size: The node's page size in bytes. memory.high is rounded down to it.
        kubelet_version: A version such as ``"1.38"``, or its minor number. Defaults to 1.37.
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
    minor_version = validate_version(kubelet_version)
    qos = validate_choice(QOSClass, qos_class, "qos_class")
    policy = validate_policy(reservation_policy, minor_version)
    factor = validate_factor(throttling_factor, minor_version)
    request_bytes = validate_optional_size(request_bytes, "request_bytes")
    limit_bytes = validate_optional_size(limit_bytes, "limit_bytes")
    pod_limit_bytes = validate_optional_size(pod_limit_bytes, "pod_limit_bytes")
    allocatable = validate_optional_size(node_allocatable_bytes, "node_allocatable_bytes")
    dra_request_bytes = validate_size(dra_request_bytes, "dra_request_bytes")
    dra_limit_bytes = validate_size(dra_limit_bytes, "dra_limit_bytes")
    page_size = validate_size(page_size, "page_size")
    require_page_size(page_size)
    limit = limit_bytes or 0
    request = limit if request_bytes is None else request_bytes
    if 0 < limit < request:
        raise InputError(f"request_bytes ({request}) exceeds limit_bytes ({limit})")

    total_request = request + dra_request_bytes
    high = None
    if factor is not None and is_throttled(request, limit, pod_limit_bytes, minor_version):
        if not limit and allocatable is None:
            raise InputError(
                "node_allocatable_bytes is required to calculate memory.high for a container "
                "that has no limit"
            )
        total_limit = limit + dra_limit_bytes if limit else 0
        high = memory_high(total_request, total_limit, allocatable, factor, page_size)
    protection = request_protection(total_request, policy, qos, minor_version)
    if not protection and kubelet_has(minor_version, Feature.RESERVATION_POLICY):
        protection = {_MIN: 0, _LOW: 0}
    return ContainerMemory(
        min=protection.get(_MIN),
        low=protection.get(_LOW),
        high=high,
        max=container_max(limit, dra_limit_bytes, pod_limit_bytes),
    )


def memory_high(
    request: int, limit: int, allocatable: int | None, factor: float, page_size: int
) -> int | None:
    """Calculate memory.high in bytes, or return None if kubelet does not set it.

    The value is ``request + factor * (limit - request)``, rounded down to a page.

    Args:
        request: The memory request of the container or pod, in bytes.
        limit: The memory limit in bytes, or 0 for no limit.
        allocatable: The node's allocatable bytes, which replace a missing limit. None if unknown.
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


def is_throttled(
    request: int, limit: int, pod_limit_bytes: int | None, minor_version: int
) -> bool:
    """Return whether the throttling factor applies to a container. A `limit` of 0 is no limit."""
    if not limit and kubelet_has(minor_version, Feature.MEMORY_QOS_BETA):
        return not pod_limit_bytes  # With a pod-level limit, the pod cgroup throttles instead.
    return request != limit


def request_protection(
    request: int, policy: ReservationPolicy, qos: QOSClass, minor_version: int
) -> dict[str, int]:
    """Return the memory.min or memory.low value that protects a memory request."""
    if not request:
        return {}
    if not kubelet_has(minor_version, Feature.RESERVATION_POLICY):
        return {_MIN: request}
    if policy is ReservationPolicy.TIERED:
        return {_MIN if qos is QOSClass.GUARANTEED else _LOW: request}
    if policy is ReservationPolicy.NONE or qos is QOSClass.BEST_EFFORT:
        return {}
    return {_MIN if policy is ReservationPolicy.HARD else _LOW: request}


def container_max(limit: int, dra_limit: int, pod_limit_bytes: int | None) -> int | None:
    """Return a container's memory.max in bytes, or None. A `limit` of 0 means no limit."""
    return limit + dra_limit if limit else pod_limit_bytes or None
