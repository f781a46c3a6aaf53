"""Check that the Memory Manager can divide a pod's pod-level memory among its containers.

With the ``PodLevelResourceManagers`` feature gate, kubelet can pin a whole Guaranteed pod. Each
container whose requests equal its limits then gets an *exclusive* part of the pod's memory. The
others use the rest, which is the *shared pool*. kubelet rejects a pod if that pool is empty.

Source: ``validatePodScopeResources`` in pkg/kubelet/cm/memorymanager/policy_static.go.
"""

from __future__ import annotations

from collections.abc import Iterator

from memqos.base.qos import QOSClass
from memqos.base.quantity import format_bytes
from memqos.kubelet.config import POD_LEVEL_GATE
from memqos.manifests.pods.pod import Container, ContainerRole, Pod, qos_class, to_bytes
from memqos.memory_qos.config import MemoryQOSConfig
from memqos.reporting.findings import Finding
from memqos.reporting.rules.memory_qos import EMPTY_SHARED_POOL


def shared_pool_findings(config: MemoryQOSConfig, pod: Pod) -> Iterator[Finding]:
    """Report a pod that leaves no memory for one of its containers."""
    pod_memory = pod.requests.memory if pod.requests else None
    if not (pod_memory and _pins_whole_pods(config) and qos_class(pod) is QOSClass.GUARANTEED):
        return
    if container := _container_without_memory(pod, pod_memory):
        yield Finding(
            rule=EMPTY_SHARED_POOL,
            message="The containers whose requests equal their limits take all "
            f"{format_bytes(to_bytes(pod_memory))} of the pod-level memory, which leaves none for "
            f"{container.name}. kubelet will reject the pod.",
            advice=EMPTY_SHARED_POOL.advice,
            pod=pod.path,
        )


def _pins_whole_pods(config: MemoryQOSConfig) -> bool:
    """Return whether the Static policy assigns memory to pods, and not only to containers."""
    kubelet = config.kubelet
    if kubelet.memory_manager_policy != "Static":
        return False
    if kubelet.topology_manager_policy == "none":  # kubelet then ignores the scope.
        return False
    return kubelet.topology_manager_scope == "pod" and POD_LEVEL_GATE in config.gates.on


def _container_without_memory(pod: Pod, pod_memory: int) -> Container | None:
    """Return the first container that needs the shared pool while that is empty."""
    pool = pod_memory
    needs_pool = []
    # The app containers start last, so they take nothing from an init container.
    for container in sorted(pod.containers, key=lambda item: item.role is ContainerRole.APP):
        if container.role is ContainerRole.INIT:
            if pool <= 0 and not _is_exclusive(container):
                return container
        elif _is_exclusive(container):
            pool -= container.requests.memory or 0
        elif container.role is not ContainerRole.EPHEMERAL:
            needs_pool.append(container)
    return needs_pool[0] if needs_pool and pool <= 0 else None


def _is_exclusive(container: Container) -> bool:
    requests = container.requests
    return bool(requests.cpu and requests.memory) and requests == container.limits
