"""Read a Flux Kustomization: the folder that it deploys, its edits and its variables.

Source: ``Generator`` and ``LoadVariables`` in the package ``kustomize`` of fluxcd/pkg.
"""

from __future__ import annotations

import posixpath
from collections.abc import Iterator, Sequence
from contextlib import suppress

from memqos.formats.fields import is_ciphertext, list_at, lookup, text_at
from memqos.manifests.gitops import FLUX_KUSTOMIZATION
from memqos.repository.files.facts import RepositoryFiles
from memqos.repository.kustomizations.edits import Edits, inline_patches
from memqos.repository.kustomizations.missing_parts import OTHER_KEYS
from memqos.repository.releases.deployer import Deployer
from memqos.repository.releases.flux_artifacts import GENERATOR, original_of
from memqos.repository.releases.git_sources import BOOTSTRAP_SOURCE
from memqos.repository.releases.model import Cluster, Declaration, Folder, OutOfScopeError
from memqos.repository.releases.references import References, remote_keys
from memqos.repository.releases.source_paths import components_of
from memqos.repository.releases.variables import Value, Variables


def _folders(item: Declaration, references: References, files: RepositoryFiles) -> list[Folder]:
    spec = item.body.get("spec")
    # Flux resolves ".." at the root of the repository.
    path = posixpath.normpath("/" + text_at(spec, "path").lstrip("/")).lstrip("/") or "."
    repository, is_certain = text_at(spec, "sourceRef", "name"), True
    copied_folders: tuple[str, ...] = ()
    is_in_artifact = text_at(spec, "sourceRef", "kind") == "ExternalArtifact"
    if is_in_artifact:
        # A generator elsewhere can belong to another cluster, which uses the same names.
        if original := original_of(path, item, references.beside(item, GENERATOR)):
            repository, path, copied_folders = BOOTSTRAP_SOURCE, *original
        else:
            # The path ./prod would pass for clusters/prod, which has this deployer.
            is_certain = f"/{path}/" not in f"/{item.file}"
    components = components_of(spec, path, files)
    namespace = text_at(spec, "targetNamespace")
    source = _referenced(lookup(spec, "sourceRef"), "GitRepository", item, references)
    entries = list_at(spec, "postBuild", "substituteFrom")
    config_maps = [_referenced(entry, "ConfigMap", item, references) for entry in entries]
    folder = Folder(
        path=path,
        repository=repository,
        url=text_at(source.body, "spec", "url") if source else "",
        edits=Edits.of("" if "${" in namespace else namespace, inline_patches(spec), components),
        cluster=Cluster(is_own=not lookup(spec, "kubeConfig")),
        variables=_variables(item, config_maps),
        holders=tuple(filter(None, config_maps)),
        is_in_artifact=is_in_artifact,
        copied_folders=copied_folders,
        is_certain=is_certain,
    )
    return [folder]


KUSTOMIZATION = Deployer(
    FLUX_KUSTOMIZATION,
    folders=_folders,
    referenced_kinds=("ConfigMap", "GitRepository.source.toolkit.fluxcd.io", GENERATOR),
)


def config_map_names(item: Declaration) -> list[str]:
    """Return the ConfigMaps from which a deployer takes variables."""
    entries = list_at(item.body, "spec", "postBuild", "substituteFrom")
    return [text_at(entry, "name") for entry in entries if lookup(entry, "kind") == "ConfigMap"]


def _variables(item: Declaration, config_maps: Sequence[Declaration | None]) -> Variables:
    """Merge the variables. A later ConfigMap overrides an earlier one, and inline ones do last."""
    post_build = lookup(item.body, "spec", "postBuild")
    values: dict[str, Value | None] = {}
    is_complete, has_remote = True, False
    for entry, config_map in zip(list_at(post_build, "substituteFrom"), config_maps, strict=True):
        keys = remote_keys(entry, config_map, item)
        if OTHER_KEYS in keys:  # One of those can override any variable so far.
            values = dict.fromkeys(values)
        # Something in the cluster can fill an empty ConfigMap.
        if config_map and config_map.body.get("data"):
            values.update(_values_in(config_map.body["data"], config_map))
        else:
            is_complete = False
        if keys:
            values.update(dict.fromkeys(keys))
            is_complete, has_remote = False, True
    values.update(_values_in(lookup(post_build, "substitute"), item))
    is_forced = lookup(post_build, "substituteStrategy") == "Always"
    is_active = bool(values) or is_forced or not is_complete
    return Variables(values, is_complete, is_active, has_remote)


def _referenced(
    reference: object, kind: str, item: Declaration, references: References
) -> Declaration | None:
    """Return the object that a reference names, if it has a kind and the repository shows it."""
    with suppress(OutOfScopeError):
        return references.find(reference, item) if lookup(reference, "kind") == kind else None
    return None


def _values_in(section: object, owner: Declaration) -> Iterator[tuple[str, Value | None]]:
    for name in section if isinstance(section, dict) else ():
        written = lookup(section, name)
        text = str(written).lower() if isinstance(written, bool) else text_at(section, name)
        # The owner's own deployer may have left a variable whose value is unknown.
        is_known = not ("${" in text or is_ciphertext(text))
        yield str(name), Value(text.replace("\n", ""), owner.files) if is_known else None
