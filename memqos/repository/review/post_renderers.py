"""Ignore the sizes in a release's values that its post-renderers replace, as no pod gets them."""

from __future__ import annotations

from collections.abc import Mapping

from attrs import evolve

from memqos.formats.fields import list_at, text_at
from memqos.manifests.manifest_set import ManifestSet
from memqos.manifests.pods.amounts import Sizes
from memqos.reporting.findings import Location
from memqos.repository.problems import Identity
from memqos.repository.state import Rendering


def without_post_rendered_sizes(
    targets: Mapping[str, ManifestSet], state: Rendering
) -> dict[str, ManifestSet]:
    """Drop those sizes from the source files, and from the output of their kustomizations."""
    if not any(outcome.replaced_sizes for outcome in state.outcomes):
        return dict(targets)
    replaced = _replaced_by_block(targets, state)
    return {name: _without(target, replaced) for name, target in targets.items()}


def _replaced_by_block(
    targets: Mapping[str, ManifestSet], state: Rendering
) -> dict[Location, Sizes]:
    """For each block of values, return the sizes that every release with that block replaces."""
    subjects = filter(None, (problem.subject for problem in state.problems))
    unrendered = (item for item in subjects if item.name not in targets)
    shared = {name for item in unrendered for name in _values_from(item)}
    without_chart = (item for item in state.requests if item.chart is None)
    shared_files = {file for item in without_chart for file in item.values_files}
    replaced: dict[Location, Sizes] = {}
    for outcome in state.outcomes:
        release = targets[outcome.target.name].release if outcome.manifests else None
        is_shared = not shared.isdisjoint(_values_from(outcome.target.identity))
        for block in release.blocks if release else ():
            sizes = frozenset() if is_shared else block.sizes & outcome.replaced_sizes
            place = Location(block.source, block.line)
            replaced[place] = replaced.get(place, sizes) & sizes
    return {
        place: sizes
        for place, sizes in replaced.items()
        if sizes and place.file not in shared_files
    }


def _values_from(subject: Identity) -> list[str]:
    entries = list_at(subject.release.body, "spec", "valuesFrom") if subject.release else []
    return [text_at(entry, "name") for entry in entries]


def _without(target: ManifestSet, replaced: Mapping[Location, Sizes]) -> ManifestSet:
    # A rendered block has no line, so it loses what is replaced in any of the target's files.
    in_files = (sizes for place, sizes in replaced.items() if place.file in target.source_files)
    in_output = frozenset(size for sizes in in_files for size in sizes)
    amounts = []
    for block in target.amounts:
        sizes = replaced.get(Location(block.source, block.line), in_output)
        amounts.append(block.with_only(block.sizes - sizes))
    return evolve(target, amounts=tuple(amounts))
