"""Find the pods that memory.high has throttled."""

from __future__ import annotations

from collections import Counter

from attrs import frozen

from memqos.cgroup.pressure import parse_pressure
from memqos.cgroup.tree import CgroupTree
from memqos.cgroup.values import parse_flat
from memqos.memory_qos.hierarchy import identify


@frozen
class ThrottledPod:
    """A pod's cumulative throttling counters.

    Attributes:
        uid: The pod's UID.
        high_events: How often the pod or one of its containers exceeded memory.high.
        stall_us: Microseconds in which some task waited for memory; None without PSI.
    """

    uid: str
    high_events: int
    stall_us: int | None


def throttled_pods(tree: CgroupTree) -> tuple[ThrottledPod, ...]:
    """Return the pods that have exceeded memory.high at least once.

    Source: the memory controller in the kernel's ``admin-guide/cgroup-v2.rst``.

    Args:
        tree: The node's cgroups, with memory.events and memory.pressure.

    Returns:
        The cumulative counters of each throttled pod.

    Raises:
        InputError: A memory.events or memory.pressure file is malformed.
    """
    identities = identify(cgroup.path for cgroup in tree.cgroups)
    events: Counter[str] = Counter()
    stalls = {}
    for cgroup in tree.cgroups:
        identity = identities[cgroup.path]
        if identity.uid is None:
            continue
        is_pod = identity.is_pod
        # With memory_localevents, a pod's counters do not include those of its containers.
        if is_pod or tree.local_events:
            counters = cgroup.value("memory.events", parse_flat) or {}
            events[identity.uid] += counters.get("high", 0)
        pressure = cgroup.value("memory.pressure", parse_pressure) if is_pod else None
        if pressure:
            stalls[identity.uid] = pressure.some.total_us
    return tuple(ThrottledPod(uid, high, stalls.get(uid)) for uid, high in events.items() if high)
