"""Re-deriving the machine state from what containers hold.

Source: kubelet policy_static.go, validateState.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping
from itertools import chain, permutations, product
from math import factorial, prod
from typing import NamedTuple

from memqos.memory_manager.reasons import Reason
from memqos.memory_manager.state import (
    Block,
    ContainerAssignments,
    MachineState,
    NUMANodeState,
    PodAssignments,
)


# All orders of up to five pods with one container each are tried; of more, a few.
_MAX_ORDERS = 120
_MAX_SAMPLES = 16


class Assignment(NamedTuple):
    """The blocks of one container, or of one pod as a whole (`container` empty)."""

    pod: str
    container: str
    blocks: tuple[Block, ...]

    @property
    def label(self) -> str:
        """How kubelet's messages begin."""
        return f"[memorymanager] (pod: {self.pod}, container: {self.container})"


class AssignmentFailure(NamedTuple):
    """An assignment that the machine cannot hold any more.

    One that does not fit counts only with a drift tolerance.

    Attributes:
        reason: one of the three ``assignment_…`` codes.
        message: kubelet's.
        pod: pod UID.
        container: container name, empty for a pod-level block.
        node: the NUMA node that is missing or lacks the resource, else None.
        resource: the resource, None when the node itself is missing.
        missing_bytes: what does not fit.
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
    """List the blocks to apply, in sorted order (kubelet's own order is random).

    Args:
        entries: container blocks by pod UID.
        pod_entries: pod blocks, None with PodLevelResourceManagers off. They replace the
            container blocks of a pod that is in `entries`; others are never looked at.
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


class Orders(NamedTuple):
    """Other orders in which kubelet may apply assignments.

    Attributes:
        tried: the orders; none unless NUMA groups are joint.
        complete: whether these are all that can give another result.
    """

    tried: tuple[tuple[Assignment, ...], ...]
    complete: bool


def other_orders(items: tuple[Assignment, ...]) -> Orders:
    """List orders of pods, and of containers within a pod, that may give another result.

    They matter where NUMA groups are joint: two affinities overlap without being equal
    (kubernetes/kubernetes#113035). Of many, only some are tried.
    """
    affinities = {block.numa_affinity for item in items for block in item.blocks}
    joint = _joint_groups(set(map(_group, affinities)))
    if not joint:
        return Orders((), complete=True)
    moved: dict[str, list[Assignment]] = {}
    others = []
    for item in items:
        if any(_group(block.numa_affinity) in joint for block in item.blocks):
            moved.setdefault(item.pod, []).append(item)
        else:
            others.append(item)
    pods = list(moved.values())
    count = factorial(min(len(pods), 20)) * prod(factorial(min(len(pod), 20)) for pod in pods)
    if count <= _MAX_ORDERS:
        orders = [
            tuple(chain.from_iterable(order))
            for pod_order in permutations(pods)
            for order in product(*(permutations(pod) for pod in pod_order))
        ]
    else:
        picked = pods[:: max(1, len(pods) // (_MAX_SAMPLES // 2))]
        rests = [(pod, [other for other in pods if other is not pod]) for pod in picked]
        by_pod = [[pod, *rest] for pod, rest in rests] + [[*rest, pod] for pod, rest in rests]
        by_pod.append([pod[::-1] for pod in reversed(pods)])
        orders = [tuple(chain.from_iterable(order)) for order in by_pod]
    first = tuple(others)
    return Orders(tuple(first + order for order in orders), complete=count <= _MAX_ORDERS)


def _group(affinity: tuple[int, ...] | None) -> tuple[int, ...]:
    return tuple(sorted(affinity or ()))


def _joint_groups(groups: set[tuple[int, ...]]) -> set[tuple[int, ...]]:
    by_node: dict[int, set[tuple[int, ...]]] = {}
    for group in groups:
        for node_id in group:
            by_node.setdefault(node_id, set()).add(group)
    return {group for sharing in by_node.values() if len(sharing) > 1 for group in sharing}


class Applied(NamedTuple):
    """The state of a machine with its assignments, and those of them that do not fit."""

    state: MachineState
    unsatisfiable: tuple[AssignmentFailure, ...]


def apply_assignments(
    state: MachineState, items: Iterable[Assignment]
) -> Applied | AssignmentFailure:
    """Apply assignments to an idle machine's state, in the order given.

    A block's nodes are filled in the order of its affinity; `cells` becomes the affinity of the
    last block that touched the node. Returns a failure where a node or resource does not exist.
    """
    nodes = {node_id: node for node_id, node in state.items() if node is not None}
    taken = {node_id: _Taken(Counter(), []) for node_id in nodes}
    unsatisfiable = []
    for item in items:
        for block in item.blocks:
            failure = _take(nodes, taken, item, block)
            if failure is None:
                continue
            if failure.reason is not Reason.ASSIGNMENT_DOES_NOT_FIT:
                return failure
            unsatisfiable.append(failure)
    state = {node_id: _less(node, taken[node_id]) for node_id, node in nodes.items()}
    return Applied(state, tuple(unsatisfiable))


class _Taken(NamedTuple):
    """What is taken of a node: bytes by resource, and the affinity of each block."""

    sizes: Counter[str]
    groups: list[tuple[int, ...]]


def _less(node: NUMANodeState, taken: _Taken) -> NUMANodeState:
    """Return a node without what is taken of it."""
    if not taken.groups:
        return node
    tables = {
        name: table
        and table._replace(
            reserved=table.reserved + taken.sizes[name], free=table.free - taken.sizes[name]
        )
        for name, table in (node.memory_map or {}).items()
    }
    return NUMANodeState(node.number_of_assignments + len(taken.groups), tables, taken.groups[-1])


def _take(
    nodes: Mapping[int, NUMANodeState],
    taken: Mapping[int, _Taken],
    item: Assignment,
    block: Block,
) -> AssignmentFailure | None:
    """Take a block of its nodes, one after the other."""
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
        sizes, groups = taken[node_id]
        size = min(missing, table.free - sizes[block.type])
        sizes[block.type] += size
        missing -= size
        groups.append(group)
    if missing > 0:
        where = item.label if item.container else f"[memorymanager] (pod: {item.pod})"
        return AssignmentFailure(
            reason=Reason.ASSIGNMENT_DOES_NOT_FIT,
            message=f"{where} the memory assignment does not fit the machine state",
            pod=item.pod,
            container=item.container,
            resource=block.type,
            missing_bytes=missing,
        )
    return None
