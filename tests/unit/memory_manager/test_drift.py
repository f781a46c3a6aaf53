"""The exact comparison, and the tolerant one."""

from typing import Any

import pytest

from memqos.memory_manager.drift import Difference, compare_exactly, compare_within
from memqos.memory_manager.reasons import Reason
from memqos.memory_manager.state import MachineState, MemoryTable, NUMANodeState


MEMORY = MemoryTable(1000, 100, 800, 50, 750)
PAGES = MemoryTable(100, 0, 100, 20, 80)
NODE = NUMANodeState(3, {"memory": MEMORY, "hugepages-2Mi": PAGES}, (0, 1))
STATE: dict[int, NUMANodeState] = {0: NODE, 1: NODE}


def change(node: int, resource: str, **fields: int) -> MachineState:
    """Change fields of one table of STATE."""
    old = STATE[node]
    assert old.memory_map
    table = old.memory_map[resource]
    assert table
    return STATE | {
        node: old._replace(memory_map={**old.memory_map, resource: table._replace(**fields)})
    }


def place(found: Difference | None) -> tuple[Any, ...]:
    """Return what a difference is about."""
    assert found is not None
    return found.reason, found.node, found.resource, found.field


ONE = NODE._replace(cells=(1,))
ALONE: dict[int, NUMANodeState] = {0: NODE._replace(cells=(0,)), 1: ONE}

NODES = [
    ({}, Reason.NODE_SET_DIFFERS, None),
    ({1: ONE}, Reason.NODE_SET_DIFFERS, None),
    ({1: ONE, 2: NODE}, Reason.NODE_SET_DIFFERS, None),
    ({0: None}, Reason.NODE_SET_DIFFERS, None),
    ({1: ONE._replace(number_of_assignments=-3)}, Reason.ASSIGNMENT_COUNT_DIFFERS, 1),
    ({1: ONE._replace(cells=(0, 1))}, Reason.CELLS_DIFFER, 1),
    ({1: ONE._replace(cells=(1, 1))}, Reason.CELLS_DIFFER, 1),
    ({1: ONE._replace(cells=())}, Reason.CELLS_DIFFER, 1),
    ({1: ONE._replace(cells=None)}, Reason.CELLS_DIFFER, 1),
    ({1: ONE._replace(memory_map={"memory": MEMORY})}, Reason.RESOURCE_SET_DIFFERS, 1),
    ({1: ONE._replace(memory_map=None)}, Reason.RESOURCE_SET_DIFFERS, 1),
    (
        {1: ONE._replace(memory_map={"memory": MEMORY, "hugepages-1Gi": PAGES})},
        Reason.RESOURCE_SET_DIFFERS,
        1,
    ),
    ({1: None}, Reason.KUBELET_WOULD_PANIC, 1),
]


@pytest.mark.parametrize(("changed", "reason", "node"), NODES)
def test_structure_is_exact_with_any_bound(
    changed: MachineState, reason: Reason, node: int | None
) -> None:
    """Nodes, counts, cells and resource names must be equal whatever the bound."""
    kept = ALONE if reason is not Reason.NODE_SET_DIFFERS else {}
    stored: MachineState = {**kept, **changed}
    for found in (compare_exactly(stored, ALONE), compare_within(stored, ALONE, 2**63)):
        assert found is not None
        assert (found.reason, found.node) == (reason, node)


TWO = ["hugepages-2Mi", "memory"]


@pytest.mark.parametrize(
    ("changed", "expected"),
    [
        ({2: ONE}, {"recorded": [0, 1, 2], "expected": [0, 1]}),
        (
            {1: ONE._replace(number_of_assignments=-3)},
            {"node": 1, "field": "numberOfAssignments", "recorded": -3, "expected": 3},
        ),
        (
            {1: ONE._replace(cells=(1, 0))},
            {"node": 1, "field": "cells", "recorded": [0, 1], "expected": [1]},
        ),
        (
            {1: ONE._replace(memory_map={"memory": MEMORY})},
            {"node": 1, "recorded": ["memory"], "expected": TWO},
        ),
        (
            {1: ONE._replace(memory_map={"memory": MEMORY, "hugepages-1Gi": PAGES})},
            {"node": 1, "resource": "hugepages-1Gi", "recorded": "hugepages-1Gi"},
        ),
    ],
)
def test_what_is_told_of_a_structure(changed: MachineState, expected: dict[str, Any]) -> None:
    """Both values, as they are in the checkpoint and as this machine gives them."""
    found = compare_exactly({**ALONE, **changed}, ALONE)
    assert found is not None
    assert found == Difference(reason=found.reason, **expected)


def test_cells_compare_as_sorted_lists() -> None:
    """The order of cells does not matter, and nil is empty."""
    assert compare_exactly(STATE | {1: NODE._replace(cells=(1, 0))}, STATE) is None
    alone = {0: NODE._replace(cells=None)}
    assert compare_exactly(alone, {0: NODE._replace(cells=())}) is None


@pytest.mark.parametrize(
    ("fields", "reason", "field"),
    [
        ({"total": 1001}, Reason.TOTAL_DIFFERS, "total"),
        ({"system_reserved": 101}, Reason.SYSTEM_RESERVED_DIFFERS, "systemReserved"),
        ({"allocatable": 801}, Reason.ALLOCATABLE_DIFFERS, "allocatable"),
        ({"free": 751}, Reason.GROUP_FREE_DIFFERS, "free"),
        ({"reserved": 51}, Reason.GROUP_RESERVED_DIFFERS, "reserved"),
        ({"total": 999, "system_reserved": 1, "free": 0}, Reason.TOTAL_DIFFERS, "total"),
        ({"free": 749, "reserved": 51}, Reason.GROUP_FREE_DIFFERS, "free"),
    ],
)
def test_exact_tables(fields: dict[str, int], reason: Reason, field: str) -> None:
    """Total, then systemReserved, allocatable, group free, group reserved."""
    found = compare_exactly(change(0, "memory", **fields), STATE)

    assert place(found) == (reason, 0, "memory", field)


def test_nodes_ascend_and_hugepages_come_before_memory() -> None:
    """The first difference is that of the lowest node, then of the first resource by name."""
    first = change(0, "memory", total=1)
    both = {0: first[0], 1: change(1, "hugepages-2Mi", total=1)[1]}
    assert place(compare_exactly(both, STATE))[1:3] == (0, "memory")
    second = {0: NODE, 1: both[1]}
    assert place(compare_exactly(second, STATE))[1:3] == (1, "hugepages-2Mi")


def test_group_sums_are_over_the_stored_cells() -> None:
    """Both sums are taken over the cells of the stored node, modulo 2^64."""
    single = {0: NODE._replace(cells=(0,)), 1: NODE._replace(cells=(1,))}
    wrapped = {
        node: NUMANodeState(0, {"memory": MemoryTable(0, 0, 0, 0, free)}, (0, 1))
        for node, free in ((0, 2**64 - 1), (1, 3))
    }
    plain = {
        node: NUMANodeState(0, {"memory": MemoryTable(0, 0, 0, 0, free)}, (0, 1))
        for node, free in ((0, 1), (1, 1))
    }

    assert compare_exactly(single, single) is None
    assert compare_exactly(wrapped, plain) is None


def test_a_group_without_a_common_resource_panics() -> None:
    """Kubelet follows a nil pointer when a node of the group lacks the resource."""
    bare = NODE._replace(memory_map={"memory": MEMORY})
    state = {0: NODE, 1: bare}

    assert place(compare_exactly(state, state))[:3] == (
        Reason.KUBELET_WOULD_PANIC,
        0,
        "hugepages-2Mi",
    )
    assert place(compare_within(state, state, 9))[0] is Reason.KUBELET_WOULD_PANIC


def test_a_group_that_lost_a_resource_panics() -> None:
    """Even if this machine has it everywhere: the sum over the recorded states comes first."""
    stored = {0: NODE, 1: NODE._replace(memory_map={"memory": MEMORY})}
    assert place(compare_exactly(stored, STATE))[:2] == (Reason.KUBELET_WOULD_PANIC, 0)


def test_cells_of_a_node_that_is_not_there_panic() -> None:
    """The same where the group names a node without a state."""
    state = {0: NODE._replace(cells=(0, 5))}

    assert place(compare_exactly(state, state))[0] is Reason.KUBELET_WOULD_PANIC


SYSTEM = Reason.SYSTEM_RESERVED_DIFFERS
GROUP = Reason.GROUP_RESERVED_DIFFERS
TABLE = Reason.MEMORY_TABLE_INCONSISTENT


def drifted(node: int, by: int) -> MachineState:
    """Return STATE as it was before a node gained so much memory."""
    return change(node, "memory", total=1000 - by, allocatable=800 - by, free=750 - by)


@pytest.mark.parametrize(("by", "is_inside"), [(10, True), (-10, True), (11, False), (-11, False)])
def test_bound_of_memory(by: int, is_inside: bool) -> None:
    """The total may differ by the bound, either way and inclusive; the rest follows it."""
    found = compare_within(drifted(1, by), STATE, 10)

    if is_inside:
        assert found is None
    else:
        assert place(found) == (Reason.DRIFT_EXCEEDS_BOUND, 1, "memory", "total")
        assert found is not None
        assert (found.recorded, found.expected) == (1000 - by, 1000)


@pytest.mark.parametrize(
    ("resource", "fields", "reason", "told"),
    [
        ("memory", {"system_reserved": 101}, SYSTEM, ("systemReserved", 101, 100)),
        ("hugepages-2Mi", {"system_reserved": 1}, SYSTEM, ("systemReserved", 1, 0)),
        ("hugepages-2Mi", {"total": 101}, Reason.HUGEPAGES_DIFFER, ("total", 101, 100)),
        (
            "hugepages-2Mi",
            {"allocatable": 99, "free": 79},
            Reason.HUGEPAGES_DIFFER,
            ("allocatable", 99, 100),
        ),
        # Of both nodes: 21 and 20, 51 and 50.
        ("hugepages-2Mi", {"reserved": 21, "free": 79}, GROUP, ("reserved", 41, 40)),
        ("memory", {"reserved": 51, "free": 749}, GROUP, ("reserved", 101, 100)),
        (
            "memory",
            {"allocatable": 799, "free": 749},
            Reason.ALLOCATABLE_DIFFERS,
            ("allocatable", 799, 800),
        ),
        ("memory", {"free": 751}, TABLE, ("free", 751, 750)),
        ("memory", {"allocatable": 1001, "free": 951}, TABLE, ("allocatable", 1001, 1000)),
        ("memory", {"reserved": 801, "free": -1}, TABLE, ("reserved", 801, 800)),
    ],
)
def test_what_no_bound_allows(
    resource: str, fields: dict[str, int], reason: Reason, told: tuple[str, int, int]
) -> None:
    """Reservations, hugepages and what a group holds stay exact; both values are told."""
    field, recorded, expected = told

    assert compare_within(change(0, resource, **fields), STATE, 2**62) == Difference(
        reason=reason,
        node=0,
        resource=resource,
        field=field,
        recorded=recorded,
        expected=expected,
    )
