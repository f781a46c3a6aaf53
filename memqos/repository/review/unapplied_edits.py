"""Say where a deployer may change pods, although memqos could not build its folder.

Its path can have a parameter that only the cluster knows, or lead into another repository. Such a
folder is checked as it is written, so only the words in the patches tell what that misses.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Collection, Iterator, Mapping
from contextlib import suppress
from functools import partial
from typing import NamedTuple

from attrs import evolve

from memqos.errors import MemqosError
from memqos.formats.fields import lookup, text_at
from memqos.formats.helm_values import parse_values
from memqos.manifests.definitions import without_distant_policies
from memqos.manifests.gitops import DEPLOYER_NAMES, DeployerPatch, read_patch, unknown_patch
from memqos.manifests.manifest_set import ManifestSet
from memqos.reporting.findings import Finding, Location
from memqos.repository.files.errors import Cause
from memqos.repository.files.facts import Facts, File, text_of
from memqos.repository.files.paths import Paths, parents_of
from memqos.repository.kustomizations.edits import Edits
from memqos.repository.problems import Identity, Problem
from memqos.repository.releases.argo_folders import kustomize_edits
from memqos.repository.releases.source_paths import matching_folders
from memqos.repository.releases.template_patches import can_set_namespace
from memqos.repository.report.gaps import unapplied_patch
from memqos.repository.search.inventory import Inventory
from memqos.repository.state import Rendering
from memqos.repository.targets import Deployment


# The name of a file that overrides the source of every Application for its folder, or of one.
_OVERRIDE_FILE = re.compile(r"\.argocd-source(-.+)?\.yaml")


class UnappliedEdits(NamedTuple):
    """The patches and components for a folder that was not built with them.

    Attributes:
        deployer: What a message calls the deployer, such as a value of `DEPLOYER_NAMES`.
        subject: The name of the deployer in findings.
        location: Where the deployer is written.
        path: The folder's path in its repository.
        is_local: Whether that path probably leads into this repository.
        patches: What the edits may do.
    """

    deployer: str
    subject: str
    location: Location
    path: str
    is_local: bool
    patches: Collection[DeployerPatch]

    def may_change(self, name: str) -> bool:
        """Return whether a workload may lose a limit or gain a container."""
        return any(patch.changes_containers and patch.may_apply_to(name) for patch in self.patches)


def unapplied_edits(state: Rendering, facts: Facts) -> list[UnappliedEdits]:
    """Return the edits of the deployers and override files that no target has got."""
    unbuilt = [item for item in state.deployments if item.source is None and item.folder.edits]
    inventory = state.inventory
    folders = searched_folders(inventory) if unbuilt else set()
    of_deployers = (
        edits_of_deployer(item, item.possible_folders(folders, inventory), inventory, facts)
        for item in unbuilt
    )
    return [*of_deployers, *_of_override_files(state, facts)]


def size_gaps(
    edits: Collection[UnappliedEdits], targets: Mapping[str, ManifestSet]
) -> Iterator[Finding]:
    """Yield a gap for each deployer that may change a request or limit in this repository."""
    names = {item.pod.name for target in targets.values() for item in target.definitions.values()}
    for item in edits:
        patches = [patch for patch in item.patches if patch.changes_sizes]
        # The root of an unknown repository is this one's if a patch names one of its workloads.
        is_own_root = item.path == "." and any(patch.words & names for patch in patches)
        if patches and (item.is_local or is_own_root):
            yield unapplied_patch(item.deployer, item.subject, item.location, item.path)


def patched_namespaces(state: Rendering) -> Iterator[Problem]:
    """Yield each ApplicationSet whose ``templatePatch`` may bring a pod and a policy together."""
    if not any(item.policies for item in (state.plain, *state.manifests.values())):
        return
    unrendered = {item.release for item in state.problems if item.cause is Cause.TEMPLATE_PATCH}
    for item in dict.fromkeys(step.deployer for step in state.followed):
        if item not in unrendered and can_set_namespace(
            text_at(item.body, "spec", "templatePatch")
        ):
            message = "memqos does not run that template"
            yield Problem.of(Cause.TEMPLATE_PATCH, message, Identity.of_object(item))


def edits_of_deployer(
    deployment: Deployment, matches: Collection[str], inventory: Inventory, facts: Facts
) -> UnappliedEdits:
    """Describe the edits of a deployment, given the real paths that it may deploy."""
    item, path = deployment.deployer, deployment.folder.path
    return UnappliedEdits(
        deployer=DEPLOYER_NAMES.get(item.qualified_kind, item.kind),
        subject=evolve(item, provenance=item.provenance._replace(name=item.file)).subject,
        location=Location(item.file, item.line),
        path=path,
        is_local=deployment.folder.is_in_artifact or (path != "." and bool(matches)),
        patches=list(_patches(deployment.folder.edits, matches, inventory, facts)),
    )


def searched_folders(inventory: Inventory) -> set[str]:
    """Return the real paths of the folders in or below which the search has found files."""
    files = (*inventory.files, *(item.file for item in inventory.kustomizations.values()))
    directories = {inventory.paths.real(item) for item in set(map(posixpath.dirname, files))}
    return directories.union(*map(parents_of, directories))


def _of_override_files(state: Rendering, facts: Facts) -> Iterator[UnappliedEdits]:
    """Yield the override files of kustomizations whose Application is not in this repository."""
    inventory, real = state.inventory, state.inventory.paths.real
    applied = {
        posixpath.join(item.source.real, posixpath.basename(file))
        for item in state.deployments
        for file in item.folder.override_files
        if item.source
    }
    files = [
        File(name, root)
        for name, root in inventory.files.items()
        if _OVERRIDE_FILE.fullmatch(posixpath.basename(name)) and real(name) not in applied
    ]
    facts.require(files)
    for file in files:
        folder, content = real(posixpath.dirname(file.path)), facts[file]
        if folder in inventory.kustomizations and content:
            with suppress(MemqosError):  # With an invalid file, Argo CD deploys nothing.
                edits = kustomize_edits(parse_values(content.require_data(), file.path))
                yield UnappliedEdits(
                    deployer="override file of Argo CD",
                    subject=file.path,
                    location=Location(file.path),
                    path=posixpath.relpath(folder, file.root),
                    is_local=True,
                    patches=list(_patches(edits, [folder], inventory, facts)),
                )


def _patches(
    edits: Edits, folders: Collection[str], inventory: Inventory, facts: Facts
) -> Iterator[DeployerPatch]:
    """Yield the patches of a deployer and of its components, given the folders that it matches."""
    yield from (read_patch(entry, lookup(entry, "target")) for entry in edits.entries)
    components = {item.real: item for item in inventory.components} if edits.components else {}
    for path in edits.components:
        found = {item for folder in folders for item in matching_folders(folder, path, components)}
        if not found:
            yield unknown_patch()
        for component in map(components.__getitem__, sorted(found)):
            for patch in component.inputs.patches.values():
                text = patch.text or text_of(File(patch.location.file, component.root), facts)
                yield read_patch(text, patch.selector or None)
            yield read_patch(lookup(component.data, "replacements"), target={})


def without_policies_of_other_folders(plain: ManifestSet, state: Rendering) -> ManifestSet:
    """Detach the policies of the plain manifests that a deployer may put in another namespace."""
    if not state.deployments:
        return plain
    folder_of = partial(_innermost, state.deployed_folders, state.inventory.paths)
    definitions = without_distant_policies(plain.definitions, plain.policies, folder_of)
    return evolve(plain, definitions=definitions)


def _innermost(folders: Collection[str], paths: Paths, file: str) -> str | None:
    """Return the last of the folders that a file's real path leads through."""
    return next((item for item in parents_of(paths.real(file)) if item in folders), None)
