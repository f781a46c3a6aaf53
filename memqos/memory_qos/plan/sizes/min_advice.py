"""Advise on a pod whose memory.min equals its limit, so that page cache can get it OOM-killed.

kubelet sets memory.min to the request. There are three ways out, from the least disruptive: the
Soft reservation policy, a request below the limit, or no protection for any pod on the node.
"""

from __future__ import annotations

from collections.abc import Sequence

from attrs import evolve

from memqos.base.qos import ADVISED_RATIO, ReservationPolicy
from memqos.base.versions import Feature, kubelet_has
from memqos.kubelet.feature_gates import effective_gates
from memqos.kubelet.validation.features import POLICY_GATE
from memqos.manifests.pods.pod import Container, Pod
from memqos.memory_qos.advice import configure, list_resets
from memqos.memory_qos.config import MemoryQOSConfig
from memqos.memory_qos.model import Plan
from memqos.memory_qos.plan.sizes.pod_edits import scale_requests
from memqos.reporting.advice import Advice, Step, step_on_node
from memqos.reporting.rules.memory_qos import RESET_LEFTOVERS


#: What happens if memory.min equals the limit. Measured on kubelet 1.34.3.
FILE_CACHE_KILL = (
    "memory.min equals the limit and the kernel cannot reclaim the container's page cache. If "
    "cached files fill the limit, the container can be OOM-killed"
)


def lower_min(plan: Plan, pod: Pod, only: Sequence[Container] = ()) -> Advice:
    """Build the least disruptive fix for a pod, or `only` some containers, at their limit."""
    advice = scale_requests(pod, "Set the memory request below the limit.", ADVISED_RATIO, only)
    return use_soft_policy(plan) or evolve(advice, alternative=node_wide_fix(plan.config))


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
        # The command is an audit, which lists the cgroups that still have their old values.
        steps=(*advice.steps, step_on_node(RESET_LEFTOVERS, list_resets(is_rollback=False))),
        alternative=Step(
            "Alternatively, set the memory request below the limit, which will make a Guaranteed "
            "pod Burstable and end its pinning."
        ),
    )


def node_wide_fix(config: MemoryQOSConfig) -> Step | None:
    """Describe how this kubelet version can stop setting memory.min, and what is lost."""
    if not config.protects:
        return None
    if _offers_soft_policy(config):
        settings = ["memoryReservationPolicy", "featureGates"]
        change = (
            f"set memoryReservationPolicy: Soft and enable the alpha {POLICY_GATE} feature gate"
        )
        loss = "The kernel will then reclaim any pod's requested memory as a last resort."
    elif config.has_policy:
        settings = ["memoryReservationPolicy"]
        change = "set memoryReservationPolicy: None"
        loss = "No pod's request will then be protected from reclaim."
    else:  # This kubelet is too old to have memoryReservationPolicy.
        settings = ["featureGates"]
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
