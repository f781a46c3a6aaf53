"""Checks that depend on each container's swap limit."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from attrs import evolve

from memqos.base.qos import QOSClass
from memqos.base.wording import counted
from memqos.cgroup.values import parse_size
from memqos.kubelet.validation.features import WORKLOAD_SWAP
from memqos.manifests.node import NodeFacts
from memqos.manifests.pods.pod import Container, Pod, qos_class
from memqos.memory_qos.model import Plan, PlannedCgroup
from memqos.memory_qos.plan.node.values import plan_files
from memqos.memory_qos.swap import container_swap_max, explicit_swap_limit
from memqos.reporting.advice import no_action
from memqos.reporting.findings import Finding
from memqos.reporting.rules import Severity
from memqos.reporting.rules import memory_qos as rules


# Stands in for an unknown size where only the presence of a value matters.
_PLACEHOLDER_BYTES = 1 << 50
# The kernel's delay grows with the square of the overage, and is negligible up to this fraction of
# memory.high (calculate_high_delay in mm/memcontrol.c). With a limit 1.27% above memory.high, a
# leaking container was killed as promptly as without throttling. At 5%, it took six times as long.
HARMLESS_OVERAGE = 0.013


def stall_findings(plan: Plan, pods: Sequence[Pod]) -> Iterator[Finding]:
    """Yield one finding for all throttled containers that cannot swap. See `Plan.escalate`."""
    config = plan.config
    if not config.throttles or config.factor == 1:  # Usage cannot pass the limit.
        return
    node = _with_assumed_swap(plan)
    swap_bytes = node.swap_bytes
    cgroups = plan.cgroups if node == plan.node else plan_files(config, node, pods).cgroups
    throttled = {(item.pod, item.container) for item in cgroups if can_stall(item)}
    count = sum(
        (item.pod, item.container) in throttled or (item.pod, None) in throttled
        for item in cgroups
        if item.container is not None and item.files.get("memory.swap.max", "0") == "0"
    )
    is_node_wide = not pods and not (config.allows_swap and swap_bytes)
    if not count and not is_node_wide:
        return
    subject = counted(count, "container") if count else "Containers"
    if not plan.config.allows_swap:
        reason = "swapBehavior is NoSwap"
    elif swap_bytes is None:
        reason = "failSwapOn is true, so memqos assumes that the node has none"
    else:
        reason = "the swap limit is 0" if swap_bytes else "the node has no swap"
    yield Finding(
        rule=rules.THROTTLED_WITHOUT_SWAP,
        setting="memoryThrottlingFactor",
        severity=Severity.INFO,
        message=f"{subject} may stall above memory.high instead of being OOM-killed promptly, "
        f"because the kernel cannot reclaim anonymous memory without swap ({reason}).",
        evidence={"containers": count} if count else {},
        advice=rules.THROTTLED_WITHOUT_SWAP.advice,
    )


def can_swap(plan: Plan, pod: Pod, container: Container) -> bool:
    """Return whether a container gets swap, or would on a node that has some."""
    qos = qos_class(pod, pod_level=plan.config.pod_level_resources)
    swap_max = container_swap_max(plan.config, _with_assumed_swap(plan), pod, container, qos)
    return swap_max not in (None, "0")


def _with_assumed_swap(plan: Plan) -> NodeFacts:
    """Fill in the node's sizes that swap limits depend on, if its configuration allows swap."""
    node = plan.node
    if not plan.config.allows_swap:
        return node
    swap_bytes = node.swap_bytes
    if swap_bytes is None and not plan.config.kubelet.fail_swap_on:
        swap_bytes = _PLACEHOLDER_BYTES
    capacity = node.capacity_bytes or _PLACEHOLDER_BYTES
    return evolve(node, swap_bytes=swap_bytes, capacity_bytes=capacity)


def drop_hint(finding: Finding) -> Finding:
    """Stop advising the check against real usage, for a plan that runs it or reports a skip."""
    if finding.rule is not rules.THROTTLED_WITHOUT_SWAP:
        return finding
    explanation = (
        "To keep throttling, leave headroom between each container's peak usage and its "
        "memory.high. If no stall is acceptable, raise memoryThrottlingFactor."
    )
    return evolve(finding, advice=evolve(finding.advice, explanation=explanation))


def can_stall(cgroup: PlannedCgroup) -> bool:
    """Return whether usage can pass memory.high far enough for the kernel to delay it."""
    if "memory.high" in cgroup.unknown_files:
        return "memory.max" not in cgroup.files
    high, limit = (
        parse_size(cgroup.files.get(file, "max")) for file in ("memory.high", "memory.max")
    )
    return limit > high * (1 + HARMLESS_OVERAGE)


def unused_swap_findings(plan: Plan) -> Iterator[Finding]:
    """Explain why no container gets any of the node's swap."""
    if plan.node.swap_bytes and not plan.config.allows_swap:
        yield Finding(
            rule=rules.NO_SWAP,
            severity=Severity.INFO,
            message="Containers get no swap because memorySwap.swapBehavior is NoSwap.",
            advice=no_action("With LimitedSwap, Burstable pods can use the node's swap."),
        )


def container_swap_findings(
    plan: Plan, pod: Pod, container: Container, cgroup: PlannedCgroup
) -> Iterator[Finding]:
    """Explain why LimitedSwap excludes a container (GetContainerSwapBehavior in kubelet)."""
    if not (plan.node.swap_bytes and plan.config.allows_swap):
        return
    if cgroup.files.get("memory.swap.max") != "0":
        return
    if explicit_swap_limit(plan.config, pod, container) == 0:
        reason = "limits.swap is 0"
    elif plan.config.kubelet.swap_behavior == WORKLOAD_SWAP:
        reason = "neither it nor its pod sets limits.swap"
    elif pod.critical:
        reason = "the pod is static or has a system-critical priority"
    elif cgroup.qos not in (QOSClass.BURSTABLE, None):
        reason = f"the pod is {cgroup.qos}, and only Burstable pods can swap"
    elif not container.requests.memory:
        reason = "it has no memory request"
    elif container.requests.memory == container.limits.memory:
        reason = "its memory request equals its limit"
    else:
        reason = "its calculated swap limit is 0 on this node"
    yield Finding(
        rule=rules.NO_SWAP,
        severity=Severity.INFO,
        message=f"The container gets no swap because {reason}.",
        pod=pod.path,
        container=container.name,
        advice=no_action(f"This is expected with {plan.config.kubelet.swap_behavior}."),
    )
