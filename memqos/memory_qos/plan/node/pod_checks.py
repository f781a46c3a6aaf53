"""Check one pod against the cgroup values that are planned for it.

A pod can be valid for the API server and still be too large for the node, or get a memory.min or
memory.high that its author does not expect. A *phase* is a set of containers that run at the same
time: an init container with the sidecars before it, or the app containers with all sidecars.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import partial

from attrs import evolve

from memqos.base._util import parse_int
from memqos.base.qos import ADVISED_RATIO, QOSClass
from memqos.base.quantity import format_bytes
from memqos.base.wording import sentence
from memqos.kubelet.talos_resources import PODS_LIMIT, WORKLOAD_KIND
from memqos.manifests.pods.affinity import selects_pool
from memqos.manifests.pods.pod import (
    Container,
    ContainerRole,
    Pod,
    app_phase,
    init_phases,
    largest_phase,
    node_terms,
    to_bytes,
)
from memqos.memory_qos.model import Allocatable, Plan, PlannedCgroup
from memqos.memory_qos.plan.node.go_checks import go_limit_findings
from memqos.memory_qos.plan.node.resize_checks import resize_findings
from memqos.memory_qos.plan.node.shared_pool import shared_pool_findings
from memqos.memory_qos.plan.node.swap_checks import container_swap_findings
from memqos.memory_qos.plan.sizes.min_advice import FILE_CACHE_KILL, lower_min
from memqos.memory_qos.plan.sizes.other_checks import runtime_findings, volume_findings
from memqos.memory_qos.plan.sizes.pod_edits import container_ref, resize
from memqos.memory_qos.plan.sizes.unit_checks import unit_findings
from memqos.reporting.advice import Advice, Edit, Step, fix, no_action
from memqos.reporting.findings import Finding
from memqos.reporting.resize import LOWER_REQUEST, RAISE_LIMIT_ALONE
from memqos.reporting.rules import Severity
from memqos.reporting.rules import memory_qos as rules


# A ratio of request to limit that leaves almost no range for throttling.
_NEAR_LIMIT = 0.95


def pod_findings(plan: Plan, pod: Pod, cgroups: Sequence[PlannedCgroup]) -> Iterator[Finding]:
    """Check a pod. `cgroups` lists the pod's cgroup first, then the cgroup of each container."""
    pod_cgroup, *container_cgroups = cgroups
    is_v2 = plan.node.cgroup_version == 2
    yield from _check_schedulable(plan, pod)
    yield from _check_empty_resources(pod)
    yield from volume_findings(plan, pod)
    yield from resize_findings(pod)
    yield from shared_pool_findings(plan.config, pod)
    if is_v2:
        yield from _check_min_equals_max(plan, pod, cgroups)
        yield from _check_pod_cgroup(pod, pod_cgroup)
        yield from _check_init_peak(plan, pod)
    for container, cgroup in zip(pod.containers, container_cgroups, strict=False):
        yield from unit_findings(plan, pod, container)
        yield from runtime_findings(plan, pod, container)
        yield from container_swap_findings(plan, pod, container, cgroup)
        if is_v2 and plan.config.throttles:
            yield from _check_throttled_without_resources(plan, pod, container, cgroup)
            yield from _check_request_near_limit(pod, container, cgroup)
            yield from go_limit_findings(plan, pod, container, cgroup, pod_cgroup)


def allocatable_bound(plan: Plan) -> Allocatable:
    """Return node allocatable memory, or the capacity if a reservation is unknown.

    A platform such as EKS adds reservations that its files do not show. Whatever they are, pods
    that exceed the whole node do not fit.
    """
    if plan.allocatable.status is not None:
        return plan.allocatable
    capacity = plan.node.capacity_bytes
    return Allocatable(status=capacity, absolute=capacity, kubepods_max=None)


def describe_bound(plan: Plan, size: int) -> str:
    """Return "only 7Gi" for a size from `allocatable_bound`, or "at most 8Gi" for the capacity."""
    qualifier = "at most" if plan.allocatable.status is None else "only"
    return f"{qualifier} {format_bytes(size)}"


def describe_more_room(plan: Plan) -> str:
    """Return how to make more memory allocatable, as an imperative clause."""
    limit = plan.config.kubelet.source.talos_resources.pods_limit
    if limit is None or limit.size_bytes is None:  # A percentage grows with the node.
        return "use a larger node"
    return f"raise {PODS_LIMIT} in the {WORKLOAD_KIND}, which is {format_bytes(limit.size_bytes)}"


def fits_node(plan: Plan, pod: Pod) -> bool:
    """Return whether a pod fits on the empty node. Every pod fits if the capacity is unknown."""
    schedulable = allocatable_bound(plan).status
    return schedulable is None or plan.config.request_bytes(pod) <= schedulable


def _check_schedulable(plan: Plan, pod: Pod) -> Iterator[Finding]:
    """Report a pod that requests more than the node has, and the protection that it would get."""
    request = plan.config.request_bytes(pod)
    schedulable = allocatable_bound(plan).status
    if schedulable is None or request <= schedulable:
        return
    available = describe_bound(plan, schedulable)
    selects_nodes = pod.node is None and selects_pool(node_terms(pod))
    container = _largest_container(plan, pod)
    # The shared cause makes a report show both findings as one problem.
    too_large = partial(
        Finding,
        cause=(pod.path, "requests.memory"),
        pod=pod.path,
        evidence={"container": container.name} if container else {},
        advice=_advise_on_large_pod(plan, pod, selects_nodes=selects_nodes),
    )

    message = (
        f"The pod requests {format_bytes(request)}, but {available} is allocatable after "
        "reservations, the eviction threshold, and hugepages are subtracted. The pod cannot be "
        "scheduled on this node."
    )
    if selects_nodes:
        message += " It selects its own nodes, which can be larger."
    yield too_large(
        rule=rules.REQUEST_ABOVE_ALLOCATABLE, severity=Severity.WARNING, message=message
    )

    # Unlike in `schedulable`, the eviction threshold and hugepages are not subtracted, unless this
    # is an estimate from the Node.
    unreserved = allocatable_bound(plan).absolute
    is_protected = plan.config.protects and plan.node.cgroup_version == 2
    if is_protected and unreserved is not None and not selects_nodes:
        yield too_large(
            rule=rules.PROTECTION_EXCEEDS_ALLOCATABLE,
            severity=Severity.ERROR if request > unreserved else Severity.WARNING,
            message=f"The pod would protect {format_bytes(request)} from reclaim, but "
            f"{available} of the node's memory is allocatable.",
            predicate="would protect more memory than is allocatable",
        )


def _advise_on_large_pod(plan: Plan, pod: Pod, *, selects_nodes: bool) -> Advice:
    if selects_nodes:
        return fix(
            "Check that the selected nodes are large enough. If not, lower the request.",
            changes=[LOWER_REQUEST],
        )
    more_room = describe_more_room(plan)
    only_overhead_and_devices = evolve(pod, containers=(), requests=None)
    if not fits_node(plan, only_overhead_and_devices):
        return fix(sentence(more_room))
    return resize(pod, f"Lower the request to what the pod needs, or {more_room}.", LOWER_REQUEST)


def _largest_container(plan: Plan, pod: Pod) -> Container | None:
    """Return the container whose request to lower, or None if the pod-level request decides."""
    if pod.requests and plan.config.pod_level_resources:
        # A pod-level request equal to the containers' total is usually the API server's default.
        containers_total = to_bytes(largest_phase(pod.containers, requests=True))
        if to_bytes(pod.requests.memory) > containers_total:
            return None
    return max(pod.containers, key=lambda item: item.requests.memory or 0)


def _check_empty_resources(pod: Pod) -> Iterator[Finding]:
    """Report a pod that is BestEffort only because it has ``resources: {}`` at the pod level."""
    if not pod.has_empty_resources or pod.status_qos is not QOSClass.BEST_EFFORT:
        return
    if any(container.requests.cpu or container.requests.memory for container in pod.containers):
        removal = Step(
            description="Remove the field.", edit=Edit(target=pod.path, fields={"resources": None})
        )
        yield Finding(
            rule=rules.EMPTY_POD_RESOURCES,
            severity=Severity.WARNING,
            message="An empty pod-level resources field makes the pod BestEffort, although its "
            "containers have requests.",
            pod=pod.path,
            advice=fix("Recreate the pod without the empty field.", removal),
        )


def _check_min_equals_max(
    plan: Plan, pod: Pod, cgroups: Sequence[PlannedCgroup]
) -> Iterator[Finding]:
    """Report a limit at which the kernel cannot reclaim, because child cgroups protect it all."""
    pod_cgroup, *container_cgroups = cgroups
    # Init containers exit before the others start, so only the largest phase counts.
    protected = to_bytes(largest_phase(pod.containers, requests=True))
    at_limit: list[Container] = []
    if "memory.min" in pod_cgroup.files and _reaches_limit(plan, pod_cgroup, protected):
        reason = "A container requests its whole memory limit, so"
        if pod.limits and pod.limits.memory:
            reason = "The containers request the whole pod-level memory limit, so"
    else:
        # crun runs a container in a child of its cgroup, and gives both the same memory.min. A
        # Node names only CRI-O, which can also be configured to use runc.
        at_limit = [
            container
            for container, cgroup in zip(pod.containers, container_cgroups, strict=False)
            if _reaches_limit(plan, cgroup, _planned_bytes(cgroup, "memory.min"))
        ]
        if not at_limit or not (plan.node.runtime or "").startswith("cri-o"):
            return
        reason = (
            "A container requests its whole memory limit. With crun, which is CRI-O's default "
            "runtime,"
        )
    yield Finding(
        rule=rules.MIN_EQUALS_MAX,
        severity=Severity.WARNING,
        message=f"{reason} {FILE_CACHE_KILL}.",
        pod=pod.path,
        evidence={"container": at_limit[0].name} if at_limit else {},
        advice=lower_min(plan, pod, only=at_limit),
    )


def _reaches_limit(plan: Plan, cgroup: PlannedCgroup, protected_bytes: int) -> bool:
    # A limit of less than a page is either not set or reported as a wrong unit.
    return plan.node.page_size <= _planned_bytes(cgroup, "memory.max") <= protected_bytes


def _check_pod_cgroup(pod: Pod, cgroup: PlannedCgroup) -> Iterator[Finding]:
    """Report a surprising memory.high or memory.low of the pod's own cgroup."""
    if high := _planned_bytes(cgroup, "memory.high"):
        yield Finding(
            rule=rules.POD_LEVEL_HIGH,
            severity=Severity.INFO,
            message=f"Pod-level resources set the pod's memory.high to {format_bytes(high)}.",
            pod=pod.path,
            advice=no_action("The containers are throttled on their combined usage."),
        )
    # A BestEffort pod has no requests, but the overhead of its RuntimeClass counts as one.
    if cgroup.qos is QOSClass.BEST_EFFORT and _planned_bytes(cgroup, "memory.low"):
        yield Finding(
            rule=rules.BESTEFFORT_OVERHEAD,
            severity=Severity.INFO,
            message="The pod's memory.low has no effect because the parent besteffort cgroup is "
            "not protected.",
            pod=pod.path,
            advice=no_action("BestEffort pods are not meant to be protected."),
        )


def _check_init_peak(plan: Plan, pod: Pod) -> Iterator[Finding]:
    """Report an init container whose request stays protected after it has exited."""
    if not plan.config.protects:
        return
    if plan.config.pod_level_resources and pod.requests is not None:
        return  # The pod-level request decides the protection.
    running_bytes = to_bytes(app_phase(pod.containers, requests=True))
    peak = to_bytes(largest_phase(pod.containers, requests=True))
    if peak <= running_bytes:
        return
    phases = init_phases(pod.containers, requests=True)
    name = max(phases, key=lambda name: phases[name])
    yield Finding(
        rule=rules.INIT_PEAK,
        severity=Severity.INFO,
        message=f"An init container's request keeps {format_bytes(peak)} protected for as long "
        "as the pod runs, although the other containers request only "
        f"{format_bytes(running_bytes)}.",
        pod=pod.path,
        evidence={"container": name},
        advice=resize(
            pod, f"Lower the request of init container {name} to what it needs.", LOWER_REQUEST
        ),
    )


def _check_throttled_without_resources(
    plan: Plan, pod: Pod, container: Container, cgroup: PlannedCgroup
) -> Iterator[Finding]:
    """Report a BestEffort or ephemeral container, whose memory.high follows the node's size."""
    # An empty pod-level resources field can make a pod BestEffort despite requests and limits.
    if container.requests.memory or container.limits.memory:
        return
    high = _planned_bytes(cgroup, "memory.high")
    is_ephemeral = container.role is ContainerRole.EPHEMERAL
    if high and (is_ephemeral or cgroup.qos is QOSClass.BEST_EFFORT):
        # Unlike the scheduler, kubelet does not subtract the eviction threshold or hugepages.
        ceiling = "the node's memory after kubeReserved and systemReserved are subtracted"
        if plan.allocatable.is_estimate:
            ceiling = "the allocatable memory that the Node reports"
        yield Finding(
            rule=rules.EPHEMERAL_THROTTLED if is_ephemeral else rules.BESTEFFORT_THROTTLED,
            severity=Severity.INFO,
            message=f"The container has no limit, so it is throttled at {format_bytes(high)}, "
            f"which is {plan.config.factor:.0%} of {ceiling}.",
            pod=pod.path,
            container=container.name,
            advice=no_action("Throttling starts only if the container uses that much memory."),
        )


def _check_request_near_limit(
    pod: Pod, container: Container, cgroup: PlannedCgroup
) -> Iterator[Finding]:
    """Report a request that leaves memory.high almost no room below the limit."""
    request, limit = to_bytes(container.requests.memory), _planned_bytes(cgroup, "memory.max")
    if not _NEAR_LIMIT * limit <= request < limit:
        return
    effect = "kubelet sets no memory.high"
    if high := _planned_bytes(cgroup, "memory.high"):
        effect = f"throttling starts only {format_bytes(limit - high)} below the limit"
    lower = evolve(
        LOWER_REQUEST, container=container_ref(container), new_request=int(limit * ADVISED_RATIO)
    )
    yield Finding(
        rule=rules.REQUEST_NEAR_LIMIT,
        severity=Severity.INFO,
        message=f"The request is {request / limit:.0%} of the limit, so {effect}.",
        pod=pod.path,
        container=container.name,
        advice=resize(pod, "Lower the request, or raise the limit.", lower, RAISE_LIMIT_ALONE),
    )


def _planned_bytes(cgroup: PlannedCgroup, file: str) -> int:
    """Return the planned value of a file in bytes, or 0 if kubelet does not write it."""
    return parse_int(cgroup.files.get(file, "0"))
