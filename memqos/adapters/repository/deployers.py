"""Find the folders that Flux and Argo CD deploy, and say where the result may differ from them.

memqos renders a folder as it is. A deployer can also patch it, add Kustomize components to it, or
choose its namespace. A folder that is not among the scanned files is out of scope.
"""

from __future__ import annotations

import os
from collections.abc import Container, Iterator, Mapping
from contextlib import suppress
from functools import partial

from attrs import evolve

from memqos.adapters.fs.files import read_file
from memqos.adapters.repository.boundary import is_file_inside, is_inside
from memqos.adapters.repository.discovery import Inventory
from memqos.adapters.repository.kustomize_loader import Kustomization
from memqos.base.subjects import Subject
from memqos.errors import MemqosError
from memqos.formats.fields import lookup
from memqos.manifests.definitions import without_distant_policies
from memqos.manifests.file_roles import parents_of
from memqos.manifests.gaps import unapplied_patch
from memqos.manifests.gitops import DeployedSource, DeployerPatch, read_patch, unknown_patch
from memqos.manifests.manifest_set import ManifestSet


def with_deployers(
    targets: Mapping[str, ManifestSet], inventory: Inventory, plain_name: str
) -> dict[str, ManifestSet]:
    """Locate the sources of each target's deployers, and report the patches that set a size."""
    if not any(target.deployed_sources for target in targets.values()):
        return dict(targets)
    folders = _Folders(inventory)
    names = {item.pod.name for target in targets.values() for item in target.definitions.values()}
    releases = {
        Subject.parse(name).object_path for name, target in targets.items() if target.release
    }
    results = {}
    for name, target in targets.items():
        sources = tuple(map(folders.locate, target.deployed_sources))
        gaps = (
            unapplied_patch(item)
            for item in sources
            if item.may_resize_local_pods(names)
            or (item.changes_sizes and Subject.parse(item.subject).object_path in releases)
        )
        results[name] = evolve(
            target, deployed_sources=sources, findings=(*target.findings, *gaps)
        )

    deployed = {item.folder for target in results.values() for item in target.deployed_sources}
    deployed_folder_of = partial(_innermost, deployed)
    plain = results[plain_name]
    definitions = without_distant_policies(plain.definitions, plain.policies, deployed_folder_of)
    results[plain_name] = evolve(plain, definitions=definitions)
    return results


class _Folders:
    """The real paths of the folders in which a search has found files."""

    def __init__(self, inventory: Inventory) -> None:
        files = inventory.files | inventory.chart_parts
        files |= {item.file: item.root for item in inventory.kustomizations.values()}
        self._roots = set(files.values())
        directories = {os.path.realpath(item) for item in set(map(os.path.dirname, files))}
        self._all = directories.union(*map(parents_of, directories))
        self._components = {
            os.path.realpath(item.directory): item for item in inventory.components
        }

    def locate(self, source: DeployedSource) -> DeployedSource:
        """Return a source with its folder, and with the patches of its components."""
        folder = self._folder_of(source)
        patches, directories = list(source.patches), []
        for path in source.components:
            directory = os.path.normpath(os.path.join(folder, path)) if folder else ""
            if component := self._components.get(directory):
                directories.append(directory)
                patches += _patches_of(component)
            else:
                patches.append(unknown_patch())
        return evolve(source, folder=folder, patches=tuple(patches), components=tuple(directories))

    def _folder_of(self, source: DeployedSource) -> str | None:
        """Resolve a path from the root, or else from a subfolder that is a repository's copy."""
        root = _innermost(self._roots, source.location.file)
        if root is None or source.path is None:
            return None
        parents = parents_of(os.path.realpath(source.location.file))
        for start in sorted(item for item in parents if is_inside(item, root)):
            folder = os.path.normpath(os.path.join(start, source.path))
            if folder in self._all:
                return folder
        return None


def _patches_of(component: Kustomization) -> Iterator[DeployerPatch]:
    for patch in component.inputs.patches.values():
        text, file = patch.text, patch.location.file
        if text is None and is_file_inside(file, component.root):
            with suppress(MemqosError):
                text = read_file(file).decode(errors="replace")
        yield unknown_patch() if text is None else read_patch(text, patch.selector or None)
    if replacements := lookup(component.data, "replacements"):
        yield read_patch(replacements, target={})


def _innermost(folders: Container[str | None], file: str) -> str | None:
    """Return the last of the folders that a file's real path leads through."""
    return next((item for item in parents_of(os.path.realpath(file)) if item in folders), None)
