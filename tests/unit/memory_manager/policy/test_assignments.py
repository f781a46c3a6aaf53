"""Tests for applying memory assignments and enumerating pod orders."""

import pytest

from memqos.memory_manager.policy.assignments import (
    Assignment,
    AssignmentFailure,
    apply_assignments,
    assignments,
    other_orders,
)
from memqos.memory_manager.reasons import Reason
from memqos.memory_manager.state import Block, MachineState, MemoryTable, NUMANodeState


DEFAULT_STATE: MachineState = {
    node: NUMANodeState(0, {"memory": MemoryTable(1000, 100, 900, 0, 900)}, ()) for node in (0, 1)
}


def assign(pod: str, *nodes: int, container: str = "c") -> Assignment:
    """Build an assignment of 10 bytes on the given NUMA nodes."""
    return Assignment(pod, container, (Block(nodes, "memory", 10),))


def test_pod_blocks_replace_only_that_pods_container_blocks() -> None:
    container_blocks, pod_blocks = (Block((0,), "memory", 1),), (Block((0,), "memory", 2),)
    listed = assignments(
        {"b": {"d": container_blocks, "c": container_blocks}, "a": {"c": container_blocks}},
        {"a": pod_blocks},
    )
    assert listed == (
        Assignment("a", "", pod_blocks),
        Assignment("b", "c", container_blocks),
        Assignment("b", "d", container_blocks),
    )


@pytest.mark.parametrize(
    ("node", "resource", "reason", "subject"),
    [
        (7, "memory", Reason.ASSIGNMENT_NUMA_MISSING, "the NUMA"),
        (1, "hugepages-2Mi", Reason.ASSIGNMENT_RESOURCE_MISSING, "memory resource"),
    ],
)
def test_missing_node_or_resource_fails_with_kubelets_message(
    node: int, resource: str, reason: Reason, subject: str
) -> None:
    item = Assignment("uid", "db", (Block((0,), "memory", 1), Block((node,), resource, 1)))
    assert apply_assignments(DEFAULT_STATE, [item]) == AssignmentFailure(
        reason=reason,
        message=(
            "[memorymanager] (pod: uid, container: db) the memory assignment uses "
            f"{subject} that does not exist"
        ),
        pod="uid",
        container="db",
        node=node,
        resource=None if node == 7 else resource,
    )


def test_disjoint_or_equal_groups_need_no_other_orders() -> None:
    orders = other_orders((assign("a", 0), assign("b", 1), assign("c", 1), assign("d", 3, 2)))
    assert orders == ((), True)


def test_overlapping_pods_and_their_containers_are_permuted() -> None:
    first, second = assign("a", 0, container="c"), assign("a", 0, 1, container="d")
    other, disjoint = assign("b", 0), assign("z", 5)
    orders = other_orders((first, second, other, disjoint))
    assert orders.complete
    assert set(orders.tried) == {
        (disjoint, first, second, other),
        (disjoint, second, first, other),
        (disjoint, other, first, second),
        (disjoint, other, second, first),
    }


@pytest.mark.parametrize(("number", "complete"), [(5, True), (6, False), (16, False), (50, False)])
def test_orders_are_sampled_above_five_pods(number: int, complete: bool) -> None:
    items = tuple(assign(f"{index:02}", 0, 1 + index % 2) for index in range(number))
    orders = other_orders(items)
    assert orders.complete is complete
    assert all(sorted(order) == list(items) for order in orders.tried)
    first, last = ({order[at].pod for order in orders.tried} for at in (0, -1))
    assert last <= first
    assert len(last) >= min(number, 6)
    assert items[::-1] in orders.tried
    assert len(orders.tried) == 120 if complete else len(orders.tried) < 24


def test_container_orders_count_toward_the_limit() -> None:
    pods = tuple(assign(str(index), 0, 1 + index % 2) for index in range(5))
    items = (assign("0", 0, container="b"), *pods)
    orders = other_orders(items)
    assert not orders.complete
    assert items[::-1] in orders.tried


def test_one_overlapping_block_makes_the_order_of_a_container_matter() -> None:
    mixed = Assignment("a", "c", (Block((0,), "memory", 1), Block((5,), "hugepages-2Mi", 1)))
    other = assign("b", 0, 1)

    assert set(other_orders((mixed, other)).tried) == {(mixed, other), (other, mixed)}


def test_last_block_on_a_numa_node_decides_its_group() -> None:
    applied = apply_assignments(DEFAULT_STATE, [assign("a", 0, 1), assign("b", 0)])

    assert not isinstance(applied, AssignmentFailure)
    assert [node.cells for node in applied.state.values() if node] == [(0,), (0, 1)]
