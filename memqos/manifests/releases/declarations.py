"""Recognize the objects that declare a release, and those that a release can refer to."""

from __future__ import annotations

import re
from collections.abc import Callable
from functools import partial

from memqos.formats.documents import Document
from memqos.formats.fields import lookup
from memqos.manifests.gitops import HELM_RELEASE
from memqos.manifests.releases.argo import application_of, helm_sources, read_helm_source
from memqos.manifests.releases.flux import read_helm_release
from memqos.manifests.releases.model import Declaration, Release, RepositoryFiles
from memqos.manifests.releases.references import References
from memqos.manifests.releases.substitution import size_variables


RELEASE_KINDS = (HELM_RELEASE, "Application.argoproj.io", "ApplicationSet.argoproj.io")
REFERENCED_KINDS = (
    "ConfigMap",
    "HelmChart.source.toolkit.fluxcd.io",
    "HelmRepository.source.toolkit.fluxcd.io",
    "Kustomization.kustomize.toolkit.fluxcd.io",
    "OCIRepository.source.toolkit.fluxcd.io",
)
_NAMES = {kind.partition(".")[0] for kind in (*RELEASE_KINDS, *REFERENCED_KINDS)}
_RELEASE_KIND = r"""(?m)^ *kind: *["']?(?:HelmRelease|Application|ApplicationSet)\b"""
# The apiVersion of a release or of a source of Flux: helm.toolkit.fluxcd.io/v2
_API_VERSION = r"argoproj\.io/v|\.toolkit\.fluxcd\.io/v"


def may_concern_releases(document: Document) -> bool:
    """Return whether a document can have one of the kinds. This is quick for a list of pods."""
    kind = lookup(document.data, "kind")
    return not isinstance(kind, str) or kind in _NAMES or kind.endswith("List")


def read_releases(
    item: Declaration, references: References, files: RepositoryFiles
) -> list[Callable[[], Release]]:
    """Return a function that reads each release of an object, so that each can fail by itself.

    An Application can have several, or none. A HelmRelease has one for each set of its sizes.
    """
    if item.kind == "HelmRelease":
        return [
            partial(read_helm_release, item, references, files, variables)
            for variables in size_variables(item, references, files)
        ]
    sources = helm_sources(application_of(item), files)
    return [partial(read_helm_source, item, source, files) for source in sources]


def may_declare_release(template: str) -> bool:
    """Return whether a chart's template has a line such as ``kind: Application``."""
    return re.search(_RELEASE_KIND, template) is not None


def names_release_api(text: str) -> bool:
    """Return whether text has an API version without which nothing can declare a release."""
    return re.search(_API_VERSION, text) is not None
