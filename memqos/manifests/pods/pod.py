"""The pod model, with the rules for effective requests, limits and QoS class.

Amounts are in 10^-9 units, like `Quantity.nanos`. Use `to_bytes` to convert them.
Source: the packages component-helpers/resource and kubectl/pkg/util/qos.
"""

from __future__ import annotations

import re
from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping, Sequence
from enum import StrEnum
from operator import attrgetter

from attrs import evolve, field, fields, frozen

from memqos.base.qos import QOSClass
from memqos.base.quantity import MAX_INT64, NANO
from memqos.base.versions import DEFAULT_KUBELET, Feature, kubelet_has
from memqos.manifests.pods.affinity import ANY_NODE, NODE_NAME_FIELD, NodeRequirement, NodeTerms
from memqos.manifests.pods.owners import STATIC_POD
from memqos.manifests.pods.volumes import SmallVolume
from memqos.manifests.runtimes.sizes import RuntimeSize


class ContainerRole(StrEnum):
    """The type of a container. A sidecar is an init container with ``restartPolicy: Always``."""

    APP = "app"
    INIT = "init"
    SIDECAR = "sidecar"
    EPHEMERAL = "ephemeral"


@frozen
class Resources:
    """CPU and memory quantities in 10^-9 units. None means unset, which differs from 0."""

    cpu: int | None = None
    memory: int | None = None


#: Neither CPU nor memory is set.
NO_RESOURCES = Resources()
#: Pairs of a resource name, such as ``hugepages-2Mi``, and an amount in 10^-9 units.
type Hugepages = tuple[tuple[str, int], ...]


@frozen
class DRAMemory:
    """Memory allocated through a pod's DRA devices, in the units of `Quantity.nanos`."""

    request: int = 0
    limit: int = 0


NO_DRA_MEMORY = DRAMemory()


@frozen
class Container:
    """One container of a pod, after the API server has applied its defaults.

    Use `memory_request_bytes` and `memory_limit_bytes` for its sizes. `requests` and `limits` are
    internal, and are in billionths of a byte or a CPU, so that quantities such as 512m stay exact.

    `swap_limit_bytes` is its ``limits.swap``. `max_ram_percentage` is the JVM's option
    ``-XX:MaxRAMPercentage`` in its environment or command, or else the default of an evident JVM.
    It is None if a fixed heap size overrides it.
    `runtime_sizes` has the heap sizes that take effect there, and those that a runtime rejects.
    `small_amounts` has pairs such as ``("limits", "512m")``: the text of each memory request or
    limit that is so small that its author probably meant Mi.
    """

    name: str
    role: ContainerRole
    requests: Resources = NO_RESOURCES
    limits: Resources = NO_RESOURCES
    swap_limit_bytes: int | None = None
    dra: DRAMemory = NO_DRA_MEMORY
    hugepage_requests: Hugepages = ()
    hugepage_limits: Hugepages = ()
    max_ram_percentage: float | None = None
    small_amounts: tuple[tuple[str, str], ...] = ()
    runtime_sizes: tuple[RuntimeSize, ...] = ()

    @property
    def memory_request_bytes(self) -> int | None:
        """The memory request in bytes, rounded up; None if there is none."""
        return None if self.requests.memory is None else to_bytes(self.requests.memory)

    @property
    def memory_limit_bytes(self) -> int | None:
        """The memory limit in bytes, rounded up; None if there is none."""
        return None if self.limits.memory is None else to_bytes(self.limits.memory)


@frozen(kw_only=True, eq=False)
class LimitRangeItem:
    """One item of ``LimitRange.spec.limits``, after the API server fills in its omitted values.

    Amounts and ratios are in 10^-9 units. `type` is ``Container`` or ``Pod``. It can also be
    ``ResourceQuota``, whose `maximum` has keys such as ``requests.memory``.
    """

    type: str
    default: Mapping[str, int]
    default_request: Mapping[str, int]
    minimum: Mapping[str, int]
    maximum: Mapping[str, int]
    max_ratio: Mapping[str, int]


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
        """Whether kubelet is applying the resize, so that cgroups may be partly updated."""
        return ResizeState.IN_PROGRESS in dict(self.states)


@frozen(kw_only=True)
class Pod:
    """One pod, or the template of a workload.

    Attributes:
        kind: The manifest's kind, such as ``Pod`` or ``Deployment``.
        namespace: Its namespace.
        name: Its name.
        definition: The file that defines the object, if the manifests define it more than once.
        owner: The name of the pod's workload, if it has one. See `owner_of`.
        owner_kind: The kind of that workload, such as ``Deployment``.
        node: ``spec.nodeName``, None before it is scheduled.
        node_selector: The (label, value) pairs of ``spec.nodeSelector``.
        node_affinity: The required node affinity. It is read for DaemonSets and unbound pods.
        has_scheduling_gates: Whether ``spec.schedulingGates`` keeps it from being scheduled.
        uid: The UID in the pod's cgroup name; None before the pod is created. For a static pod,
            this is kubelet's hash and not the UID of the mirror pod.
        mirror_uid: If `uid` is such a hash, the UID of the mirror pod, which may be empty.
        is_from_talos: Whether it has the annotation of the static pods that Talos generates.
        containers: App, init, sidecar and ephemeral containers, in the order of the manifest.
        requests: Pod-level requests, None without pod-level resources.
        limits: Pod-level limits, None without pod-level resources.
        swap_limit_bytes: Pod-level ``limits.swap``, or None.
        has_pids_limit: Whether pod-level ``limits.pids`` is set.
        dra: The total of ``status.extraNodeAllocatableResources``.
        overhead: RuntimeClass overhead.
        runtime_class: ``spec.runtimeClassName``.
        status_qos: ``status.qosClass``, which overrides the computed class.
        active: False if the pod has no cgroup, for example because it has terminated.
        is_at_admission: Whether it has the status that a validating webhook sees: no scheduler
            or kubelet has handled it, although it has a UID and the API server's defaults.
        is_being_deleted: Whether it has a ``deletionTimestamp``, so that its cgroups may be gone.
        created: ``metadata.creationTimestamp`` in seconds since the epoch, or None.
        runs_or_succeeded: Whether it has succeeded without being evicted, or is running without a
            crashed container.
        critical: Whether the pod is static or has system priority. Such pods never swap.
        priority: ``spec.priority``, which the API server sets from the priority class.
        resize: An unfinished in-place resize, or None. During a resize, the requests and limits
            of this object come from the pod's status instead of its spec.
        runtime: The prefix of the container IDs, such as ``containerd``; None if unknown.
        container_ids: (name, ID) pairs of running containers, without the runtime prefix.
        ended_ids: (name, ID) pairs of terminated containers.
        oom_kill_times: (name, time) pairs of the containers whose current or last state is
            ``OOMKilled``. The time is in seconds since the epoch, or None.
        defaulted_requests: The names of the containers whose memory request a LimitRange
            supplied, according to the annotation ``kubernetes.io/limit-ranger``.
        ignore: The content of the ``memqos/ignore`` annotations, or None.
        hugepage_requests: Pod-level hugepage requests.
        hugepage_limits: Pod-level hugepage limits.
        has_empty_resources: ``spec.resources`` is present, but has no requests or limits.
        has_null_amount: A request or limit has no value, and was read as 0.
        small_volumes: The emptyDirs in memory whose ``sizeLimit`` may be less than a page.
        limit_ranges: What the LimitRanges and quotas demand of a new pod like this one.
    """

    kind: str
    namespace: str
    name: str
    definition: str | None = None
    owner: str | None = None
    owner_kind: str | None = None
    node: str | None = None
    node_selector: tuple[tuple[str, str], ...] = ()
    node_affinity: NodeTerms = ANY_NODE
    has_scheduling_gates: bool = False
    uid: str | None = None
    mirror_uid: str | None = None
    is_from_talos: bool = False
    containers: tuple[Container, ...] = ()
    requests: Resources | None = None
    limits: Resources | None = None
    swap_limit_bytes: int | None = None
    has_pids_limit: bool = False
    dra: DRAMemory = NO_DRA_MEMORY
    overhead: Resources = NO_RESOURCES
    runtime_class: str | None = None
    status_qos: QOSClass | None = None
    active: bool = True
    is_at_admission: bool = False
    is_being_deleted: bool = False
    created: float | None = None
    runs_or_succeeded: bool = False
    critical: bool = False
    priority: int = 0
    resize: Resize | None = None
    runtime: str | None = None
    container_ids: tuple[tuple[str, str], ...] = ()
    ended_ids: tuple[tuple[str, str], ...] = ()
    oom_kill_times: tuple[tuple[str, float | None], ...] = ()
    defaulted_requests: tuple[str, ...] = ()
    ignore: str | None = None
    hugepage_requests: Hugepages = ()
    hugepage_limits: Hugepages = ()
    has_empty_resources: bool = False
    has_null_amount: bool = False
    small_volumes: tuple[SmallVolume, ...] = ()
    limit_ranges: tuple[LimitRangeItem, ...] = field(default=(), eq=False, repr=False)

    @property
    def oom_killed(self) -> tuple[str, ...]:
        """The names in `oom_kill_times`."""
        return tuple(dict(self.oom_kill_times))

    @property
    def is_admitted(self) -> bool:
        """Whether a cluster has already accepted the pod."""
        return self.uid is not None and not self.is_at_admission

    @property
    def is_unscheduled(self) -> bool:
        """Whether the pod was created in a cluster, but has no node and therefore no cgroup."""
        return self.node is None and self.uid is not None and self.mirror_uid is None

    @property
    def is_new_and_unbound(self) -> bool:
        """Whether the pod is at admission without a node. It is checked, but is on no node."""
        return self.is_at_admission and self.is_unscheduled

    @property
    def runs_in_gvisor(self) -> bool:
        """Whether its RuntimeClass is named after gVisor, where all containers share a cgroup."""
        return is_gvisor(self.runtime_class)

    @property
    def path(self) -> str:
        """The identifier ``Kind/namespace/name``, followed by ``@definition`` if that is set."""
        path = f"{self.kind}/{self.namespace}/{self.name}"
        return path if self.definition is None else f"{path}@{self.definition}"

    @property
    def template_path(self) -> str:
        """`path`, without the number that memqos gives a template's replica, as in ``web#2``."""
        name, is_replica, _ = self.name.partition("#")
        return evolve(self, name=name).path if is_replica else self.path


_IDENTITY = {
    "namespace",
    "name",
    "definition",
    "owner",
    "node",
    "uid",
    "created",
    "container_ids",
    "ended_ids",
}
#: Returns a key that is equal for pods that differ only in their names, IDs, ages and nodes.
without_identity = attrgetter(*(item.name for item in fields(Pod) if item.name not in _IDENTITY))


def is_gvisor(runtime_class: str | None) -> bool:
    """Return whether the name of a RuntimeClass has that of gVisor, or of its runtime runsc."""
    return re.search("gvisor|runsc", runtime_class or "") is not None


def node_terms(pod: Pod) -> NodeTerms:
    """Combine a pod's nodeSelector and nodeName with its node affinity."""
    labels = dict(pod.node_selector)
    if pod.node:
        labels[NODE_NAME_FIELD] = pod.node
    selector = tuple(NodeRequirement(key, "In", (value,)) for key, value in labels.items())
    return tuple(selector + term for term in pod.node_affinity)


def owner_path(pod: Pod) -> str:
    """Return the `Pod.path` of a pod's workload, or its own if it is standalone or static."""
    if pod.owner_kind in (None, STATIC_POD):
        return pod.path
    return f"{pod.owner_kind}/{pod.namespace}/{pod.owner}"


def workload_of(pod: Pod) -> str:
    """Return a path like `Pod.path` that a pod shares with its replicas, and with no other pod.

    Unlike `owner_path`, this names no object. A Deployment's running pods get the made-up kind
    ``Deployment.pods``, which keeps them apart from the Deployment's template.
    """
    kind, name = pod.kind, pod.name
    if kind != "Pod":
        name = name.partition("#")[0]  # memqos names a template's replicas web, web#2 and so on.
    elif pod.owner_kind == STATIC_POD:  # kubelet appends the node to its name.
        kind, name = "Static.pods", name.removesuffix(f"-{pod.node}")
    elif pod.owner:
        kind, name = f"{pod.owner_kind}.pods", pod.owner
    path = f"{kind}/{pod.namespace}/{name}"
    return path if pod.definition is None else f"{path}@{pod.definition}"


def workload_object(pod: Pod) -> str:
    """Return `workload_of` with the real kind, which a template shares with its running pods."""
    kind, _, rest = workload_of(pod).partition("/")
    return f"{'Pod' if pod.owner_kind == STATIC_POD else kind.removesuffix('.pods')}/{rest}"


def workload_objects(pods: Iterable[Pod]) -> dict[str, str]:
    """Return the `workload_object` of each pod, by `Pod.path`."""
    return {pod.path: workload_object(pod) for pod in pods}


def workloads_by_pod(pods: Iterable[Pod]) -> dict[str, str]:
    """Return the `workload_of` each pod, by `Pod.path`."""
    return {pod.path: workload_of(pod) for pod in pods}


def ignore_false_mirrors(pods: Sequence[Pod], node: str | None = None) -> tuple[Pod, ...]:
    """Give each pod its own UID back if its ``kubernetes.io/config.mirror`` cannot be true.

    Anyone who can create a pod can set that annotation, and so claim the cgroup of another pod.

    Args:
        pods: The pods of one or more nodes.
        node: The name of the node whose cgroups they are matched with, if known.
    """
    mirrors = [pod for pod in pods if pod.mirror_uid is not None]
    if not mirrors:
        return tuple(pods)
    # For a mirror, `uid` is the UID that it claims, and `mirror_uid` the one from the API server.
    paths_by_real_uid: dict[str | None, set[str]] = defaultdict(set)
    for pod in pods:
        real_uid = pod.uid if pod.mirror_uid is None else pod.mirror_uid
        paths_by_real_uid[real_uid].add(pod.path)
    # Claims from different nodes do not conflict, because only the one from `node` is believed.
    claims_by_uid_and_node = Counter((pod.uid, pod.node) for pod in mirrors)
    uids_claimed_on_a_node = {pod.uid for pod in mirrors if pod.node}

    def is_false(mirror: Pod) -> bool:
        if paths_by_real_uid[mirror.uid] - {mirror.path}:
            return True  # The UID belongs to another pod.
        if claims_by_uid_and_node[mirror.uid, mirror.node] > 1:
            return True  # Nothing shows which of the claims is true.
        if mirror.node is None:
            return mirror.uid in uids_claimed_on_a_node
        return node is not None and mirror.node != node

    return tuple(
        _as_non_mirror_pod(pod) if pod.mirror_uid is not None and is_false(pod) else pod
        for pod in pods
    )


def _as_non_mirror_pod(pod: Pod) -> Pod:
    if pod.owner_kind == STATIC_POD:
        pod = evolve(pod, owner=None, owner_kind=None)
    return evolve(pod, uid=pod.mirror_uid or None, mirror_uid=None)


def to_bytes(nanos: int | None) -> int:
    """Convert an amount from units of 10^-9 bytes to whole bytes, rounding up.

    The result is capped at 2^63-1. None becomes 0.
    """
    return min(-(-nanos // NANO), MAX_INT64) if nanos else 0


def pod_request(pod: Pod, *, pod_level: bool = True, dra: bool = False) -> int:
    """Return the effective memory request in 10^-9 bytes, including the pod overhead.

    Args:
        pod: The pod.
        pod_level: Whether the PodLevelResources gate is enabled.
        dra: Whether to add the memory allocated through DRA devices. Nothing is added to a
            pod-level request, which already includes that memory.
    """
    total = largest_phase(pod.containers, requests=True) + (pod.dra.request if dra else 0)
    if pod_level and pod.requests is not None and pod.requests.memory is not None:
        total = pod.requests.memory
    return total + (pod.overhead.memory or 0)


def pod_limit(pod: Pod, *, pod_level: bool = True, dra: bool = False) -> int:
    """Return the pod's effective memory limit in units of 10^-9 bytes.

    The result is meaningful only if `limits_declared` returns True for the pod.
    """
    total = largest_phase(pod.containers, requests=False) + (pod.dra.limit if dra else 0)
    if pod_level and pod.limits is not None and pod.limits.memory is not None:
        total = pod.limits.memory
    return total + (pod.overhead.memory or 0) if total else 0


def request_bytes_of(pod: Pod, container: str | None) -> int:
    """Return a container's memory request, or the pod's if it has one or no container is named.

    Advice about evictions uses this. kubelet evicts whole pods, and in a pod's total, a
    pod-level request replaces those of the containers.
    """
    has_pod_level_request = pod.requests is not None and pod.requests.memory
    if container is None or has_pod_level_request:
        return to_bytes(pod_request(pod))
    return sum(to_bytes(item.requests.memory) for item in pod.containers if item.name == container)


def limit_bytes_of(pod: Pod, container: str | None) -> int | None:
    """Return the memory limit of a container, or else of its pod, or None if neither has one."""
    for item in pod.containers:
        if item.name == container and item.limits.memory:
            return to_bytes(item.limits.memory)
    return to_bytes(pod_limit(pod)) if limits_declared(pod) else None


def unlimited_containers(pod: Pod) -> list[Container]:
    """Return the containers without a memory limit, except ephemeral ones, which can have none."""
    return [
        container
        for container in pod.containers
        if not container.limits.memory and container.role is not ContainerRole.EPHEMERAL
    ]


def limits_declared(
    pod: Pod, *, minor_version: int = DEFAULT_KUBELET, pod_level: bool = True
) -> bool:
    """Return whether kubelet sets a memory limit on the pod cgroup.

    That requires a pod-level limit, or a limit on every container. Before 1.37, an init container
    needs no limit if an earlier sidecar has one.
    """
    if pod_level and pod.limits is not None and pod.limits.memory:
        return True
    if kubelet_has(minor_version, Feature.INIT_LIMITS_REQUIRED):
        return not unlimited_containers(pod)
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


def largest_phase(containers: Sequence[Container], *, requests: bool) -> int:
    """Return the peak total of the containers' memory requests or limits.

    Only containers that run at the same time, which form a *phase*, are added together.
    """
    init_totals = init_phases(containers, requests=requests).values()
    return max([app_phase(containers, requests=requests), *init_totals])


def app_phase(containers: Iterable[Container], *, requests: bool) -> int:
    """Return the total memory request or limit of the app containers and all sidecars."""
    return sum(
        _memory_of(container, requests=requests)
        for container in containers
        if container.role in (ContainerRole.APP, ContainerRole.SIDECAR)
    )


def init_phases(containers: Iterable[Container], *, requests: bool) -> dict[str, int]:
    """Return the total of each init container and the sidecars declared before it, by its name."""
    totals, sidecars = {}, 0
    for container in containers:
        if container.role is ContainerRole.SIDECAR:
            sidecars += _memory_of(container, requests=requests)
        elif container.role is ContainerRole.INIT:
            totals[container.name] = sidecars + _memory_of(container, requests=requests)
    return totals


def _memory_of(container: Container, *, requests: bool) -> int:
    return (container.requests if requests else container.limits).memory or 0


def is_resizing(pod: Pod) -> bool:
    """Return whether kubelet is applying an in-place resize to a pod."""
    resize = pod.resize
    return resize is not None and resize.in_progress


def qos_class(pod: Pod, *, pod_level: bool = True) -> QOSClass:
    """Return the QoS class in the pod's status, or compute it from requests and limits."""
    if pod.status_qos is not None:
        return pod.status_qos
    if pod_level and pod.requests is not None and pod.limits is not None:
        requests = [pod.requests]
        limits = [pod.limits]
    else:
        containers = [item for item in pod.containers if item.role is not ContainerRole.EPHEMERAL]
        requests = [container.requests for container in containers]
        limits = [container.limits for container in containers]
    if not any(amounts.cpu or amounts.memory for amounts in requests + limits):
        return QOSClass.BEST_EFFORT
    has_all_limits = all(amounts.cpu and amounts.memory for amounts in limits)
    if has_all_limits and _total(requests) == _total(limits):
        return QOSClass.GUARANTEED
    return QOSClass.BURSTABLE


def _total(amounts: list[Resources]) -> Resources:
    return Resources(
        cpu=sum(item.cpu or 0 for item in amounts),
        memory=sum(item.memory or 0 for item in amounts),
    )
