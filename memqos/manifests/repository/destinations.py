"""Tell whether two folders go to different clusters, so that their policies and pods never meet.

Argo CD names each cluster. Flux does not, but two directories that define the same deployer in
different ways, as ``clusters/test`` and ``clusters/prod`` do, cannot be for one cluster.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from itertools import product
from typing import NamedTuple

from attrs import evolve

from memqos.base._util import group_by
from memqos.manifests.definitions import Environments
from memqos.manifests.manifest_set import ManifestSet
from memqos.manifests.policies import Policy
from memqos.manifests.releases.model import Cluster
from memqos.manifests.repository.state import Rendering
from memqos.manifests.repository.targets import Deployment, Target


class _Destination(NamedTuple):
    cluster: Cluster
    origin: str  # the file or the kustomization that has the outermost deployer


class Destinations:
    """Where each *source* goes, which is a deployed folder or a plain manifest in one."""

    def __init__(self, state: Rendering, groups: Iterable[Sequence[Target]]) -> None:
        """The first target in each of the `groups` stands for all of them."""
        self._state = state
        self._environments = Environments()
        for namesakes in group_by(state.deployments, _deployer_path):
            if len(set(map(_deployed_content, namesakes))) > 1:
                for item in namesakes:
                    for destination in self._of_deployment(item):
                        self._environments.add(_deployer_path(item), destination.origin)
        self._by_target = {
            group[0].name: self._of_deployments(target.deployment for target in group)
            for group in groups
        }
        self._by_file: dict[str, set[_Destination]] = defaultdict(set)
        for item in state.unchanged:
            for file in item.source.listed_paths if item.source else ():
                self._by_file[file] |= self._of_deployment(item)

    def are_apart(self, first_source: str, second_source: str) -> bool:
        """Return whether the repository shows that no cluster gets both sources."""
        first, second = self._of_source(first_source), self._of_source(second_source)
        return bool(first and second) and all(
            self._differ(*pair) for pair in product(first, second)
        )

    def _differ(self, first: _Destination, second: _Destination) -> bool:
        for one, other in zip(first.cluster, second.cluster):
            if one and other and one != other:
                return True
        is_same_remote = first.cluster == second.cluster and first.cluster.is_remote
        return not is_same_remote and self._environments.are_different(first.origin, second.origin)

    def _of_source(self, source: str) -> set[_Destination]:
        if source in self._by_target:
            return self._by_target[source]
        return self._by_file.get(self._state.inventory.paths.real(source), set())

    def _of_deployments(self, items: Iterable[Deployment | None]) -> set[_Destination]:
        return {each for item in filter(None, items) for each in self._of_deployment(item)}

    def _of_deployment(self, item: Deployment) -> set[_Destination]:
        # With the slash, a kustomization counts as a directory, and so does a file of deployers.
        deployers = self._state.references.as_deployed(item.deployer)
        return {_Destination(item.folder.cluster, f"{each.names[0]}/") for each in deployers}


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
    """An equal copy of a deployer can be the one that bootstraps the same cluster."""
    values = item.folder.variables.values if item.folder.variables else {}
    return repr([item.folder.path, {name: value and value.text for name, value in values.items()}])
