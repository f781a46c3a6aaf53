"""Calculate the expected machine state from a checkpoint's memory assignments.

Source: ``validateState`` in kubelet's ``policy_static.go``.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping
from itertools import chain, permutations, product
from math import factorial, prod
from typing import NamedTuple

from attrs import evolve, frozen

from memqos.memory_manager.reasons import Reason
from memqos.memory_manager.state import (
    Block,
    ContainerAssignments,
    MachineState,
    NUMANodeState,
    PodAssignments,
)


# Enough for all orders of five single-container pods. Larger sets are sampled.
_MAX_ORDERS = 120
_MAX_SAMPLES = 16


class Assignment(NamedTuple):
    """The memory blocks assigned to one container or pod.

    An empty `container` means that the blocks belong to the entire pod.
    """

    pod: str
    container: str
    blocks: tuple[Block, ...]

    @property
    def label(self) -> str:
        """The prefix of kubelet's error messages about this assignment."""
        return f"[memorymanager] (pod: {self.pod}, container: {self.container})"


@frozen
class AssignmentFailure:
    """An assignment that the machine can no longer satisfy.

    Attributes:
        reason: One of the ``assignment-*`` codes.
        message: kubelet's error message.
        pod: The pod UID.
        container: The container name, or "" for a pod-level block.
        node: The NUMA node that is missing or lacks the resource, if any.
        resource: The resource name, or None if the NUMA node is missing.
        missing_bytes: The shortfall. kubelet checks it only with a drift tolerance.
    """

    reason: Reason
    message: str
    pod: str
    container: str
    node: int | None = None
    resource: str | None = None
    missing_bytes: int | None = None


def assignments(
    entries: ContainerAssignments, pod_entries: PodAssignments | None
) -> tuple[Assignment, ...]:
    """List the assignments, sorted by pod and container. kubelet's order is random.

    Args:
        entries: The container blocks, by pod UID.
        pod_entries: The pod-level blocks, or None if PodLevelResourceManagers is disabled. If a
            pod has pod-level blocks, its container blocks are not listed. Pods that are not in
            `entries` are ignored.
    """
    result = []
    for pod in sorted(entries):
        pod_blocks = (pod_entries or {}).get(pod)
        if pod_blocks:
            result.append(Assignment(pod, "", pod_blocks))
            continue
        containers = entries[pod] or {}
        result += [
            Assignment(pod, container, containers[container] or ())
            for container in sorted(containers)
        ]
    return tuple(result)


class AssignmentOrders(NamedTuple):
    """Alternative orders in which kubelet may apply the assignments.

    Attributes:
        tried: The orders to evaluate. Empty unless NUMA groups overlap.
        complete: False if `tried` is only a sample of the relevant orders.
    """

    tried: tuple[tuple[Assignment, ...], ...]
    complete: bool


def other_orders(items: tuple[Assignment, ...]) -> AssignmentOrders:
    """List the orders of pods and containers that could change the verdict.

    The order matters only if two NUMA affinities overlap without being equal
    (kubernetes/kubernetes#113035).
    """
    affinities = {block.numa_affinity for item in items for block in item.blocks}
    overlapping = _overlapping_groups(set(map(_group, affinities)))
    if not overlapping:
        return AssignmentOrders((), complete=True)
    affected: dict[str, list[Assignment]] = {}
    unaffected = []
    for item in items:
        if any(_group(block.numa_affinity) in overlapping for block in item.blocks):
            affected.setdefault(item.pod, []).append(item)
        else:
            unaffected.append(item)
    # kubelet loops over a Go map of pods, and within it over a map of containers. Both orders are
    # random, but a pod's containers stay together, so each item here is one pod's assignments.
    pods = list(affected.values())
    # The count is only compared with the limit, so the cap of 20 just avoids huge factorials.
    count = factorial(min(len(pods), 20)) * prod(factorial(min(len(pod), 20)) for pod in pods)
    if count <= _MAX_ORDERS:
        orders = [
            tuple(chain.from_iterable(order))
            for pod_order in permutations(pods)
            for order in product(*(permutations(pod) for pod in pod_order))
        ]
    else:
        # There are too many orders to try. Move each of some evenly spaced pods to the front and
        # to the back, and also reverse the whole order.
        sampled = pods[:: max(1, len(pods) // (_MAX_SAMPLES // 2))]
        splits = [(pod, [other for other in pods if other is not pod]) for pod in sampled]
        by_pod = [[pod, *rest] for pod, rest in splits] + [[*rest, pod] for pod, rest in splits]
        by_pod.append([pod[::-1] for pod in reversed(pods)])
        orders = [tuple(chain.from_iterable(order)) for order in by_pod]
    first = tuple(unaffected)
    return AssignmentOrders(
        tuple(first + order for order in orders), complete=count <= _MAX_ORDERS
    )


def _group(affinity: tuple[int, ...] | None) -> tuple[int, ...]:
    return tuple(sorted(affinity or ()))


def _overlapping_groups(groups: set[tuple[int, ...]]) -> set[tuple[int, ...]]:
    by_node: dict[int, set[tuple[int, ...]]] = {}
    for group in groups:
        for node_id in group:
            by_node.setdefault(node_id, set()).add(group)
    return {
        group for node_groups in by_node.values() if len(node_groups) > 1 for group in node_groups
    }


class AppliedAssignments(NamedTuple):
    """The result of `apply_assignments`: the new state, and any assignments that did not fit."""

    state: MachineState
    unsatisfiable: tuple[AssignmentFailure, ...]


def apply_assignments(
    state: MachineState, items: Iterable[Assignment]
) -> AppliedAssignments | AssignmentFailure:
    """Apply assignments to the default machine state, in the given order.

    Each block takes memory from NUMA nodes in the order that its affinity lists them. A NUMA
    node's `cells` is set to the affinity of the last block that uses the node. Return an
    `AssignmentFailure` if a block refers to a NUMA node or resource that does not exist.
    """
    nodes = {node_id: node for node_id, node in state.items() if node is not None}
    usage = {node_id: _Usage(Counter(), []) for node_id in nodes}
    unsatisfiable = []
    for item in items:
        for block in item.blocks:
            failure = _allocate_block(nodes, usage, item, block)
            if failure is None:
                continue
            # A missing NUMA node or resource always stops kubelet. A block that does not fit is an
            # error only with a drift tolerance, so record it, and let the caller decide.
            if failure.reason is not Reason.ASSIGNMENT_DOES_NOT_FIT:
                return failure
            unsatisfiable.append(failure)
    state = {node_id: _with_usage(node, usage[node_id]) for node_id, node in nodes.items()}
    return AppliedAssignments(state, tuple(unsatisfiable))


class _Usage(NamedTuple):
    """The memory assigned on one NUMA node.

    This records the assigned bytes of each resource. It also records the NUMA affinity of each
    memory block.
    """

    sizes: Counter[str]
    groups: list[tuple[int, ...]]


def _with_usage(node: NUMANodeState, usage: _Usage) -> NUMANodeState:
    """Return a NUMA node's state with the assigned bytes moved from free to reserved."""
    if not usage.groups:
        return node
    tables = dict(node.memory_map or {})
    for resource, size in usage.sizes.items():
        if table := tables[resource]:
            tables[resource] = evolve(
                table, reserved=table.reserved + size, free=table.free - size
            )
    return NUMANodeState(node.number_of_assignments + len(usage.groups), tables, usage.groups[-1])


def _allocate_block(
    nodes: Mapping[int, NUMANodeState],
    usage: Mapping[int, _Usage],
    item: Assignment,
    block: Block,
) -> AssignmentFailure | None:
    """Allocate a block from its NUMA nodes in order, and record it in `usage`."""
    group = block.numa_affinity or ()
    missing = block.size
    for node_id in group:
        node = nodes.get(node_id)
        if node is None:
            return AssignmentFailure(
                reason=Reason.ASSIGNMENT_NUMA_MISSING,
                message=f"{item.label} the memory assignment uses the NUMA that does not exist",
                pod=item.pod,
                container=item.container,
                node=node_id,
            )
        table = (node.memory_map or {}).get(block.type)
        if table is None:
            return AssignmentFailure(
                reason=Reason.ASSIGNMENT_RESOURCE_MISSING,
                message=f"{item.label} the memory assignment uses memory resource that does not "
                "exist",
                pod=item.pod,
                container=item.container,
                node=node_id,
                resource=block.type,
            )
        sizes, groups = usage[node_id]
        size = min(missing, table.free - sizes[block.type])
        sizes[block.type] += size
        missing -= size
        groups.append(group)
    if missing > 0:
        prefix = item.label if item.container else f"[memorymanager] (pod: {item.pod})"
        return AssignmentFailure(
            reason=Reason.ASSIGNMENT_DOES_NOT_FIT,
            message=f"{prefix} the memory assignment does not fit the machine state",
            pod=item.pod,
            container=item.container,
            resource=block.type,
            missing_bytes=missing,
        )
    return None
