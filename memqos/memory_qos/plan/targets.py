"""Plan several independent sets of manifests for one node, and combine the results."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import partial
from typing import NamedTuple

from attrs import evolve

from memqos.base.wording import counted, format_names
from memqos.kubelet.config import KubeletConfig, with_source
from memqos.manifests.manifest_set import ManifestSet
from memqos.manifests.node import NodeFacts
from memqos.manifests.pod import Pod
from memqos.manifests.rendering import PIPE_TO_PLAN
from memqos.manifests.resolve import NO_WORKLOADS, Admitted, admit
from memqos.manifests.workload import replicate
from memqos.memory_qos.model import Plan
from memqos.memory_qos.paths import Driver
from memqos.memory_qos.plan.amount_checks import check_amounts
from memqos.memory_qos.plan.diff import stale_findings
from memqos.memory_qos.plan.planner import (
    DEFAULT_CONFIG,
    DEFAULTS_ASSUMED,
    compare_plans,
    draft_plan,
    soften_uncertain_refusal,
    tolerate_misspellings,
)
from memqos.memory_qos.plan.summary import count_unplanned_amounts, summarize_change
from memqos.memory_qos.plan.swap_checks import stall_findings
from memqos.memory_qos.plan.usage import NodeUsage
from memqos.memory_qos.plan.usage_checks import preview_usage
from memqos.memory_qos.plan.values import node_after_change
from memqos.memory_qos.plan.what_if import WhatIf, mark_existing, override, what_if_note
from memqos.placement.site import with_distribution
from memqos.reporting.advice import MissingInput, fix
from memqos.reporting.findings import Evidence, Finding, Note, Report
from memqos.reporting.rules.memory_qos import NOTHING_PREVIEWED, STALE_PROTECTION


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
        plan = _combined(plans, plan_target(()), targets)
    inputs = _input_report([item.report for item in admitted.values()], allow_empty=allow_empty)
    notes += _unapplied_limit_range_notes(targets, admitted)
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


def _combined(
    plans: Mapping[str, Plan], without_pods: Plan, targets: Mapping[str, ManifestSet]
) -> Plan:
    first, *_ = parts = list(plans.values())
    reports = [part.report for part in parts]
    changes = (
        evolve(change, target=name or None)
        for name, part in plans.items()
        for change in part.changes or ()
    )
    combined = evolve(
        first,
        cgroups=tuple(
            evolve(cgroup, target=name or None)
            for name, part in plans.items()
            for cgroup in part.cgroups
        ),
        guaranteed_bytes=max(part.guaranteed_bytes for part in parts),
        burstable_bytes=max(part.burstable_bytes for part in parts),
        pods=tuple(pod for part in parts for pod in part.pods),
        changes=None if first.changes is None else tuple(changes),
    )
    node_findings = _node_findings(plans, without_pods, _totals(combined), targets)
    return evolve(
        combined,
        report=Report(
            findings=(*node_findings, *_pod_findings(reports)),
            skipped=(item for report in reports for item in report.skipped),
            notes=(item for report in reports for item in report.notes),
            unchecked=(item for report in reports for item in report.unchecked),
        ),
    )


def _totals(combined: Plan) -> dict[str, Finding]:
    """Repeat the checks that count pods or containers for all targets together, by code."""
    if not combined.cgroups:  # kubelet rejects the configuration
        return {}
    findings = (
        *stall_findings(combined, combined.pods),
        *stale_findings(combined, combined.changes or ()),
    )
    # That one states bytes, which belong to one target.
    return {item.code: item for item in findings if item.rule is not STALE_PROTECTION}


def _pod_findings(reports: Iterable[Report]) -> Iterator[Finding]:
    return (finding for report in reports for finding in report.findings if finding.pod)


def _node_findings(
    plans: Mapping[str, Plan],
    without_pods: Plan,
    totals: Mapping[str, Finding],
    targets: Mapping[str, ManifestSet],
) -> Iterator[Finding]:
    """Yield each problem of the node once. If it depends on the target, say which one it is."""
    groups: dict[object, list[tuple[str, Finding]]] = {}
    for name, plan in plans.items():
        seen: Counter[object] = Counter()
        for finding in plan.report.findings:
            if finding.pod is None:
                # A total covers all targets, although a change may affect only some of them.
                severity = None if finding.code in totals else finding.severity
                key = (finding.codes, severity, finding.path, finding.setting)
                seen[key] += 1
                groups.setdefault((key, seen[key]), []).append((name, finding))
    # A finding that changes without pods is about one target, even if all targets agree on it.
    general = without_pods.report.findings
    for group in groups.values():
        (name, finding), *others = group
        is_general = len(group) == len(plans) and all(item in general for _, item in group)
        if len(plans) == 1 or is_general or finding.prevents_startup:
            yield finding
            continue
        names = [name for name, _ in group]
        if total := totals.get(finding.code):
            # A caution can apply to only some of the targets.
            effects = dict.fromkeys(text for _, item in group for text in item.advice.side_effects)
            yield evolve(
                finding,
                severity=max(item.severity for _, item in group),
                message=total.message,
                advice=evolve(finding.advice, side_effects=tuple(effects)),
                evidence={**total.evidence, "targets": names},
            )
            continue
        where = targets[name].description or name or "the plain manifests"
        message = f"{finding.message} This occurs in {where}."
        if others:
            message += f" It also occurs in {counted(len(others), 'other set')} of manifests."
        evidence: Evidence = {**finding.evidence, "targets": names}
        yield evolve(finding, message=message, evidence=evidence)


def _input_report(reports: Sequence[Report], *, allow_empty: bool) -> Report:
    """Combine the reports of `admit`. Among several targets, one without pods is normal."""
    report = sum(reports, Report())
    has_content = any(item.is_conclusive for item in reports)
    unchecked = () if allow_empty or has_content else report.unchecked[:1]
    if unchecked or has_content or len(reports) > 1:
        report = evolve(report, notes=(note for note in report.notes if note != NO_WORKLOADS))
    return evolve(report, unchecked=unchecked)


def _unapplied_limit_range_notes(
    targets: Mapping[str, ManifestSet], admitted: Mapping[str, Admitted]
) -> Iterator[Note]:
    """Yield a note if a target has new pods in the namespace of another target's LimitRange.

    Such a LimitRange is not applied, because the other target can be for another cluster.
    """
    names_by_namespace: dict[str, set[str]] = {}
    for target in targets.values():
        for namespace, names in target.limit_range_names.items():
            names_by_namespace.setdefault(namespace, set()).update(names)

    unapplied: set[str] = set()
    affected_targets = set()
    for target_name, target in targets.items():
        workloads = admitted[target_name].workloads
        namespaces = {item.pod.namespace for item in workloads if not item.is_stored}
        for namespace in namespaces & names_by_namespace.keys():
            own_names = target.limit_range_names.get(namespace, ())
            for name in names_by_namespace[namespace].difference(own_names):
                unapplied.add(f"{namespace}/{name}")
                affected_targets.add(target_name or "the plain manifests")
    if unapplied:
        yield Note(
            f"did not apply {counted(len(unapplied), 'LimitRange')} ({format_names(unapplied)}) "
            f"to workloads that are rendered separately ({format_names(affected_targets)}). If "
            f"they belong to the same cluster, render them together and {PIPE_TO_PLAN}",
            is_essential=True,
        )
