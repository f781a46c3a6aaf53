"""Work out which line of a chart or kustomization a rendered request or limit comes from.

Helm and kustomize record only an object's *origin*, which is its template or base file. The amount
itself can come from any values file or patch. The *candidates* are the ``resources`` blocks in
those files that have the same problem, and this module chooses among them by names and paths.
A block's `source` is its file. Its `owner` is its object, or None in values and JSON patches.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import NamedTuple

from memqos.manifests.pods.amounts import LIMIT, REQUEST, AmountKey, ResourcesBlock
from memqos.manifests.tracing.templates import Template, is_named_after
from memqos.memory_qos.plan.sizes.block_checks import BlockProblem, amount_finding
from memqos.reporting.findings import Finding


# One key of a path: "db" or "resources" in "db.resources".
_PATH_KEY = re.compile(r"[\w-]+")


class Trace(NamedTuple):
    """Where in a chart a problem comes from."""

    likeliest: BlockProblem | None  # None if there is no candidate, or a tie
    possible: Sequence[
        BlockProblem
    ] = ()  # where the user should look, if `likeliest` is uncertain


def trace_in_chart(
    rendered: BlockProblem,
    candidates: Sequence[BlockProblem],
    values: Sequence[ResourcesBlock],
    template: Template,
) -> Trace:
    """Find the source of a problem in `template`'s output. `values` are all of the chart's."""
    candidates = candidates or _conflicting_overrides(rendered, values, template)
    return _choose_in_chart(rendered, candidates, template)


def trace_request(
    finding: Finding,
    rendered: ResourcesBlock,
    values: Sequence[ResourcesBlock],
    template: Template,
) -> Trace:
    """Find the source of the memory request that `finding` asks to lower.

    Such a request is not wrong by itself, so every equal value is a candidate.
    """
    key = REQUEST if REQUEST in rendered.amounts else LIMIT  # A request defaults to the limit.
    if key not in rendered.amounts:
        return Trace(None)
    text = rendered.amounts[key].text
    candidates = [
        _problem_at(block, key, finding)
        for block in values
        if _amount_texts(block).get(key) == text
    ]
    return _choose_in_chart(_problem_at(rendered, key, finding), candidates, template)


def trace_in_kustomization(
    rendered: BlockProblem, candidates: Sequence[BlockProblem]
) -> BlockProblem | None:
    """Return the base or patch that a problem comes from, or None if that is not clear."""
    if rendered.depends_on_qos_class:
        # A base does not show the final QoS class, so `FindingMerger` omits its problem from the
        # candidates. Any that remains could be the wrong one.
        return None
    if len(candidates) == 1:  # Kustomize computes no amounts, so some input must state this one.
        return candidates[0]

    block = rendered.block
    same_name = [item for item in candidates if name_match_length(item.block, block)]
    has_json_patch = any(item.block.owner is None for item in candidates)
    if has_json_patch:
        # The real source may be that patch, which has no name. If it is for "webhook", the base
        # of "web" would win by its name, so only the workload's own base file is trusted.
        same_name = [item for item in same_name if item.block.source == block.origin]
    return _likeliest(block, same_name)


def _choose_in_chart(
    rendered: BlockProblem, candidates: Sequence[BlockProblem], template: Template
) -> Trace:
    """Choose among the candidates, trying the strongest evidence first."""
    block = rendered.block
    if in_template := [item for item in candidates if item.block.source == block.origin]:
        return Trace(_likeliest(block, in_template))

    # The template refers to the value, as in {{ .Values.db.resources }}, and has only one pod.
    in_values = [item for item in candidates if not item.block.is_workload]
    referenced = [
        item for item in in_values if template.names(item.block.source, item.block.field)
    ]
    if not template.has_several_pods and (source := _likeliest(block, referenced)):
        return Trace(source)

    # The template has the amount as a literal, so an equal value may be a coincidence.
    if template.states(str(rendered.finding.evidence.get("actual"))):
        return Trace(None, possible=referenced)

    if referenced:
        return Trace(_likeliest(block, referenced), possible=referenced)

    # A helper, a variable or {{ with .Values.db }} hides the full path of the value.
    in_referenced_section = [
        item for item in in_values if template.names_section(item.block.source, item.block.field)
    ]
    return Trace(_likeliest(block, in_referenced_section or in_values), possible=in_values)


def _conflicting_overrides(
    rendered: BlockProblem, values: Sequence[ResourcesBlock], template: Template
) -> list[BlockProblem]:
    """Return candidates for a request and a limit that conflict only after Helm has merged them.

    If values.yaml sets a limit of 1Gi and another file a request of 2Gi, neither has the problem
    by itself. The file that Helm applies last has caused it.
    """
    rendered_amounts = _amount_texts(rendered.block).items()
    referenced = [block for block in values if template.names(block.source, block.field)]
    for file in reversed(list(template.values)):
        # A block is in effect if all of its amounts appear in the output.
        in_effect = [
            block
            for block in referenced or values
            if block.source == file and _amount_texts(block).items() <= rendered_amounts
        ]
        candidates = [
            _problem_at(block, key, rendered.finding)
            for block in in_effect
            for key in rendered.compared_keys
            if key in block.amounts
        ]
        if candidates:
            return candidates
    return []


def _problem_at(block: ResourcesBlock, key: AmountKey, finding: Finding) -> BlockProblem:
    """Repeat a finding at the line of one of a block's amounts."""
    return BlockProblem(block, amount_finding(block, key, finding.rule, finding.message))


def _likeliest(
    rendered: ResourcesBlock, candidates: Sequence[BlockProblem]
) -> BlockProblem | None:
    """Return the candidate that is most like a rendered block, or None if there is a tie."""
    scores = [_likeness(item.block, rendered) for item in candidates]
    best = max(scores, default=())
    return candidates[scores.index(best)] if scores.count(best) == 1 else None


def _likeness(candidate: ResourcesBlock, rendered: ResourcesBlock) -> tuple[int, ...]:
    """Score a candidate. Each item of the score only breaks a tie of those before it."""
    names_container = rendered.container in (
        candidate.container,
        *_PATH_KEY.findall(candidate.field),
    )
    keys_in_name = 0
    if candidate.owner is None:  # redis.master.resources suits release-name-redis-master.
        name = rendered.owner.name if rendered.owner else ""
        keys_in_name = sum(is_named_after(name, key) for key in candidate.field.split("."))
    return (
        name_match_length(candidate, rendered),
        candidate.source == rendered.origin,
        candidate.field == rendered.field,
        _amount_texts(candidate) == _amount_texts(rendered),
        names_container,
        keys_in_name,
    )


def name_match_length(candidate: ResourcesBlock, rendered: ResourcesBlock) -> int:
    """Return the length of the name of a candidate's object if the rendered name has it, or 0.

    Kustomize can add a prefix or a suffix. prod-webhook contains both web and webhook, and the
    longer name is the better match.
    """
    original, output = candidate.owner, rendered.owner
    if original and output and original.kind == output.kind and original.name in output.name:
        return len(original.name)
    return 0


def _amount_texts(block: ResourcesBlock) -> dict[AmountKey, str]:
    return {key: amount.text for key, amount in block.amounts.items()}
