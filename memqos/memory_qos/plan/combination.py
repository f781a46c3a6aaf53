"""Join the plans of several targets into one, without repeating the findings about the node.

A *target* is a chart, a kustomization, or the plain manifests. All are planned for the same node
and configuration, so their plans differ only because of their pods. A finding about a pod belongs
to one plan, but a finding about the node can be in every plan, each time with different numbers.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Collection, Hashable, Iterable, Iterator, Mapping

from attrs import evolve

from memqos.base.wording import counted
from memqos.manifests.manifest_set import ManifestSet
from memqos.memory_qos.model import Plan
from memqos.memory_qos.plan.change.diff import stale_findings
from memqos.memory_qos.plan.node.swap_checks import stall_findings
from memqos.memory_qos.usage_table import join_tables
from memqos.reporting.findings import Evidence, Finding
from memqos.reporting.report import Report
from memqos.reporting.rules.memory_qos import STALE_PROTECTION


#: The name of the target that has the manifests outside of any chart or kustomization.
PLAIN_MANIFESTS = ""


def combine_plans(
    plans: Mapping[str, Plan], without_pods: Plan, targets: Mapping[str, ManifestSet]
) -> Plan:
    """Return one plan with the cgroups, pods and findings of all `plans`.

    Args:
        plans: At least one plan, by the name of its target.
        without_pods: The plan of the empty node, whose findings no target has caused.
        targets: The manifests of each target, by name.
    """
    combined = _combine_values(plans)
    reports = [plan.report for plan in plans.values()]
    node_findings = _node_findings(plans, without_pods, _recount(combined), targets)
    pod_findings = (item for report in reports for item in report.findings if item.pod)
    return evolve(
        combined,
        report=Report(
            findings=(*node_findings, *pod_findings),
            skipped=(item for report in reports for item in report.skipped),
            notes=(item for report in reports for item in report.notes),
            unchecked=(item for report in reports for item in report.unchecked),
        ),
    )


def _combine_values(plans: Mapping[str, Plan]) -> Plan:
    """Join everything but the reports, and label each cgroup and change with its target."""
    cgroups, changes = [], []
    for name, plan in plans.items():
        target = None if name == PLAIN_MANIFESTS else name
        cgroups += [evolve(cgroup, target=target) for cgroup in plan.cgroups]
        changes += [evolve(change, target=target) for change in plan.changes or ()]
    first = next(iter(plans.values()))
    return evolve(
        first,
        cgroups=tuple(cgroups),
        # The targets might never share a node, so their requests are not added up.
        guaranteed_bytes=max(plan.guaranteed_bytes for plan in plans.values()),
        burstable_bytes=max(plan.burstable_bytes for plan in plans.values()),
        pods=tuple(pod for plan in plans.values() for pod in plan.pods),
        usage_table=join_tables(plan.usage_table for plan in plans.values()),
        changes=None if first.changes is None else tuple(changes),
    )


def _recount(combined: Plan) -> dict[str, Finding]:
    """Repeat the checks that count pods or containers, and return these *totals* by code."""
    if not combined.cgroups:  # kubelet rejects the configuration.
        return {}
    findings = (
        *stall_findings(combined, combined.pods),
        *stale_findings(combined, combined.changes or ()),
    )
    # STALE_PROTECTION states a size instead of a count, and that size belongs to one target.
    return {item.code: item for item in findings if item.rule is not STALE_PROTECTION}


def _node_findings(
    plans: Mapping[str, Plan],
    without_pods: Plan,
    totals: Mapping[str, Finding],
    targets: Mapping[str, ManifestSet],
) -> Iterator[Finding]:
    """Yield each problem of the node once. If it depends on the target, say which one it is."""
    for by_target in _group_by_problem(plans, totals.keys()):
        first = next(iter(by_target.values()))
        is_independent_of_pods = len(by_target) == len(plans) and all(
            finding in without_pods.report.findings for finding in by_target.values()
        )
        if len(plans) == 1 or is_independent_of_pods or first.prevents_startup:
            yield first
        elif first.code in totals:
            yield _with_total(by_target, totals[first.code])
        else:
            yield _with_target_names(first, list(by_target), targets)


def _group_by_problem(
    plans: Mapping[str, Plan], codes_with_total: Collection[str]
) -> Iterable[Mapping[str, Finding]]:
    """Return, for each problem of the node, its finding in each target that has it."""
    groups: dict[Hashable, dict[str, Finding]] = defaultdict(dict)
    for name, plan in plans.items():
        occurrences: Counter[Hashable] = Counter()
        for finding in plan.report.findings:
            if finding.pod is not None:
                continue
            # A total is reported once, even if a change makes it a warning in only some targets.
            severity = None if finding.code in codes_with_total else finding.severity
            # `codes` also has the codes of the finding's symptoms.
            problem = (finding.codes, severity, finding.path, finding.setting)
            # Two findings of one plan can differ only in their messages, as for two reserved
            # cgroups. They stay apart, and the second joins the second of every other plan.
            occurrences[problem] += 1
            groups[problem, occurrences[problem]][name] = finding
    return groups.values()


def _with_total(by_target: Mapping[str, Finding], total: Finding) -> Finding:
    """Merge findings into one that has the total count, the worst severity and every caution."""
    findings = list(by_target.values())
    first = findings[0]
    cautions = dict.fromkeys(text for item in findings for text in item.advice.side_effects)
    return evolve(
        first,
        severity=max(item.severity for item in findings),
        message=total.message,
        advice=evolve(first.advice, side_effects=tuple(cautions)),
        evidence={**total.evidence, "targets": list(by_target)},
    )


def _with_target_names(
    finding: Finding, names: list[str], targets: Mapping[str, ManifestSet]
) -> Finding:
    """Say that a finding is from the first of the named targets, and count the others."""
    name, *others = names
    where = targets[name].description or name or "the plain manifests"
    message = f"{finding.message} This occurs in {where}."
    if others:
        message += f" It also occurs in {counted(len(others), 'other set')} of manifests."
    evidence: Evidence = {**finding.evidence, "targets": names}
    return evolve(finding, message=message, evidence=evidence)
