"""Check the sizes that patches give to the objects of a remote base; see `PartialObject`.

The check of the source files has already reported each mistake that one patch shows by itself, and
baselines list it under that name. This module adds the others: those in a variable, those that
take several patches or operations, and those that need the schema or the container.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator

from attrs import evolve

from memqos.manifests.documents.kinds import WORKLOAD_KINDS
from memqos.manifests.manifest_set import ManifestSet
from memqos.manifests.partial_objects import PartialObject
from memqos.manifests.pods.amounts import ResourcesBlock
from memqos.manifests.resolve import invalid_field_findings
from memqos.memory_qos.model import Plan
from memqos.memory_qos.plan.sizes.amount_checks import tolerate_unknown_field
from memqos.memory_qos.plan.sizes.block_checks import BlockProblem, check_blocks
from memqos.memory_qos.plan.sizes.other_checks import runtime_findings, volume_findings
from memqos.reporting.advice import fix
from memqos.reporting.findings import Finding, expand_findings
from memqos.reporting.report import Report
from memqos.reporting.rules.manifests import INVALID_WORKLOAD, UNKNOWN_RESOURCES_FIELD
from memqos.reporting.rules.memory_qos import MIN_EQUALS_MAX


# A misspelled key breaks either, depending on whether its kind is known.
_FIELD_RULES = (INVALID_WORKLOAD, UNKNOWN_RESOURCES_FIELD)


def check_partial_objects(plan: Plan, targets: Iterable[ManifestSet]) -> Plan:
    """Return the plan with the findings about partial objects. `check_amounts` comes first."""
    items = [item for target in targets for item in target.partial_objects]
    if not items:
        return plan
    named = [item for item in items if item.workload.pod.name]
    reported = list(expand_findings(plan.report.findings))
    findings: list[Finding] = []
    for item in named:
        findings += _only_new(_findings_about(item, plan), reported)
    for item in items:
        if not item.workload.pod.name:  # A named object can have the mistake of its patch too.
            findings += _only_new(_findings_about(item, plan), [*reported, *findings])

    # `Plan.objects` takes the annotations that accept a finding from the owners of blocks.
    blocks = (
        ResourcesBlock(source=each.source, field="", amounts={}, owner=each.pod, is_rendered=True)
        for each in (item.workload for item in named)
    )
    report = plan.report + Report(findings=findings)
    return evolve(plan, amounts=(*plan.amounts, *blocks), report=report)


def _findings_about(item: PartialObject, plan: Plan) -> Iterator[Finding]:
    """Yield the findings about an object, each at the line of its patch."""
    for finding in _field_findings(item, plan):
        yield _at(f"$.{finding.evidence['field']}", tolerate_unknown_field(finding, plan), item)

    pod = item.workload.pod
    about_sizes = list(volume_findings(plan, pod))
    for container in pod.containers:
        about_sizes += runtime_findings(plan, pod, container)
    for finding in about_sizes:
        yield _at(item.size_paths[finding.container, finding.evidence["actual"]], finding, item)


def _field_findings(item: PartialObject, plan: Plan) -> list[Finding]:
    """Return one finding for each mistake in a field. A block words it as its source file does."""
    findings = list(_block_findings(item, plan))
    invalid = {each.evidence["field"] for each in findings if each.rule in _FIELD_RULES}
    misspelled = [block.field for block in item.workload.amounts if block.wrong_keys]
    for finding in invalid_field_findings(item.workload):
        field = finding.evidence["field"]
        if field in invalid:
            continue
        invalid.add(field)
        if finding.rule is not UNKNOWN_RESOURCES_FIELD:
            findings.append(finding)
            continue
        # The schema names each key of a mapping that is indented wrongly, which is one mistake.
        parent = field.rpartition(".")[0]
        if not any(path == parent or f"{path}.".startswith(f"{field}.") for path in misspelled):
            findings.append(evolve(finding, cause=(item.workload.pod.path, parent)))
    return findings


def _block_findings(item: PartialObject, plan: Plan) -> Iterator[Finding]:
    pod = item.workload.pod
    is_workload = pod.kind in WORKLOAD_KINDS
    blocks = (evolve(each, owner=pod, is_workload=is_workload) for each in item.workload.amounts)
    for problem in check_blocks(blocks, plan, checks_spelling=item.checks_spelling):
        if problem.finding.rule is not MIN_EQUALS_MAX:  # That depends on the rest of the pod.
            yield _with_variables(problem)


def _with_variables(problem: BlockProblem) -> Finding:
    """Add to the message which variables have supplied the sizes that it is about."""
    finding = problem.finding
    sentences = [finding.message]
    for key, amount in problem.block.amounts.items():
        is_meant = key in problem.compared_keys or amount.field == finding.evidence["field"]
        if is_meant and amount.origin:
            sentences.append(amount.origin.sentence)
    return evolve(finding, message=" ".join(sentences))


def _at(json_path: str, finding: Finding, item: PartialObject) -> Finding:
    """Point a finding at its patch. If that names no object, its file stands for the object."""
    while json_path not in item.locations:  # as for YAML in a string
        json_path = json_path.rpartition(".")[0]
    location = item.locations[json_path]
    if item.workload.pod.name:
        return evolve(finding, location=location)

    # The lines to paste and the annotation would be for that object.
    advice = fix(finding.advice.explanation) if finding.advice.edits else finding.advice
    cause = finding.cause and (str(item.locations["$"]), finding.cause[1])
    return evolve(
        finding,
        pod=location.file,
        location=location,
        cause=cause,
        advice=evolve(advice, annotation=None),
    )


def _only_new(findings: Iterable[Finding], reported: Collection[Finding]) -> list[Finding]:
    """Drop the mistakes that are reported already, and their symptoms.

    A limit of 512m is also below the request of another patch. Both findings have one cause.
    """
    new, known_causes = [], set()
    for finding in findings:
        if any(_is_same_mistake(finding, other) for other in reported):
            known_causes.add(finding.cause)
        else:
            new.append(finding)
    return [item for item in new if item.cause is None or item.cause not in known_causes]


def _is_same_mistake(finding: Finding, other: Finding) -> bool:
    here, there = finding.location, other.location
    if not (here and there and here.file == there.file and _is_similar_rule(finding, other)):
        return False
    # The line of a deployer's patch is only an estimate.
    actual = finding.evidence.get("actual")
    is_in_deployer = other.about.has_api_group and actual is not None
    return here.line == there.line or (is_in_deployer and actual == other.evidence.get("actual"))


def _is_similar_rule(one: Finding, other: Finding) -> bool:
    return one.rule is other.rule or (one.rule in _FIELD_RULES and other.rule in _FIELD_RULES)
