"""Measure how much memory a node has left, and whether pods or system daemons use the rest.

Each has a *share* that the scheduler relies on: a pod has its request, and the daemons have
kubeReserved plus systemReserved. Usage above a share is *excess*.
"""

from __future__ import annotations

from typing import NamedTuple

from attrs import frozen

from memqos.memory_qos.audit.audited import AuditedNode
from memqos.memory_qos.audit.headroom.daemons import (
    Daemon,
    advise_freeing_daemon,
    find_largest_daemons,
    measure_daemon_subtrees,
)
from memqos.memory_qos.audit.headroom.pods import (
    FAR_ABOVE_BYTES,
    PodUsage,
    measure_pods,
    pods_far_above_request,
)
from memqos.memory_qos.audit.headroom.signals import (
    Signal,
    allocatable_bytes,
    allocatable_signal,
    counts_hugepages_as_used,
    node_signal,
    node_thresholds,
)
from memqos.memory_qos.hierarchy import CgroupNames
from memqos.reporting.advice import Advice
from memqos.reporting.serialize import pick


# An eviction signal is close to its threshold within this share of the node's capacity.
_CLOSE_PERCENT = 5


@frozen(kw_only=True)
class NodeMemory:
    """A node's memory figures in bytes. A figure is None if its input is missing.

    Attributes:
        capacity_bytes: MemTotal.
        available_bytes: kubelet's ``memory.available`` signal.
        hugepage_bytes: The hugepages that this signal counts as available, or 0.
        eviction_threshold_bytes: The higher of the hard and soft thresholds, or 0 without one.
        allocatable_available_bytes: kubelet's ``allocatableMemory.available`` signal, which is the
            limit of kubepods minus its working set. Also None if kubelet does not evict on it.
        allocatable_threshold_bytes: The threshold of that signal.
        daemons_bytes: The working set of the cgroups outside kubepods.
        reserved_bytes: The sum of ``kubeReserved`` and ``systemReserved``.
        allocatable_bytes: The most that all pods together can use.
        above_request: The ``namespace/name``, working set and request of the pods in the pod list
            whose usage is far above their request, furthest first.
        pod_excess: The name of each pod, and how far its working set is above its request.
        daemons_fix: How to free the memory of the largest daemon.
    """

    capacity_bytes: int | None = None
    available_bytes: int | None = None
    hugepage_bytes: int = 0
    eviction_threshold_bytes: int | None = None
    allocatable_available_bytes: int | None = None
    allocatable_threshold_bytes: int | None = None
    daemons_bytes: int | None = None
    reserved_bytes: int | None = None
    allocatable_bytes: int | None = None
    above_request: tuple[tuple[str, int, int], ...] = ()
    pod_excess: tuple[tuple[str, int], ...] = ()
    daemons_fix: Advice | None = None

    @property
    def margin_bytes(self) -> int:
        """The distance from a threshold within which the node counts as close to it."""
        return (self.capacity_bytes or 0) * _CLOSE_PERCENT // 100

    @property
    def daemons_excess_bytes(self) -> int:
        """How far the daemons are above their reservation. 0 if either is unknown."""
        if self.daemons_bytes is None or self.reserved_bytes is None:
            return 0
        return max(0, self.daemons_bytes - self.reserved_bytes)

    @property
    def pods_excess_bytes(self) -> int:
        """The total excess of all pods, including those whose request is only an estimate."""
        return sum(size for _, size in self.pod_excess)

    def is_low(self, available_bytes: int | None) -> bool:
        """Return whether a figure is close to the eviction threshold or below. False for None."""
        threshold = self.eviction_threshold_bytes or 0
        return available_bytes is not None and available_bytes < threshold + self.margin_bytes

    def lacks_room_for(self, size_bytes: int) -> bool:
        """Return whether this much more usage would bring a signal close to its threshold."""
        signals = (
            (self.available_bytes, self.eviction_threshold_bytes),
            (self.allocatable_available_bytes, self.allocatable_threshold_bytes),
        )
        return any(
            available is not None and available - size_bytes < (threshold or 0) + self.margin_bytes
            for available, threshold in signals
        )

    @property
    def is_within_shares(self) -> bool:
        """Whether no pod or daemon is far above its request or reservation. False if unknown."""
        if self.daemons_bytes is None or self.reserved_bytes is None:
            return False
        excess = [self.daemons_excess_bytes, *(size for _, size in self.pod_excess)]
        return max(excess) <= FAR_ABOVE_BYTES

    def to_dict(self) -> dict[str, int | None]:
        """Convert the figures to JSON."""
        return {
            **pick(self, "capacity_bytes available_bytes eviction_threshold_bytes"),
            **pick(self, "allocatable_available_bytes allocatable_threshold_bytes"),
            **pick(self, "daemons_bytes reserved_bytes"),
        }


class MeasuredNode(NamedTuple):
    """A node's memory figures, with the details that only the checks need."""

    node: AuditedNode
    memory: NodeMemory
    signals: list[Signal]  # those that are known, with memory.available first
    pods: list[PodUsage]
    largest_daemons: list[Daemon]  # largest first; empty only if memory.daemons_bytes is None


def measure_node(node: AuditedNode, names: CgroupNames) -> MeasuredNode:
    """Measure the node's memory as kubelet does."""
    config, facts = node.plan.config, node.plan.node
    threshold, _ = node_thresholds(node)  # It can be known even if the signal is not.
    whole_node, allocatable = node_signal(node), allocatable_signal(node)
    daemon_subtrees = measure_daemon_subtrees(node)
    pods = list(measure_pods(node, names))
    largest_daemons = find_largest_daemons(daemon_subtrees, node) if daemon_subtrees else []
    reserved = config.kube_reserved_bytes + config.system_reserved_bytes
    hugepages = facts.hugepage_bytes or 0
    memory = NodeMemory(
        capacity_bytes=facts.capacity_bytes,
        available_bytes=whole_node.available if whole_node else None,
        hugepage_bytes=0 if counts_hugepages_as_used(node) else hugepages,
        eviction_threshold_bytes=threshold,
        allocatable_available_bytes=allocatable.available if allocatable else None,
        allocatable_threshold_bytes=allocatable.threshold if allocatable else None,
        daemons_bytes=sum(daemon_subtrees.values()) if daemon_subtrees else None,
        reserved_bytes=reserved if node.has_full_config else None,
        allocatable_bytes=allocatable_bytes(node),
        above_request=tuple(
            (pod.name, pod.working_set, pod.request) for pod in pods_far_above_request(pods)
        ),
        pod_excess=tuple((pod.name, pod.excess) for pod in pods),
        daemons_fix=advise_freeing_daemon(largest_daemons[0]) if largest_daemons else None,
    )
    signals = [signal for signal in (whole_node, allocatable) if signal is not None]
    return MeasuredNode(node, memory, signals, pods, largest_daemons)
