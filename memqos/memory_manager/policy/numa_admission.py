"""Predict whether the Memory and Topology Managers admit a Guaranteed container.

The model covers one container's memory and hugepages. It ignores CPU and device requests, which
can rule out more NUMA nodes. Source: ``memorymanager/policy_static.go`` and
``topologymanager/policy.go`` in kubelet.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from enum import StrEnum
from itertools import combinations
from typing import Final

from attrs import evolve, frozen

from memqos.base.quantity import bytes_quantity, is_hugepages, parse_exact_quantity
from memqos.base.versions import DEFAULT_KUBELET, Feature, kubelet_has
from memqos.errors import InputError
from memqos.kubelet.config import KubeletConfig
from memqos.kubelet.validation.choices import TOPOLOGY_POLICIES
from memqos.kubelet.validation.cpu_manager import has_cpu_option
from memqos.memory_manager.policy.allocation import Allocation, Holding, NUMAUsage
from memqos.memory_manager.state import MEMORY
from memqos.reporting.findings import Note
from memqos.reporting.missing_inputs import MissingInput


# Like kubelet, this module enumerates subsets of the NUMA nodes, which takes exponential time.
_MAX_NUMA_NODES: Final = 16
_MAX_MERGED_HINTS: Final = 1024

#: A set of NUMA node IDs.
type _Affinity = frozenset[int]


class Rejection(StrEnum):
    """The ``status.reason`` of a pod that kubelet rejects."""

    TOPOLOGY_AFFINITY = "TopologyAffinityError"
    UNEXPECTED = "UnexpectedAdmissionError"
    OUT_OF_MEMORY = "OutOfmemory"


@frozen(kw_only=True)
class Admission:
    """kubelet's decision on one container.

    Attributes:
        message: A sentence that says where the container fits, or why it is rejected or not
            pinned.
        numa_nodes: Where its memory is pinned; empty if it is rejected or not pinned.
        rejection: None if its memory fits.
        blocked_by: The assignments that prevent admission. Empty if the container would not fit on
            an empty machine either.
        notes: The limits of this prediction.
        unchecked: Why kubelet can still reject a container whose memory fits.
    """

    message: str
    numa_nodes: tuple[int, ...] = ()
    rejection: Rejection | None = None
    blocked_by: tuple[Holding, ...] = ()
    notes: tuple[Note, ...] = ()
    unchecked: tuple[Note, ...] = ()

    @property
    def admitted(self) -> bool | None:
        """Whether kubelet accepts the container, or None if that depends on its CPUs."""
        return None if self.unchecked else self.rejection is None


def parse_requests(text: str) -> dict[str, int]:
    """Parse a container's memory and hugepage requests.

    Args:
        text: A memory quantity, optionally followed by ``,hugepages-SIZE=QUANTITY`` entries.

    Returns:
        The requested bytes, by resource name.

    Raises:
        InputError: An amount is not positive, or a resource is unknown, repeated or missing.

    >>> parse_requests("1Gi,hugepages-2048Ki=4Mi")
    {'memory': 1073741824, 'hugepages-2Mi': 4194304}
    """
    invalid = InputError(
        f"{text} is not the size of a pod, such as 20Gi or 20Gi,hugepages-1Gi=2Gi"
    )
    requests: dict[str, int] = {}
    for item in text.split(","):
        name, _, amount = item.rpartition("=")
        resource = MEMORY
        if is_hugepages(name):
            page_bytes = parse_exact_quantity(name.removeprefix("hugepages-")).value
            resource = f"hugepages-{bytes_quantity(page_bytes)}"
        elif name not in ("", MEMORY):
            raise invalid
        size_bytes = parse_exact_quantity(amount).value
        if size_bytes <= 0 or resource in requests:
            raise invalid
        requests[resource] = size_bytes
    if MEMORY not in requests:
        raise invalid
    return requests


def admit_container(
    allocation: Allocation,
    requests: Mapping[str, int],
    config: KubeletConfig | None,
    minor_version: int = DEFAULT_KUBELET,
) -> Admission:
    """Predict whether kubelet admits a single-container Guaranteed pod.

    Source: ``GetTopologyHints`` and ``Allocate`` in kubelet's ``policy_static.go``.

    Args:
        allocation: The current assignments, from `summarize_allocation`.
        requests: Bytes of ``memory`` and, optionally, of each ``hugepages-SIZE``.
        config: Supplies the Topology Manager policy; None assumes the policy ``none``.
        minor_version: The kubelet version, such as 37 for 1.37.

    Returns:
        The NUMA nodes that the container is pinned to, or the reason for its rejection.

    Raises:
        InputError: No memory is requested, the policy is unknown, or there are more than 16
            NUMA nodes.
    """
    policy = config.topology_manager_policy if config else "none"
    if policy not in TOPOLOGY_POLICIES:
        raise InputError(f"topologyManagerPolicy must be one of {', '.join(TOPOLOGY_POLICIES)}")
    if requests.get(MEMORY, 0) <= 0:
        raise InputError("a Guaranteed container must request memory")
    if allocation.nodes:
        admission = _decide(allocation, requests, policy)
    else:
        admission = Admission(
            message="Without the Static policy, the Memory Manager does not pin memory. "
            "The pod must still fit the node's allocatable memory."
        )
    if admission.rejection is Rejection.UNEXPECTED and kubelet_has(
        minor_version, Feature.OUT_OF_MEMORY_REASON
    ):
        admission = evolve(admission, rejection=Rejection.OUT_OF_MEMORY)
    notes = [
        Note("the pod's CPUs and devices were not checked", is_detail=True),
        *admission.notes,
    ]
    if config is None:
        notes.append(
            Note("topologyManagerPolicy is assumed to be none", MissingInput.KUBELET_CONFIG)
        )
    elif "prefer-closest-numa-nodes" in config.topology_manager_policy_options:
        notes.append(
            Note("this result ignores NUMA distances, so kubelet may choose closer NUMA nodes")
        )
    if config is not None and admission.rejection is None:
        admission = evolve(admission, unchecked=_unchecked_cpus(config))
    if admission.blocked_by:
        notes.append(
            Note(
                "this result assumes that the blocking pods are still running. kubelet releases "
                "the memory of deleted pods before it admits the next one"
            )
        )
    return evolve(admission, notes=tuple(notes))


def _unchecked_cpus(config: KubeletConfig) -> tuple[Note, ...]:
    """Say why exclusive CPUs can reject a pod, even though the scheduler found enough CPUs."""
    if config.cpu_manager_policy != "static":
        return ()
    if config.topology_manager_policy in ("restricted", "single-numa-node"):
        setting = f"topologyManagerPolicy {config.topology_manager_policy}"
    elif has_cpu_option(config, "full-pcpus-only"):
        setting = "the option full-pcpus-only"
    else:
        return ()
    message = (
        "memqos does not know the pod's CPU request. With cpuManagerPolicy static and "
        f"{setting}, kubelet can still reject a pod that requests a whole number of CPUs"
    )
    return (Note(message),)


def _decide(allocation: Allocation, requests: Mapping[str, int], policy: str) -> Admission:
    large_enough = [
        nodes
        for nodes in _subsets(allocation.nodes)
        if _covers([node.allocatable_bytes for node in nodes], requests)
    ]
    if not large_enough:
        message = "The request exceeds the allocatable memory of all NUMA nodes together."
        return Admission(message=message, rejection=Rejection.UNEXPECTED)
    # A hint is a set of NUMA nodes that can take the container. It is "preferred" if it has as few
    # nodes as an idle machine would need. All of these lists have the smallest set first.
    preferred_width = len(large_enough[0])
    free_enough = [
        nodes for nodes in large_enough if _covers([node.free_bytes for node in nodes], requests)
    ]
    hints = [_affinity(nodes) for nodes in free_enough if _respects_groups(nodes)]
    hints.sort(key=_narrowness)
    max_widths = {"single-numa-node": 1, "restricted": preferred_width}
    max_width = max_widths.get(policy, len(allocation.nodes))
    if hints and len(hints[0]) <= max_width:
        if policy == "best-effort" and len(hints[0]) > preferred_width:
            return _admit_best_effort(hints, len(requests))
        return _admit(hints[0])

    # Without any hint the Topology Manager sees no preference, and allocation fails later.
    rejection = Rejection.TOPOLOGY_AFFINITY if hints else Rejection.UNEXPECTED
    if preferred_width > max_width:
        message = (
            f"The request needs {preferred_width} NUMA nodes, but the {policy} topology policy "
            "allows only one."
        )
        return Admission(message=message, rejection=rejection)
    if not free_enough:
        message = "Too little memory is free, because the rest is assigned to other containers."
    elif len(free_enough[0]) > max_width:
        message = (
            f"The free memory is spread over {len(free_enough[0])} NUMA nodes, but the {policy} "
            f"topology policy allows only {max_width} for this request."
        )
    elif hints:
        message = (
            "Other containers are pinned to a group of NUMA nodes, so the pod would have to span "
            f"{len(hints[0])} NUMA nodes, but the {policy} topology policy allows only "
            f"{max_width} for this request."
        )
    else:
        message = (
            "Enough memory is free, but not within one NUMA group. Containers can share a NUMA "
            "node only if they are pinned to exactly the same group of NUMA nodes."
        )
    # Blame the assignments on those NUMA nodes that could take the container on an idle machine.
    candidate_ids = {
        node.id for nodes in large_enough if len(nodes) == preferred_width for node in nodes
    }
    blockers = (
        item for item in allocation.holdings if not candidate_ids.isdisjoint(item.numa_nodes)
    )
    return Admission(message=message, rejection=rejection, blocked_by=tuple(blockers))


def _subsets(nodes: tuple[NUMAUsage, ...]) -> Iterator[tuple[NUMAUsage, ...]]:
    """Yield all non-empty sets of NUMA nodes, smallest first."""
    if len(nodes) > _MAX_NUMA_NODES:
        raise InputError(
            f"admission is modeled for up to {_MAX_NUMA_NODES} NUMA nodes, but the machine has "
            f"{len(nodes)}; the Static policy tries every subset of them, even of those without "
            "memory, so test on the node whether admission stalls"
        )
    for width in range(1, len(nodes) + 1):
        yield from combinations(nodes, width)


def _covers(supplies: list[Mapping[str, int]], requests: Mapping[str, int]) -> bool:
    return all(
        sum(supply.get(resource, 0) for supply in supplies) >= size
        for resource, size in requests.items()
    )


def _affinity(nodes: Iterable[NUMAUsage]) -> _Affinity:
    return frozenset(node.id for node in nodes)


def _respects_groups(nodes: tuple[NUMAUsage, ...]) -> bool:
    """Return whether a container can be pinned to exactly this set of NUMA nodes.

    A NUMA group is the set of NUMA nodes that an existing assignment spans. Each node must be
    unused, or belong to a group that equals `nodes`.
    """
    affinity = _affinity(nodes)
    return all(affinity == set(node.group) for node in nodes if node.group)


def _narrowness(affinity: _Affinity) -> tuple[int, list[int]]:
    """Return a sort key that puts the affinity with the fewest NUMA nodes first.

    The order matches kubelet's comparison of bit masks.
    """
    return len(affinity), sorted(affinity, reverse=True)


def _admit_best_effort(hints: list[_Affinity], resource_count: int) -> Admission:
    """Choose NUMA nodes for a container that has no preferred topology hint.

    A hint is a set of NUMA nodes that can satisfy the request. The Topology Manager intersects one
    hint per resource. The intersection may have too little memory, so the Memory Manager uses the
    narrowest hint that contains the intersection.
    """
    if resource_count > 1 and len(hints) > _MAX_MERGED_HINTS:
        return evolve(
            _admit(hints[0]),
            notes=(Note("kubelet may choose different NUMA nodes", is_detail=True),),
        )
    merged = set(hints)
    for _ in range(resource_count - 1):
        merged = {affinity & hint for affinity in merged for hint in hints}
    best = min((item for item in merged if len(item) == len(hints[0])), key=_narrowness)
    return _admit(next(hint for hint in hints if best <= hint))


def _admit(affinity: _Affinity) -> Admission:
    numa_nodes = tuple(sorted(affinity))
    noun = "NUMA node" if len(numa_nodes) == 1 else "NUMA nodes"
    message = f"The pod's memory fits on {noun} {', '.join(map(str, numa_nodes))}."
    return Admission(message=message, numa_nodes=numa_nodes)
