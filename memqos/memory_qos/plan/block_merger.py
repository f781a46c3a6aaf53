"""Merge the findings about source files, rendered objects and planned pods."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence

from attrs import evolve

from memqos.base.wording import format_names
from memqos.manifests.amounts import ResourcesBlock
from memqos.manifests.chart import Template
from memqos.manifests.manifest_set import ManifestSet
from memqos.memory_qos.model import Plan
from memqos.memory_qos.plan.block_checks import (
    LIMIT,
    REQUEST,
    Problem,
    amount_finding,
    amount_texts,
)
from memqos.memory_qos.plan.block_sources import (
    chart_source,
    conflicting_overrides,
    likeliest,
    name_match_length,
    own_sources,
)
from memqos.memory_qos.plan.pod_edits import container_to_edit
from memqos.reporting.advice import KUBELET_CONFIGURATION
from memqos.reporting.findings import Finding, Location, expand_findings
from memqos.reporting.rules.memory_qos import (
    INIT_PEAK,
    MIN_EQUALS_MAX,
    PROTECTION_EXCEEDS_ALLOCATABLE,
    REQUEST_ABOVE_ALLOCATABLE,
    REQUEST_NEAR_LIMIT,
)


# These rules depend on the whole pod or the node, so a values file alone never breaks them.
_LOWER_REQUEST_RULES = (
    PROTECTION_EXCEEDS_ALLOCATABLE,
    REQUEST_ABOVE_ALLOCATABLE,
    REQUEST_NEAR_LIMIT,
    INIT_PEAK,
)


class FindingMerger:
    """Combines the findings about source files, rendered objects and planned pods."""

    def __init__(self, plan: Plan, sources: Iterable[Problem]) -> None:
        self._planned = list(expand_findings(plan.report.findings))
        self._indexes = {
            (item.pod, item.code, item.evidence.get("field", item.container)): index
            for index, item in enumerate(self._planned)
        }
        self._sources: dict[object, list[Problem]] = defaultdict(list)
        self._stated: dict[int, Finding] = {}  # by id(), because a finding is not hashable
        self._first_users: dict[object, str] = {}  # by cause
        self._possible_lines: dict[int, set[Location]] = defaultdict(set)  # by index
        for problem in sources:
            if not problem.needs_plan:
                self._sources[problem.key].append(problem)
                self._stated[id(problem.finding)] = problem.finding

    def add(self, problem: Problem, target: ManifestSet, values: Sequence[ResourcesBlock]) -> None:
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
            sources = candidates or conflicting_overrides(problem, values, template)
            source, possible = chart_source(problem, sources, template)
            self._add_possible_lines(index, possible)
        else:
            source = likeliest(rendered, own_sources(problem, candidates))
        if source:
            self._stated.pop(id(source.finding), None)
            self._relocate_planned(index, self._claim(source, rendered))
        elif not problem.needs_plan:
            self._relocate_planned(index, problem.finding)

    def trace_request(
        self, rendered: ResourcesBlock, values: Sequence[ResourcesBlock], template: Template
    ) -> None:
        """Point the findings that ask to lower a container's request at the chart's values."""
        key = REQUEST if REQUEST in rendered.amounts else LIMIT  # The limit is the default.
        for rule in _LOWER_REQUEST_RULES:
            container = rendered.container if rule is REQUEST_NEAR_LIMIT else None
            index = self._indexes.get((rendered.subject, rule.code, container))
            if index is None or key not in rendered.amounts:
                continue
            planned = self._planned[index]
            if container_to_edit(planned) != rendered.container:
                continue
            equal = [
                item
                for item in values
                if amount_texts(item).get(key) == amount_texts(rendered)[key]
            ]
            problem, *candidates = (
                Problem(item, amount_finding(item, key, rule, planned.message))
                for item in (rendered, *equal)
            )
            source, possible = chart_source(problem, candidates, template)
            self._add_possible_lines(index, possible)
            if source:
                self._planned[index] = evolve(planned, location=source.finding.location)

    def findings(self) -> Iterator[Finding]:
        """Yield all findings. Of those with the same cause, the first describes the problem."""
        for index, finding in enumerate(self._planned):
            yield _with_possible_lines(finding, self._possible_lines[index])
        yield from self._stated.values()

    def _add_possible_lines(self, index: int, sources: Iterable[Problem]) -> None:
        self._possible_lines[index].update(filter(None, (it.finding.location for it in sources)))

    def _claim(self, source: Problem, rendered: ResourcesBlock) -> Finding:
        """Return the finding of a source, with a separate cause for each workload that uses it."""
        # The overlays of one definition are one workload, whatever they name it.
        definition = source.stated if name_match_length(source.stated, rendered) else rendered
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


def _with_possible_lines(finding: Finding, places: set[Location]) -> Finding:
    advice = finding.advice
    edits_kubelet = advice.edits and advice.edits[0].target == KUBELET_CONFIGURATION
    if edits_kubelet or places <= {finding.location}:
        return finding
    lines = format_names({f"{item.file}:{item.line}" for item in places})
    explanation = f"{advice.explanation} The current value may come from {lines}."
    return evolve(finding, advice=evolve(advice, explanation=explanation))
