"""Plan several independent sets of manifests for one node, and combine the results."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence

from attrs import evolve

from memqos._util import counted
from memqos.findings import Finding, Report
from memqos.manifests.node import NodeFacts
from memqos.manifests.pod import Pod
from memqos.manifests.reader import NO_WORKLOADS, ManifestReader
from memqos.manifests.workload import Workload, replicate
from memqos.memory_qos.model import Plan


def target_workloads(
    targets: Mapping[str, ManifestReader], node: NodeFacts
) -> dict[str, list[Workload]]:
    """Return the workloads of each target, with paths that are unique among all targets.

    A target is a set of manifests that is deployed together, such as one overlay or one chart. It
    has its own LimitRanges. If several targets define a workload, `Pod.definition` names the
    target, so that an annotation or a baseline entry for one does not apply to the others.
    """
    counts = Counter(path for reader in targets.values() for path in reader.definitions)
    if shared := {path for path, count in counts.items() if count > 1}:
        for name, reader in targets.items():
            reader.label_definitions(shared, name)
    return {name: list(reader.workloads(node)) for name, reader in targets.items()}


def all_definitions(targets: Mapping[str, ManifestReader]) -> dict[str, Workload]:
    """Return every workload of every target by `Pod.path`. Call this after `target_workloads`."""
    return {path: item for reader in targets.values() for path, item in reader.definitions.items()}


def plan_targets(
    workloads: Mapping[str, Sequence[Workload]], plan: Callable[[Sequence[Pod]], Plan]
) -> Plan:
    """Plan each target by itself, and combine the plans.

    Args:
        workloads: The result of `target_workloads`.
        plan: Plans the pods of one target.

    Returns:
        A plan with the cgroups of all targets, including the node-level cgroups of each.
        `PlannedCgroup.target` tells them apart.
    """
    plans = {name: plan(replicate(items)) for name, items in workloads.items() if items}
    if not plans or set(plans) == {""}:
        return plans.get("") or plan(())
    first, *_ = parts = list(plans.values())
    reports = [part.report for part in parts]
    changes = dict.fromkeys(change for part in parts for change in part.changes or ())
    return evolve(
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
        report=Report(
            findings=(*_node_findings(plans), *_pod_findings(reports)),
            skipped=(item for report in reports for item in report.skipped),
            notes=(item for report in reports for item in report.notes),
            unchecked=(item for report in reports for item in report.unchecked),
        ),
    )


def _pod_findings(reports: Iterable[Report]) -> Iterator[Finding]:
    return (finding for report in reports for finding in report.findings if finding.pod)


def _node_findings(plans: Mapping[str, Plan]) -> Iterator[Finding]:
    """Yield each problem of the node once. If it depends on the target, say which one it is."""
    groups: dict[object, list[tuple[str, Finding]]] = {}
    for name, plan in plans.items():
        seen: Counter[object] = Counter()
        for finding in plan.report.findings:
            if finding.pod is None:
                key = (finding.codes, finding.severity, finding.path, finding.setting)
                seen[key] += 1
                groups.setdefault((key, seen[key]), []).append((name, finding))
    for group in groups.values():
        (name, finding), *others = group
        if len(group) == len(plans) and all(item.message == finding.message for _, item in others):
            yield finding
            continue
        message = f"In {name or 'the plain manifests'}: {finding.message}"
        if others:
            message += f" This also occurs in {counted(len(others), 'other target')}."
        evidence = {**finding.evidence, "targets": [name for name, _ in group]}
        yield evolve(finding, message=message, evidence=evidence)


def input_report(targets: Mapping[str, ManifestReader], *, has_pods: bool) -> Report:
    """Combine what the readers of the targets found, assumed or left out.

    Args:
        targets: The readers, after `target_workloads`.
        has_pods: False if no target has pods to check, which makes the report inconclusive.
    """
    has_pods = has_pods or any(reader.has_invalid for reader in targets.values())
    report = Report()
    for name, reader in targets.items():
        report += reader.report(has_pods=has_pods or bool(name))
    if len(targets) == 1:
        return report
    # A target that renders no pods is normal.
    return evolve(report, notes=(note for note in report.notes if note.message != NO_WORKLOADS))
