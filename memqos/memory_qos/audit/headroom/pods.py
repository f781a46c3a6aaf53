"""Measure the pods."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from memqos.base.qos import QOSClass
from memqos.base.quantity import format_bytes
from memqos.base.wording import join_words
from memqos.manifests.pod import pod_request, to_bytes
from memqos.memory_qos.audit.audited import PROTECTION, AuditedNode
from memqos.memory_qos.audit.headroom.signals import _LISTED, _MIB, _active_file, _working_set
from memqos.memory_qos.hierarchy import CgroupNames


# A pod or the daemons can cause a shortage only if they exceed their share by more than this.
_FAR_ABOVE_BYTES = 32 * _MIB


class _PodUsage(NamedTuple):
    name: str
    working_set: int
    request: int
    priority: int
    is_listed: bool
    is_evictable: bool
    active_cache: int | None


def _pod_usages(node: AuditedNode, names: CgroupNames) -> Iterator[_PodUsage]:
    """Yield the usage of each pod. kubelet never evicts static or critical pods."""
    pods = {pod.uid: pod for pod in node.pods.values()}
    for cgroup in node.tree.cgroups:
        identity = names.identities[cgroup.path]
        if identity.uid is None or not identity.is_pod:
            continue
        audited, pod = node.by_path[cgroup.path], pods.get(identity.uid)
        working_set = _working_set(cgroup)
        working_set = (audited.usage or 0) if working_set is None else working_set
        name = names.pods.get(identity.uid, f"pod{identity.uid}")
        if pod is not None:
            request = to_bytes(pod_request(pod, pod_level=node.plan.config.pod_level_resources))
            priority, is_evictable = pod.priority, not pod.critical
        else:
            files = ("memory.max",) if identity.qos is QOSClass.GUARANTEED else PROTECTION
            request = max(audited.sizes[file] for file in files)
            priority, is_evictable = 0, "-" in identity.uid  # A static pod's UID is a plain hash.
        yield _PodUsage(
            name,
            working_set,
            request,
            priority,
            pod is not None,
            is_evictable,
            _active_file(cgroup),
        )


def _eviction_rank(pod: _PodUsage) -> tuple[bool, int, int]:
    """Sort as ``rankMemoryPressure`` in kubelet's eviction manager does."""
    return pod.working_set <= pod.request, pod.priority, pod.request - pod.working_set


def _above_request(pods: Iterable[_PodUsage]) -> list[_PodUsage]:
    listed = (pod for pod in pods if pod.is_listed)
    above = (pod for pod in listed if pod.working_set - pod.request > _FAR_ABOVE_BYTES)
    return sorted(above, key=lambda pod: pod.request - pod.working_set)


def _largest_pods(
    pods: Sequence[_PodUsage], named: Sequence[_PodUsage] = ()
) -> tuple[str, list[_PodUsage]]:
    """Return sentences about the pods that fill a node, if they add to `named`, and those pods."""
    by_size = sorted(pods, key=lambda pod: -pod.working_set)[:_LISTED]
    label, shown = "Usage is furthest above the request in", _above_request(pods)[:_LISTED]
    if not all(pod.is_listed for pod in by_size):
        label, shown = "The most memory is held by", by_size
    if named and all(pod in named or pod.working_set <= pod.request for pod in shown):
        shown = []
    text = f" {label} {_list_pods(shown)}." if shown else ""
    # A pod within its request can still hold more than all of those together.
    if by_size and by_size[0].working_set > sum(pod.working_set for pod in {*shown, *named}):
        text += f" The most memory is held by {_list_pods(by_size[:1])}."
        shown = [*shown, by_size[0]]
    return text, shown


def _list_pods(pods: Iterable[_PodUsage]) -> str:
    return join_words(
        [
            f"{pod.name} (uses {format_bytes(pod.working_set)}"
            + (f", requests {format_bytes(pod.request)})" if pod.is_listed else ")")
            for pod in pods
        ]
    )
