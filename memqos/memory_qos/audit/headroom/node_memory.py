"""A node's memory figures."""

from __future__ import annotations

from attrs import frozen

from memqos.memory_qos.audit.headroom.pods import _FAR_ABOVE_BYTES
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

    def lacks_room_for(self, size_bytes: int) -> bool:
        """Return whether this much more usage would bring a signal close to its threshold."""
        signals = (
            (self.available_bytes, self.eviction_threshold_bytes),
            (self.allocatable_available_bytes, self.allocatable_threshold_bytes),
        )
        return any(
            available is not None and available - size_bytes < (threshold or 0) + _spare(self)
            for available, threshold in signals
        )

    @property
    def is_within_shares(self) -> bool:
        """Whether no pod or daemon is far above its request or reservation. False if unknown."""
        if self.daemons_bytes is None or self.reserved_bytes is None:
            return False
        excess = [self.daemons_bytes - self.reserved_bytes, *(size for _, size in self.pod_excess)]
        return max(excess) <= _FAR_ABOVE_BYTES

    def to_dict(self) -> dict[str, int | None]:
        """Convert the figures to JSON."""
        return {
            **pick(self, "capacity_bytes available_bytes eviction_threshold_bytes"),
            **pick(self, "allocatable_available_bytes allocatable_threshold_bytes"),
            **pick(self, "daemons_bytes reserved_bytes"),
        }


def _margin(memory: NodeMemory) -> int:
    """Return the available bytes below which the node is close to its eviction threshold."""
    return (memory.eviction_threshold_bytes or 0) + _spare(memory)


def _spare(memory: NodeMemory) -> int:
    """Return the headroom in bytes below which the node counts as close to a threshold."""
    return (memory.capacity_bytes or 0) * _CLOSE_PERCENT // 100


def _estimated_pods_excess(memory: NodeMemory) -> int:
    """Return the bytes that pods use above their requests, including pods that are not listed."""
    return sum(size for _, size in memory.pod_excess)
