"""Combine the plans of several targets."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping

from attrs import evolve

from memqos.base.wording import counted
from memqos.manifests.manifest_set import ManifestSet
from memqos.memory_qos.model import Plan
from memqos.memory_qos.plan.diff import stale_findings
from memqos.memory_qos.plan.swap_checks import stall_findings
from memqos.reporting.findings import Evidence, Finding, Report
from memqos.reporting.rules.memory_qos import STALE_PROTECTION


def combine_plans(
    plans: Mapping[str, Plan], without_pods: Plan, targets: Mapping[str, ManifestSet]
) -> Plan:
    """Join the plans of several targets."""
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
