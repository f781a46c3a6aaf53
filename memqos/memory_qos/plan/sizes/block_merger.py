"""Report a wrong request or limit once, for its pod, and at the line where the user can fix it.

With ``memory: 512m`` in a chart's values, three checks find the same mistake:

- The *source* problem has the line in values.yaml, but knows no pod.
- The *rendered* problem is in Helm's output. It has the same text, and it names the pod.
- The *planned* finding comes from the checks of the whole pod. It lacks the line in values.yaml.

The rendered problem links the other two. The planned finding then takes the source's line and
`Finding.cause`, by which a report merges findings, and the source problem is not reported again.

A problem that `depends_on_qos_class` is only a suspicion, because one block does not show the
pod's class. It is never reported itself, and serves only to trace a planned finding to a chart.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Hashable, Iterable, Iterator, Sequence
from typing import NamedTuple

from attrs import evolve

from memqos.base.subjects import Subject
from memqos.base.wording import format_names
from memqos.manifests.manifest_set import ManifestSet
from memqos.manifests.pods.amounts import ResourcesBlock
from memqos.manifests.tracing.pod_part import container_to_edit
from memqos.manifests.tracing.templates import Template
from memqos.memory_qos.plan.sizes.block_checks import BlockProblem
from memqos.memory_qos.plan.sizes.block_sources import (
    Trace,
    name_match_length,
    trace_in_chart,
    trace_in_kustomization,
    trace_request,
)
from memqos.memory_qos.plan.sizes.unit_checks import lacks_unit, unless_chart_adds_unit
from memqos.reporting.advice import KUBELET_CONFIGURATION
from memqos.reporting.findings import Finding, Location, expand_findings
from memqos.reporting.rules.memory_qos import (
    INIT_PEAK,
    MIN_EQUALS_MAX,
    PROTECTION_EXCEEDS_ALLOCATABLE,
    REQUEST_ABOVE_ALLOCATABLE,
    REQUEST_NEAR_LIMIT,
)


# These rules depend on the whole pod or the node, so they have no source or rendered problem.
_LARGE_REQUEST_RULES = (
    PROTECTION_EXCEEDS_ALLOCATABLE,
    REQUEST_ABOVE_ALLOCATABLE,
    REQUEST_NEAR_LIMIT,
    INIT_PEAK,
)


class _Key(NamedTuple):
    """What a planned finding is about."""

    pod: str | None
    code: str
    part: str | None  # the field, or else the container; None for the whole pod


class FindingMerger:
    """Starts with the planned findings and source problems, and takes each rendered problem.

    Call `findings` last. Every planned finding is in its result, and so is each source problem
    that none of them took over. If several rendered problems match one planned finding, the first
    decides its cause.
    """

    def __init__(
        self, planned: Iterable[Finding], source_problems: Iterable[BlockProblem]
    ) -> None:
        self._planned = [_PlannedFinding(finding) for finding in expand_findings(planned)]
        self._planned_by_key = {item.key: item for item in self._planned}
        # A source problem and its rendered copies have the same signature: text and value.
        self._sources_by_signature: dict[Hashable, list[BlockProblem]] = defaultdict(list)
        # What to report for each problem that no planned finding has taken over.
        self._unplanned: dict[BlockProblem, Finding] = {}
        # The source problems whose amount probably reaches a rendered object unchanged.
        self._confirmed: set[BlockProblem] = set()
        # The source of each rendered problem that the plan lacks, by that problem's cause.
        self._source_by_rendered_cause: dict[Hashable, BlockProblem] = {}
        self._first_workload_by_cause: dict[Hashable, str] = {}
        for problem in source_problems:
            if not problem.depends_on_qos_class:
                self._sources_by_signature[problem.signature].append(problem)
                self._unplanned[problem] = problem.finding

    def add(
        self, rendered: BlockProblem, target: ManifestSet, values: Sequence[ResourcesBlock]
    ) -> None:
        """Merge a problem of an object in `target`, whose values files have the blocks `values`.

        A plain manifest is treated as a rendered object that has no source.
        """
        candidates = self._candidate_sources(rendered, target)
        template = target.templates.get(rendered.block.origin or "")
        planned = self._find_planned(rendered.finding)
        if planned is None:
            # The source stays a finding of its own, so its fix may need the condition on the unit.
            self._confirm(candidates, template)
            self._add_unplanned(rendered, candidates)
            if candidates and (source := _trace(rendered, candidates, values, template).likeliest):
                self._source_by_rendered_cause[rendered.finding.cause] = source
            return

        # If one file sets a limit of 512m and another the request, only the output has a request
        # above its limit. That is a symptom of the wrong unit, whose source must remain a finding.
        wrong_unit = self._source_by_rendered_cause.get(rendered.finding.cause)
        if wrong_unit and not candidates:
            cause = self._assign_cause(wrong_unit, rendered.block)
            planned.take_over(wrong_unit.finding.location, cause)
            planned.finding = _in_place_of(rendered, planned.finding)
            return

        source, possible = _trace(rendered, candidates, values, template)
        planned.add_possible_lines(possible)
        planned.finding = _in_place_of(source or rendered, planned.finding)
        if source:
            self._unplanned.pop(source, None)
            planned.take_over(source.finding.location, self._assign_cause(source, rendered.block))
        elif not rendered.depends_on_qos_class:
            planned.take_over(rendered.finding.location, rendered.finding.cause)

    def locate_large_request(
        self, rendered: ResourcesBlock, values: Sequence[ResourcesBlock], template: Template
    ) -> None:
        """Point the findings that ask to lower a container's request at the chart's values."""
        for rule in _LARGE_REQUEST_RULES:
            is_about_container = rule is REQUEST_NEAR_LIMIT
            container = rendered.container if is_about_container else None
            planned = self._planned_by_key.get(_Key(rendered.subject, rule.code, container))
            if planned is None or container_to_edit(planned.finding) != rendered.container:
                continue
            source, possible = trace_request(planned.finding, rendered, values, template)
            planned.add_possible_lines(possible)
            if source:
                planned.point_at(source.finding.location)

    def findings(self) -> Iterator[Finding]:
        """Yield all findings. The planned ones come first, to lead those with the same cause."""
        for planned in self._planned:
            yield planned.with_possible_lines()
        for problem, finding in self._unplanned.items():
            may_be_changed_by_template = (
                problem.block.may_be_in_values_file and problem not in self._confirmed
            )
            if may_be_changed_by_template and lacks_unit(finding):
                yield evolve(finding, advice=unless_chart_adds_unit(finding.advice))
            else:
                yield finding

    def _candidate_sources(
        self, rendered: BlockProblem, target: ManifestSet
    ) -> list[BlockProblem]:
        """Return the same problem wherever it is in the files that `target` is rendered from."""
        sources = self._sources_by_signature[rendered.signature]
        release = target.release
        # The values of a release override those of its chart.
        if release and (own := [item for item in sources if release.states(item.block)]):
            return own
        candidates = []
        for source in sources:
            block = source.block
            is_other_container = block.is_workload and block.container != rendered.block.container
            if block.source in target.source_files and not is_other_container:
                candidates.append(source)
        if release:
            return [item for item in candidates if item.block.source not in release.files]
        return candidates

    def _find_planned(self, rendered: Finding) -> _PlannedFinding | None:
        """Return the plan's own finding about a rendered problem, if it has one."""
        pod, code = rendered.pod, rendered.code
        if rendered.rule is MIN_EQUALS_MAX:  # The plan reports this rule for the whole pod.
            return self._planned_by_key.get(_Key(pod, code, None))
        about_field = self._planned_by_key.get(_Key(pod, code, rendered.evidence["field"]))
        return about_field or self._planned_by_key.get(_Key(pod, code, rendered.container))

    def _confirm(self, candidates: Sequence[BlockProblem], template: Template | None) -> None:
        """Record the source of a rendered amount, unless it could come from another key.

        A chart can add Mi to one value of 512, and render another 512 as it is. The output then
        says nothing about the first. Without a template, nothing can add a unit.
        """
        if len(candidates) != 1:
            return
        (source,) = candidates
        if template is not None:
            is_named = template.names(source.block.source, source.block.field)
            if not is_named or template.has_several_objects:
                return
        self._confirmed.add(source)

    def _add_unplanned(self, rendered: BlockProblem, sources: Sequence[BlockProblem]) -> None:
        """Report a problem that the plan lacks at its sources, or else at the rendered object."""
        if not sources and not rendered.depends_on_qos_class:
            self._unplanned[rendered] = _in_place_of(rendered, rendered.finding)
        # Only the rendered pod shows that a LimitRange rejects the edit that its sources advise.
        advice = rendered.finding.advice
        if advice.rejected_edit:
            for source in sources:
                if source in self._unplanned:
                    self._unplanned[source] = evolve(source.finding, advice=advice)

    def _assign_cause(
        self, source: BlockProblem, rendered: ResourcesBlock
    ) -> tuple[str, str] | None:
        """Choose a cause that keeps the findings of two workloads apart, if they share a source.

        Suppose that one line of values.yaml sets the limits of both web and worker. web comes
        first and gets the line's own cause, so it merges with any other finding about that line.
        The cause for worker also includes its name, so it is reported separately.
        """
        # Overlays can rename web to prod-web and dev-web, which still count as one workload. So if
        # the rendered name contains that of the source's object (a match length above 0), identify
        # the workload by the source's name.
        definition = source.block if name_match_length(source.block, rendered) else rendered
        workload = f"{rendered.origin}:{Subject.parse(definition.subject).object_path}"
        cause = source.finding.cause
        first_workload = self._first_workload_by_cause.setdefault(cause, workload)
        return cause if workload == first_workload else (workload, str(cause))


def _in_place_of(problem: BlockProblem, finding: Finding) -> Finding:
    """Add a problem of a custom resource, or of a chart's values, to `Finding.block_findings`."""
    block, alone = problem.block, problem.finding
    if block.is_workload and not finding.about.has_api_group:
        return finding
    if block.is_workload:
        subject = alone.about._replace(definition=block.source)
        alone = evolve(alone, pod=str(subject), container=block.field)
    return evolve(finding, block_findings=(*finding.block_findings, alone))


def _trace(
    rendered: BlockProblem,
    candidates: Sequence[BlockProblem],
    values: Sequence[ResourcesBlock],
    template: Template | None,
) -> Trace:
    if template:
        return trace_in_chart(rendered, candidates, values, template)
    return Trace(trace_in_kustomization(rendered, candidates))


class _PlannedFinding:
    """A finding of the plan, while its line is being looked for."""

    __slots__ = ("_possible_lines", "finding")

    def __init__(self, finding: Finding) -> None:
        self.finding = finding
        self._possible_lines: set[Location] = set()

    @property
    def key(self) -> _Key:
        finding = self.finding
        return _Key(finding.pod, finding.code, finding.evidence.get("field", finding.container))

    def take_over(self, location: Location | None, cause: tuple[str, str] | None) -> None:
        """Take the line and cause of a problem, unless another container of the pod came first."""
        if self.finding.cause is None:
            self.finding = evolve(self.finding, location=location, cause=cause)

    def point_at(self, location: Location | None) -> None:
        """Set only the line, for a finding that has no source problem to merge with."""
        self.finding = evolve(self.finding, location=location)

    def add_possible_lines(self, sources: Iterable[BlockProblem]) -> None:
        for source in sources:
            if source.finding.location:
                self._possible_lines.add(source.finding.location)

    def with_possible_lines(self) -> Finding:
        """Return the finding. If its line is a guess, the advice lists the lines to look at."""
        finding, advice = self.finding, self.finding.advice
        if self._possible_lines <= {finding.location}:
            return finding
        if advice.edits and advice.edits[0].target == KUBELET_CONFIGURATION:
            return finding  # This fix does not change the chart.
        lines = format_names({f"{item.file}:{item.line}" for item in self._possible_lines})
        explanation = f"{advice.explanation} The current value may come from {lines}."
        return evolve(finding, advice=evolve(advice, explanation=explanation))
