"""Parse the log line in which kubelet says how its checkpoint differs from the machine.

kubelet logs the first difference that it finds as ``key=value`` pairs. A key that ends in 1 has
the checkpoint's value, and one that ends in 2 has the value that kubelet expects now. A *memory
table* holds the sizes of one resource on one NUMA node.

Source: ``policy_static.go`` of kubelet 1.21 to 1.37, whose wording varies between versions.
"""

from __future__ import annotations

import re
from collections.abc import Mapping

from attrs import evolve

from memqos.base._util import parse_int
from memqos.memory_manager.log_parsing.wrapped_lines import TABLE_MESSAGES
from memqos.memory_manager.policy.result import NodeDrift
from memqos.memory_manager.policy.state_comparison import Difference
from memqos.memory_manager.reasons import ConfigRejection, Reason
from memqos.memory_manager.state import MEMORY


# Log lines are untrusted and can be long, so these patterns must avoid backtracking.
# A key and its value: resource="memory", memoryState1={"total":1}, stateNode2=[0,1] or node=1
_PAIR = re.compile(r'\b(\w+)=("(?:[^"\\]|\\.)*"|\{[^{}]*\}|\[[^][]*\]|[^\s,]+)')
# One size in a memory table, such as "total":8589934592. A pager ends a cut line with ">".
_TABLE_ENTRY = r'\b(\w+)"?:(\d{1,20})(?!\d|>)'

# The reason code and the checkpoint's name for each field of kubelet's Go struct MemoryTable.
_GO_FIELDS = {
    "TotalMemSize": (Reason.TOTAL_DIFFERS, "total"),
    "SystemReserved": (Reason.SYSTEM_RESERVED_DIFFERS, "systemReserved"),
    "Allocatable": (Reason.ALLOCATABLE_DIFFERS, "allocatable"),
    "Free": (Reason.GROUP_FREE_DIFFERS, "free"),
    "Reserved": (Reason.GROUP_RESERVED_DIFFERS, "reserved"),
}
_GO_NAMES = {field: go_name for go_name, (_, field) in _GO_FIELDS.items()}
# Two fields are also logged in lower case: field="free" free1=1 free2=2
_LOGGED_FIELDS = {**_GO_FIELDS, "free": _GO_FIELDS["Free"], "reserved": _GO_FIELDS["Reserved"]}

# The differences outside memory tables. Each row has the message, its reason code, and the prefix
# of the keys that hold the two values, or None if kubelet logs no such values.
_STRUCTURE_MESSAGES = (
    # "Node states are different" lengthNode1=1 lengthNode2=4
    (r"Node states (are|were) different", Reason.NODE_SET_DIFFERS, "lengthNode"),
    # "Node state didn't have node ID" nodeID=3
    (r"Node state (does not|didn't) have node ID", Reason.NODE_SET_DIFFERS, None),
    # "Node state had a different number of memory assignments." assignment1=2 assignment2=1
    (
        r"Node states? (number of assignments are different|had a different number of memory)",
        Reason.ASSIGNMENT_COUNT_DIFFERS,
        "assignment",
    ),
    # "Node states groups are different" stateNode1=[0] stateNode2=[0,1]
    (r"Node states (groups are different|had different groups)", Reason.CELLS_DIFFER, "stateNode"),
    # "Node states memory map have different lengths" lengthNode1=2 lengthNode2=3
    (
        r"Node states? (had )?memory maps? (of|have) different",
        Reason.RESOURCE_SET_DIFFERS,
        "length",
    ),
    # "Memory state does not have resource" resource="hugepages-1Gi"
    (r"Memory state (does not|didn't) have resource", Reason.RESOURCE_SET_DIFFERS, None),
)
_MIN_HUGEPAGE_BYTES = 64 * 1024  # on arm64


def parse_difference(line: str) -> Difference | None:
    """Return the difference that a line reports, or None for any other line."""
    pairs = {key: value.strip('"') for key, value in _PAIR.findall(line)}
    node = _parse_integer(pairs.get("node", pairs.get("nodeID", "")))
    resource = pairs.get("resource")
    if any(phrase in line for phrase in TABLE_MESSAGES):
        return _table_difference(pairs, node, resource)
    for pattern, reason, key_prefix in _STRUCTURE_MESSAGES:
        if re.search(pattern, line):
            recorded, expected = _compared_values(pairs, key_prefix)
            return Difference(
                reason=reason, node=node, resource=resource, recorded=recorded, expected=expected
            )
    return None


def _table_difference(
    pairs: Mapping[str, str], node: int | None, resource: str | None
) -> Difference:
    """Read a difference between two memory tables, which a line shows in one or both of two ways.

    By field: ``field="TotalMemSize" TotalMemSize1=8589934592 TotalMemSize2=8589930496``
    In full: ``memoryState1={"total":8589934592} memoryState2={"total":8589930496}``

    If the line was cut off, the result is a differing total without a field; see `is_truncated`.
    """
    recorded_table = _parse_table(pairs.get("memoryState1", ""))
    expected_table = _parse_table(pairs.get("memoryState2", ""))
    name = pairs.get("field") or _first_differing_field(recorded_table, expected_table)
    reason, field = _LOGGED_FIELDS.get(name, (Reason.TOTAL_DIFFERS, None))
    recorded = _parse_integer(pairs.get(f"{name}1", "")) or recorded_table.get(name)
    expected = _parse_integer(pairs.get(f"{name}2", "")) or expected_table.get(name)
    if reason is Reason.TOTAL_DIFFERS and (
        _has_lost_digits(recorded) or _has_lost_digits(expected)
    ):
        return Difference(reason=reason, field=None, node=node, resource=resource)
    return Difference(
        reason=reason,
        field=field,
        node=node,
        resource=resource,
        recorded=recorded,
        expected=expected,
    )


def _has_lost_digits(total_bytes: int | None) -> bool:
    """Return whether a total was cut off. A complete one is a whole number of KiB."""
    return total_bytes is not None and total_bytes % 1024 != 0


def _first_differing_field(recorded: Mapping[str, int], expected: Mapping[str, int]) -> str:
    for name in _GO_FIELDS:
        if name in expected and recorded.get(name) != expected[name]:
            return name
    return ""


def _parse_table(text: str) -> dict[str, int]:
    """Return the sizes in a memory table by their Go names, even if it is printed as JSON."""
    entries = re.findall(_TABLE_ENTRY, text)
    return {_GO_NAMES.get(name, name): parse_int(size) for name, size in entries}


def _compared_values(pairs: Mapping[str, str], key_prefix: str | None) -> tuple[object, object]:
    """Return the recorded and the expected value, with None for one that the line lacks."""
    if key_prefix is None:
        return None, None
    values = [
        _parse_number_or_list(text) for key, text in pairs.items() if key.startswith(key_prefix)
    ]
    recorded = values[0] if values else None
    expected = values[1] if len(values) > 1 else None
    return recorded, expected


def _parse_integer(text: str) -> int | None:
    return parse_int(text) if re.fullmatch(r"[0-9]{1,20}", text) else None


def _parse_number_or_list(text: str) -> object:
    numbers = [parse_int(number) for number in re.findall(r"\d{1,20}", text)]
    if text.startswith("["):
        return numbers
    return numbers[0] if numbers else None


def is_truncated(cause: Difference | ConfigRejection) -> bool:
    """Return whether a line about memory tables was cut off before it showed what differs."""
    if not isinstance(cause, Difference):
        return False
    return cause.reason is Reason.TOTAL_DIFFERS and cause.field is None


def node_drift(difference: Difference) -> NodeDrift | None:
    """Return the change in a NUMA node's regular memory, if that is what the difference shows."""
    recorded = difference.recorded
    current = difference.expected
    if (
        difference.reason is not Reason.TOTAL_DIFFERS
        or difference.resource not in (None, MEMORY)
        or difference.node is None
    ):
        return None
    if not isinstance(recorded, int) or not isinstance(current, int):
        return None
    return NodeDrift(difference.node, current - recorded, recorded)


def drift_without_node(difference: Difference) -> int | None:
    """Return the drift in bytes from a message of kubelet 1.37, which omits node and resource."""
    if difference.node is not None or difference.resource is not None:
        return None
    drift = node_drift(evolve(difference, node=0))  # The size is the same for any node.
    if drift is None:
        return None
    may_be_hugepages = drift.drift_bytes % _MIN_HUGEPAGE_BYTES == 0
    return None if may_be_hugepages else drift.drift_bytes
