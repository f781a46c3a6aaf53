"""Checks of a single planned pod."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from functools import partial

from attrs import evolve

from memqos.base._util import parse_int
from memqos.base.qos import ADVISED_RATIO, QOSClass, ReservationPolicy
from memqos.base.quantity import format_bytes, parse_exact_quantity
from memqos.base.versions import Feature, kubelet_has
from memqos.base.wording import counted
from memqos.kubelet.feature_gates import effective_gates
from memqos.kubelet.validation.features import POLICY_GATE
from memqos.manifests.affinity import selects_pool
from memqos.manifests.amounts import HUGE_LIMIT_BYTES, RUNTIME_MINIMUM_BYTES, UNUSABLE_LIMIT_BYTES
from memqos.manifests.pod import (
    Container,
    ContainerRole,
    Pod,
    largest_phase,
    node_terms,
    pod_request,
    to_bytes,
)
from memqos.memory_qos.advice import configure, list_resets
from memqos.memory_qos.config import MemoryQOSConfig
from memqos.memory_qos.model import Plan, PlannedCgroup
from memqos.memory_qos.plan.pod_edits import edit_memory, memory_field, scale_requests
from memqos.memory_qos.plan.resize_checks import resize_findings
from memqos.memory_qos.plan.swap_checks import container_swap_findings
from memqos.reporting.advice import Advice, Edit, Step, fix, no_action
from memqos.reporting.findings import Evidence, Finding, Severity
from memqos.reporting.rules import memory_qos as rules
from memqos.reporting.rules.memory_qos import RESET_LEFTOVERS


#: What happens if memory.min equals the limit. Measured on kubelet 1.34.3.
FILE_CACHE_KILL = (
    "memory.min equals the limit and the kernel cannot reclaim the container's page cache. If "
    "cached files fill the limit, the container can be OOM-killed"
)
_UNITS = "A plain number means bytes, and the suffix m means millibytes."
USE_MEBIBYTES = f"Use the unit Mi. {_UNITS}"
CORRECT_UNIT = f"Write the size that you meant, with a unit such as Mi or Gi. {_UNITS}"
# A ratio of request to limit that leaves almost no range for throttling.
_NEAR_LIMIT = 0.95
# The largest ratio of limit to request in 816 pairs from public repositories is 102.
_IMPLAUSIBLE_RATIO = 1000
# People request 1M or 1Mi on purpose, but nothing between that and 0.
_SMALLEST_REQUEST = 10**6
# A smaller plain number, such as 16, can as well mean Gi.
_SMALLEST_PLAIN_MIB = 100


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
        yield from _check_units(plan, pod, container)
        yield from container_swap_findings(plan, pod, container, cgroup)
        if is_v2 and plan.config.throttles:
            yield from _check_throttling(plan, pod, container, cgroup)


def lower_min(plan: Plan, pod: Pod) -> Advice:
    """Build the least disruptive fix for a pod whose memory.min reaches its limit."""
    advice = scale_requests(pod, "Set the memory request below the limit.", ADVISED_RATIO)
    return use_soft_policy(plan) or evolve(advice, alternative=node_wide_fix(plan.config))


def node_wide_fix(config: MemoryQOSConfig) -> Step | None:
    """Describe how this kubelet version can stop setting memory.min, and what is lost."""
    if not config.protects:
        return None
    settings = ["memoryReservationPolicy" if config.has_policy else "featureGates"]
    if _offers_soft_policy(config):
        settings.append("featureGates")
        change = (
            f"set memoryReservationPolicy: Soft and enable the alpha {POLICY_GATE} feature gate"
        )
        loss = "The kernel will then reclaim any pod's requested memory as a last resort."
    elif config.has_policy:
        change = "set memoryReservationPolicy: None"
        loss = "No pod's request will then be protected from reclaim."
    else:
        change = "turn off the MemoryQoS feature gate"
        loss = "No pod's request will then be protected from reclaim, and throttling will end."
    return Step(
        f"As an alternative for the whole node, {change}. {loss}",
        list_resets(is_rollback=not config.has_policy),
        settings=tuple(settings),
    )


def _offers_soft_policy(config: MemoryQOSConfig) -> bool:
    """Return whether kubelet has the Soft policy, and its platform can enable the alpha gate."""
    can_enable_gate = config.kubelet.source.distribution.can_change("featureGates")
    return kubelet_has(config.minor_version, Feature.HARD_AND_SOFT) and can_enable_gate


def use_soft_policy(plan: Plan) -> Advice | None:
    """Build the fix that replaces memory.min with memory.low, if the node offers it."""
    if not _offers_soft_policy(plan.config):
        return None
    advice = configure(
        "Use the Soft reservation policy, which protects requests with memory.low. The pod will "
        "keep its QoS class and any CPU or NUMA pinning.",
        f"This change will rely on {POLICY_GATE}, which is an alpha feature gate.",
        "As a last resort, the kernel will reclaim the requested memory of any pod on the node.",
        "Running pods will get their memory.low only when they are recreated.",
        memoryReservationPolicy=str(ReservationPolicy.SOFT),
        featureGates={
            **effective_gates(plan.config.kubelet, plan.config.minor_version),
            POLICY_GATE: True,
        },
    )
    return evolve(
        advice,
        steps=(*advice.steps, Step(RESET_LEFTOVERS, list_resets(is_rollback=False))),
        alternative=Step(
            "Alternatively, set the memory request below the limit, which will make a Guaranteed "
            "pod Burstable and end its pinning."
        ),
    )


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


def _check_units(plan: Plan, pod: Pod, container: Container) -> Iterator[Finding]:
    page = plan.node.page_size
    request, limit = _own_sizes(pod, container, page)
    is_new = pod.uid is None or pod.is_at_admission
    about_limit = implausible_limit(request, limit, page)
    # The fix for a limit of less than a page includes the request.
    about_request = None if 0 < limit < page else implausible_request(request, limit, page)
    for size, found in ((limit, about_limit), (request, about_request)):
        if found is None or not (is_new or size < page):
            continue
        # A pod can run with such a request, and must not fail the check of a healthy cluster.
        is_warning = not is_new and found is about_request
        yield evolve(
            found,
            severity=Severity.WARNING if is_warning else found.severity,
            pod=pod.path,
            container=container.name,
            advice=_use_mebibytes(pod, container) if size < page else found.advice,
        )


def _own_sizes(pod: Pod, container: Container, page_size: int) -> tuple[int, int]:
    """Return the request and limit in bytes, with 0 for a mistake that a LimitRange has made."""
    request, limit = to_bytes(container.requests.memory), to_bytes(container.limits.memory)
    # The text of a pod in a cluster includes its defaults.
    written = {} if pod.uid else dict(container.small_amounts)
    for item in (item for item in pod.limit_ranges if item.type == "Container"):
        default_request = to_bytes(item.default_request.get("memory"))
        default = to_bytes(item.default.get("memory"))
        is_wrong = implausible_limit(default_request, default, page_size)
        if limit == default and is_wrong and "limits" not in written:
            limit = 0
        # The default can also come from min, which has no check of its own.
        is_from_min = not default and default_request == to_bytes(item.minimum.get("memory"))
        if request == default_request < _SMALLEST_REQUEST and not (written or is_from_min):
            request = 0
    return request, limit


def implausible_limit(request: int, limit: int, page_size: int) -> Finding | None:
    """Return a finding without a subject if a limit is too small or too large to be intended.

    All sizes are in bytes.
    """
    if 0 < limit < page_size:
        return Finding(
            rule=rules.LIMIT_BELOW_PAGE,
            message=f"A memory limit of {counted(limit, 'byte')} is less than a page, so the "
            "container cannot start.",
            advice=fix(CORRECT_UNIT),
        )
    if page_size <= limit < RUNTIME_MINIMUM_BYTES:
        is_unusable = limit < UNUSABLE_LIMIT_BYTES
        severity, verb = (Severity.ERROR, "is") if is_unusable else (Severity.WARNING, "can be")
        problem = f"memory limit of {format_bytes(limit)} {verb} too small to start a container"
        return Finding(
            rule=rules.LIMIT_TOO_SMALL,
            severity=severity,
            message=f"A {problem}.",
            summary=f"a {problem}",
            predicate=f"has a memory limit that {verb} too small",
        )
    if limit >= HUGE_LIMIT_BYTES and page_size <= request <= limit // _IMPLAUSIBLE_RATIO:
        return Finding(
            rule=rules.LIMIT_FAR_ABOVE_REQUEST,
            message=f"A memory limit of {format_bytes(limit)} is at least {_IMPLAUSIBLE_RATIO:,} "
            "times the request. Did you write Gi instead of Mi?",
        )
    return None


def implausible_request(request: int, limit: int, page_size: int) -> Finding | None:
    """Like `implausible_limit`, for a request that is too small to be intended."""
    if 0 < request < page_size:
        return Finding(
            rule=rules.REQUEST_BELOW_PAGE,
            message=f"A memory request of {counted(request, 'byte')} is less than a page, so the "
            "scheduler reserves almost no memory for it.",
            advice=fix(CORRECT_UNIT),
        )
    is_about_limit = request == limit or limit >= HUGE_LIMIT_BYTES  # That has its own finding.
    if is_about_limit or not 0 < request < _SMALLEST_REQUEST:
        return None
    size = format_bytes(request)
    return Finding(
        rule=rules.REQUEST_BELOW_PAGE,
        severity=Severity.WARNING,
        message=f"A memory request of {size} probably has the wrong unit. The scheduler reserves "
        "almost no memory for it.",
        summary=f"a memory request is only {size}",
        predicate=f"requests only {size} of memory",
        advice=fix(CORRECT_UNIT),
    )


def _use_mebibytes(pod: Pod, container: Container) -> Advice:
    if any(resources and resources.memory for resources in (pod.requests, pod.limits)):
        return fix(CORRECT_UNIT)  # The API server rejects a size above the pod-level values.
    nanos = {"requests": container.requests.memory, "limits": container.limits.memory}
    texts = dict(container.small_amounts)
    if "limits" in texts and nanos["requests"] == nanos["limits"]:  # The limit is the default.
        texts = {"requests": texts["limits"], **texts}
    sizes = {
        memory_field(container, side): size for side, size in in_mebibytes(texts, nanos).items()
    }
    is_complete = sizes and len(sizes) == len(texts)
    return edit_memory(pod, USE_MEBIBYTES if is_complete else CORRECT_UNIT, sizes)


def in_mebibytes(texts: Mapping[str, str], nanos: Mapping[str, int | None]) -> dict[str, str]:
    """Correct the quantities whose meaning is evident: ``128m`` and ``128`` both mean 128Mi.

    Args:
        texts: The quantities that have a wrong unit, by side.
        nanos: The amount of every side, in the order in which they must not decrease.

    Returns:
        The corrected quantities by side. It is empty if they would break that order.
    """
    corrected = {}
    for side, text in texts.items():
        match = re.fullmatch(r"\+?([0-9.]+)(m?)", text.strip(" "))
        if match and (match[2] or float(match[1]) >= _SMALLEST_PLAIN_MIB):
            corrected[side] = f"{match[1]}Mi"
    results = {
        **nanos,
        **{side: parse_exact_quantity(text).nanos for side, text in corrected.items()},
    }
    sizes = [size for size in results.values() if size is not None]
    return corrected if sizes == sorted(sizes) else {}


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
