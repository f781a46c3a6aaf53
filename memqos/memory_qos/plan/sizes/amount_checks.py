"""Check memory requests and limits wherever a repository writes them, even outside of pods.

A limit of ``512m`` is a mistake in a Helm values file or a custom resource too, although neither
is a pod that memqos could plan. An *amount* is one request or limit, a *block* is a mapping that
holds some, such as ``resources``, and a *target* is a chart, a kustomization or plain manifests.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from functools import partial

from attrs import evolve

from memqos.base.versions import NEWEST_KUBELET
from memqos.formats.api_fields import FieldValidation
from memqos.manifests.manifest_set import ManifestSet
from memqos.manifests.pods.amounts import ResourcesBlock
from memqos.manifests.pods.workload import Workload
from memqos.memory_qos.model import Plan
from memqos.memory_qos.plan.sizes.block_checks import check_blocks, without_rejected_edit
from memqos.memory_qos.plan.sizes.block_merger import FindingMerger
from memqos.reporting.findings import Finding
from memqos.reporting.rules import Severity
from memqos.reporting.rules.manifests import UNKNOWN_RESOURCES_FIELD


def check_amounts(plan: Plan, targets: Collection[ManifestSet]) -> Plan:
    """Return the plan with the findings about the blocks in `targets`, and with those blocks.

    A problem that a planned pod has too is reported once: for the pod, at the line that states
    the amount. If that line of a chart's values is uncertain, the advice lists the possible ones.
    """
    if not targets:
        return plan
    blocks = _with_distinct_owners([block for target in targets for block in target.amounts])
    merged = _merged_findings(plan, targets, blocks)
    findings = (tolerate_unknown_field(finding, plan) for finding in merged)
    return evolve(plan, amounts=blocks, report=evolve(plan.report, findings=findings))


def _merged_findings(
    plan: Plan, targets: Collection[ManifestSet], blocks: Sequence[ResourcesBlock]
) -> Iterator[Finding]:
    """Check the source files, then what each target deploys, and merge in the plan's findings."""
    ignores_fields = any(target.validate is FieldValidation.IGNORE for target in targets)
    find_problems = partial(check_blocks, plan=plan, checks_spelling=not ignores_fields)
    source_problems = find_problems(block for block in blocks if not block.is_rendered)
    merger = FindingMerger(plan.report.findings, source_problems)

    values_by_file = _values_by_file(blocks)
    planned_gated_pods = {pod.path for pod in plan.pods if pod.has_scheduling_gates}
    for target in targets:
        values = _values_of(target, values_by_file)
        for workload, block in _workload_blocks(target, planned_gated_pods):
            for problem in find_problems([block]):
                allowed = without_rejected_edit(problem, workload, plan.node.page_size)
                merger.add(allowed, target, values)
            if template := target.templates.get(workload.origin or ""):
                merger.locate_large_request(block, values, template)
        # Charts and kustomizations also render objects without pods, such as custom resources.
        if target.source_files:
            for problem in find_problems(_with_distinct_owners(target.amounts)):
                merger.add(problem, target, values)
    return merger.findings()


def _values_by_file(blocks: Iterable[ResourcesBlock]) -> defaultdict[str, list[ResourcesBlock]]:
    """Group the blocks that are not part of a Kubernetes object, as in a Helm values file."""
    values = defaultdict(list)
    for block in blocks:
        if block.owner is None:
            values[block.source].append(block)
    return values


def _values_of(
    target: ManifestSet, values_by_file: Mapping[str, Sequence[ResourcesBlock]]
) -> list[ResourcesBlock]:
    """Return the blocks in the values of a target. A file can also have another release's."""
    release = target.release
    files = sorted(target.source_files.difference(release.files if release else ()))
    blocks = [block for file in files for block in values_by_file.get(file, ())]
    return [*blocks, *release.blocks] if release else blocks


def _workload_blocks(
    target: ManifestSet, planned_gated_pods: Collection[str]
) -> Iterator[tuple[Workload, ResourcesBlock]]:
    """Yield the blocks of each workload, labeled with their pod and the file it comes from."""
    for path, workload in target.definitions.items():
        pod = workload.pod
        is_queued = pod.has_scheduling_gates and pod.is_unscheduled
        if is_queued and path not in planned_gated_pods:
            continue  # The plan has skipped this pod, which is not on the node.
        for block in workload.amounts:
            yield workload, evolve(block, owner=pod, origin=workload.origin, is_workload=True)


def _with_distinct_owners(blocks: Sequence[ResourcesBlock]) -> tuple[ResourcesBlock, ...]:
    """Name an object ``Kind/namespace/name@source`` if it is rendered, or is in several files.

    Its name alone would not tell the user which file or chart an edit is for.
    """
    definitions = {(block.subject, block.source) for block in blocks if not block.is_rendered}
    file_counts = Counter(subject for subject, _ in definitions)
    labeled = []
    for block in blocks:
        if block.owner and (block.is_rendered or file_counts[block.subject] > 1):
            labeled.append(evolve(block, owner=evolve(block.owner, definition=block.source)))
        else:
            labeled.append(block)
    return tuple(labeled)


def tolerate_unknown_field(finding: Finding, plan: Plan) -> Finding:
    """Make an unknown field a warning if Kubernetes is newer than memqos, and may define it."""
    if finding.rule is UNKNOWN_RESOURCES_FIELD and plan.config.minor_version > NEWEST_KUBELET:
        return evolve(finding, severity=Severity.WARNING)
    return finding
