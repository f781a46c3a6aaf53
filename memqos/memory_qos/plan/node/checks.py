"""Calculate a node's cgroup values, and run each check that the inputs allow.

If kubelet would not start, there are no values to check. A check that lacks an optional input,
such as the node's capacity, is listed as *skipped* with the input that it needs. A *partial*
configuration, such as a drop-in file, is one that may not show all of kubelet's settings.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

from attrs import evolve

from memqos.cgroup.drivers import Driver
from memqos.kubelet.validation.memory_manager import static_policy_uncertainty
from memqos.kubelet.validation.node import active_swap_error
from memqos.manifests.node import NodeFacts
from memqos.manifests.pods.pod import Pod
from memqos.manifests.pods.workload import accepting_annotation
from memqos.memory_qos.config import MemoryQOSConfig
from memqos.memory_qos.model import Plan, PlannedCgroup
from memqos.memory_qos.plan.node.node_checks import node_findings, startup_errors
from memqos.memory_qos.plan.node.pod_checks import pod_findings
from memqos.memory_qos.plan.node.side_effects import SideEffectCache, with_side_effects
from memqos.memory_qos.plan.node.values import counts_on_node, plan_files
from memqos.reporting.advice import Advice, AdviceType
from memqos.reporting.findings import Finding, Note
from memqos.reporting.missing_inputs import MissingInput, SkippedCheck
from memqos.reporting.report import Report
from memqos.reporting.rules.kubelet import SWAP_REFUSED


def checked_plan(
    config: MemoryQOSConfig,
    node: NodeFacts,
    pods: Sequence[Pod],
    driver: Driver,
    *,
    colocated: bool,
) -> Plan:
    """Return a plan with its cgroup values, and the findings about the node and its pods."""
    plan = evolve(validate_and_calculate(config, node, pods, driver), colocated=colocated)
    if not plan.has_values:
        return plan
    findings = (*node_findings(plan, pods), *_check_pods(plan, pods))
    skipped = _skipped_checks(plan, pods)
    # The inputs may not show whether the Memory Manager's Static policy accepts reservedMemory.
    hugepages = dict(node.hugepages_by_size or ()) or None
    error = static_policy_uncertainty(config.kubelet, node.capacity_bytes, hugepages)
    unchecked = [Note.from_error(error)] if error else []
    report = Report(findings=findings, skipped=skipped, unchecked=unchecked)
    return evolve(plan, report=plan.report + report)


def validate_and_calculate(
    config: MemoryQOSConfig,
    node: NodeFacts,
    pods: Iterable[Pod],
    driver: Driver,
    *,
    is_running: bool = False,
) -> Plan:
    """Validate the kubelet configuration, and return a plan with the cgroup values.

    If validation fails, the plan contains only kubelet's startup errors. It has no values either
    if a setting has a value that memqos does not model, such as the policy of a future kubelet.
    """
    # A rejected value, such as an infinite factor, must not reach the formulas for pods.
    empty = plan_files(config, node, (), driver)
    startup = startup_errors(empty, is_running=is_running)
    if startup.findings:
        skipped = SkippedCheck("cgroup-values", MissingInput.VALID_KUBELET_CONFIG)
        return evolve(empty, cgroups=(), report=startup + Report(skipped=[skipped]))
    if not config.is_modeled:
        return evolve(empty, cgroups=(), report=startup)
    return evolve(plan_files(config, node, pods, driver), report=startup)


def _check_pods(plan: Plan, pods: Sequence[Pod]) -> Iterator[Finding]:
    """Check each pod. If a workload has several replicas, check only the first."""
    cgroups: dict[str | None, list[PlannedCgroup]] = {}
    for cgroup in plan.cgroups:
        cgroups.setdefault(cgroup.pod, []).append(cgroup)
    checked_templates = set()
    cache: SideEffectCache = {}
    for pod in pods:
        name, _, replica = pod.name.partition("#")  # Replicas have names such as "web#2".
        template = (pod.kind, pod.namespace, name, pod.definition, pod.containers)
        if replica and template in checked_templates:
            continue
        checked_templates.add(template)
        for finding in pod_findings(plan, pod, cgroups[pod.path]):
            yield evolve(finding, advice=_complete_advice(finding, plan, pod, cache))


def _complete_advice(finding: Finding, plan: Plan, pod: Pod, cache: SideEffectCache) -> Advice:
    """Add the side effects of the fix, and the annotation that accepts the finding instead."""
    advice = with_side_effects(finding.advice, plan, pod, cache)
    if advice.type is AdviceType.NO_ACTION:
        return advice
    return evolve(advice, annotation=accepting_annotation(finding.code))


def _skipped_checks(plan: Plan, pods: Sequence[Pod]) -> Iterator[SkippedCheck]:
    config, node = plan.config, plan.node
    if node.is_assumed:
        # The input has several Node objects, and the values are those of one of them.
        yield SkippedCheck("other-nodes", MissingInput.NODE_NAME)
    if config.kubelet.source.is_partial:
        yield SkippedCheck("kubelet-startup", MissingInput.KUBELET_CONFIG)
    if config.kubelet.source.extends_configz:
        yield SkippedCheck("removed-settings", MissingInput.EDITED_CONFIGZ)
    yield from skipped_for_allocatable(plan)
    if config.throttles and node.kernel_version is None:
        yield SkippedCheck("kernel-livelock", MissingInput.KERNEL_VERSION)
    yield from _skipped_swap_checks(config, node)
    if config.kubelet.memory_manager_policy == "Static":
        yield SkippedCheck("reservation-fits-machine", MissingInput.NUMA_TOPOLOGY)
        if config.kubelet.has_relative_threshold and node.capacity_bytes is None:
            yield SkippedCheck("reserved-memory-total", MissingInput.NODE_CAPACITY)
    # A DaemonSet runs on every node, but other pods add to a total only once they are bound.
    has_unbound_pods = any(
        not pod.node and pod.kind != "DaemonSet" and counts_on_node(pod, node) for pod in pods
    )
    if config.protects and has_unbound_pods and not plan.colocated:
        yield SkippedCheck("node-totals", MissingInput.POD_PLACEMENT)


def skipped_for_allocatable(plan: Plan) -> Iterator[SkippedCheck]:
    """Yield the checks that are skipped if node allocatable memory is unknown."""
    if plan.allocatable.absolute is not None:
        return
    has_capacity = plan.node.capacity_bytes is not None
    needs = MissingInput.RESERVATIONS if has_capacity else MissingInput.NODE_CAPACITY
    yield SkippedCheck("node-allocatable", needs)
    if plan.config.throttles:
        yield SkippedCheck("memory-high-without-limit", needs)


def _skipped_swap_checks(config: MemoryQOSConfig, node: NodeFacts) -> Iterator[SkippedCheck]:
    kubelet = config.kubelet
    if node.swap_bytes is not None:
        # kubelet refuses a node with swap, unless a file that memqos has not seen allows it.
        if node.swap_bytes and kubelet.fail_swap_on and active_swap_error(kubelet) is None:
            yield SkippedCheck(SWAP_REFUSED.code, MissingInput.KUBELET_CONFIG)
        return

    # The node's swap is unknown. Ask for it only if the configuration gives swap to containers.
    if not config.allows_swap:
        return
    if kubelet.fail_swap_on:
        yield SkippedCheck(SWAP_REFUSED.code, MissingInput.SWAP_CAPACITY)
        return
    yield SkippedCheck("swap-limits", MissingInput.SWAP_CAPACITY)
    if config.throttles:
        yield SkippedCheck("throttled-without-swap", MissingInput.SWAP_CAPACITY)
