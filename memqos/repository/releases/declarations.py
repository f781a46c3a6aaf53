"""Recognize the deployers, and the objects that a deployer can refer to."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from contextlib import suppress

from memqos.errors import InputError
from memqos.formats.documents import Document
from memqos.formats.fields import lookup, strings_in
from memqos.manifests.documents.kinds import DATA_KINDS
from memqos.manifests.documents.objects import APIObject, iterate_objects
from memqos.repository.releases import argo, flux, flux_folders
from memqos.repository.releases.deployer import Deployer
from memqos.repository.releases.model import Declaration, Provenance


_ALL = (argo.APPLICATION, argo.APPLICATION_SET, flux.RELEASE, flux_folders.KUSTOMIZATION)
#: The kinds of objects that declare something to render, by kind and API group.
DEPLOYERS: dict[str, Deployer] = {deployer.kind: deployer for deployer in _ALL}

_KINDS = {kind for deployer in _ALL for kind in (deployer.kind, *deployer.referenced_kinds)}
_NAMES = {kind.partition(".")[0] for kind in _KINDS}
#: A file without one of these API groups has nothing that deploys a folder.
FOLDER_GROUPS = {deployer.kind.partition(".")[2] for deployer in _ALL if deployer.folders}
_GROUPS = {kind.partition(".")[2] for kind in _KINDS} - {""}
# Captures "Application" in the line "kind: Application". With "^", a search is much slower.
_KIND_LINE = re.compile(r"""\n *+kind: *["']?(\w+)""")
# Captures "web-values" in "name: web-values".
_NAME_FIELD = re.compile(r"""\bname: *["']?([\w.-]+)""")


def declarations_in(document: Document, provenance: Provenance) -> Iterator[Declaration]:
    """Yield the deployers in a document, and the objects that those can refer to."""
    is_rendered = bool(provenance.source_files)
    file = (document.template if is_rendered else None) or provenance.name
    with suppress(InputError):  # The reader of the manifests reports it.
        for item in iterate_objects(document.data, document.path):
            if _is_wanted(item, provenance):
                line = None if is_rendered else document.locate(item.path) or document.line
                yield Declaration(item.body, file, provenance, line)


def _is_wanted(item: APIObject, provenance: Provenance) -> bool:
    # An object with a UID was read from a cluster, which shows its real pods.
    if item.qualified_kind not in _KINDS or item.metadata.get("uid"):
        return False
    # The ConfigMaps and Secrets of charts are many and large, and hardly ever hold Helm values.
    if item.qualified_kind in DATA_KINDS and provenance.is_chart:
        sections = (item.body.get("data"), item.body.get("stringData"))
        keys = (key for section in sections if isinstance(section, dict) for key in section)
        return any("values" in str(key) for key in keys)
    return True


def may_concern_releases(document: Document) -> bool:
    """Return whether a document can have one of the kinds. This is quick for a list of pods."""
    kind = lookup(document.data, "kind")
    return not isinstance(kind, str) or kind in _NAMES or kind.endswith("List")


def may_declare_release(template: str) -> bool:
    """Return whether a chart's template has a line such as ``kind: Application``."""
    kinds = _kinds_in(template)
    return any(kind.partition(".")[0] in kinds for kind in DEPLOYERS)


def may_be_referenced(text: str, declarations: Iterable[Declaration]) -> bool:
    """Return whether unparsed text can have a source, a ConfigMap or a Secret of a deployer."""
    if _NAMES.isdisjoint(_kinds_in(text)):
        return False
    specs = [item.body.get("spec") for item in declarations if item.qualified_kind in DEPLOYERS]
    return not set(_NAME_FIELD.findall(text)).isdisjoint(strings_in(specs))


def _kinds_in(text: str) -> set[str]:
    return set(_KIND_LINE.findall(f"\n{text}"))


def names_release_api(text: str) -> bool:
    """Return whether text has an API version without which nothing can declare a release."""
    return any(f"{group}/v" in text for group in _GROUPS)
