"""Pods as far as memory goes: containers, requests and limits, and what they come to.

Amounts are in 10^-9 units, as `memqos.quantity` has them; `to_bytes` rounds up as Go's Value().
Source: component-helpers resource, kubectl qos.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

from attrs import frozen

from memqos._util import StrEnum
from memqos.quantity import MAX_INT64, NANO
from memqos.versions import (
    DEFAULT_KUBELET,
    Feature,
    kubelet_has,
)


class QOSClass(StrEnum):
    """Kubernetes' quality of service classes."""

    GUARANTEED = "Guaranteed"
    BURSTABLE = "Burstable"
    BEST_EFFORT = "BestEffort"


class ContainerRole(StrEnum):
    """What a container is in its pod; `SIDECAR` is an init container that is restarted always."""

    APP = "app"
    INIT = "init"
    SIDECAR = "sidecar"
    EPHEMERAL = "ephemeral"


class Resources(NamedTuple):
    """Amounts in 10^-9 units; None where a resource is not named, which is not the same as 0."""

    cpu: int | None = None
    memory: int | None = None


#: where no resource is named
NOTHING = Resources()
#: Pairs of a resource name, such as ``hugepages-2Mi``, and an amount in 10^-9 units.
Hugepages = tuple[tuple[str, int], ...]


class DRAMemory(NamedTuple):
    """Memory that comes with a pod's devices, in 10^-9 bytes."""

    request: int = 0
    limit: int = 0


NO_DRA_MEMORY = DRAMemory()


class Container(NamedTuple):
    """One container. `swap_limit_bytes` is its ``limits.swap``."""

    name: str
    role: ContainerRole
    requests: Resources = NOTHING
    limits: Resources = NOTHING
    swap_limit_bytes: int | None = None
    dra: DRAMemory = NO_DRA_MEMORY
    hugepage_requests: Hugepages = ()
    hugepage_limits: Hugepages = ()


class ResizeState(StrEnum):
    """Why an in-place resize is unfinished (KEP-1287)."""

    INFEASIBLE = "Infeasible"
    DEFERRED = "Deferred"
    IN_PROGRESS = "InProgress"


@frozen(kw_only=True)
class Resize:
    """An unfinished in-place resize.

    Attributes:
        states: kubelet's message for each state. A pod has two states if it was resized again
            while an earlier resize was in progress.
        containers: The containers, with the resources that the spec requests.
        requests: The pod-level requests in the spec, or None.
        limits: The pod-level limits in the spec, or None.
    """

    states: tuple[tuple[ResizeState, str], ...]
    containers: tuple[Container, ...]
    requests: Resources | None = None
    limits: Resources | None = None

    @property
    def in_progress(self) -> bool:
        """Whether kubelet may have written only some of the new values."""
        return ResizeState.IN_PROGRESS in dict(self.states)


@frozen(kw_only=True)
class Pod:
    """One pod, or the template of a workload.

    Attributes:
        kind: the manifest's kind, such as ``Pod`` or ``Deployment``.
        namespace: its namespace.
        name: its name.
        owner: the name of the workload that controls the pod, if any.
        node: ``spec.nodeName``, None before it is scheduled.
        uid: what its cgroup is named after: of a static pod kubelet's hash, not the UID of its
            mirror; None where there is none yet.
        containers: app, init, sidecar and ephemeral containers, in the order of the manifest.
        requests: pod-level requests, None without pod-level resources.
        limits: pod-level limits, None without pod-level resources.
        swap_limit_bytes: pod-level ``limits.swap``, or None.
        has_pids_limit: whether pod-level ``limits.pids`` is set.
        dra: the total of ``status.extraNodeAllocatableResources``.
        overhead: RuntimeClass overhead.
        runtime_class: ``spec.runtimeClassName``.
        status_qos: ``status.qosClass``, which wins over what is computed.
        active: False for pods that have ended: they have no cgroup.
        critical: static pods and those of system priority, which never swap.
        resize: an unfinished resize; the pod's own amounts are then those of its status.
        runtime: the prefix of the container IDs, such as ``containerd``; None if unknown.
        container_ids: (container name, id without the runtime's prefix), of the status.
        ended_ids: the same of containers that have ended, which have no cgroup any more.
        ignore: the annotations that name findings to ignore, None without any.
        hugepage_requests: pod-level hugepage requests.
        hugepage_limits: pod-level hugepage limits.
        has_empty_resources: ``spec.resources`` is present, but has no requests or limits.
        has_null_amount: a request or limit has no value, and was read as 0.
    """

    kind: str
    namespace: str
    name: str
    owner: str | None = None
    node: str | None = None
    uid: str | None = None
    containers: tuple[Container, ...] = ()
    requests: Resources | None = None
    limits: Resources | None = None
    swap_limit_bytes: int | None = None
    has_pids_limit: bool = False
    dra: DRAMemory = NO_DRA_MEMORY
    overhead: Resources = NOTHING
    runtime_class: str | None = None
    status_qos: QOSClass | None = None
    active: bool = True
    critical: bool = False
    resize: Resize | None = None
    runtime: str | None = None
    container_ids: tuple[tuple[str, str], ...] = ()
    ended_ids: tuple[tuple[str, str], ...] = ()
    ignore: str | None = None
    hugepage_requests: Hugepages = ()
    hugepage_limits: Hugepages = ()
    has_empty_resources: bool = False
    has_null_amount: bool = False

    @property
    def path(self) -> str:
        """The pod as plans name it: ``Kind/namespace/name``."""
        return f"{self.kind}/{self.namespace}/{self.name}"


def to_bytes(nanos: int | None) -> int:
    """Round an amount up to whole bytes, at most 2^63-1; an absent one is 0."""
    return min(-(-nanos // NANO), MAX_INT64) if nanos else 0


def pod_request(pod: Pod, *, pod_level: bool = True, dra: bool = False) -> int:
    """Return the pod's effective memory request: init peak, pod level and overhead included.

    Args:
        pod: the pod.
        pod_level: gate PodLevelResources.
        dra: add the memory of devices. A pod-level amount already includes it.
    """
    total = largest_phase(pod.containers, requests=True) + (pod.dra.request if dra else 0)
    if pod_level and pod.requests is not None and pod.requests.memory is not None:
        total = pod.requests.memory
    return total + (pod.overhead.memory or 0)


def pod_limit(pod: Pod, *, pod_level: bool = True, dra: bool = False) -> int:
    """Return the sum of the pod's memory limits, 0 for none; see `limits_declared`."""
    total = largest_phase(pod.containers, requests=False) + (pod.dra.limit if dra else 0)
    if pod_level and pod.limits is not None and pod.limits.memory is not None:
        total = pod.limits.memory
    return total + (pod.overhead.memory or 0) if total else 0


def limits_declared(pod: Pod, *, release: int = DEFAULT_KUBELET, pod_level: bool = True) -> bool:
    """Tell whether every container has a memory limit, so that the pod cgroup gets one.

    Until 1.36, what counts for an init container is its phase: with a limited sidecar before it,
    it needs no limit of its own.
    """
    if pod_level and pod.limits is not None and pod.limits.memory:
        return True
    if kubelet_has(release, Feature.INIT_LIMITS_REQUIRED):
        counted = [item for item in pod.containers if item.role is not ContainerRole.EPHEMERAL]
        return all(container.limits.memory for container in counted)
    sidecars = 0
    for container in pod.containers:
        limit = container.limits.memory or 0
        if container.role is ContainerRole.APP:
            if not limit:
                return False
        elif container.role is ContainerRole.SIDECAR:
            sidecars += limit
            if not sidecars:
                return False
        elif container.role is ContainerRole.INIT and not limit + sidecars:
            return False
    return True


def largest_phase(containers: Iterable[Container], *, requests: bool) -> int:
    """Return the largest of the run phase and of each init phase."""
    running = sidecars = peak = 0
    for container in containers:
        amount = (container.requests if requests else container.limits).memory or 0
        if container.role is ContainerRole.APP:
            running += amount
        elif container.role is ContainerRole.SIDECAR:
            sidecars += amount
            peak = max(peak, sidecars)
        elif container.role is ContainerRole.INIT:
            peak = max(peak, amount + sidecars)
    return max(peak, running + sidecars)


def qos_class(pod: Pod, *, pod_level: bool = True) -> QOSClass:
    """Return the pod's class; a class in its status wins."""
    if pod.status_qos is not None:
        return pod.status_qos
    if pod_level and pod.requests is not None and pod.limits is not None:
        requests = [pod.requests.cpu or 0, pod.requests.memory or 0]
        limits = [pod.limits.cpu or 0, pod.limits.memory or 0]
        all_limited = not any(limits) or all(limits)
    else:
        requests, limits, all_limited = [0, 0], [0, 0], True
        for container in pod.containers:
            if container.role is ContainerRole.EPHEMERAL:
                continue
            cpu, memory = container.limits
            all_limited = all_limited and bool(cpu) and bool(memory)
            limits = [limits[0] + (cpu or 0), limits[1] + (memory or 0)]
            cpu, memory = container.requests
            requests = [requests[0] + (cpu or 0), requests[1] + (memory or 0)]
    if not any(requests) and not any(limits):
        return QOSClass.BEST_EFFORT
    return QOSClass.GUARANTEED if all_limited and requests == limits else QOSClass.BURSTABLE
