"""Find the side effects of a manifest edit by planning the edited pod."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from attrs import evolve

from memqos.base.qos import QOSClass
from memqos.base.wording import join_words
from memqos.errors import InputError
from memqos.kubelet.config import KubeletConfig
from memqos.manifests.pods.pod import Pod, qos_class
from memqos.memory_qos.model import Plan
from memqos.memory_qos.plan.node.node_checks import node_findings
from memqos.memory_qos.plan.node.pod_checks import pod_findings
from memqos.memory_qos.plan.node.values import plan_files
from memqos.memory_qos.plan.sizes.pod_edits import apply_edit, intended_edit
from memqos.reporting.advice import Advice
from memqos.reporting.report import Report
from memqos.reporting.rules import Rule


#: Side effects under one plan, by the pod before and after an edit.
type SideEffectCache = dict[tuple[Pod, Pod], tuple[str, ...]]


def with_side_effects(
    advice: Advice, plan: Plan, pod: Pod, cache: SideEffectCache | None = None
) -> Advice:
    """Return the advice with the side effects of its manifest edit added.

    With a `cache`, pods that differ only in their names are planned once. An edit that makes the
    pod invalid has no side effects to show.
    """
    edit = intended_edit(advice)
    if edit is None or edit.target != pod.path:
        return advice
    cache = {} if cache is None else cache
    try:
        edited = apply_edit(pod, edit)
        change = (_without_identity(pod), _without_identity(edited))
        if change not in cache:
            cache[change] = tuple(_side_effects(plan, pod, edited))
    except InputError:  # the fault is in the advice, so the user's input must still be planned
        return advice
    return evolve(advice, side_effects=(*advice.side_effects, *cache[change]))


def guaranteed_losses(kubelet: KubeletConfig) -> Iterator[str]:
    """Describe the CPU and NUMA pinning that a pod loses when it is no longer Guaranteed."""
    if kubelet.memory_manager_policy == "Static":
        yield "The pod will then lose NUMA memory pinning (memoryManagerPolicy: Static)."
    if kubelet.cpu_manager_policy == "static":
        yield "The pod will lose any exclusive, pinned CPUs (cpuManagerPolicy: static)."


def new_findings_caution(rules: Iterable[Rule]) -> str:
    """Describe the findings that a fix will cause, with their codes."""
    ordered = sorted(rules, key=lambda rule: rule.code)
    problems = join_words([f"that {rule.clause} [{rule.code}]" for rule in ordered])
    return f"This change will mean {problems}."


def _without_identity(pod: Pod) -> Pod:
    containers = tuple(evolve(container, name="") for container in pod.containers)
    return evolve(
        pod,
        namespace="",
        name="",
        definition=None,
        owner=None,
        node=pod.node and "node",  # For a pod alone, it matters only whether it has a node.
        uid=None,
        created=None,
        containers=containers,
        container_ids=(),
    )


def _side_effects(plan: Plan, pod: Pod, edited: Pod) -> Iterator[str]:
    pod_level = plan.config.pod_level_resources
    old_class = qos_class(pod, pod_level=pod_level)
    new_class = qos_class(edited, pod_level=pod_level)
    if new_class is not old_class:
        yield f"This change will make the pod {new_class} instead of {old_class}."
        if old_class is QOSClass.GUARANTEED:
            yield from guaranteed_losses(plan.config.kubelet)
    before, after = _plan_alone(plan, pod), _plan_alone(plan, edited)
    new_high = _roles_with(after, "memory.high", "max") - _roles_with(before, "memory.high", "max")
    if new_high and plan.config.factor != 1:  # With a factor of 1, memory.high is the limit.
        yield "The kernel will throttle a container if its usage exceeds memory.high."
    if _roles_with(after, "memory.swap.max", "0") - _roles_with(before, "memory.swap.max", "0"):
        yield "The kernel will be able to swap out the pod's memory."
    known = {(code, item.container) for item in before.report.findings for code in item.codes}
    new_rules = {
        item.rule for item in after.report.findings if (item.code, item.container) not in known
    }
    if new_rules:
        # These are new to the pod. The plan may already have them because of other pods.
        yield new_findings_caution(new_rules)


def _plan_alone(plan: Plan, pod: Pod) -> Plan:
    pod_plan = plan_files(plan.config, plan.node, [pod], plan.driver)
    cgroups = [cgroup for cgroup in pod_plan.cgroups if cgroup.pod is not None]
    findings = (*node_findings(pod_plan, [pod]), *pod_findings(pod_plan, pod, cgroups))
    return evolve(pod_plan, report=Report(findings=findings))


def _roles_with(plan: Plan, file: str, unset: str) -> set[str]:
    """Return the roles of the cgroups in which `file` has a value other than `unset`."""
    return {cgroup.role for cgroup in plan.cgroups if cgroup.all_files.get(file, unset) != unset}
