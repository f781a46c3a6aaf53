"""Match the path of a source against folders, even if only the cluster can complete it."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Collection
from fnmatch import fnmatchcase

from memqos.formats.fields import list_at, lookup
from memqos.manifests.documents.names import PLACEHOLDER
from memqos.repository.files.facts import RepositoryFiles
from memqos.repository.kustomizations.fields import KUSTOMIZATIONS
from memqos.repository.releases.placeholders import without_parameters, without_variables


# The end of a condition or a loop in a Go template.
_END_OF_BLOCK = re.compile(r"\{\{-?\s*end\b")
_WILDCARD = re.compile(r"[*?\[]")  # In brackets, each stands for itself.


def has_parameters(path: str) -> bool:
    """Return whether an ApplicationSet or a substitution of Flux completes a path."""
    return _with_placeholders(path) != path


def matching_folders(start: str, path: str, folders: Collection[str]) -> list[str]:
    """Return the folders that a path can lead to from `start`.

    A parameter, as in ``apps/{{app}}`` or ``apps/${CLUSTER}``, can stand for any text.
    """
    marked = _with_placeholders(path)
    if _END_OF_BLOCK.search(path):  # The text in a block can be left out or repeated.
        marked = marked.partition(PLACEHOLDER)[0] + PLACEHOLDER
    folder = posixpath.normpath(posixpath.join(start, marked))
    if marked == path:
        return [folder] if folder in folders else []
    pattern = _WILDCARD.sub(r"[\g<0>]", folder).replace(PLACEHOLDER, "*")
    return sorted(item for item in folders if fnmatchcase(item, pattern))


def _with_placeholders(path: str) -> str:
    return str(without_variables(without_parameters(path)))


def components_of(settings: object, folder: str, files: RepositoryFiles) -> list[str]:
    """Return the components that Flux or Argo CD adds to a folder."""

    def may_exist(name: str) -> bool:
        path = posixpath.join(folder, name)
        candidates = (posixpath.join(path, file) for file in KUSTOMIZATIONS)
        return has_parameters(path) or any(map(files.exists, candidates))

    names = list(map(str, list_at(settings, "components")))
    skips_missing = lookup(settings, "ignoreMissingComponents") is True
    return list(filter(may_exist, names)) if skips_missing else names
