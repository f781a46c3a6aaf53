"""Decide what a file that was found in a repository is for, and whether it hides a workload."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Set as AbstractSet
from enum import Enum, auto

from memqos.errors import MemqosError, YAMLSyntaxError
from memqos.formats.documents import Document
from memqos.formats.fields import strings_in
from memqos.manifests.documents.objects import is_manifest
from memqos.manifests.documents.template_syntax import is_template_error
from memqos.manifests.reader import Entry, read_manifests
from memqos.repository.files.errors import RenderError
from memqos.repository.files.paths import is_below
from memqos.repository.kustomizations.fields import KUSTOMIZATIONS, is_leftover_patch
from memqos.repository.search.unread_text import has_kubelet_memory_settings


# The name of a template, as in "pod.yaml.j2" or "main.jsonnet", or of a manifest like "POD.YAML".
_TEMPLATE_NAME = re.compile(
    r"\.(?:j2|jinja2?|tpl|tmpl|templ|template|gotmpl|tftpl|envsubst|erb|ejs|mustache|hbs|liquid"
    r"|jsonnet|libsonnet|cue|ya?ml|ya?ml\.in|json\.in)$",
    re.IGNORECASE,
)
# The name of a template for documentation, such as the "README.md.gotmpl" of helm-docs.
_DOCUMENT_NAME = re.compile(r"\.(?:md|adoc|rst|html)\.[^./]+$", re.IGNORECASE)
_LFS_POINTER_START = "version https://git-lfs.github.com/spec/"
# The name that "helm package" gives an archive, as in "web-1.2.0.tgz".
_PACKAGE_NAME = re.compile(r"-v?\d+\.\d+\.\d+[^/]*\.tgz$")
_CONTAINER_WORD = re.compile(r"(?i)\w*containers?|image|memory|resources")
EXTENSIONS = (".yaml", ".yml", ".json")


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


def names_no_container(data: object) -> bool:
    """Return whether a workload has no containers or sizes at all, not even in a wrong place."""
    return not any(map(_CONTAINER_WORD.fullmatch, strings_in(data)))


def error_may_hide_pods(error: MemqosError, *, in_chart: bool) -> bool:
    """Return whether an unreadable or invalid file that no target has output may be a workload.

    Args:
        error: Why the file could not be used.
        in_chart: Whether it is one of the parts of a chart.
    """
    # The values can turn off a template. kubectl accepts what else memqos rejects.
    is_template = isinstance(error, (RenderError, YAMLSyntaxError)) or is_template_error(error)
    return not (is_template and in_chart)


def is_pointer_to_yaml(document: Document, file: str) -> bool:
    """Return whether Git LFS stands in for a YAML file. A large JSON file is usually data."""
    is_pointer = isinstance(document.data, str) and document.data.startswith(_LFS_POINTER_START)
    return is_pointer and not file.endswith(".json")


def has_template_name(path: str) -> bool:
    """Return whether a file that a search does not read is named like a manifest's template."""
    # In a Compose file, 512m means 512Mi, and there are no pods.
    is_for_compose = "compose" in posixpath.basename(path).lower()
    return bool(_TEMPLATE_NAME.search(path)) and not (
        is_for_compose or _DOCUMENT_NAME.search(path)
    )


def has_package_name(path: str) -> bool:
    """Return whether an archive is named like a packaged chart."""
    return bool(_PACKAGE_NAME.search(path))


def is_kubelet_drop_in(path: str, text: str | None) -> bool:
    """Return whether a ``*.conf`` file has kubelet's memory settings, or may if it is unread."""
    if text is None:
        return "kubelet" in posixpath.dirname(path).lower()  # "kubelet.conf" is a kubeconfig.
    return has_kubelet_memory_settings(text)


def is_kustomization_file(path: str) -> bool:
    """Return whether a file has one of the names that Kustomize looks for."""
    return posixpath.basename(path) in KUSTOMIZATIONS
