"""Read the patches of a build that lacks objects, for `PatchedBuild` to apply."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import suppress

from memqos.adapters.fs.files import read_file
from memqos.adapters.repository.kustomize_loader import inline_patch, shown_path
from memqos.errors import MemqosError
from memqos.formats.documents import Document, parse_documents
from memqos.formats.fields import list_at, text_at
from memqos.manifests.tracing.patches import Patch
from memqos.reporting.findings import Location
from memqos.repository.kustomizations.fields import key_in, patch_entries
from memqos.repository.kustomizations.known_fields import WrittenPatch
from memqos.repository.kustomizations.missing_parts import replaced_paths
from memqos.repository.kustomizations.model import Kustomization
from memqos.repository.kustomizations.patched_objects import (
    OF_DEPLOYER,
    PatchedBuild,
    PatchedObjects,
    Transformations,
)


_EVERY_FIELD = ""


def find_patched_objects(build: PatchedBuild) -> PatchedObjects:
    """Return what patches state about the objects that are not in the output of a build."""
    if not build.top.lacks_objects(build.lacking_charts):
        return PatchedObjects()
    steps = {directory: _steps_of(item) for directory, item in build.top.family().items()}
    return build.missing_objects(steps)


def _steps_of(item: Kustomization) -> Transformations:
    patches = []
    for entry in patch_entries(item.data):
        patch = item.inputs.patches.get((item.file, entry.json_path))
        patch = patch or Patch(OF_DEPLOYER, entry.selector, entry.text)
        patches += _documents_of(patch, entry.text, item)

    last_patches: list[WrittenPatch] = []
    overwritten = list(_replaced_by(item.data, item))
    for source in map(str, list_at(item.data, key_in(item.data, "transformers"))):
        file, configs = _file_at(item, source), _parse(item, source)
        if not configs:  # It is a directory.
            overwritten.append(_EVERY_FIELD)
        for config in configs:
            kind = text_at(config.data, "kind")
            if file and kind == "PatchTransformer":
                last_patches += _patches_of_transformer(config, file, item)
            elif not kind or kind.startswith("Patch"):
                overwritten.append(_EVERY_FIELD)
            overwritten += _replaced_by(config.data, item)
    return Transformations(patches, last_patches, overwritten)


def _patches_of_transformer(
    config: Document, file: str, item: Kustomization
) -> Iterator[WrittenPatch]:
    """Read a PatchTransformer, which has the fields of an entry of ``patches``."""
    for entry in patch_entries({"patches": [config.data]}):
        if patch_file := _file_at(item, entry.text):
            patch = Patch(Location(shown_path(patch_file, item)), entry.selector)
        else:
            patch = inline_patch(
                shown_path(file, item), config, entry._replace(json_path="$.patch")
            )
        yield from _documents_of(patch, entry.text, item)


def _documents_of(patch: Patch, source: str, item: Kustomization) -> list[WrittenPatch]:
    return [WrittenPatch(patch, document) for document in _parse(item, source)]


def _replaced_by(data: object, item: Kustomization) -> Iterator[str]:
    """Yield the paths at which the replacements of a kustomization or a transformer can write."""
    for entry in list_at(data, key_in(data, "replacements")):
        yield from replaced_paths([entry])
        for document in _parse(item, text_at(entry, "path")):
            content = document.data
            yield from replaced_paths(content if isinstance(content, list) else [content])


def _file_at(item: Kustomization, source: str) -> str | None:
    """Return the real path of a file that the loader has accepted."""
    return item.inputs.files.get(os.path.normpath(os.path.join(item.real, source)))


def _parse(item: Kustomization, source: str) -> list[Document]:
    """Parse a file, or else inline YAML."""
    real = _file_at(item, source)
    with suppress(MemqosError):  # Kustomize has accepted it, so it can only be unusual YAML.
        content = read_file(real) if real else source.encode("utf-8", "replace")
        return parse_documents(content, "patch", allow_repeated_keys=True)
    return []
