"""Tell whether two folders go to different clusters, so that their policies and pods never meet.

Argo CD names each cluster. Flux does not, but two directories that define the same deployer in
different ways, as ``clusters/test`` and ``clusters/prod`` do, cannot be for one cluster.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from functools import cache
from itertools import product
from typing import NamedTuple

from attrs import evolve

from memqos.base._util import group_by
from memqos.manifests.definitions import Environments
from memqos.manifests.manifest_set import ManifestSet
from memqos.manifests.policies import Policy
from memqos.repository.releases.model import UNKNOWN_CLUSTER, Cluster, Declaration
from memqos.repository.state import Rendering
from memqos.repository.targets import Deployment, Target


class _Destination(NamedTuple):
    cluster: Cluster
    origin: str  # the file or the kustomization that has the outermost deployer


_UNKNOWN = _Destination(UNKNOWN_CLUSTER, "")


class Destinations:
    """Where each *source* goes, which is a deployed folder or a plain manifest in one."""

    def __init__(self, state: Rendering, groups: Iterable[Sequence[Target]]) -> None:
        """The first target in each of the `groups` stands for all of them."""
        self._state = state
        self._real_path = cache(state.inventory.paths.real)
        self._environments = _environments(state)
        self._sent_away = _paths_sent_away(state)
        self._uncertain = _folders_with_unknown_deployers(state)
        self._by_target = {
            group[0].name: self._of_deployments(target.deployment for target in group)
            for group in groups
        }
        self._by_file: dict[str, set[_Destination]] = defaultdict(set)
        for item in state.unchanged:
            destinations = self._of_deployments([item])
            for file in item.source.listed_paths if item.source else ():
                self._by_file[file] |= destinations

    def are_apart(self, first_source: str, second_source: str) -> bool:
        """Return whether the repository shows that no cluster gets both sources."""
        pairs = list(product(self._of_source(first_source), self._of_source(second_source)))
        return bool(pairs) and all(self._differ(*pair) for pair in pairs)

    def _differ(self, first: _Destination, second: _Destination) -> bool:
        one, other = first.cluster, second.cluster
        if one.is_own and other.is_own:
            return self._environments.are_different(first.origin, second.origin)
        if one.server and other.server:
            return one.server != other.server
        return bool(one.name and other.name) and one.name != other.name

    def _of_source(self, source: str) -> set[_Destination]:
        if source in self._by_target:
            return self._by_target[source]
        return self._by_file.get(self._real_path(source), set())

    def _of_deployments(self, items: Iterable[Deployment | None]) -> set[_Destination]:
        destinations = set()
        for item in filter(None, items):
            deployer, folder, source = item.deployer, item.folder, item.source
            route = deployer.provenance.route
            is_sent_away = not self._sent_away.isdisjoint((route.origin, *route.folders))
            has_unknown_deployer = source is not None and source.real in self._uncertain
            if has_unknown_deployer or (folder.cluster.is_own and is_sent_away):
                return {_UNKNOWN}
            for origin in _origins(deployer, self._state):
                destinations.add(_Destination(folder.cluster, origin))
        return destinations


def _environments(state: Rendering) -> Environments:
    environments = Environments()
    for namesakes in group_by(state.deployments, _deployer_path):
        definitions = group_by(namesakes, lambda item: item.deployer.source)
        # An equal copy of a deployer can be the one that bootstraps the same cluster.
        if len({frozenset(map(_deployed_content, items)) for items in definitions}) > 1:
            for item in namesakes:
                for origin in _origins(item.deployer, state):
                    environments.add(_deployer_path(item), origin)
    return environments


def _origins(deployer: Declaration, state: Rendering) -> list[str]:
    # With the slash, a kustomization counts as a directory, and so does a file of deployers.
    return [f"{item.names[0]}/" for item in state.references.as_deployed(deployer)]


def _paths_sent_away(state: Rendering) -> set[str]:
    """Return what goes to other clusters. The own cluster of a deployer in it is one of those."""
    sources = (item.source for item in state.deployments if not item.folder.cluster.is_own)
    return {path for item in filter(None, sources) for path in (item.extent, *item.listed_paths)}


def _folders_with_unknown_deployers(state: Rendering) -> set[str]:
    """Return the deployed folders that a path with a parameter can lead to as well."""
    folders = {item.source.real for item in state.deployments if item.source}
    unresolved = (item for item in state.deployments if item.source is None)
    return {
        path for item in unresolved for path in item.possible_folders(folders, state.inventory)
    }


def with_distant_sources(
    targets: Mapping[str, ManifestSet], destinations: Destinations
) -> dict[str, ManifestSet]:
    """Set `Policy.distant_sources` in all targets."""
    by_namespace: dict[str, set[str]] = defaultdict(set)
    for target in targets.values():
        for workload in target.definitions.values():
            by_namespace[workload.pod.namespace].add(workload.source)

    def marked(policy: Policy) -> Policy:
        sources = by_namespace[policy.namespace]
        distant = (source for source in sources if destinations.are_apart(policy.source, source))
        return evolve(policy, distant_sources=frozenset(distant))

    return {
        name: evolve(target, policies=tuple(map(marked, target.policies)))
        for name, target in targets.items()
    }


def _deployer_path(item: Deployment) -> str:
    deployer = item.deployer
    return f"{deployer.kind}/{deployer.namespace}/{deployer.element or deployer.name}"


def _deployed_content(item: Deployment) -> str:
    values = item.folder.variables.values if item.folder.variables else {}
    return repr([item.folder.path, {name: value and value.text for name, value in values.items()}])
