"""Decide which LimitRanges and quotas reach the plain manifests in a deployed folder.

Plain manifests share their policies, but targets do not. A folder without a kustomization becomes
a target because of a single variable, which must not separate a pod from its LimitRange.
Only a deployer that sends them to different clusters does that.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping

from attrs import evolve

from memqos.manifests.admission.policies import Policy
from memqos.manifests.definitions import by_leading_parts, nearest_first
from memqos.manifests.manifest_set import ManifestSet
from memqos.manifests.pods.workload import Workload
from memqos.repository.files.paths import Paths
from memqos.repository.review.destinations import Destinations


#: The kind, the namespace and the name of an object, and for a workload, also its file.
type _Key = tuple[str, ...]


def with_shared_policies(
    targets: Mapping[str, ManifestSet], bare: ManifestSet, paths: Paths, destinations: Destinations
) -> dict[str, ManifestSet]:
    """Give each workload the policies that reach it among the `bare` files, as they are deployed.

    `targets` are what has become of those files.
    """
    deployed: dict[_Key, dict[str, Policy]] = defaultdict(dict)  # then by source
    for target in targets.values():
        for policy in target.policies:
            deployed[_policy_key(policy)][policy.source] = policy
    indexes = {key: by_leading_parts(by_source) for key, by_source in deployed.items()}
    written = {_workload_key(item, paths): item for item in bare.definitions.values()}
    bare_policies = _by_item(bare)

    def reaching(workload: Workload) -> Iterator[Policy]:
        original = written.get(_workload_key(workload, paths))
        # Without both namespaces, a deployer decides whether they are the same.
        items = original.pod.limit_ranges if original and original.has_namespace else ()
        for policy in dict.fromkeys(bare_policies[id(item)] for item in items):
            if not policy.has_namespace:
                continue
            for each in nearest_first(policy.source, indexes.get(_policy_key(policy), {})):
                if not destinations.are_apart(each.source, workload.source):
                    yield each
                    break

    return {name: _with_policies(item, reaching, destinations) for name, item in targets.items()}


def _with_policies(
    target: ManifestSet,
    reaching: Callable[[Workload], Iterable[Policy]],
    destinations: Destinations,
) -> ManifestSet:
    own = _by_item(target)
    definitions = {}
    policies = dict.fromkeys(target.policies)
    for path, workload in target.definitions.items():
        applied = {
            _policy_key(policy): policy
            for policy in (own[id(item)] for item in workload.pod.limit_ranges)
            if not destinations.are_apart(policy.source, workload.source)
        }
        for policy in reaching(workload):
            if policy.selects(workload):
                applied.setdefault(_policy_key(policy), policy)
        items = tuple(item for policy in applied.values() for item in policy.items)
        definitions[path] = evolve(workload, pod=evolve(workload.pod, limit_ranges=items))
        policies.update(dict.fromkeys(applied.values()))
    return evolve(target, definitions=definitions, policies=tuple(policies))


def _by_item(manifests: ManifestSet) -> dict[int, Policy]:
    return {id(item): policy for policy in manifests.policies for item in policy.items}


def _policy_key(policy: Policy) -> _Key:
    return policy.kind, policy.namespace, policy.name


def _workload_key(workload: Workload, paths: Paths) -> _Key:
    pod = workload.pod
    return pod.kind, pod.namespace, pod.name, paths.real(workload.origin or workload.source)
