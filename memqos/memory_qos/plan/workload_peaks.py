"""Give each container the peaks of all pods of its workload, including pods that no longer exist.

Prometheus has only the names of those pods, so a name must show its workload, as
``web-5d8f7c9b6d-x2x7k`` shows the Deployment ``web``. The namespace must be equal too. A workload
of the same name in another namespace can be another tenant's or another environment's.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

from memqos.manifests.owners import (
    REPLICATING_KINDS,
    Owner,
    as_in_pod_names,
    owners_of_shortened_name,
    possible_owners,
)
from memqos.manifests.pod import Pod, workload_object
from memqos.memory_qos.plan.peaks import Peaks
from memqos.memory_qos.plan.usage import Sample
from memqos.memory_qos.usage_table import PeakPeriod, UsageSource


#: A namespace, and a workload or pod in it.
type _Origin = tuple[str, Owner]


class ContainerPeaks(NamedTuple):
    """The peaks of one container of a workload.

    Attributes:
        samples: The peak in each pod, in ascending order of anonymous memory.
        largest_working_set: The sample with the largest working set.
        is_ambiguous: Whether they also match a workload in which the container has other sizes.
    """

    samples: Sequence[Sample]
    largest_working_set: Sample
    is_ambiguous: bool

    def deciding_samples(self, limit: int | None) -> list[Sample]:
        """Return the samples of which one has the worst result under a limit."""
        deciding = [self.samples[-1], self.largest_working_set]
        # A peak above the limit proves nothing, so it must not hide a lower one that would stall.
        if limit and (within_limit := bisect_right(self.samples, limit, key=_anon_bytes)):
            deciding.append(self.samples[within_limit - 1])
        return list(dict.fromkeys(deciding))


class WorkloadPeaks(NamedTuple):
    """The result of `match_peaks`, by the path of a pod or template, and by container."""

    by_container: Mapping[tuple[str, str], ContainerPeaks]
    period: PeakPeriod

    def find(self, pod: Pod, container: str) -> ContainerPeaks | None:
        """Return the peaks of a container in one of the matched pods, or in a replica of it."""
        return self.by_container.get((pod.template_path, container))


def match_peaks(peaks: Peaks, pods: Iterable[Pod]) -> WorkloadPeaks:
    """Find the peaks of the containers in some pods or templates."""
    users: dict[_Origin, list[Pod]] = defaultdict(list)
    for pod in pods:
        users[pod.namespace, _naming_owner(pod)].append(pod)

    # An owner reference shows the workload even if the pod's name does not, as in an indexed Job.
    known = {
        (pod.namespace, pod.name): origin
        for origin, members in users.items()
        for pod in members
        if pod.kind == "Pod"
    }
    kinds: dict[str, set[str]] = defaultdict(set)  # Trying only these saves time.
    for namespace, owner in users:
        if owner.kind in REPLICATING_KINDS:
            kinds[namespace].add(owner.kind)
    samples: dict[_Origin, dict[str, list[Sample]]] = defaultdict(lambda: defaultdict(list))
    for (namespace, name), containers in peaks.by_pod.items():
        origins = {(namespace, owner) for owner in _owners_by_name(name, kinds[namespace])}
        if (namespace, name) in known:
            origins.add(known[namespace, name])
        for origin in filter(users.__contains__, origins):
            for container, usage in containers.items():
                samples[origin][container].append(Sample(usage, UsageSource.PEAK, name))

    by_container = {}
    for origin, by_name in samples.items():
        ambiguous = _containers_with_several_sizes(users[origin])
        for container, found in by_name.items():
            found.sort(key=_anon_bytes)
            if not _anon_bytes(found[-1]):  # The working set alone does not show the headroom.
                continue
            largest = max(found, key=lambda sample: sample.usage.working_set_bytes)
            matched = ContainerPeaks(found, largest, is_ambiguous=container in ambiguous)
            for pod in users[origin]:
                by_container[pod.template_path, container] = matched
    return WorkloadPeaks(by_container, peaks.period)


def _anon_bytes(sample: Sample) -> int:
    return sample.usage.anon_bytes


def _naming_owner(pod: Pod) -> Owner:
    """Return the owner that `_owners_by_name` yields for the other pods of a pod's workload."""
    owner = Owner(pod.owner_kind, pod.owner) if pod.kind == "Pod" else Owner(pod.kind, pod.name)
    if owner.kind == "ReplicationController":
        owner = owner._replace(kind="ReplicaSet")
    if owner.kind in REPLICATING_KINDS:
        return as_in_pod_names(owner)
    # An operator can name its pods as a built-in workload does, as in pg-1 and pg-2 for "pg".
    similar = (item for item in possible_owners(pod.name) if item.name == pod.owner)
    return next(similar, Owner(pod.kind, pod.name))


def _owners_by_name(pod_name: str, kinds: Iterable[str]) -> Iterator[Owner]:
    yield Owner("Pod", pod_name)
    yield from map(as_in_pod_names, possible_owners(pod_name, kinds))
    yield from owners_of_shortened_name(pod_name)


def _containers_with_several_sizes(pods: Sequence[Pod]) -> set[str]:
    """Compare one pod of each definition. In a rollout, the pods of one definition differ too."""
    if len(pods) == 1:
        return set()
    definitions = {workload_object(pod): pod for pod in pods}
    sizes = defaultdict(set)
    for pod in definitions.values():
        for container in pod.containers:
            sizes[container.name].add((container.requests.memory, container.limits.memory))
    return {name for name, distinct in sizes.items() if len(distinct) > 1}
