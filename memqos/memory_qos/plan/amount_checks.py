"""Check what requests and limits prove by themselves, wherever they are stated."""

from __future__ import annotations

import re
from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from functools import lru_cache
from typing import Any, NamedTuple

from attrs import evolve

from memqos.base.qos import QOSClass
from memqos.base.quantity import parse_exact_quantity
from memqos.base.versions import NEWEST_KUBELET
from memqos.base.wording import format_names, sentence
from memqos.core.calculator import request_protection
from memqos.errors import QuantityError
from memqos.formats.api_fields import FieldValidation
from memqos.manifests.admission import limit_range_violation
from memqos.manifests.amounts import LIMIT_RANGE_KEYS, SIDES, ResourcesBlock, intended_side
from memqos.manifests.chart import Template, is_named_after
from memqos.manifests.manifest_set import ManifestSet
from memqos.manifests.pod import Container, ContainerRole, Pod, Resources, to_bytes
from memqos.manifests.resolve import REQUEST_WITHIN_LIMIT
from memqos.manifests.workload import Workload, accepting_annotation
from memqos.memory_qos.model import Plan
from memqos.memory_qos.plan.pod_checks import (
    CORRECT_UNIT,
    FILE_CACHE_KILL,
    USE_MEBIBYTES,
    implausible_limit,
    implausible_request,
    in_mebibytes,
    node_wide_fix,
)
from memqos.memory_qos.plan.pod_edits import container_to_edit, with_rejection
from memqos.reporting.advice import KUBELET_CONFIGURATION, Edit, Step, fix
from memqos.reporting.findings import Evidence, Finding, Location, Rule, Severity, expand_findings
from memqos.reporting.rules.manifests import (
    INVALID_EMBEDDED_YAML,
    INVALID_WORKLOAD,
    UNKNOWN_RESOURCES_FIELD,
)
from memqos.reporting.rules.memory_qos import (
    INIT_PEAK,
    LIMIT_FAR_ABOVE_REQUEST,
    MIN_EQUALS_MAX,
    PROTECTION_EXCEEDS_ALLOCATABLE,
    REQUEST_ABOVE_ALLOCATABLE,
    REQUEST_NEAR_LIMIT,
)


_REQUEST, _LIMIT, _MAX = ((side, "memory") for side in (*SIDES, "max"))
_POD_RESOURCES = re.compile(r"spec\.(?:(containers|initContainers)\[\d+\]\.)?resources$")
# These rules depend on the whole pod or the node, so a values file alone never breaks them.
_LOWER_REQUEST_RULES = (
    PROTECTION_EXCEEDS_ALLOCATABLE,
    REQUEST_ABOVE_ALLOCATABLE,
    REQUEST_NEAR_LIMIT,
    INIT_PEAK,
)


class _Problem(NamedTuple):
    """A finding about a block. `conflict` has a request and its limit, if it compares them."""

    stated: ResourcesBlock
    finding: Finding
    conflict: tuple[tuple[str, str], ...] = ()

    @property
    def key(self) -> object:
        """What stays the same when the amount is rendered into another object."""
        return self.finding.code, self.finding.message, self.finding.evidence.get("actual")

    @property
    def needs_plan(self) -> bool:
        """Whether it depends on the QoS class of a workload, which only the plan can tell."""
        return self.stated.is_workload and self.finding.rule is MIN_EQUALS_MAX


def check_amounts(plan: Plan, targets: Collection[ManifestSet]) -> Plan:
    """Return the plan with the findings about the amounts in `targets`, and with those amounts.

    A problem that a planned pod has too is reported once: for the pod, at the line that states
    the amount. If that line of a chart's values is uncertain, the advice lists the possible ones.
    """
    if not targets:
        return plan
    amounts = _label_owners([item for target in targets for item in target.amounts])
    ignores_fields = any(target.validate is FieldValidation.IGNORE for target in targets)

    def problems(items: Iterable[ResourcesBlock]) -> Iterator[_Problem]:
        for item in items:
            yield from _check(item, plan)
            if not ignores_fields:
                yield from (_Problem(item, finding) for finding in _check_spelling(item))

    merger = _Merger(plan, problems(item for item in amounts if not item.is_rendered))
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
                    merger.add(_admitted(problem, workload, plan), target, own_values)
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


def _admitted(problem: _Problem, workload: Workload, plan: Plan) -> _Problem:
    """Replace the edit of a unit with the reason, if a LimitRange rejects the corrected pod."""
    advice = problem.finding.advice
    if not (advice.edits and _POD_RESOURCES.search(problem.stated.field)):
        return problem
    pod = _with_corrected_units(workload.pod, workload.amounts, plan)
    if violation := limit_range_violation(pod):
        advice = with_rejection(fix(CORRECT_UNIT), advice.edits[0], violation)
    return problem._replace(finding=evolve(problem.finding, advice=advice))


def _with_corrected_units(pod: Pod, blocks: Iterable[ResourcesBlock], plan: Plan) -> Pod:
    """Apply the edits of all units. An invalid pod gets its containers from the blocks."""
    containers = {item.name: item for item in pod.containers}
    for block in blocks:
        if not (match := _POD_RESOURCES.search(block.field)):
            continue
        nanos, _ = _parse_amounts(block)
        for side, text in _corrections(block, nanos, plan).items():
            nanos[side, "memory"] = _nanos(text)
        requests, limits = (
            Resources(nanos.get((side, "cpu")), nanos.get((side, "memory"))) for side in SIDES
        )
        if not match[1]:
            pod = evolve(pod, requests=requests, limits=limits)
        elif name := block.container:
            role = ContainerRole.APP if match[1] == "containers" else ContainerRole.INIT
            container = containers.get(name, Container(name, role))
            containers[name] = evolve(container, requests=requests, limits=limits)
    return evolve(pod, containers=tuple(containers.values()))


class _Merger:
    """Combines the findings about source files, rendered objects and planned pods."""

    def __init__(self, plan: Plan, sources: Iterable[_Problem]) -> None:
        self._planned = list(expand_findings(plan.report.findings))
        self._indexes = {
            (item.pod, item.code, item.evidence.get("field", item.container)): index
            for index, item in enumerate(self._planned)
        }
        self._sources: dict[object, list[_Problem]] = defaultdict(list)
        self._stated: dict[int, Finding] = {}  # by id(), because a finding is not hashable
        self._first_users: dict[object, str] = {}  # by cause
        self._possible_lines: dict[int, set[Location]] = defaultdict(set)  # by index
        for problem in sources:
            if not problem.needs_plan:
                self._sources[problem.key].append(problem)
                self._stated[id(problem.finding)] = problem.finding

    def add(
        self, problem: _Problem, target: ManifestSet, values: Sequence[ResourcesBlock]
    ) -> None:
        """Add a problem of a workload or a rendered object in `target`, which has `values`."""
        rendered = problem.stated
        candidates = [
            item
            for item in self._sources[problem.key]
            if item.stated.source in target.source_files
            and (not item.stated.is_workload or item.stated.container == rendered.container)
        ]
        index = self._planned_index(problem.finding)
        if index is None:
            if not candidates and not problem.needs_plan:
                self._stated[id(problem.finding)] = problem.finding
            if problem.finding.advice.rejected_edit:
                for key in self._stated.keys() & {id(item.finding) for item in candidates}:
                    self._stated[key] = evolve(self._stated[key], advice=problem.finding.advice)
            return
        if template := target.templates.get(rendered.origin or ""):
            sources = candidates or _overrides(problem, values, template)
            source, possible = _chart_source(problem, sources, template)
            self._add_possible_lines(index, possible)
        else:
            source = _likeliest(rendered, _own_sources(problem, candidates))
        if source:
            self._stated.pop(id(source.finding), None)
            self._relocate_planned(index, self._claim(source, rendered))
        elif not problem.needs_plan:
            self._relocate_planned(index, problem.finding)

    def trace_request(
        self, rendered: ResourcesBlock, values: Sequence[ResourcesBlock], template: Template
    ) -> None:
        """Point the findings that ask to lower a container's request at the chart's values."""
        key = _REQUEST if _REQUEST in rendered.amounts else _LIMIT  # The limit is the default.
        for rule in _LOWER_REQUEST_RULES:
            container = rendered.container if rule is REQUEST_NEAR_LIMIT else None
            index = self._indexes.get((rendered.subject, rule.code, container))
            if index is None or key not in rendered.amounts:
                continue
            planned = self._planned[index]
            if container_to_edit(planned) != rendered.container:
                continue
            equal = [item for item in values if _texts(item).get(key) == _texts(rendered)[key]]
            problem, *candidates = (
                _Problem(item, _about_amount(item, key, rule, planned.message))
                for item in (rendered, *equal)
            )
            source, possible = _chart_source(problem, candidates, template)
            self._add_possible_lines(index, possible)
            if source:
                self._planned[index] = evolve(planned, location=source.finding.location)

    def findings(self) -> Iterator[Finding]:
        """Yield all findings. Of those with the same cause, the first describes the problem."""
        for index, finding in enumerate(self._planned):
            yield _with_possible_lines(finding, self._possible_lines[index])
        yield from self._stated.values()

    def _add_possible_lines(self, index: int, sources: Iterable[_Problem]) -> None:
        self._possible_lines[index].update(filter(None, (it.finding.location for it in sources)))

    def _claim(self, source: _Problem, rendered: ResourcesBlock) -> Finding:
        """Return the finding of a source, with a separate cause for each workload that uses it."""
        # The overlays of one definition are one workload, whatever they name it.
        definition = source.stated if _name_match(source.stated, rendered) else rendered
        user = f"{rendered.origin}:{definition.subject.partition('@')[0]}"
        cause = source.finding.cause
        if self._first_users.setdefault(cause, user) == user:
            return source.finding
        return evolve(source.finding, cause=(user, str(cause)))

    def _relocate_planned(self, index: int, stated: Finding) -> None:
        planned = self._planned[index]
        if planned.cause is None:  # A finding about a whole pod stays with its first container.
            self._planned[index] = evolve(planned, location=stated.location, cause=stated.cause)

    def _planned_index(self, finding: Finding) -> int | None:
        is_about_pod = finding.rule is MIN_EQUALS_MAX
        parts = [None] if is_about_pod else [finding.evidence["field"], finding.container]
        keys = ((finding.pod, finding.code, part) for part in parts)
        return next((self._indexes[key] for key in keys if key in self._indexes), None)


def _chart_source(
    problem: _Problem, candidates: Sequence[_Problem], template: Template
) -> tuple[_Problem | None, Sequence[_Problem]]:
    """Return the likeliest source of a workload, and all possible ones if it was not traced."""
    rendered = problem.stated
    if own := [item for item in candidates if item.stated.source == rendered.origin]:
        return _likeliest(rendered, own), ()
    values = [item for item in candidates if item.stated.owner is None]
    named = [item for item in values if template.names(item.stated.source, item.stated.field)]
    if not template.has_several_pods and (source := _likeliest(rendered, named)):
        return source, ()
    if template.states(str(problem.finding.evidence.get("actual"))):
        return None, named
    # A helper, a variable or a `with` block hides the path.
    near = [
        item for item in values if template.names_section(item.stated.source, item.stated.field)
    ]
    return _likeliest(rendered, named or near or values), named or values


def _overrides(
    problem: _Problem, values: Sequence[ResourcesBlock], template: Template
) -> list[_Problem]:
    """Return the values that can be one side of a conflict between a request and its limit.

    No file states both sides, so the file that Helm applies last has caused the conflict.
    """
    finding, rendered = problem.finding, _texts(problem.stated)
    named = [item for item in values if template.names(item.source, item.field)]
    for file in reversed(list(template.values)):
        if sources := [
            _Problem(item, _about_amount(item, key, finding.rule, finding.message))
            for item in named or values
            if item.source == file and _texts(item).items() <= rendered.items()
            for key in problem.conflict
            if key in item.amounts
        ]:
            return sources
    return []


def _with_possible_lines(finding: Finding, places: set[Location]) -> Finding:
    advice = finding.advice
    edits_kubelet = advice.edits and advice.edits[0].target == KUBELET_CONFIGURATION
    if edits_kubelet or places <= {finding.location}:
        return finding
    lines = format_names({f"{item.file}:{item.line}" for item in places})
    explanation = f"{advice.explanation} The current value may come from {lines}."
    return evolve(finding, advice=evolve(advice, explanation=explanation))


def _own_sources(problem: _Problem, candidates: Sequence[_Problem]) -> Sequence[_Problem]:
    """Return the bases and patches of a workload. An equal amount does not show which they are."""
    rendered = problem.stated
    if problem.needs_plan:  # Its own base or patch is not among the candidates.
        return []
    if len(candidates) == 1:  # Kustomize computes no amounts, so some input states this one.
        return candidates
    named = [item for item in candidates if _name_match(item.stated, rendered)]
    if all(item.stated.owner for item in candidates):
        return named
    # The amount of webhook may be in a JSON patch, and the name of web matches too.
    return [item for item in named if item.stated.source == rendered.origin]


def _name_match(source: ResourcesBlock, rendered: ResourcesBlock) -> int:
    """Return the length of the name of a source's object if the rendered name has it, or 0."""
    own, other = rendered.owner, source.owner
    # Kustomize can add a prefix or suffix. prod-webhook contains web too, so length counts.
    if own and other and own.kind == other.kind and other.name in own.name:
        return len(other.name)
    return 0


def _likeliest(rendered: ResourcesBlock, sources: Sequence[_Problem]) -> _Problem | None:
    """Return the source that is most like a rendered mapping, or None if there is a tie."""
    name = rendered.owner.name if rendered.owner else ""

    def likeness(source: ResourcesBlock) -> tuple[object, ...]:
        return (
            _name_match(source, rendered),
            source.source == rendered.origin,
            source.field == rendered.field,
            _texts(source) == _texts(rendered),
            rendered.container in (source.container, *re.findall(r"[\w-]+", source.field)),
            sum(is_named_after(name, key) for key in source.field.split(".") if not source.owner),
        )

    scores = [likeness(item.stated) for item in sources]
    best = max(scores, default=())
    return sources[scores.index(best)] if scores.count(best) == 1 else None


def _texts(stated: ResourcesBlock) -> dict[tuple[str, str], str]:
    return {key: amount.text for key, amount in stated.amounts.items()}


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


def _check(stated: ResourcesBlock, plan: Plan) -> Iterator[_Problem]:
    if stated.error:
        reason = sentence(stated.error.message)
        message = f"memqos did not check the requests and limits in this string. {reason}"
        finding = _finding(stated, stated.field, stated.error.line, INVALID_EMBEDDED_YAML, message)
        yield _Problem(stated, finding)
        return
    nanos, invalid = _parse_amounts(stated)
    mistakes = dict(_unit_mistakes(stated, nanos, plan))
    yield from (_Problem(stated, finding) for finding in (*invalid, *mistakes.values()))
    tiny = {
        key for key, finding in mistakes.items() if finding.rule is not LIMIT_FAR_ABOVE_REQUEST
    }
    for name in ("memory", "cpu"):
        request, limit = ("requests", name), ("limits", name)
        if 0 < nanos.get(limit, 0) < nanos.get(request, 0):
            texts = _texts(stated)
            message = (
                f"The request of {texts[request]} is more than the {name} limit of {texts[limit]}."
            )
            finding = _about_amount(
                stated, request, INVALID_WORKLOAD, message, advice=REQUEST_WITHIN_LIMIT
            )
            if limit in tiny:  # The limit is the mistake.
                mistake = mistakes[limit]
                finding = evolve(finding, cause=mistake.cause, location=mistake.location)
            yield _Problem(stated, finding, (request, limit))
    is_equal = 0 < nanos.get(_LIMIT, 0) == nanos.get(_REQUEST)
    if is_equal and not (tiny or stated.is_limit_range) and _sets_min(plan):
        message = (
            f"The memory request equals the limit. If the pod is Guaranteed, {FILE_CACHE_KILL}."
        )
        advice = evolve(
            fix("If the chart or operator allows it, set the memory request below the limit."),
            alternative=node_wide_fix(plan.config),
        )
        finding = _about_amount(stated, _REQUEST, MIN_EQUALS_MAX, message, advice=advice)
        summary = "cached files can cause an OOM kill if a pod is Guaranteed"
        finding = evolve(finding, severity=Severity.INFO, summary=summary, predicate=None)
        yield _Problem(stated, finding, (_REQUEST, _LIMIT))


def _parse_amounts(stated: ResourcesBlock) -> tuple[dict[tuple[str, str], int], list[Finding]]:
    """Return the valid amounts in 10^-9 units, and a finding for each of the others."""
    nanos, findings = {}, []
    for key, amount in stated.amounts.items():
        try:
            nanos[key] = _nanos(amount.text)
        except QuantityError as error:
            findings.append(_about_amount(stated, key, INVALID_WORKLOAD, sentence(error.message)))
    return nanos, findings


@lru_cache(maxsize=4096)
def _nanos(text: str) -> int:
    return parse_exact_quantity(text.strip(" ")).nanos


def _sets_min(plan: Plan) -> bool:
    """Return whether kubelet protects the request of a Guaranteed pod with memory.min."""
    config = plan.config
    if not (config.enabled and plan.cgroups and plan.node.cgroup_version == 2):
        return False
    files = request_protection(1, config.policy, QOSClass.GUARANTEED, config.minor_version)
    return "memory.min" in files


def _unit_mistakes(
    stated: ResourcesBlock, nanos: Mapping[tuple[str, str], int], plan: Plan
) -> Iterator[tuple[tuple[str, str], Finding]]:
    """Yield each memory amount that is too small or too large to be meant, with its finding."""
    page = plan.node.page_size
    request, limit, maximum = (to_bytes(nanos.get(key)) for key in (_REQUEST, _LIMIT, _MAX))
    corrections = _corrections(stated, nanos, plan)
    for key, found in (
        (_REQUEST, implausible_request(request, limit, page)),
        (_LIMIT, implausible_limit(request, limit, page)),
        (_MAX, implausible_limit(0, maximum, page)),
    ):
        if found is None:
            continue
        advice = found.advice
        if text := corrections.get(key[0]):
            edit = Edit(stated.subject, {_field(stated, *key): text})
            advice = fix(USE_MEBIBYTES, Step(edit=edit))
        wording = {"summary": found.summary, "predicate": found.predicate, "advice": advice}
        finding = _about_amount(stated, key, found.rule, found.message, **wording)
        yield key, evolve(finding, severity=found.severity)


def _corrections(
    stated: ResourcesBlock, nanos: Mapping[tuple[str, str], int], plan: Plan
) -> dict[str, str]:
    """Return the evident meaning of the memory amounts that are less than a page, by side."""
    texts = {
        key[0]: stated.amounts[key].text
        for key in (_REQUEST, _LIMIT, _MAX)
        if 0 < to_bytes(nanos.get(key)) < plan.node.page_size
    }
    return in_mebibytes(texts, {side: nanos.get((side, "memory")) for side in LIMIT_RANGE_KEYS})


def _check_spelling(stated: ResourcesBlock) -> Iterator[Finding]:
    for key, line in stated.misspelled.items():
        message = f"The field {key} is unknown. Did you mean {intended_side(key)}?"
        finding = _finding(stated, _field(stated, key), line, UNKNOWN_RESOURCES_FIELD, message)
        # A chart or an operator can define such a key.
        yield finding if stated.is_in_pod_spec else evolve(finding, severity=Severity.WARNING)


def _about_amount(
    stated: ResourcesBlock, key: tuple[str, str], rule: Rule, message: str, **attributes: Any
) -> Finding:
    amount = stated.amounts[key]
    finding = _finding(stated, _field(stated, *key), amount.line, rule, message, **attributes)
    evidence: Evidence = {**finding.evidence, "actual": amount.text}
    return evolve(
        finding, evidence=evidence, cause=(stated.subject, f"{amount.anchor}:{amount.line}")
    )


def _finding(
    stated: ResourcesBlock,
    field: str,
    line: int | None,
    rule: Rule,
    message: str,
    **attributes: Any,
) -> Finding:
    finding = Finding(
        rule=rule,
        message=message,
        pod=stated.subject,
        container=(stated.is_workload and stated.container) or stated.field or None,
        location=Location(stated.source, line),
        evidence={"field": field},
        cause=(stated.subject, f"{field}:{line}"),  # A file can have several documents.
        **attributes,
    )
    if rule is INVALID_WORKLOAD:  # The subject can be a file, which the API server never sees.
        return evolve(finding, predicate="has an invalid request or limit")
    if stated.owner is None:
        return finding
    annotation = accepting_annotation(rule.code)
    return evolve(finding, advice=evolve(finding.advice, annotation=annotation))


def _field(stated: ResourcesBlock, *keys: str) -> str:
    if stated.is_limit_range:
        keys = (LIMIT_RANGE_KEYS[keys[0]], *keys[1:])
    return ".".join([stated.field, *keys[stated.implied_keys :]]).removeprefix(".")
