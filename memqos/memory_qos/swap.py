"""Calculate memory.swap.max for pods and containers.

Source: kubelet's cm/helpers.go and kuberuntime_container_linux.go.
"""

from __future__ import annotations

from memqos.base.qos import QOSClass
from memqos.base.versions import Feature, kubelet_has
from memqos.kubelet.validation.features import LIMITED_SWAP, WORKLOAD_SWAP
from memqos.manifests.node import NodeFacts
from memqos.manifests.pods.pod import (
    Container,
    ContainerRole,
    Pod,
    limits_declared,
    pod_limit,
    pod_request,
    to_bytes,
)
from memqos.memory_qos.config import MemoryQOSConfig


def pod_swap_max(config: MemoryQOSConfig, node: NodeFacts, pod: Pod, qos: QOSClass) -> str | None:
    """Return a pod's memory.swap.max, or None if it is unset or unknown."""
    if node.swap_bytes is None or not kubelet_has(config.minor_version, Feature.POD_LEVEL_SWAP):
        return None
    if config.honors_swap_limits and pod.swap_limit_bytes is not None:
        return str(pod.swap_limit_bytes)
    if pod.requests is None or config.kubelet.swap_behavior == WORKLOAD_SWAP:
        return None
    if not _gets_swap_share(config, pod, qos):
        return "0"
    return _share(node, _swappable_pod_request(config, pod))


def container_swap_max(
    config: MemoryQOSConfig, node: NodeFacts, pod: Pod, container: Container, qos: QOSClass
) -> str | None:
    """Return a container's memory.swap.max, or None if it is unset or unknown."""
    if node.swap_bytes is None:
        return None
    if (explicit := explicit_swap_limit(config, pod, container)) is not None:
        return str(explicit)
    if not _gets_swap_share(config, pod, qos):
        return "0"
    request, limit = to_bytes(container.requests.memory), to_bytes(container.limits.memory)
    has_pod_request = pod.requests is not None and bool(pod.requests.memory)
    if has_pod_request and kubelet_has(config.minor_version, Feature.POD_LEVEL_SWAP):
        if container.role is ContainerRole.EPHEMERAL or not _swappable_pod_request(config, pod):
            return "0"
        if not request and not limit:
            return "max"  # The pod cgroup limits it.
    return "0" if request == limit else _share(node, request)


def explicit_swap_limit(config: MemoryQOSConfig, pod: Pod, container: Container) -> int | None:
    """Return the ``limits.swap`` that applies to a container, in bytes."""
    if not config.honors_swap_limits:
        return None
    if container.swap_limit_bytes is not None:
        return container.swap_limit_bytes
    return pod.swap_limit_bytes


def _gets_swap_share(config: MemoryQOSConfig, pod: Pod, qos: QOSClass) -> bool:
    is_limited_swap = config.kubelet.swap_behavior == LIMITED_SWAP
    return is_limited_swap and qos is QOSClass.BURSTABLE and not pod.critical


def _swappable_pod_request(config: MemoryQOSConfig, pod: Pod) -> int:
    """Return the memory request, in bytes, from which a pod's swap limit is calculated.

    Pod overhead is excluded. Return 0 if the pod's request equals its memory limit.
    """
    overhead = pod.overhead.memory or 0
    request = to_bytes(pod_request(pod, dra=config.dra_memory) - overhead)
    if not limits_declared(pod, minor_version=config.minor_version):
        return request
    limit = to_bytes(pod_limit(pod, dra=config.dra_memory) - overhead)
    return 0 if request == limit else request


def _share(node: NodeFacts, request: int) -> str | None:
    """Return the swap limit for a memory request: request / node memory * node swap."""
    if not request:
        return "0"
    if node.capacity_bytes is None or node.swap_bytes is None:
        return None
    if request > node.capacity_bytes:
        return "0"
    return str(int(float(request) / float(node.capacity_bytes) * float(node.swap_bytes)))
