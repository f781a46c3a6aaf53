"""Ignore the sizes in a release's values that its post-renderers replace, as no pod gets them."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from attrs import evolve

from memqos.manifests.amounts import Sizes
from memqos.manifests.manifest_set import ManifestSet
from memqos.reporting.findings import Location


def without_post_rendered_sizes(targets: Mapping[str, ManifestSet]) -> dict[str, ManifestSet]:
    """Drop those sizes from the source files, and from the output of their kustomizations."""
    replaced = _replaced_sizes(targets.values())
    return {name: _without(item, replaced) if replaced else item for name, item in targets.items()}


def _replaced_sizes(targets: Iterable[ManifestSet]) -> dict[Location, Sizes]:
    """For each block of values, return the sizes that every release with that block replaces."""
    replaced: dict[Location, Sizes] = {}
    for target in targets:
        if release := target.release:
            for block in release.blocks:
                sizes = block.sizes - target.sizes if release.patches else frozenset()
                place = Location(block.source, block.line)
                replaced[place] = replaced.get(place, sizes) & sizes
    return {place: sizes for place, sizes in replaced.items() if sizes}


def _without(target: ManifestSet, replaced: Mapping[Location, Sizes]) -> ManifestSet:
    # A rendered block has no line, so it loses what is replaced in any of the target's files.
    in_files = (sizes for place, sizes in replaced.items() if place.file in target.source_files)
    in_output = frozenset(size for sizes in in_files for size in sizes)
    amounts = []
    for block in target.amounts:
        sizes = replaced.get(Location(block.source, block.line), in_output)
        amounts.append(block.with_only(block.sizes - sizes))
    return evolve(target, amounts=tuple(amounts))
