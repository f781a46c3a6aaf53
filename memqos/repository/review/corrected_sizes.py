"""Do not fail a source file for a size that is replaced wherever the file is deployed.

A base can have a request above its limit if every overlay or deployer raises that limit. Each of
their outputs is checked by itself, so one that leaves the mistake in place still fails.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Collection, Iterator, Sequence
from functools import cache

from attrs import evolve

from memqos.manifests.documents.kinds import DATA_KINDS
from memqos.manifests.pods.amounts import ResourcesBlock, Sizes
from memqos.repository.files.errors import Cause
from memqos.repository.kustomizations.fields import is_component, patch_entries
from memqos.repository.kustomizations.model import Kustomization
from memqos.repository.search.file_roles import is_kustomization_file
from memqos.repository.state import Rendering
from memqos.repository.targets import Target


# Matches "patches[0].patch.[1].value" and "patches[0].patch.spec.containers[0].resources".
_IN_INLINE_PATCH = re.compile(r"patches\w*\[\d+\](?:\.patch)?\.(?:\[\d+\]\.value|spec\..*)")


def without_corrected_sizes(
    blocks: Sequence[ResourcesBlock], state: Rendering
) -> tuple[ResourcesBlock, ...]:
    """Return the blocks of the source files, as far as they reach the output of a build."""
    builds = _builds_by_file(state)

    @cache
    def outputs_of(file: str) -> set[Sizes]:
        return {block.sizes for item in builds[file] for block in state.manifests[item].blocks}

    results = []
    for block in blocks:
        file = state.inventory.paths.real(block.source)
        if file in builds and _is_traceable(block):
            results.append(_as_deployed(block, outputs_of(file), builds[file]))
        else:
            results.append(block)
    return tuple(results)


def _as_deployed(
    block: ResourcesBlock, outputs: Collection[Sizes], builds: Sequence[Target]
) -> ResourcesBlock:
    """Compare a request with its limit only if some block among the `outputs` has both."""
    if any(map(_has_patches_of_deployer, builds)):
        # Unlike the base of an overlay, such a file is deployed only with its patches, so even a
        # wrong unit does not count once they replace it.
        block = block.with_only({size for output in outputs for size in block.sizes & output})
    replaced = []
    for resource in ("memory", "cpu"):
        sizes = {(key, text) for key, text in block.sizes if key[1] == resource}
        if not any(sizes <= output for output in outputs):
            replaced.append(resource)
    return evolve(block, replaced_resources=tuple(replaced))


def _is_traceable(block: ResourcesBlock) -> bool:
    """Return whether an output would show a block, unless a patch has replaced it.

    It does not show the content of a ConfigMap, or the values of an entry of ``helmCharts``.
    """
    if block.owner:
        return block.owner.kind not in DATA_KINDS
    if is_kustomization_file(block.source):
        return _IN_INLINE_PATCH.fullmatch(block.field) is not None
    return not block.is_in_string


def _has_patches_of_deployer(target: Target) -> bool:
    return bool(target.deployment and (target.edits.patches or target.edits.components))


def _builds_by_file(state: Rendering) -> dict[str, list[Target]]:
    """Return the targets that build each file, if they show every way in which it is deployed."""
    inventory = state.inventory
    builds = defaultdict(list)
    unproven = set(map(inventory.paths.real, inventory.named))
    for outcome in state.outcomes:
        source = outcome.target.tool_input
        if not isinstance(source, Kustomization):
            continue
        files = _files_of(source, state)
        has_all_objects = all(item.cause is Cause.LEFT_OUT for item in outcome.problems)
        if outcome.manifests and has_all_objects:
            for file in files:
                builds[file].append(outcome.target)
            unproven |= outcome.uncertain_files
        else:
            unproven |= files
        if not _has_patches_of_deployer(outcome.target):
            # Its own patches are in no base. If no output has their sizes, they match nothing.
            own = (
                patch for (file, _), patch in source.inputs.patches.items() if file == source.file
            )
            unproven.update(inventory.paths.real(patch.location.file) for patch in own)
    for item in _unbuilt_roots(state):
        unproven |= _unpatched_files(item, state)
    return {file: targets for file, targets in builds.items() if file not in unproven}


def _unbuilt_roots(state: Rendering) -> Iterator[Kustomization]:
    """Yield the bases that the user has named, or that a deployer may deploy by themselves."""
    inventory = state.inventory
    directories = set(inventory.directories)
    for item in state.deployments:
        if item.source is None:
            directories.update(item.possible_folders(inventory.kustomizations, inventory))
    sources = (target.tool_input for target in state.manifests)
    directories -= {item.real for item in sources if isinstance(item, Kustomization)}
    return filter(None, map(inventory.kustomizations.get, directories))


def _unpatched_files(item: Kustomization, state: Rendering) -> set[str]:
    """Return the files of a kustomization, without those of a base that it may correct."""
    bases = item.bases.values()
    files = _files_of(item, state).difference(*(_files_of(base, state) for base in bases))
    has_patches = any(patch_entries(item.data)) or any(is_component(base.data) for base in bases)
    for base in () if has_patches else bases:
        files |= _unpatched_files(base, state)
    return files


def _files_of(item: Kustomization, state: Rendering) -> set[str]:
    """Return the real paths of the files with its resources and patches, even inline ones."""
    patch_files = {patch.location.file for patch in item.inputs.patches.values()}
    return item.inputs.manifests.union(map(state.inventory.paths.real, patch_files))
