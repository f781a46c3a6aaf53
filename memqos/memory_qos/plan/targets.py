"""Plan several independent sets of manifests for one node, and combine the results."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import partial
from typing import NamedTuple

from attrs import evolve

from memqos.base.wording import counted
from memqos.kubelet.config import KubeletConfig, with_source
from memqos.kubelet.validation import misspellings
from memqos.manifests.manifest_set import ManifestSet
from memqos.manifests.node import NodeFacts
from memqos.manifests.pod import Pod
from memqos.manifests.rendering import PIPE_TO_PLAN
from memqos.manifests.resolve import NO_WORKLOADS, admit
from memqos.manifests.workload import replicate
from memqos.memory_qos.model import Plan
from memqos.memory_qos.paths import Driver
from memqos.memory_qos.plan.amount_checks import check_amounts
from memqos.memory_qos.plan.assumed_version import soften_uncertain_refusal
from memqos.memory_qos.plan.combination import combine_plans
from memqos.memory_qos.plan.comparison import compare_plans
from memqos.memory_qos.plan.planner import DEFAULT_CONFIG, DEFAULTS_ASSUMED, draft_plan
from memqos.memory_qos.plan.summary import count_unplanned_amounts, summarize_change
from memqos.memory_qos.plan.target_report import input_report, unapplied_limit_range_notes
from memqos.memory_qos.plan.usage import NodeUsage
from memqos.memory_qos.plan.usage_checks import preview_usage
from memqos.memory_qos.plan.values import node_after_change
from memqos.memory_qos.plan.what_if import WhatIf, mark_existing, override, what_if_note
from memqos.placement.site import with_distribution
from memqos.reporting.advice import MissingInput, fix
from memqos.reporting.findings import Finding, Report
from memqos.reporting.rules import kubelet as kubelet_rules
from memqos.reporting.rules.memory_qos import NOTHING_PREVIEWED


class ProposedChange(NamedTuple):
    """A new kubelet configuration, a new minor version, or both. None keeps the current one."""

    config: KubeletConfig | None = None
    kubelet_version: int | None = None


def plan_targets(
    config: KubeletConfig | None,
    node: NodeFacts,
    targets: Mapping[str, ManifestSet],
    *,
    kubelet_version: int | None = None,
    change: ProposedChange | None = None,
    what_if: WhatIf | None = None,
    usage: NodeUsage | None = None,
    driver: Driver | None = None,
    colocated: bool = False,
    allow_empty: bool = False,
) -> Plan:
    """Plan each target by itself, and combine the plans. Nothing is placed or suppressed.

    A target is a set of manifests that is deployed together, such as one overlay or one chart. It
    has its own LimitRanges.

    Args:
        config: The kubelet configuration, or None for the defaults.
        node: Facts about the node.
        targets: The manifests of each target, by name; see `with_unique_paths`. The name of the
            plain manifests is empty. Without targets, only the configuration is checked.
        kubelet_version: See `plan_cgroups`.
        change: A change to preview; see `compare_plans`.
        what_if: Settings that override the configuration, or the proposed one of `change`.
        usage: What the running containers use; see `preview_usage`. It shows that the node
            exists, so `soften_uncertain_refusal` and `tolerate_misspellings` apply.
        driver: See `plan_cgroups`.
        colocated: Whether all pods of one target run on this node.
        allow_empty: Whether to accept that no target defines a pod.

    Returns:
        A plan with the cgroups of all targets, including the node-level cgroups of each.
        `PlannedCgroup.target` tells them apart.

    Raises:
        InputError: The node or a kubelet version is not supported.
        UnsupportedSettingError: `what_if` needs a newer kubelet.
    """
    admitted = {
        name: admit(target, _with_stated_version(node, config), replicas=colocated)
        for name, target in targets.items()
    }
    pod_nodes = {name for target in targets.values() for name in target.pod_nodes}
    if node.name is None and "" in targets and len(pod_nodes) == 1:
        node = evolve(node, name=targets[""].pod_node)
    make_plan = partial(
        draft_plan, driver=driver, colocated=colocated, has_manifests=bool(targets)
    )
    proposed, version = _proposal(config, kubelet_version, change)
    overrides = {}
    notes = []
    if what_if is not None:
        base = proposed or DEFAULT_CONFIG
        overrides = what_if.fields(
            base, version or node.minor_version or base.source.minor_version
        )
        notes = [what_if_note(overrides), *([] if proposed else [DEFAULTS_ASSUMED])]
        proposed = override(base, overrides)

    def plan_target(pods: Sequence[Pod]) -> Plan:
        if change is None and usage is None:
            return make_plan(proposed, node, pods, kubelet_version=version)
        plan = current = make_plan(config, node, pods, kubelet_version=kubelet_version)
        if change or what_if:
            changed_node = node_after_change(current, proposed or DEFAULT_CONFIG)
            plan = make_plan(proposed, changed_node, pods, kubelet_version=version)
        return preview_usage(
            compare_plans(current, plan) if change else plan, usage, current=current
        )

    plans = {
        name: plan_target(replicate(item.workloads))
        for name, item in admitted.items()
        if item.workloads
    }
    if plans.keys() <= {""}:
        plan = plans.get("") or plan_target(())
    else:
        plan = combine_plans(plans, plan_target(()), targets)
    inputs = input_report([item.report for item in admitted.values()], allow_empty=allow_empty)
    notes += unapplied_limit_range_notes(targets, admitted)
    report = plan.report + (Report(notes=notes) + inputs)
    on_other_nodes = any(note.needs is MissingInput.NODE_NAME for note in inputs.unchecked)
    if on_other_nodes:
        report = _without_request_for_pods(report)
    plan = check_amounts(evolve(plan, report=report), targets.values())
    if change is not None or what_if is not None:
        plan = evolve(
            plan,
            summary=summarize_change(plan),
            what_if=overrides,
            unplanned_amounts=count_unplanned_amounts(plan, targets.values()),
        )
        if targets and not plan.pods and not on_other_nodes:
            plan = evolve(plan, report=_nothing_previewed(plan.report, plan.unplanned_amounts))
    return plan if usage is None else _for_existing_node(plan, change)


def _with_stated_version(node: NodeFacts, config: KubeletConfig | None) -> NodeFacts:
    """Return the node with the version that a configuration states, unless it has its own."""
    if node.minor_version or config is None or config.source.minor_version is None:
        return node
    return evolve(node, kubelet_version=f"v1.{config.source.minor_version}")


def _nothing_previewed(report: Report, blocks: int) -> Report:
    """Replace the remarks about missing pods with a warning that counts ``resources`` blocks."""
    subject = counted(blocks, "'resources' block") if blocks else "your workloads"
    warning = Finding(
        rule=NOTHING_PREVIEWED,
        message=f"memqos needs a valid pod to calculate cgroup values, so it has not previewed "
        f"{subject}.",
        advice=fix(
            "To preview the pods that run in the cluster, run 'kubectl get pods -A -o json' and "
            f"{PIPE_TO_PLAN}."
        ),
    )
    return evolve(
        _without_request_for_pods(report),
        findings=(warning, *report.findings),
        notes=(note for note in report.notes if note != NO_WORKLOADS),
    )


def _without_request_for_pods(report: Report) -> Report:
    skipped = (item for item in report.skipped if item.needs is not MissingInput.VALID_WORKLOADS)
    return evolve(report, skipped=skipped)


def _for_existing_node(plan: Plan, change: ProposedChange | None) -> Plan:
    """Allow for a node's version and configuration being facts instead of the user's choice."""
    plan = soften_uncertain_refusal(plan)
    return plan if change and change.config else tolerate_misspellings(plan)


def _proposal(
    config: KubeletConfig | None, kubelet_version: int | None, change: ProposedChange | None
) -> ProposedChange:
    """Complete a change with what it keeps of the current configuration and version."""
    proposed, version = change or ProposedChange()
    if config and proposed:
        old, new = config.source, proposed.source
        proposed = with_source(proposed, minor_version=new.minor_version or old.minor_version)
        proposed = with_distribution(proposed, old.distribution)
    if config and change:
        proposed = mark_existing(proposed or config, config)
    return ProposedChange(proposed or config, version or kubelet_version)


def tolerate_misspellings(plan: Plan) -> Plan:
    """Make the misspelled fields warnings, for the configuration that a node already has."""
    others = plan.report.select(lambda item: item.rule is not kubelet_rules.UNKNOWN_KUBELET_FIELD)
    warnings = Report(findings=misspellings(plan.config.kubelet, is_node=True))
    return evolve(plan, report=others + warnings)
