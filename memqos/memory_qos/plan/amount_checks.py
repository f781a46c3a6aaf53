"""Check what requests and limits prove by themselves, wherever they are stated."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Iterator, Sequence

from attrs import evolve

from memqos.base.versions import NEWEST_KUBELET
from memqos.formats.api_fields import FieldValidation
from memqos.manifests.amounts import ResourcesBlock
from memqos.manifests.manifest_set import ManifestSet
from memqos.manifests.workload import Workload
from memqos.memory_qos.model import Plan
from memqos.memory_qos.plan.block_checks import (
    Problem,
    check_block,
    check_spelling,
    without_rejected_edit,
)
from memqos.memory_qos.plan.block_merger import FindingMerger
from memqos.reporting.findings import Severity
from memqos.reporting.rules.manifests import UNKNOWN_RESOURCES_FIELD


def check_amounts(plan: Plan, targets: Collection[ManifestSet]) -> Plan:
    """Return the plan with the findings about the amounts in `targets`, and with those amounts.

    A problem that a planned pod has too is reported once: for the pod, at the line that states
    the amount. If that line of a chart's values is uncertain, the advice lists the possible ones.
    """
    if not targets:
        return plan
    amounts = _label_owners([item for target in targets for item in target.amounts])
    ignores_fields = any(target.validate is FieldValidation.IGNORE for target in targets)

    def problems(items: Iterable[ResourcesBlock]) -> Iterator[Problem]:
        for item in items:
            yield from check_block(item, plan)
            if not ignores_fields:
                yield from (Problem(item, finding) for finding in check_spelling(item))

    merger = FindingMerger(plan, problems(item for item in amounts if not item.is_rendered))
    values = defaultdict(list)  # by file
    for item in amounts:
        if item.owner is None:
            values[item.source].append(item)
    planned = {pod.path for pod in plan.pods if pod.has_scheduling_gates}
    for target in targets:
        own_values = [item for file in sorted(target.source_files) for item in values[file]]
        for workload in _checked_workloads(target, planned):
            for item in workload.amounts:
                in_pod = evolve(item, owner=workload.pod, origin=workload.origin, is_workload=True)
                for problem in problems([in_pod]):
                    merger.add(without_rejected_edit(problem, workload, plan), target, own_values)
                if template := target.templates.get(workload.origin or ""):
                    merger.trace_request(in_pod, own_values, template)
        if target.source_files:
            for problem in problems(_label_owners(target.amounts)):
                merger.add(problem, target, own_values)
    findings = merger.findings()
    if plan.config.minor_version > NEWEST_KUBELET:  # Its pods may have such a field.
        findings = (
            evolve(item, severity=Severity.WARNING)
            if item.rule is UNKNOWN_RESOURCES_FIELD
            else item
            for item in findings
        )
    return evolve(plan, amounts=amounts, report=evolve(plan.report, findings=findings))


def _checked_workloads(target: ManifestSet, planned: Collection[str]) -> Iterator[Workload]:
    """Yield the workloads of a target, except the queued pods that the plan has skipped."""
    for path, workload in target.definitions.items():
        is_gated = workload.pod.has_scheduling_gates and workload.pod.is_unscheduled
        if not is_gated or path in planned:
            yield workload


def _label_owners(amounts: Sequence[ResourcesBlock]) -> tuple[ResourcesBlock, ...]:
    """Add the file or target to the name of an object that is rendered or defined repeatedly."""
    definitions = {(item.subject, item.source) for item in amounts if not item.is_rendered}
    counts = Counter(subject for subject, _ in definitions)
    return tuple(
        evolve(item, owner=evolve(item.owner, definition=item.source))
        if item.owner and (item.is_rendered or counts[item.subject] > 1)
        else item
        for item in amounts
    )
