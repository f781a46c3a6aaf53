"""Decide which folders to build as their deployers do.

A deployer can change the deployers in its folder, so they are followed from the outermost one
inward. One that the search has found in a bare file or kustomization waits while another may
still deploy that file. If one does, the deployer in its output counts instead.
"""

from __future__ import annotations

import posixpath
import re
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Sequence
from functools import partial
from itertools import compress

from attrs import evolve

from memqos.base._util import group_by
from memqos.formats.fields import text_at
from memqos.manifests.gitops import FLUX_KUSTOMIZATION
from memqos.repository.choose.bare import round_of, waiting_overlays
from memqos.repository.choose.history import History, Round
from memqos.repository.files.errors import Cause
from memqos.repository.files.facts import Facts, File, RepositoryFiles, for_each, text_of
from memqos.repository.files.paths import is_inside, parents_of
from memqos.repository.kustomizations.edits import Edited
from memqos.repository.kustomizations.model import Kustomization
from memqos.repository.problems import Problem
from memqos.repository.releases.declarations import DEPLOYERS, FOLDER_GROUPS
from memqos.repository.releases.flux_folders import config_map_names
from memqos.repository.releases.git_sources import GitSources
from memqos.repository.releases.model import Declaration, Folder
from memqos.repository.releases.source_paths import has_parameters
from memqos.repository.search.inventory import Inventory
from memqos.repository.state import Followed, Rendering
from memqos.repository.targets import Deployment, deployed_target


_MAX_FOLDERS = 10_000
# This setting of argocd-cm, outside a comment. In a JSON patch, the value is on the next line.
#   kustomize.buildOptions: --enable-helm --load-restrictor LoadRestrictionsNone
_NO_RESTRICTOR = re.compile(
    r"(?m)^[^#\n]*kustomize\.buildOptions[^#]{1,200}--load-restrictor[=\s]+LoadRestrictionsNone"
)


def next_folders(state: Rendering, history: History, facts: Facts) -> Round | None:
    """Follow the next deployers, and choose the folders that they change."""
    if not state.inventory.directories:  # A named file can be the output of its own deployers.
        return None
    if history.folder_count > _MAX_FOLDERS:
        return None
    new = (item for item in state.declarations if item not in history.asked_for_folders)
    waiting = list(filter(_deploys_folders, new))
    # Only a build shows the deployers and the variables in a kustomization.
    words = {*FOLDER_GROUPS, *(name for item in waiting for name in config_map_names(item))}
    if overlays := _mentioning(waiting_overlays(state), words, facts):
        return round_of(overlays, state, history)
    if not waiting:
        shared = _shared_listings(state, facts)
        return _with_targets(Round(history), shared, state, facts) if shared else None

    deployed = [item for item in waiting if item.provenance.route.folders]
    git_sources, steps = _locate(deployed or waiting, state, history.git_sources, facts)
    steps = steps if deployed else _roots(steps)
    # Another of these can deploy the ConfigMap with the variables.
    steps = [step for step in steps if not config_map_names(step.deployer)] or steps
    asked = history.asked_for_folders.union(step.deployer for step in steps)
    chosen = Round(evolve(history, asked_for_folders=asked, git_sources=git_sources), steps)

    deployments = [item for step in steps for item in step.deployments]
    verdicts = for_each(partial(_needs_build, state, facts), deployments)
    return _with_targets(chosen, list(compress(deployments, verdicts)), state, facts)


def loads_any_file(found: Rendering, facts: Facts) -> bool:
    """Return whether the load restrictor is off for a repository, before anything is built.

    Flux always builds without it. Argo CD does if its settings say so.
    """
    for item in found.declarations:
        if item.qualified_kind == FLUX_KUSTOMIZATION:
            return True
        options = text_at(item.body, "data", "kustomize.buildOptions")
        if item.name == "argocd-cm" and "LoadRestrictionsNone" in options:
            return True
    flux_group = FLUX_KUSTOMIZATION.partition(".")[2]
    texts = _texts(found.inventory.kustomizations.values(), facts).values()
    return any(flux_group in text or _NO_RESTRICTOR.search(text) for text in texts)


def _deploys_folders(item: Declaration) -> bool:
    deployer = DEPLOYERS.get(item.qualified_kind)
    return deployer is not None and deployer.folders is not None


def _mentioning(
    overlays: Sequence[Kustomization], words: Collection[str], facts: Facts
) -> list[Kustomization]:
    """Return the kustomizations that have one of the words in one of their files."""
    texts = _texts(overlays, facts)
    matches = {path for path, text in texts.items() if any(word in text for word in words)}
    return [item for item in overlays if not matches.isdisjoint(item.inputs.files.values())]


def _texts(overlays: Iterable[Kustomization], facts: Facts) -> dict[str, str]:
    """Return the text of each file of some kustomizations, by its real path."""
    files = {File(real, item.root) for item in overlays for real in item.inputs.files.values()}
    facts.require(files)
    return {file.path: text_of(file, facts) for file in files}


def _locate(
    deployers: Sequence[Declaration], state: Rendering, sources: GitSources, facts: Facts
) -> tuple[GitSources, list[Followed]]:
    """Find the folders of some deployers, and add whose repository this one turns out to be."""
    lists = for_each(lambda item: _deployments_of(item, state, facts), deployers)
    sources = sources.with_folders(item.folder for each in lists for item in each if item.source)
    confirm = partial(_confirmed, sources, state.inventory, facts)
    steps = []
    for deployer, confirmed in zip(
        deployers, for_each(partial(for_each, confirm), lists), strict=True
    ):
        is_resolved = bool(confirmed) and all(item.source for item in confirmed)
        steps.append(Followed(deployer, confirmed, is_resolved=is_resolved))
    return sources, steps


def _confirmed(
    sources: GitSources, inventory: Inventory, facts: Facts, item: Deployment
) -> Deployment:
    if not sources.is_from_here(item.folder):
        return evolve(item, source=None)
    source = item.source
    # Listing the root reads the whole work tree, so it waits until the root is known to be meant.
    if item.folder.path == ".":
        files = _files_around(item.deployer, inventory, facts)
        source = _source_of(item.folder, item.deployer, files, inventory)
    if source is None:
        return item
    is_cycle = source.extent in item.deployer.provenance.route.folders
    is_excluded = inventory.is_excluded_in(source.file, source.root)
    return evolve(item, source=source, is_followed=not (is_cycle or is_excluded))


def _roots(steps: Sequence[Followed]) -> list[Followed]:
    """Among the deployers in bare files, return those that no other one can still change."""
    origins = {step: step.deployer.provenance.route.origin for step in steps}
    paths = set(origins.values())
    parents: dict[str, list[Followed]] = defaultdict(list)  # by the origin that they deploy
    for step in steps:
        for source in filter(None, (item.source for item in step.deployments)):
            for origin in paths.intersection(source.inputs.paths | {source.extent}):
                parents[origin].append(step)

    roots = [step for step, origin in origins.items() if not parents[origin]]
    deploying_themselves = [step for step, origin in origins.items() if step in parents[origin]]
    # A cluster's own root is the best start. It can turn out to deploy the other roots.
    own_roots = [
        step
        for step in deploying_themselves
        if all(origins[parent] == origins[step] for parent in parents[origins[step]])
    ]
    return own_roots or roots or deploying_themselves or [steps[0]]


def _deployments_of(item: Declaration, state: Rendering, facts: Facts) -> list[Deployment]:
    """Return what a deployer deploys. The root of a repository has no source yet."""
    read = DEPLOYERS[item.qualified_kind].folders
    if read is None or state.inventory.is_left_out(item.file):
        return []
    files = _files_around(item, state.inventory, facts)

    def locate(folder: Folder) -> Deployment:
        source = None if folder.path == "." else _source_of(folder, item, files, state.inventory)
        return Deployment(evolve(item, element=folder.element), folder, source)

    return for_each(locate, read(item, state.references, files))


def _files_around(deployer: Declaration, inventory: Inventory, facts: Facts) -> RepositoryFiles:
    root = deployer.provenance.root
    # A subfolder can be the copy of another repository.
    parents = parents_of(inventory.paths.real(deployer.file))
    return RepositoryFiles(root, sorted(path for path in parents if is_inside(path, root)), facts)


def _source_of(
    folder: Folder, deployer: Declaration, files: RepositoryFiles, inventory: Inventory
) -> Kustomization | None:
    if not folder.is_certain or has_parameters(folder.path):
        return None
    for start in files.starts:
        directory = posixpath.normpath(posixpath.join(start, folder.path))
        shown = inventory.paths.shown(directory, deployer.file)
        source = files.facts[Edited(shown, files.root, folder.edits, folder.listing)]
        if source and not _needs_more_than_artifact(source, folder, start):
            return source
    return None


def _needs_more_than_artifact(source: Kustomization, folder: Folder, start: str) -> bool:
    """Return whether a folder refers to a file that Flux does not copy along with it."""
    copied = [posixpath.join(start, path) for path in folder.copied_folders]
    needed = (source.real, *source.inputs.paths) if copied else ()
    return not all(any(is_inside(path, each) for each in copied) for path in needed)


def _needs_build(state: Rendering, facts: Facts, deployment: Deployment) -> bool:
    """Return False for a folder of plain manifests that has been read just as it is deployed."""
    source, folder = deployment.source, deployment.folder
    if source is None or not deployment.is_followed:
        return False
    if not source.is_listing:
        return True
    if not source.inputs.paths:
        return bool(folder.edits.components)
    if folder.edits or not deployment.was_searched(state.inventory):
        return True
    if folder.default_namespace and not state.without_namespace.isdisjoint(source.inputs.paths):
        return True
    return folder.variables is not None and bool(_mentioning([source], ["${"], facts))


def _shared_listings(state: Rendering, facts: Facts) -> list[Deployment]:
    """Return the unchanged folders whose bare files cannot stand for them.

    Something else uses those files, or each of several clusters can give them other values.
    """
    sources = {item: item.source for item in state.unchanged if item.source}
    if not sources:
        return []
    overlays = (*state.inventory.kustomizations.values(), *state.inventory.components)
    used = state.deployed_paths.union(*(item.inputs.paths for item in overlays))
    groups = group_by(sources.values(), lambda item: item.real)
    repeated = [group[0] for group in groups if len(group) > 1]
    used.update(*(item.listed_paths for item in _mentioning(repeated, ["valuesFrom"], facts)))
    return [item for item, source in sources.items() if not used.isdisjoint(source.listed_paths)]


def _with_targets(
    chosen: Round, deployments: Sequence[Deployment], state: Rendering, facts: Facts
) -> Round:
    history = evolve(chosen.history, folder_count=chosen.history.folder_count + len(deployments))
    if history.folder_count > _MAX_FOLDERS:
        message = f"Flux and Argo CD deploy more than {_MAX_FOLDERS} folders"
        return Round(history, [*chosen.steps, Problem.of(Cause.UNUSABLE, message)])
    named = list(zip(deployments, _suffixes(deployments, state), strict=True))
    targets = for_each(lambda pair: deployed_target(*pair, state.inventory, facts), named)
    return Round(history, chosen.steps, targets)


def _suffixes(deployments: Sequence[Deployment], state: Rendering) -> Iterator[str]:
    """Yield what tells each apart from the earlier ones for its folder, if there are any."""
    targets = (outcome.target for outcome in state.outcomes)
    used = {(item.tool_input.directory, item.suffix) for item in targets if item.deployment}
    for deployment in deployments:
        deployer, source = deployment.deployer, deployment.source
        directory = source.directory if source else ""
        cluster = deployer.names[0]
        precise = f":{cluster}:{deployer.element or deployer.name}"
        choices = ("", f":{cluster}", precise, f"{precise}:{len(used)}")
        if source and source.selection and source.real in state.inventory.kustomizations:
            used.add((directory, ""))  # That is the name of the folder's own kustomization.
        suffix = next(item for item in choices if (directory, item) not in used)
        used.add((directory, suffix))
        yield suffix
