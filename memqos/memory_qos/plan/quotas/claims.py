"""Find the workloads that each ResourceQuota can apply to, and which of them can run together.

A repository has more workloads than any one cluster gets, such as the overlays for test and
production, or a file that no kustomization lists. Adding those up would exceed a correct quota.
A *source* is a plain file, or the name of a target that was rendered.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Container, Iterable, Iterator, Mapping
from functools import cache
from typing import NamedTuple

from memqos.base._util import group_by
from memqos.base.subjects import Subject
from memqos.manifests.admission.api_server import QUOTA, default_requests
from memqos.manifests.admission.policies import Policy
from memqos.manifests.combinations import combinations
from memqos.manifests.definitions import Environments, nearest_to
from memqos.manifests.manifest_set import ManifestSet
from memqos.manifests.pods.counts import UNKNOWN_COUNT, DefaultCount
from memqos.manifests.pods.pod import LimitRangeItem, Pod
from memqos.manifests.pods.workload import Workload
from memqos.manifests.resolve import Admitted


class Claim(NamedTuple):
    """A new workload that quotas can apply to."""

    workload: Workload
    target: str
    admitted: Pod  # with the defaults of its own target, and the quotas that certainly apply
    likely: Pod  # with the defaults of the other targets' LimitRanges too
    minimums: Mapping[str, int]  # the minReplicas of the autoscalers that name it, by source

    def certain_number(self, sources: Container[str]) -> int:
        """Return how many pods run at least, if it is deployed with the given sources."""
        counts = (count for count in self._counts(sources) if not isinstance(count, DefaultCount))
        return max(counts, default=0)

    def likely_number(self, sources: Container[str]) -> int:
        """Like `certain_number`, but assume that each variable keeps its default."""
        return max(self._counts(sources), default=0)

    def _counts(self, sources: Container[str]) -> Iterator[int]:
        own, replicas = self.workload.source, self.workload.replicas
        if replicas == 0:
            return  # An autoscaler leaves such a workload alone.
        if replicas is not UNKNOWN_COUNT:
            yield replicas
        minimums = {
            source: minimum
            for source, minimum in self.minimums.items()
            if source == own or source in sources
        }
        if minimums:
            yield nearest_to(own, minimums)


class Layout:
    """What the targets show about which sources are deployed together."""

    def __init__(self, targets: Collection[ManifestSet]) -> None:
        self._undeployed = {file for target in targets for file in target.undeployed_files}
        self._environments = Environments()
        workloads = (item for target in targets for item in target.definitions.values())
        for namesakes in group_by(workloads, object_path):
            if len(namesakes) > 1:
                for workload in namesakes:
                    self._environments.add(object_path(workload), _as_folder(workload.source))

    def are_rivals(self, first: str, second: str) -> bool:
        """Return whether two sources, or folders above them, define the same workload."""
        return self._environments.are_different(_as_folder(first), _as_folder(second))

    def possible_groups(self, quota: Policy, sources: Collection[str]) -> Iterator[list[str]]:
        """Yield the groups of these sources that one cluster can get together with a quota."""
        if quota.source in self._undeployed:
            yield [quota.source]
            return
        deployed = [source for source in sources if source not in self._undeployed]
        clusters: Iterable[list[str]] = [deployed]
        if quota.clusters:
            clusters = quota.clusters.by_cluster(quota.source, deployed)
        # Most clusters get the same sources.
        for cluster in dict.fromkeys(map(tuple, clusters)):
            by_folder = {_as_folder(source): source for source in cluster}
            for folders in combinations(self._environments, _as_folder(quota.source), by_folder):
                yield [by_folder[folder] for folder in folders]


def claims_by_quota(
    targets: Mapping[str, ManifestSet],
    admitted: Mapping[str, Admitted],
    layout: Layout,
    minor_version: int,
) -> dict[Policy, list[Claim]]:
    """Return the workloads of each quota. It reaches them just as a LimitRange does."""
    policies = (policy for target in targets.values() for policy in target.policies)
    quotas = {policy.items[0]: policy for policy in policies if policy.kind == QUOTA}
    target_of = {path: name for name, target in targets.items() for path in target.definitions}
    autoscalers = _Autoscalers(targets, layout)

    @cache
    def scoped_quotas(target: str) -> dict[str, list[dict[str, Policy]]]:
        return _quotas_with_default_class(targets[target])

    claims: dict[Policy, list[Claim]] = defaultdict(list)
    for workload, pod, of_other_targets in with_policies_of_other_targets(targets, admitted):
        target, source = target_of[pod.path], workload.source
        scoped = (nearest_to(source, each) for each in scoped_quotas(target)[pod.namespace])
        # The other quotas of its own target are in `Pod.limit_ranges` if they reach it.
        by_default_class = (quota for quota in scoped if not quota.selects(workload))
        possible: list[LimitRangeItem] = []
        for policy in (*of_other_targets, *by_default_class):
            is_apart = policy.is_apart_from(workload) or layout.are_rivals(policy.source, source)
            if policy.probably_selects(workload) and not (policy.kind == QUOTA and is_apart):
                possible += policy.items
        items = [item for item in dict.fromkeys((*pod.limit_ranges, *possible)) if item in quotas]
        if items:
            likely = default_requests(pod, possible, minor_version=minor_version)
            claim = Claim(workload, target, pod, likely, autoscalers.minimums(workload, target))
            for item in items:
                claims[quotas[item]].append(claim)
    return claims


def _quotas_with_default_class(target: ManifestSet) -> dict[str, list[dict[str, Policy]]]:
    """Return the definitions of each quota that a default PriorityClass can bring to a pod.

    They are by namespace, and then by source. `Pod.limit_ranges` lacks such a quota.
    """
    by_namespace = defaultdict(list)
    scoped = (policy for policy in target.policies if policy.default_classes)
    for namesakes in group_by(scoped, lambda policy: (policy.namespace, policy.name)):
        by_namespace[namesakes[0].namespace].append({item.source: item for item in namesakes})
    return by_namespace


class _Autoscalers:
    """The autoscalers of all targets."""

    def __init__(self, targets: Mapping[str, ManifestSet], layout: Layout) -> None:
        self._layout = layout
        self._minimums: dict[str, dict[str, int]] = defaultdict(dict)  # by workload and source
        self._target_of: dict[str, str] = {}
        for name, target in targets.items():
            for autoscaler in target.autoscalers:
                self._minimums[autoscaler.workload][autoscaler.source] = autoscaler.minimum
                self._target_of[autoscaler.source] = name

    def minimums(self, workload: Workload, target: str) -> dict[str, int]:
        """Return `Claim.minimums`. Like a policy, another target needs a stated namespace."""
        by_source, own = self._minimums[object_path(workload)], workload.source
        if own in by_source:
            return {own: by_source[own]}
        return {
            source: minimum
            for source, minimum in by_source.items()
            if (workload.has_namespace or self._target_of[source] == target)
            and not self._layout.are_rivals(source, own)
        }


def object_path(workload: Workload) -> str:
    """Return the path that all definitions of a workload share."""
    return Subject.parse(workload.pod.path).object_path


def _as_folder(source: str) -> str:
    """Return a path for `Environments` in which the source is a directory without any below it.

    Two files in one directory can then be rivals, and so can ``app`` and ``app/overlays/prod``.
    """
    return f"{source}//"


def with_policies_of_other_targets(
    targets: Mapping[str, ManifestSet], admitted: Mapping[str, Admitted]
) -> Iterator[tuple[Workload, Pod, list[Policy]]]:
    """Yield each new workload as written, its admitted pod, and other targets' policies for it.

    Both must state the same namespace. Even then, they can be meant for different clusters.
    Nothing is yielded if there is no policy at all.
    """
    if not any(target.policies for target in targets.values()):
        return
    by_namespace: dict[str, dict[tuple[str, str], list[tuple[Policy, ManifestSet]]]] = {}
    for target in targets.values():
        for policy in target.policies:
            if policy.has_namespace:
                by_name = by_namespace.setdefault(policy.namespace, {})
                by_name.setdefault((policy.kind, policy.name), []).append((policy, target))
    defined = {
        id(item): {Subject.parse(path).object_path for path in item.definitions}
        for item in targets.values()
    }

    for name, target in targets.items():
        own = {(item.kind, item.namespace, item.name) for item in target.policies}
        for pod in (item.pod for item in admitted[name].workloads):
            workload = target.definitions[pod.path]  # It lacks the defaults, as a new pod does.
            if workload.is_stored:
                continue
            by_name = by_namespace.get(pod.namespace, {}) if workload.has_namespace else {}
            object_path = Subject.parse(pod.path).object_path
            # Overlays for different clusters each define the policy, or the workload.
            policies = [
                policy
                for (kind, policy_name), copies in by_name.items()
                if (kind, pod.namespace, policy_name) not in own
                for policy, owner in copies
                if object_path not in defined[id(owner)] and not policy.is_apart_from(workload)
            ]
            yield workload, pod, policies
