"""Tests for the exact and the tolerant comparison of NUMA memory."""

from typing import Any

import pytest
from attrs import evolve

from memqos.memory_manager.policy.state_comparison import (
    Difference,
    compare_exactly,
    compare_within,
)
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
        node: evolve(old, memory_map={**old.memory_map, resource: evolve(table, **fields)})
    }


def locate(difference: Difference | None) -> tuple[Any, ...]:
    """Return the reason, NUMA node, resource and field of a difference."""
    assert difference is not None
    return difference.reason, difference.node, difference.resource, difference.field


ONE = evolve(NODE, cells=(1,))
ALONE: dict[int, NUMANodeState] = {0: evolve(NODE, cells=(0,)), 1: ONE}

NODES = [
    ({}, Reason.NODE_SET_DIFFERS, None),
    ({1: ONE}, Reason.NODE_SET_DIFFERS, None),
    ({1: ONE, 2: NODE}, Reason.NODE_SET_DIFFERS, None),
    ({0: None}, Reason.NODE_SET_DIFFERS, None),
    ({1: evolve(ONE, number_of_assignments=-3)}, Reason.ASSIGNMENT_COUNT_DIFFERS, 1),
    ({1: evolve(ONE, cells=(0, 1))}, Reason.CELLS_DIFFER, 1),
    ({1: evolve(ONE, cells=(1, 1))}, Reason.CELLS_DIFFER, 1),
    ({1: evolve(ONE, cells=())}, Reason.CELLS_DIFFER, 1),
    ({1: evolve(ONE, cells=None)}, Reason.CELLS_DIFFER, 1),
    ({1: evolve(ONE, memory_map={"memory": MEMORY})}, Reason.RESOURCE_SET_DIFFERS, 1),
    ({1: evolve(ONE, memory_map=None)}, Reason.RESOURCE_SET_DIFFERS, 1),
    (
        {1: evolve(ONE, memory_map={"memory": MEMORY, "hugepages-1Gi": PAGES})},
        Reason.RESOURCE_SET_DIFFERS,
        1,
    ),
    ({1: None}, Reason.KUBELET_WOULD_PANIC, 1),
]


@pytest.mark.parametrize(("changed", "reason", "node"), NODES)
def test_structural_change_is_rejected_with_any_tolerance(
    changed: MachineState, reason: Reason, node: int | None
) -> None:
    kept = ALONE if reason is not Reason.NODE_SET_DIFFERS else {}
    stored: MachineState = {**kept, **changed}
    for difference in (compare_exactly(stored, ALONE), compare_within(stored, ALONE, 2**63)):
        assert difference is not None
        assert (difference.reason, difference.node) == (reason, node)


TWO = ["hugepages-2Mi", "memory"]


@pytest.mark.parametrize(
    ("changed", "expected"),
    [
        ({2: ONE}, {"recorded": [0, 1, 2], "expected": [0, 1]}),
        (
            {1: evolve(ONE, number_of_assignments=-3)},
            {"node": 1, "field": "numberOfAssignments", "recorded": -3, "expected": 3},
        ),
        (
            {1: evolve(ONE, cells=(1, 0))},
            {"node": 1, "field": "cells", "recorded": [0, 1], "expected": [1]},
        ),
        (
            {1: evolve(ONE, memory_map={"memory": MEMORY})},
            {"node": 1, "recorded": ["memory"], "expected": TWO},
        ),
        (
            {1: evolve(ONE, memory_map={"memory": MEMORY, "hugepages-1Gi": PAGES})},
            {"node": 1, "resource": "hugepages-1Gi", "recorded": "hugepages-1Gi"},
        ),
    ],
)
def test_structural_difference_includes_both_values(
    changed: MachineState, expected: dict[str, Any]
) -> None:
    difference = compare_exactly({**ALONE, **changed}, ALONE)
    assert difference is not None
    assert difference == Difference(reason=difference.reason, **expected)


def test_cells_compare_unordered_and_nil_equals_empty() -> None:
    assert compare_exactly(STATE | {1: evolve(NODE, cells=(1, 0))}, STATE) is None
    alone = {0: evolve(NODE, cells=None)}
    assert compare_exactly(alone, {0: evolve(NODE, cells=())}) is None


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
def test_exact_comparison_checks_fields_in_kubelet_order(
    fields: dict[str, int], reason: Reason, field: str
) -> None:
    difference = compare_exactly(change(0, "memory", **fields), STATE)

    assert locate(difference) == (reason, 0, "memory", field)


def test_first_difference_is_ordered_by_node_then_resource() -> None:
    first = change(0, "memory", total=1)
    both = {0: first[0], 1: change(1, "hugepages-2Mi", total=1)[1]}
    assert locate(compare_exactly(both, STATE))[1:3] == (0, "memory")
    second = {0: NODE, 1: both[1]}
    assert locate(compare_exactly(second, STATE))[1:3] == (1, "hugepages-2Mi")


def test_group_sums_wrap_at_64_bits() -> None:
    single = {0: evolve(NODE, cells=(0,)), 1: evolve(NODE, cells=(1,))}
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


def test_group_without_a_common_resource_panics() -> None:
    bare = evolve(NODE, memory_map={"memory": MEMORY})
    state = {0: NODE, 1: bare}

    assert locate(compare_exactly(state, state))[:3] == (
        Reason.KUBELET_WOULD_PANIC,
        0,
        "hugepages-2Mi",
    )
    assert locate(compare_within(state, state, 9))[0] is Reason.KUBELET_WOULD_PANIC


def test_recorded_group_missing_a_resource_panics() -> None:
    stored = {0: NODE, 1: evolve(NODE, memory_map={"memory": MEMORY})}
    assert locate(compare_exactly(stored, STATE))[:2] == (Reason.KUBELET_WOULD_PANIC, 0)


def test_group_with_an_unknown_node_panics() -> None:
    state = {0: evolve(NODE, cells=(0, 5))}

    assert locate(compare_exactly(state, state))[0] is Reason.KUBELET_WOULD_PANIC


SYSTEM = Reason.SYSTEM_RESERVED_DIFFERS
GROUP = Reason.GROUP_RESERVED_DIFFERS
TABLE = Reason.MEMORY_TABLE_INCONSISTENT


def drifted(node: int, by: int) -> MachineState:
    """Return STATE as it was before a NUMA node gained `by` bytes."""
    return change(node, "memory", total=1000 - by, allocatable=800 - by, free=750 - by)


@pytest.mark.parametrize(
    ("by", "is_tolerated"), [(10, True), (-10, True), (11, False), (-11, False)]
)
def test_memory_may_drift_up_to_the_tolerance_in_both_directions(
    by: int, is_tolerated: bool
) -> None:
    difference = compare_within(drifted(1, by), STATE, 10)

    if is_tolerated:
        assert difference is None
    else:
        assert locate(difference) == (Reason.DRIFT_EXCEEDS_TOLERANCE, 1, "memory", "total")
        assert difference is not None
        assert (difference.recorded, difference.expected) == (1000 - by, 1000)


@pytest.mark.parametrize(
    ("resource", "fields", "reason", "values"),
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
        # Group sums: 21 + 20, and 51 + 50.
        ("hugepages-2Mi", {"reserved": 21, "free": 79}, GROUP, ("reserved", 41, 40)),
        ("memory", {"reserved": 51, "free": 749}, GROUP, ("reserved", 101, 100)),
        (
            "memory",
            {"allocatable": 799, "free": 749},
            Reason.ALLOCATABLE_DIFFERS,
            ("allocatable", 799, 800),
        ),
        ("memory", {"total": 1001}, TABLE, ("total", 1001, 1000)),
        ("memory", {"free": 751}, TABLE, ("free", 751, 750)),
        ("memory", {"allocatable": 1001, "free": 951}, TABLE, ("allocatable", 1001, 1000)),
        ("memory", {"reserved": 801, "free": -1}, TABLE, ("reserved", 801, 800)),
    ],
)
def test_tolerance_does_not_cover_reservations_hugepages_or_assignments(
    resource: str, fields: dict[str, int], reason: Reason, values: tuple[str, int, int]
) -> None:
    field, recorded, expected = values

    assert compare_within(change(0, resource, **fields), STATE, 2**62) == Difference(
        reason=reason,
        node=0,
        resource=resource,
        field=field,
        recorded=recorded,
        expected=expected,
    )


@pytest.mark.parametrize(
    ("stored", "reason", "node"),
    [
        (drifted(1, 10), Reason.TOTAL_DIFFERS, 1),
        ({**drifted(1, 10), 0: change(0, "memory", system_reserved=1)[0]}, SYSTEM, 0),
        ({**change(0, "memory", free=1), 1: ONE}, Reason.GROUP_FREE_DIFFERS, 0),
    ],
)
def test_later_node_is_blamed_only_if_its_drift_explains_the_free_memory_of_the_group(
    stored: MachineState, reason: Reason, node: int
) -> None:
    assert locate(compare_exactly(stored, STATE))[:2] == (reason, node)


def test_expected_group_missing_a_resource_panics() -> None:
    expected = {0: NODE, 1: evolve(NODE, memory_map={"memory": MEMORY})}

    assert locate(compare_exactly(STATE, expected))[:2] == (Reason.KUBELET_WOULD_PANIC, 0)


def test_null_table_is_a_difference() -> None:
    stored = ALONE | {1: evolve(ONE, memory_map={"memory": None, "hugepages-2Mi": PAGES})}

    assert locate(compare_exactly(stored, ALONE))[1:3] == (1, "memory")
