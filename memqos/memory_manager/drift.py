"""Comparing the stored machine state with the expected one: exactly, and within a bound.

kubelet walks Go maps in random order, so which difference it logs first is random. Here the order
is fixed: node count, then node ids ascending, then resources by name.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import NamedTuple, Optional

from attrs import frozen

from memqos.errors import InputError, require_type
from memqos.memory_manager.reasons import Reason
from memqos.memory_manager.state import (
    UINT64,
    MachineState,
    MemoryTable,
    NUMANodeState,
    is_hugepages,
)


Cells = tuple[int, ...]
#: stored, expected
States = tuple[MachineState, MachineState]
Tables = tuple[MemoryTable, MemoryTable]
Found = Optional["Difference"]
Check = Callable[[int, Cells, str, Tables], Found]


@frozen(kw_only=True)
class DriftResult:
    """The result of `compare_drift`.

    Attributes:
        drift_bytes: Current minus recorded memory, for each NUMA node that is in both inputs.
        exceeded_nodes: The NUMA nodes whose drift exceeds the tolerance.
        added_nodes: The NUMA nodes that were not recorded.
        removed_nodes: The recorded NUMA nodes that no longer exist.
    """

    drift_bytes: Mapping[int, int]
    exceeded_nodes: tuple[int, ...]
    added_nodes: tuple[int, ...]
    removed_nodes: tuple[int, ...]

    @property
    def within_tolerance(self) -> bool:
        """Whether the NUMA nodes are the same, and none of them exceeds the tolerance."""
        return not (self.exceeded_nodes or self.added_nodes or self.removed_nodes)


def compare_drift(
    recorded: Mapping[int, int], current: Mapping[int, int], *, tolerance_bytes: int | None = None
) -> DriftResult:
    """Compare the memory of each NUMA node with its recorded size, as KEP-6232 specifies.

    The tolerance is inclusive. It applies to each NUMA node separately, and to gains as well as
    losses. Released kubelets have no tolerance.

    Args:
        recorded: The total bytes in the checkpoint, by NUMA node ID.
        current: The total bytes now (MemTotal), by NUMA node ID.
        tolerance_bytes: The largest accepted drift. None or 0 requires an exact match.

    Returns:
        The drift of each NUMA node, and the nodes that fail the comparison.

    Raises:
        TypeError: An argument has the wrong type.
        InputError: A number is outside the range of an unsigned 64-bit integer.

    >>> result = compare_drift({0: 8 << 30}, {0: (8 << 30) - 4096}, tolerance_bytes=1 << 20)
    >>> result.within_tolerance, result.drift_bytes
    (True, {0: -4096})
    """
    tolerance = 0 if tolerance_bytes is None else tolerance_bytes
    _require_unsigned(tolerance, "tolerance_bytes")
    for name, sizes in (("recorded", recorded), ("current", current)):
        require_type(sizes, Mapping, name)
        for node_id, size in sizes.items():
            _require_unsigned(node_id, f"a NUMA node ID in {name}")
            _require_unsigned(size, f"{name}[{node_id}]")
    common_nodes = sorted(recorded.keys() & current.keys())
    drifts = {node_id: current[node_id] - recorded[node_id] for node_id in common_nodes}
    return DriftResult(
        drift_bytes=drifts,
        exceeded_nodes=tuple(node for node, drift in drifts.items() if abs(drift) > tolerance),
        added_nodes=tuple(sorted(current.keys() - recorded.keys())),
        removed_nodes=tuple(sorted(recorded.keys() - current.keys())),
    )


def _require_unsigned(value: object, name: str) -> None:
    if isinstance(value, bool) or not isinstance(value, int):
        raise TypeError(f"{name} is of type {type(value).__name__}; expected int")
    if not 0 <= value <= UINT64:
        raise InputError(f"{name} must be between 0 and 2^64-1")


class Difference(NamedTuple):
    """The first difference.

    Attributes:
        reason: its code.
        field: the field in the checkpoint's spelling, None when a whole node or resource differs.
        node: NUMA node id, None when the node sets differ.
        resource: resource name, None when the difference is not about one.
        recorded: the value in the checkpoint, None if there is none.
        expected: the value that this machine gives, None if there is none.
    """

    reason: Reason
    field: str | None = None
    node: int | None = None
    resource: str | None = None
    recorded: object = None
    expected: object = None


def compare_exactly(
    stored: MachineState, expected: MachineState, *, per_node: bool = False
) -> Difference | None:
    """Compare as kubelet does without a tolerance.

    Args:
        stored: the checkpoint's state.
        expected: the state re-derived on this machine.
        per_node: as kubelet up to 1.31 did, compare `free` and `reserved` of each node by itself
            instead of their sums over the node's group (kubernetes/kubernetes#127074).
    """

    def check(node_id: int, cells: Cells, resource: str, tables: Tables) -> Difference | None:
        recorded, wanted = tables
        group = (node_id,) if per_node else cells
        return (
            _field(Reason.TOTAL_DIFFERS, "total", recorded.total, wanted.total)
            or _system_reserved(tables)
            or _field(
                Reason.ALLOCATABLE_DIFFERS,
                "allocatable",
                recorded.allocatable,
                wanted.allocatable,
            )
            or _sums(Reason.GROUP_FREE_DIFFERS, "free", states, group, resource)
            or _sums(Reason.GROUP_RESERVED_DIFFERS, "reserved", states, group, resource)
        )

    states = (stored, expected)
    return _compare(states, check)


def compare_within(
    stored: MachineState, expected: MachineState, bound_bytes: int
) -> Difference | None:
    """Compare as KEP-6232 does with a tolerance: `memory` may drift, within the bound.

    Each node stands by itself, growth counts like loss, and the bound itself is inside. What is
    available to pods must follow the total, and the assignments must need what is recorded.
    """

    def consistent(_node_id: int, _cells: Cells, _resource: str, tables: Tables) -> Found:
        recorded, _ = tables
        limits = (
            ("allocatable", recorded.allocatable, min(recorded.allocatable, recorded.total)),
            ("reserved", recorded.reserved, min(recorded.reserved, recorded.allocatable)),
            ("free", recorded.free, recorded.allocatable - recorded.reserved),
        )
        for field, value, wanted in limits:
            if value != wanted:
                return _field(Reason.MEMORY_TABLE_INCONSISTENT, field, value, wanted)
        return None

    def reserved(_node_id: int, cells: Cells, resource: str, _tables: Tables) -> Found:
        return _sums(Reason.GROUP_RESERVED_DIFFERS, "reserved", states, cells, resource)

    def drift(_node_id: int, _cells: Cells, resource: str, tables: Tables) -> Found:
        found = _system_reserved(tables)
        if found is None:
            found = _hugepages(tables) if is_hugepages(resource) else _drift(tables, bound_bytes)
        return found

    states = (stored, expected)
    return _compare(states, consistent) or _compare(states, reserved) or _compare(states, drift)


def _compare(states: States, check: Check) -> Difference | None:
    stored, expected = states
    node_sets = Difference(
        reason=Reason.NODE_SET_DIFFERS, recorded=sorted(stored), expected=sorted(expected)
    )
    if len(stored) != len(expected):
        return node_sets
    for node_id in sorted(stored):
        if node_id not in expected:
            return node_sets
        node, other = stored[node_id], expected[node_id]
        if node is None or other is None:
            return Difference(reason=Reason.KUBELET_WOULD_PANIC, node=node_id)
        found = _structure(node, other) or _resources(node_id, node, other, check)
        if found is not None:
            return found._replace(node=node_id)
    return None


def _resources(
    node_id: int, node: NUMANodeState, other: NUMANodeState, check: Check
) -> Difference | None:
    recorded, wanted = node.memory_map or {}, other.memory_map or {}
    for resource in sorted(recorded):
        table, other_table = recorded[resource], wanted.get(resource)
        found = (
            Difference(reason=Reason.RESOURCE_SET_DIFFERS, recorded=resource)
            if table is None or other_table is None
            else check(node_id, node.cells or (), resource, (table, other_table))
        )
        if found is not None:
            return found._replace(resource=resource)
    return None


def _structure(node: NUMANodeState, other: NUMANodeState) -> Difference | None:
    if node.number_of_assignments != other.number_of_assignments:
        return Difference(
            reason=Reason.ASSIGNMENT_COUNT_DIFFERS,
            field="numberOfAssignments",
            recorded=node.number_of_assignments,
            expected=other.number_of_assignments,
        )
    cells, other_cells = sorted(node.cells or ()), sorted(other.cells or ())
    if cells != other_cells:
        return Difference(
            reason=Reason.CELLS_DIFFER, field="cells", recorded=cells, expected=other_cells
        )
    names, other_names = sorted(node.memory_map or ()), sorted(other.memory_map or ())
    if len(names) != len(other_names):
        return Difference(reason=Reason.RESOURCE_SET_DIFFERS, recorded=names, expected=other_names)
    return None


def _system_reserved(tables: Tables) -> Difference | None:
    recorded, wanted = tables
    return _field(
        Reason.SYSTEM_RESERVED_DIFFERS,
        "systemReserved",
        recorded.system_reserved,
        wanted.system_reserved,
    )


def _hugepages(tables: Tables) -> Difference | None:
    recorded, wanted = tables
    return _field(Reason.HUGEPAGES_DIFFER, "total", recorded.total, wanted.total) or _field(
        Reason.HUGEPAGES_DIFFER, "allocatable", recorded.allocatable, wanted.allocatable
    )


def _drift(tables: Tables, bound_bytes: int) -> Difference | None:
    recorded, wanted = tables
    # The same part of the total must be set aside.
    allocatable = (recorded.allocatable + wanted.total - recorded.total) & UINT64
    if allocatable != wanted.allocatable:
        return _field(
            Reason.ALLOCATABLE_DIFFERS, "allocatable", recorded.allocatable, wanted.allocatable
        )
    if abs(recorded.total - wanted.total) > bound_bytes:
        return _field(Reason.DRIFT_EXCEEDS_BOUND, "total", recorded.total, wanted.total)
    return None


def _sums(
    reason: Reason, field: str, states: States, cells: Cells, resource: str
) -> Difference | None:
    recorded, wanted = (_group_sum(state, cells, resource, field) for state in states)
    if recorded is None or wanted is None:
        return Difference(reason=Reason.KUBELET_WOULD_PANIC)
    return _field(reason, field, recorded, wanted)


def _group_sum(state: MachineState, cells: Cells, resource: str, field: str) -> int | None:
    """Sum over a group, modulo 2^64; None where kubelet would follow a nil pointer."""
    total = 0
    for node_id in cells:
        node = state.get(node_id)
        table = None if node is None else (node.memory_map or {}).get(resource)
        if table is None:
            return None
        total += table.free if field == "free" else table.reserved
    return total & UINT64


def _field(reason: Reason, field: str, recorded: int, expected: int) -> Difference | None:
    if recorded == expected:
        return None
    return Difference(reason=reason, field=field, recorded=recorded, expected=expected)
