"""Find the deployed folders that the user has passed in a second repository.

memqos follows no deployer out of its own repository. Such a folder is therefore checked as it is
written, without the deployer's patches and variables, and the result is open if those can change
a size.
"""

from __future__ import annotations

import posixpath
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress

from memqos.errors import MemqosError
from memqos.formats.documents import parse_documents
from memqos.formats.fields import list_at, lookup, text_at
from memqos.manifests.documents.names import is_object_name
from memqos.manifests.gitops import FLUX_KUSTOMIZATION, mentions_other_size
from memqos.reporting.advice import Command
from memqos.reporting.findings import Finding
from memqos.repository.files.facts import Facts, File, text_of
from memqos.repository.files.paths import is_inside
from memqos.repository.releases.git_sources import project_name
from memqos.repository.releases.model import Declaration
from memqos.repository.releases.placeholders import variables_in, variables_in_any_size
from memqos.repository.releases.source_paths import matching_folders
from memqos.repository.releases.variables import Variables
from memqos.repository.report.gaps import unapplied_in_other_repository, unapplied_patch
from memqos.repository.review.unapplied_edits import edits_of_deployer, searched_folders
from memqos.repository.search.inventory import Inventory
from memqos.repository.state import Rendering
from memqos.repository.targets import Deployment


#: The real paths that each deployment can lead to.
type PassedFolders = Mapping[Deployment, Sequence[str]]


def passed_folders(state: Rendering) -> PassedFolders:
    """Return the deployments whose folders are in another repository that was searched."""
    inventory = state.inventory
    unfollowed = [item for item in state.deployments if item.source is None]
    # A check that must see all pods also needs their namespaces, which a deployer can replace.
    if not unfollowed or len(inventory.named) == 1 or inventory.options.must_render:
        return {}
    folders = searched_folders(inventory) | inventory.excluded
    elsewhere = [item for item in unfollowed if not _may_be_local(item, folders, inventory)]
    has_one_source = len({item.folder.repository for item in elsewhere}) == 1
    found = {}
    for item in elsewhere:
        starts = _other_roots(item, inventory, has_one_source=has_one_source)
        matches = (matching_folders(start, item.folder.path, folders) for start in starts)
        if paths := next(filter(None, matches), None):
            found[item] = paths
    return found


def _may_be_local(item: Deployment, folders: Collection[str], inventory: Inventory) -> bool:
    return item.folder.path != "." and bool(item.possible_folders(folders, inventory))


def _other_roots(item: Deployment, inventory: Inventory, *, has_one_source: bool) -> Iterator[str]:
    """Yield the directories that can be the source of a deployer, from the likeliest."""
    own_file = inventory.paths.real(item.deployer.file)
    roots = {*inventory.files.values(), *(each.root for each in inventory.kustomizations.values())}
    own_root = item.deployer.provenance.root
    roots.update(path for path in inventory.directories if not is_inside(path, own_root))
    others = sorted(
        path for path in {*roots, *inventory.directories} if not is_inside(own_file, path)
    )
    name = project_name(item.folder.url)
    yield from (path for path in others if posixpath.basename(path).lower() == name)
    # Every repository has the path ".", so that proves nothing if there are several sources.
    if item.folder.path != "." or has_one_source:
        yield from sorted(roots - {own_root})


def gaps_in_passed_folders(
    passed: PassedFolders, inventory: Inventory, facts: Facts
) -> list[Finding]:
    """Return a gap for each deployer that can change a size in one of those folders."""
    gaps = {}
    for item, paths in passed.items():
        deployer, variables = item.deployer, item.folder.variables
        shown = {path: inventory.paths.shown(path, deployer.file) for path in paths}
        folders = [path for path in paths if not inventory.is_left_out(shown[path])]
        if not folders:
            continue
        edits = edits_of_deployer(item, folders, inventory, facts)
        has_patch = any(patch.changes_sizes or patch.has_other_size for patch in edits.patches)
        texts = _texts_in(folders, inventory, facts) if variables and variables.is_active else ()
        if not (has_patch or (variables and any(_sets_size(variables, text) for text in texts))):
            continue
        folder = shown[folders[0]]
        if deployer.qualified_kind == FLUX_KUSTOMIZATION:
            command = _flux_command(deployer, folder, facts)
            gap = unapplied_in_other_repository(edits.subject, edits.location, folder, command)
        else:
            gap = unapplied_patch(edits.deployer, edits.subject, edits.location, folder)
        gaps[edits.subject, folder] = gap  # Several clusters can share the deployer.
    return list(gaps.values())


def _texts_in(folders: Collection[str], inventory: Inventory, facts: Facts) -> list[str]:
    """Return the text of each file that some folders deploy."""
    real = inventory.paths.real
    files = set()
    for folder in folders:
        if folder in inventory.kustomizations:
            builds = [inventory.kustomizations[folder]]
        else:
            builds = [
                item for item in inventory.kustomizations.values() if is_inside(item.real, folder)
            ]
            files |= {
                File(*pair) for pair in inventory.files.items() if is_inside(real(pair[0]), folder)
            }
        files |= {File(path, item.root) for item in builds for path in item.inputs.files.values()}
    wanted = [file for file in files if not inventory.is_left_out(file.path)]
    facts.require(wanted)
    return [text_of(file, facts) for file in wanted]


def _sets_size(variables: Variables, text: str) -> bool:
    """Return whether the repository decides what becomes of a variable in a size in some text."""
    if any(
        variables.is_complete or name in variables.values for name in variables_in_any_size(text)
    ):
        return True
    # A variable such as ${JAVA_OPTIONS} or ${RESOURCES} can bring its size with it.
    values = filter(None, map(variables.values.get, variables_in(text)))
    return any("memory" in value.text or mentions_other_size(value.text) for value in values)


def _flux_command(deployer: Declaration, folder: str, facts: Facts) -> Command:
    """Return the command that builds a folder. It asks the cluster only for what no file has."""
    name = deployer.name if is_object_name(deployer.name) else "NAME"
    argv = ["flux", "build", "kustomization", name, f"--path={folder}"]
    if deployer.namespace:
        argv.append(f"--namespace={deployer.namespace}")
    if _is_deployed_as_written(deployer, facts):
        argv.append(f"--kustomization-file={deployer.file}")
        if not list_at(deployer.body, "spec", "postBuild", "substituteFrom"):
            argv.append("--dry-run")  # This would skip those variables.
    return Command(tuple(argv))


def _is_deployed_as_written(deployer: Declaration, facts: Facts) -> bool:
    """Return False if a kustomization or a variable has changed a deployer."""
    text = text_of(File(deployer.file, deployer.provenance.root), facts)
    with suppress(MemqosError):  # The template of a chart is no YAML.
        for document in parse_documents(text.encode("utf-8", "replace"), deployer.file):
            name, namespace = (
                text_at(document.data, "metadata", key) for key in ("name", "namespace")
            )
            is_same = name == deployer.name and namespace in ("", deployer.namespace)
            if is_same and lookup(document.data, "spec") == deployer.body.get("spec"):
                return True
    return False
