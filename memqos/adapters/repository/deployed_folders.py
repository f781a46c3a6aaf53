"""Load a folder that Flux or Argo CD deploys, with the edits of its deployer."""

from __future__ import annotations

import os
from collections import defaultdict
from collections.abc import Iterator
from contextlib import suppress

from memqos.adapters.fs.files import read_file
from memqos.adapters.repository.boundary import require_inside
from memqos.adapters.repository.kustomize_loader import KustomizationLoader, kustomization_files
from memqos.errors import MemqosError
from memqos.manifests.documents.kinds import resembles_manifest
from memqos.repository.charts.chart import CHART_FILE
from memqos.repository.kustomizations.edits import Edited
from memqos.repository.kustomizations.fields import KUSTOMIZATIONS, is_component
from memqos.repository.kustomizations.model import Kustomization
from memqos.repository.search.inventory import Inventory


class FolderReader:
    """Answers `Edited`. It loads no kustomization again that the search has loaded."""

    def __init__(self, inventory: Inventory) -> None:
        self._inventory = inventory
        self._loaded: dict[str, dict[str, Kustomization]] = defaultdict(dict)  # by repository
        for item in (*inventory.kustomizations.values(), *inventory.components):
            self._loaded[item.root][item.real] = item
        omitted = inventory.omissions
        self._without_manifests = {*omitted.documents, *omitted.unparsed, *omitted.marked}

    def read(self, question: Edited) -> Kustomization | None:
        """Return the kustomization for a folder, or None if the repository has no such folder."""
        directory, root, edits = question.directory, question.root, question.edits
        try:
            if not os.path.isdir(require_inside(directory, root)):
                return None
        except MemqosError:
            return None
        loader = KustomizationLoader(root, self._loaded[root])
        selection = question.listing.selection
        if kustomization_files(directory) and not selection:
            return loader.load_edited(directory, edits)
        paths = self._manifests(question, loader)
        # Without the dot, a name could be taken for a URL.
        resources = [f"./{os.path.relpath(path, directory)}" for path in paths]
        listing = loader.load_listing(directory, resources, edits)
        listing.selection = selection
        return listing

    def _manifests(self, folder: Edited, loader: KustomizationLoader) -> Iterator[str]:
        """Yield the files and kustomizations in a folder, as far as memqos can build them.

        Whatever is left out is still checked by itself.
        """
        listing = folder.listing
        for directory, subdirectories, names in os.walk(folder.directory):
            path = os.path.normpath(directory)
            # A glob selects single files, even from a chart or a kustomization.
            is_chart = CHART_FILE in names and not listing.selection
            is_kustomization = bool(kustomization_files(path)) and not listing.selection
            is_skipped = is_chart or self._inventory.is_excluded(path)
            if is_kustomization and not is_skipped and self._can_be_base(loader.load(path)):
                yield path
            if is_skipped or is_kustomization:
                subdirectories.clear()
                continue
            subdirectories[:] = sorted(set(subdirectories) - {".git"}) if listing.recurses else []
            for name in sorted(set(names) - {CHART_FILE, *KUSTOMIZATIONS}):
                file = os.path.normpath(os.path.join(path, name))
                is_selected = listing.selects(os.path.relpath(file, folder.directory))
                if is_selected and self._is_manifest(file, loader.root):
                    yield file

    def _can_be_base(self, item: Kustomization) -> bool:
        return not (
            item.error or is_component(item.data) or self._inventory.is_excluded(item.file)
        )

    def _is_manifest(self, file: str, root: str) -> bool:
        if file in self._without_manifests or self._inventory.is_excluded(file):
            return False
        with suppress(MemqosError):  # The search reports it, if it has found the file.
            return resembles_manifest(read_file(require_inside(file, root)))
        return False
