"""Checks of a single planned pod."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import partial

from attrs import evolve

from memqos.base._util import parse_int
from memqos.base.qos import ADVISED_RATIO, QOSClass
from memqos.base.quantity import format_bytes
from memqos.manifests.affinity import selects_pool
from memqos.manifests.pod import (
    Container,
    ContainerRole,
    Pod,
    largest_phase,
    node_terms,
    pod_request,
    to_bytes,
)
from memqos.memory_qos.model import Plan, PlannedCgroup
from memqos.memory_qos.plan.min_advice import FILE_CACHE_KILL, lower_min
from memqos.memory_qos.plan.pod_edits import edit_memory, memory_field
from memqos.memory_qos.plan.resize_checks import resize_findings
from memqos.memory_qos.plan.swap_checks import container_swap_findings
from memqos.memory_qos.plan.unit_checks import unit_findings
from memqos.reporting.advice import Edit, Step, fix, no_action
from memqos.reporting.findings import Evidence, Finding, Severity
from memqos.reporting.rules import memory_qos as rules


# A ratio of request to limit that leaves almost no range for throttling.
_NEAR_LIMIT = 0.95


def pod_findings(plan: Plan, pod: Pod, cgroups: Sequence[PlannedCgroup]) -> Iterator[Finding]:
    """Check a pod. `cgroups` lists the pod's cgroup first, then the cgroup of each container."""
    is_v2 = plan.node.cgroup_version == 2
    yield from _check_schedulable(plan, pod)
    yield from _check_empty_resources(pod)
    yield from resize_findings(pod)
    if is_v2:
        yield from _check_pod_cgroup(plan, pod, cgroups[0])
        yield from _check_init_peak(plan, pod)
    for container, cgroup in zip(pod.containers, cgroups[1:]):
        yield from unit_findings(plan, pod, container)
        yield from container_swap_findings(plan, pod, container, cgroup)
        if is_v2 and plan.config.throttles:
            yield from _check_throttling(plan, pod, container, cgroup)


def fits_node(plan: Plan, pod: Pod) -> bool:
    """Return whether a pod fits on the empty node. Every pod fits if the capacity is unknown."""
    return plan.allocatable.status is None or _request(plan, pod) <= plan.allocatable.status


def _request(plan: Plan, pod: Pod) -> int:
    return to_bytes(
        pod_request(pod, pod_level=plan.config.pod_level_resources, dra=plan.config.dra_memory)
    )


def _check_schedulable(plan: Plan, pod: Pod) -> Iterator[Finding]:
    request = _request(plan, pod)
    schedulable = plan.allocatable.status
    if schedulable is None or request <= schedulable:
        return
    container = _largest_request(plan, pod)
    evidence: Evidence = {"container": container.name} if container else {}
    message = (
        f"The pod requests {format_bytes(request)}, but only {format_bytes(schedulable)} is "
        "allocatable after reservations, the eviction threshold, and hugepages are subtracted. "
        "The pod cannot be scheduled on this node."
    )
    advice = edit_memory(pod, "Lower the request to what the pod needs, or use a larger node.")
    selects_nodes = pod.node is None and selects_pool(node_terms(pod))
    if selects_nodes:
        message += " It selects its own nodes, which can be larger."
        advice = fix("Check that the selected nodes are large enough. If not, lower the request.")
    elif not fits_node(plan, evolve(pod, containers=(), requests=None)):  # overhead and devices
        advice = fix("Use a larger node.")
    yield Finding(
        rule=rules.REQUEST_ABOVE_ALLOCATABLE,
        cause=(pod.path, "requests.memory"),
        severity=Severity.WARNING,
        message=message,
        pod=pod.path,
        evidence=evidence,
        advice=advice,
    )
    if selects_nodes:
        return
    absolute = plan.allocatable.absolute
    if plan.config.protects and plan.node.cgroup_version == 2 and absolute is not None:
        yield Finding(
            rule=rules.PROTECTION_EXCEEDS_ALLOCATABLE,
            cause=(pod.path, "requests.memory"),
            severity=Severity.ERROR if request > absolute else Severity.WARNING,
            message=f"The pod would protect {format_bytes(request)} from reclaim, but only "
            f"{format_bytes(schedulable)} of the node's memory is allocatable.",
            predicate="would protect more memory than is allocatable",
            pod=pod.path,
            evidence=evidence,
            advice=advice,
        )


def _largest_request(plan: Plan, pod: Pod) -> Container | None:
    """Return the container with the largest request, or None for the pod level."""
    own = to_bytes(pod.requests.memory) if pod.requests and plan.config.pod_level_resources else 0
    # A pod-level request that equals the containers' total is usually the API server's default.
    if own > to_bytes(largest_phase(pod.containers, requests=True)):
        return None
    return max(pod.containers, key=lambda item: item.requests.memory or 0)


def _check_empty_resources(pod: Pod) -> Iterator[Finding]:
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


def _check_pod_cgroup(plan: Plan, pod: Pod, cgroup: PlannedCgroup) -> Iterator[Finding]:
    limit = _size(cgroup, "memory.max")
    # Init containers exit before the others start, so only the largest phase counts.
    protected = to_bytes(largest_phase(pod.containers, requests=True))
    if "memory.min" in cgroup.files and plan.node.page_size <= limit <= protected:
        reason = "A container requests its whole memory limit"
        if pod.limits and pod.limits.memory:
            reason = "The containers request the whole pod-level memory limit"
        yield Finding(
            rule=rules.MIN_EQUALS_MAX,
            severity=Severity.WARNING,
            message=f"{reason}, so {FILE_CACHE_KILL}.",
            pod=pod.path,
            advice=lower_min(plan, pod),
        )
    if high := _size(cgroup, "memory.high"):
        yield Finding(
            rule=rules.POD_LEVEL_HIGH,
            severity=Severity.INFO,
            message=f"Pod-level resources set the pod's memory.high to {format_bytes(high)}.",
            pod=pod.path,
            advice=no_action("The containers are throttled on their combined usage."),
        )
    if cgroup.qos is QOSClass.BEST_EFFORT and _size(cgroup, "memory.low"):
        yield Finding(
            rule=rules.BESTEFFORT_OVERHEAD,
            severity=Severity.INFO,
            message="The pod's memory.low has no effect because the parent besteffort cgroup is "
            "not protected.",
            pod=pod.path,
            advice=no_action("BestEffort pods are not meant to be protected."),
        )


def _check_init_peak(plan: Plan, pod: Pod) -> Iterator[Finding]:
    if not plan.config.protects or (plan.config.pod_level_resources and pod.requests is not None):
        return
    long_running = (item for item in pod.containers if item.role is not ContainerRole.INIT)
    running_bytes = to_bytes(largest_phase(long_running, requests=True))
    peak = to_bytes(largest_phase(pod.containers, requests=True))
    if peak <= running_bytes:
        return
    sidecars = 0
    phases = {}
    for container in pod.containers:
        request = to_bytes(container.requests.memory)
        if container.role is ContainerRole.SIDECAR:
            sidecars += request
        elif container.role is ContainerRole.INIT:
            phases[container.name] = request + sidecars
    name = max(phases, key=phases.__getitem__)
    yield Finding(
        rule=rules.INIT_PEAK,
        severity=Severity.INFO,
        message=f"An init container's request keeps {format_bytes(peak)} protected for as long "
        "as the pod runs, although the other containers request only "
        f"{format_bytes(running_bytes)}.",
        pod=pod.path,
        evidence={"container": name},
        advice=edit_memory(pod, f"Lower the request of init container {name} to what it needs."),
    )


def _check_throttling(
    plan: Plan, pod: Pod, container: Container, cgroup: PlannedCgroup
) -> Iterator[Finding]:
    info = partial(Finding, severity=Severity.INFO, pod=pod.path, container=container.name)
    high, limit = _size(cgroup, "memory.high"), _size(cgroup, "memory.max")
    request = to_bytes(container.requests.memory)
    is_ephemeral = container.role is ContainerRole.EPHEMERAL
    # An empty pod-level resources field can make a pod BestEffort despite requests and limits.
    has_resources = request or container.limits.memory
    if high and not has_resources and (is_ephemeral or cgroup.qos is QOSClass.BEST_EFFORT):
        # Unlike the scheduler, kubelet does not subtract the eviction threshold or hugepages.
        ceiling = "the node's memory after kubeReserved and systemReserved are subtracted"
        if plan.allocatable.is_estimate:
            ceiling = "the allocatable memory that the Node reports"
        yield info(
            rule=rules.EPHEMERAL_THROTTLED if is_ephemeral else rules.BESTEFFORT_THROTTLED,
            message=f"The container has no limit, so it is throttled at {format_bytes(high)}, "
            f"which is {plan.config.factor:.0%} of {ceiling}.",
            advice=no_action("Throttling starts only if the container uses that much memory."),
        )
    if _NEAR_LIMIT * limit <= request < limit:
        effect = "kubelet sets no memory.high"
        if high:
            effect = f"throttling starts only {format_bytes(limit - high)} below the limit"
        sizes = {memory_field(container): int(limit * ADVISED_RATIO)}
        yield info(
            rule=rules.REQUEST_NEAR_LIMIT,
            message=f"The request is {request / limit:.0%} of the limit, so {effect}.",
            advice=edit_memory(pod, "Lower the request, or raise the limit.", sizes),
        )


def _size(cgroup: PlannedCgroup, file: str) -> int:
    return parse_int(cgroup.files.get(file, "0"))
