"""Ignore the sizes in a release's values that its post-renderers replace, as no pod gets them."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from attrs import evolve

from memqos.manifests.amounts import ResourcesBlock
from memqos.manifests.manifest_set import ManifestSet
from memqos.reporting.findings import Location


#: The text of each request and limit, after its side and its resource.
_Sizes = set[tuple[tuple[str, str], str]]


def without_post_rendered_sizes(targets: Mapping[str, ManifestSet]) -> dict[str, ManifestSet]:
    """Drop those sizes from the source files, and from the output of their kustomizations."""
    replaced = _replaced_sizes(targets.values())
    results = dict(targets)
    for name, target in targets.items() if replaced else ():
        in_sources = (
            sizes for place, sizes in replaced.items() if place.file in target.source_files
        )
        rendered: _Sizes = set().union(*in_sources)
        amounts = (
            _without(block, replaced.get(Location(block.source, block.line), rendered))
            for block in target.amounts
        )
        results[name] = evolve(target, amounts=tuple(amounts))
    return results


def _replaced_sizes(targets: Iterable[ManifestSet]) -> dict[Location, _Sizes]:
    """For each block of values, return the sizes that every release with that block replaces."""
    replaced: dict[Location, _Sizes] = {}
    for target in targets:
        if release := target.release:
            for block in release.blocks:
                sizes = _sizes_in([block]) - _sizes_in(target.blocks) if release.patches else set()
                place = Location(block.source, block.line)
                replaced[place] = replaced.get(place, sizes) & sizes
    return {place: sizes for place, sizes in replaced.items() if sizes}


def _sizes_in(blocks: Iterable[ResourcesBlock]) -> _Sizes:
    return {(key, amount.text) for block in blocks for key, amount in block.amounts.items()}


def _without(block: ResourcesBlock, sizes: _Sizes) -> ResourcesBlock:
    kept = {key: item for key, item in block.amounts.items() if (key, item.text) not in sizes}
    return evolve(block, amounts=kept)
