"""Give each container the peaks of all pods of its workload, including pods that no longer exist.

Prometheus has only the names of those pods, so a name must show its workload, as
``web-5d8f7c9b6d-x2x7k`` shows the Deployment ``web``. The namespace must be equal too. A workload
of the same name in another namespace can be another tenant's or another environment's.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

from memqos.manifests.pods.owners import (
    REPLICATING_KINDS,
    Owner,
    as_in_pod_names,
    owners_of_shortened_name,
    possible_owners,
    workload_name,
)
from memqos.manifests.pods.pod import Pod, workload_object
from memqos.memory_qos.plan.usage.peaks import Peaks
from memqos.memory_qos.plan.usage.readings import Sample
from memqos.memory_qos.usage_table import PeakScope, UnmatchedPeak, UsageSource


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
    """The result of `match_peaks`.

    Attributes:
        by_container: The peaks, by the path of a pod or template, and by container.
        kills: By the same keys, the name of a pod in which the container was OOM-killed since the
            peaks began.
    """

    by_container: Mapping[tuple[str, str], ContainerPeaks]
    kills: Mapping[tuple[str, str], str]
    scope: PeakScope

    def find(self, pod: Pod, container: str) -> ContainerPeaks | None:
        """Return the peaks of a container in one of the matched pods, or in a replica of it."""
        return self.by_container.get((pod.template_path, container))


def match_peaks(peaks: Peaks, pods: Iterable[Pod], listed: Collection[Pod]) -> WorkloadPeaks:
    """Give each peak to the containers that it is about, or else list it as unmatched.

    Args:
        peaks: The result of `parse_peaks`.
        pods: The pods and templates to judge.
        listed: All that the input has, such as finished pods and those of a listed controller.
    """
    users: dict[_Origin, list[Pod]] = defaultdict(list)
    for pod in pods:
        users[_origin(pod)].append(pod)
    samples, rest = _sort_samples(peaks, users, listed)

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

    listed_namespaces = {pod.namespace for pod in listed}
    unmatched = [
        UnmatchedPeak(*key, size, key[0] in listed_namespaces) for key, size in rest.items()
    ]
    unmatched.sort(key=lambda item: item.anon_bytes, reverse=True)
    scope = PeakScope(peaks.period, {namespace for namespace, _ in peaks.by_pod}, unmatched)
    return WorkloadPeaks(by_container, _find_kills(users, listed, peaks.start_time), scope)


def _sort_samples(
    peaks: Peaks, users: Mapping[_Origin, Sequence[Pod]], listed: Iterable[Pod]
) -> tuple[Mapping[_Origin, Mapping[str, list[Sample]]], Mapping[tuple[str, str, str], int]]:
    """Return the samples of each origin's containers, and the highest peak of each other one."""
    # An owner reference shows the workload even if the pod's name does not, as in an indexed Job.
    known = {(pod.namespace, pod.name): _origin(pod) for pod in listed if pod.kind == "Pod"}
    defined = {
        origin: {container.name for pod in members for container in pod.containers}
        for origin, members in users.items()
    }
    kinds: dict[str, set[str]] = defaultdict(set)  # Trying only these saves time.
    for namespace, owner in users:
        if owner.kind in REPLICATING_KINDS:
            kinds[namespace].add(owner.kind)

    samples: dict[_Origin, dict[str, list[Sample]]] = defaultdict(lambda: defaultdict(list))
    rest: dict[tuple[str, str, str], int] = defaultdict(int)
    for (namespace, name), containers in peaks.by_pod.items():
        origins = {(namespace, owner) for owner in _owners_by_name(name, kinds[namespace])}
        if (namespace, name) in known:
            origins.add(known[namespace, name])
        for container, usage in containers.items():
            matches = [origin for origin in origins if container in defined.get(origin, ())]
            for origin in matches:
                samples[origin][container].append(Sample(usage, UsageSource.PEAK, name))
            if not matches:
                key = namespace, workload_name(name), container
                rest[key] = max(rest[key], usage.anon_bytes)
    return samples, rest


def _find_kills(
    users: Mapping[_Origin, Sequence[Pod]], listed: Iterable[Pod], start_time: int
) -> dict[tuple[str, str], str]:
    """Give each kill to its own pod if that is judged, or else to one that stands for it."""
    kills = {}
    for pod in listed:
        for container, time in pod.oom_kill_times:
            members = users.get(_origin(pod))
            if members and (time is None or time >= start_time):
                paths = [member.path for member in members]
                kills[pod.path if pod.path in paths else paths[0], container] = pod.name
    return kills


def _origin(pod: Pod) -> _Origin:
    return pod.namespace, _naming_owner(pod)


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
