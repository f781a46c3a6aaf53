"""Measure each pod against its request, and choose the pods to name when memory is short.

A pod is *listed* if it is in the pod list that the user passed. Any other pod is known only from
its cgroup, so its request and its priority are estimates.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from memqos.base.qos import QOSClass
from memqos.base.quantity import format_bytes
from memqos.base.wording import join_words
from memqos.memory_qos.audit.audited import PROTECTION, AuditedCgroup, AuditedNode
from memqos.memory_qos.audit.headroom.signals import active_cache_bytes, working_set_bytes
from memqos.memory_qos.hierarchy import CgroupNames


#: A pod or the daemons can cause a shortage only if they exceed their share by more than this.
FAR_ABOVE_BYTES = 32 << 20
#: The most pods that one sentence names.
MAX_NAMED_PODS = 3


class PodUsage(NamedTuple):
    """What kubelet considers when it evicts a pod. Sizes are in bytes."""

    name: str
    working_set: int
    request: int
    priority: int
    is_listed: bool
    is_evictable: bool  # kubelet never evicts static or critical pods.
    active_cache: int | None

    @property
    def excess(self) -> int:
        """How far the working set is above the request, or 0."""
        return max(0, self.working_set - self.request)


def measure_pods(node: AuditedNode, names: CgroupNames) -> Iterator[PodUsage]:
    """Yield the usage of each pod that has a cgroup."""
    listed_pods = {pod.uid: pod for pod in node.pods.values()}
    for cgroup in node.tree.cgroups:
        identity = names.identities[cgroup.path]
        if identity.uid is None or not identity.is_pod:
            continue
        audited, pod = node.by_path[cgroup.path], listed_pods.get(identity.uid)
        working_set = working_set_bytes(cgroup)
        if working_set is None:
            working_set = audited.usage or 0
        if pod is not None:
            request = node.plan.config.request_bytes(pod)
            priority, is_evictable = pod.priority, not pod.critical
        else:
            request = _estimate_request(audited, identity.qos)
            is_static = "-" not in identity.uid  # A static pod's UID is a hash, not a UUID.
            priority, is_evictable = 0, not is_static
        yield PodUsage(
            name=names.pods.get(identity.uid, f"pod{identity.uid}"),
            working_set=working_set,
            request=request,
            priority=priority,
            is_listed=pod is not None,
            is_evictable=is_evictable,
            active_cache=active_cache_bytes(cgroup),
        )


def _estimate_request(pod: AuditedCgroup, qos: QOSClass | None) -> int:
    if qos is QOSClass.GUARANTEED:  # Its request equals its limit.
        return pod.sizes["memory.max"]
    # If kubelet protects the pod at all, it protects the request.
    return max(pod.sizes[file] for file in PROTECTION)


def first_to_be_evicted(pods: Iterable[PodUsage]) -> list[PodUsage]:
    """Return the start of kubelet's eviction order."""
    evictable = (pod for pod in pods if pod.is_evictable)
    return sorted(evictable, key=_eviction_rank)[:MAX_NAMED_PODS]


def _eviction_rank(pod: PodUsage) -> tuple[bool, int, int]:
    """Sort as ``rankMemoryPressure`` in kubelet's eviction manager does."""
    return pod.working_set <= pod.request, pod.priority, pod.request - pod.working_set


def pods_far_above_request(pods: Iterable[PodUsage]) -> list[PodUsage]:
    """Return the listed pods that use far more than they request, furthest first."""
    above = (pod for pod in pods if pod.is_listed and pod.excess > FAR_ABOVE_BYTES)
    return sorted(above, key=lambda pod: -pod.excess)


class Suspects(NamedTuple):
    """The pods that probably fill a node."""

    ranked: list[PodUsage]
    is_ranked_by_excess: bool  # Otherwise, they are ranked by working set.
    dominant: PodUsage | None  # another pod, which holds more than all named pods together

    @property
    def names(self) -> list[str]:
        """The names of all of these pods."""
        pods = [*self.ranked, self.dominant] if self.dominant else self.ranked
        return [pod.name for pod in pods]


def find_suspects(pods: Sequence[PodUsage], already_named: Sequence[PodUsage] = ()) -> Suspects:
    """Choose the pods to blame for a shortage, in a message that has `already_named` some."""
    largest = sorted(pods, key=lambda pod: -pod.working_set)[:MAX_NAMED_PODS]
    knows_requests = all(pod.is_listed for pod in largest)
    ranked = pods_far_above_request(pods)[:MAX_NAMED_PODS] if knows_requests else largest

    # A second list is worth reading only if it adds a pod that exceeds its request.
    if already_named and not any(pod.excess and pod not in already_named for pod in ranked):
        ranked = []

    # A pod within its request can still hold more than all of those together.
    named_bytes = sum(pod.working_set for pod in {*ranked, *already_named})
    dominant = largest[0] if largest and largest[0].working_set > named_bytes else None
    return Suspects(ranked, is_ranked_by_excess=knows_requests, dominant=dominant)


def describe_suspects(suspects: Suspects) -> Iterator[str]:
    """Yield the sentences that name the pods."""
    if suspects.ranked and suspects.is_ranked_by_excess:
        yield f"Usage is furthest above the request in {list_pods(suspects.ranked)}."
    elif suspects.ranked:
        yield f"The most memory is held by {list_pods(suspects.ranked)}."
    if suspects.dominant:
        yield f"The most memory is held by {list_pods([suspects.dominant])}."


def list_pods(pods: Iterable[PodUsage]) -> str:
    """Name each pod with its usage, and with its request unless that is an estimate."""
    entries = []
    for pod in pods:
        request = f", requests {format_bytes(pod.request)}" if pod.is_listed else ""
        entries.append(f"{pod.name} (uses {format_bytes(pod.working_set)}{request})")
    return join_words(entries)
