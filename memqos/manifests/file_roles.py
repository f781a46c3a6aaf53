"""Decide what a file that was found in a repository is for, and whether it hides a workload."""

from __future__ import annotations

import posixpath
from collections.abc import Iterator
from collections.abc import Set as AbstractSet
from enum import Enum, auto

from memqos.errors import MemqosError, YAMLSyntaxError
from memqos.formats.documents import Document
from memqos.manifests.kustomization import KUSTOMIZATIONS, is_leftover_patch
from memqos.manifests.objects import is_manifest
from memqos.manifests.reader import Entry, read_manifests
from memqos.manifests.rendering import RenderError, is_template_error


class FileRole(Enum):
    """How a file relates to the kustomizations of its repository.

    Attributes:
        KUSTOMIZATION: It is a kustomization.
        INPUT: A kustomization refers to it, so it is planned as part of the output.
        UNLISTED: It is below a kustomization that does not refer to it. It is planned by itself,
            except for the documents that can only be patches.
        PLAIN: It is planned by itself.
    """

    KUSTOMIZATION = auto()
    INPUT = auto()
    UNLISTED = auto()
    PLAIN = auto()


def classify(file: str, real: str, claimed: AbstractSet[str]) -> FileRole:
    """Return the role of a file.

    Args:
        file: The path under which it was found.
        real: That path without links.
        claimed: The real paths of all kustomizations, their directories and their inputs.
    """
    if real in claimed:
        return FileRole.KUSTOMIZATION if is_kustomization_file(file) else FileRole.INPUT
    return FileRole.UNLISTED if is_below(real, claimed) else FileRole.PLAIN


def defines_pods(document: Document, file: str) -> bool:
    """Return whether a document that no target has output would be a workload by itself.

    Raises:
        MemqosError: The document is an invalid manifest.
    """
    if not is_manifest(document.data) or is_leftover_patch(document.data):
        return False
    return bool(read_manifests([Entry(document, file)]).definitions)


def error_may_hide_pods(error: MemqosError, *, in_chart: bool) -> bool:
    """Return whether an unreadable or invalid file that no target has output may be a workload.

    Args:
        error: Why the file could not be used.
        in_chart: Whether it is one of the parts of a chart.
    """
    # The values can turn off a template. kubectl accepts what else memqos rejects.
    is_template = isinstance(error, (RenderError, YAMLSyntaxError)) or is_template_error(error)
    return not (is_template and in_chart)


def is_kustomization_file(path: str) -> bool:
    """Return whether a file has one of the names that Kustomize looks for."""
    return posixpath.basename(path) in KUSTOMIZATIONS


def is_below(path: str, directories: AbstractSet[str]) -> bool:
    """Return whether one of the directories contains a path. All paths must be normalized."""
    return not directories.isdisjoint(parents_of(path))


def parents_of(path: str) -> Iterator[str]:
    """Yield the directories that contain a normalized path, from the innermost one."""
    while (parent := posixpath.dirname(path)) != path:
        yield parent
        path = parent
