"""Find the source of a rendered request or limit."""

from __future__ import annotations

import re
from collections.abc import Sequence

from memqos.manifests.amounts import ResourcesBlock
from memqos.manifests.chart import Template, is_named_after
from memqos.memory_qos.plan.block_checks import Problem, amount_finding, amount_texts


def chart_source(
    problem: Problem, candidates: Sequence[Problem], template: Template
) -> tuple[Problem | None, Sequence[Problem]]:
    """Return the likeliest source of a workload, and all possible ones if it was not traced."""
    rendered = problem.stated
    if own := [item for item in candidates if item.stated.source == rendered.origin]:
        return likeliest(rendered, own), ()
    values = [item for item in candidates if item.stated.owner is None]
    named = [item for item in values if template.names(item.stated.source, item.stated.field)]
    if not template.has_several_pods and (source := likeliest(rendered, named)):
        return source, ()
    if template.states(str(problem.finding.evidence.get("actual"))):
        return None, named
    # A helper, a variable or a `with` block hides the path.
    near = [
        item for item in values if template.names_section(item.stated.source, item.stated.field)
    ]
    return likeliest(rendered, named or near or values), named or values


def conflicting_overrides(
    problem: Problem, values: Sequence[ResourcesBlock], template: Template
) -> list[Problem]:
    """Return the values that can be one side of a conflict between a request and its limit.

    No file states both sides, so the file that Helm applies last has caused the conflict.
    """
    finding, rendered = problem.finding, amount_texts(problem.stated)
    named = [item for item in values if template.names(item.source, item.field)]
    for file in reversed(list(template.values)):
        if sources := [
            Problem(item, amount_finding(item, key, finding.rule, finding.message))
            for item in named or values
            if item.source == file and amount_texts(item).items() <= rendered.items()
            for key in problem.conflict
            if key in item.amounts
        ]:
            return sources
    return []


def own_sources(problem: Problem, candidates: Sequence[Problem]) -> Sequence[Problem]:
    """Return the bases and patches of a workload. An equal amount does not show which they are."""
    rendered = problem.stated
    if problem.needs_plan:  # Its own base or patch is not among the candidates.
        return []
    if len(candidates) == 1:  # Kustomize computes no amounts, so some input states this one.
        return candidates
    named = [item for item in candidates if name_match_length(item.stated, rendered)]
    if all(item.stated.owner for item in candidates):
        return named
    # The amount of webhook may be in a JSON patch, and the name of web matches too.
    return [item for item in named if item.stated.source == rendered.origin]


def name_match_length(source: ResourcesBlock, rendered: ResourcesBlock) -> int:
    """Return the length of the name of a source's object if the rendered name has it, or 0."""
    own, other = rendered.owner, source.owner
    # Kustomize can add a prefix or suffix. prod-webhook contains web too, so length counts.
    if own and other and own.kind == other.kind and other.name in own.name:
        return len(other.name)
    return 0


def likeliest(rendered: ResourcesBlock, sources: Sequence[Problem]) -> Problem | None:
    """Return the source that is most like a rendered mapping, or None if there is a tie."""
    name = rendered.owner.name if rendered.owner else ""

    def likeness(source: ResourcesBlock) -> tuple[object, ...]:
        return (
            name_match_length(source, rendered),
            source.source == rendered.origin,
            source.field == rendered.field,
            amount_texts(source) == amount_texts(rendered),
            rendered.container in (source.container, *re.findall(r"[\w-]+", source.field)),
            sum(is_named_after(name, key) for key in source.field.split(".") if not source.owner),
        )

    scores = [likeness(item.stated) for item in sources]
    best = max(scores, default=())
    return sources[scores.index(best)] if scores.count(best) == 1 else None
