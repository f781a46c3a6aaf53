"""Read the patches of a build that lacks objects, for `PatchedBuild` to apply."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import suppress

from memqos.adapters.fs.files import read_file
from memqos.errors import MemqosError
from memqos.formats.documents import Document, parse_documents
from memqos.formats.fields import list_at, text_at
from memqos.manifests.tracing.patches import Patch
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
    steps = {
        directory: Transformations(list(_patches_of(item)), list(_overwritten_by(item)))
        for directory, item in build.top.family().items()
    }
    return build.missing_objects(steps)


def _patches_of(item: Kustomization) -> Iterator[WrittenPatch]:
    for entry in patch_entries(item.data):
        patch = item.inputs.patches.get((item.file, entry.json_path))
        patch = patch or Patch(OF_DEPLOYER, entry.selector, entry.text)
        yield from (WrittenPatch(patch, document) for document in _parse(item, entry.text))


def _overwritten_by(item: Kustomization) -> Iterator[str]:
    """Yield the paths at which its replacements and its ``transformers`` can write."""
    owners = [item.data]
    for entry in list_at(item.data, key_in(item.data, "transformers")):
        configs = [document.data for document in _parse(item, str(entry))]
        kinds = [text_at(config, "kind") for config in configs]
        is_directory = not (kinds and all(kinds))
        if is_directory or any(kind.startswith("Patch") for kind in kinds):
            yield _EVERY_FIELD
        owners += configs
    for owner in owners:
        for entry in list_at(owner, key_in(owner, "replacements")):
            yield from replaced_paths([entry])
            for document in _parse(item, text_at(entry, "path")):
                content = document.data
                yield from replaced_paths(content if isinstance(content, list) else [content])


def _parse(item: Kustomization, source: str) -> list[Document]:
    """Parse a file that the loader has accepted, or else inline YAML."""
    real = item.inputs.files.get(os.path.normpath(os.path.join(item.real, source)))
    with suppress(MemqosError):  # Kustomize has accepted it, so it can only be unusual YAML.
        content = read_file(real) if real else source.encode("utf-8", "replace")
        return parse_documents(content, "patch", allow_repeated_keys=True)
    return []
