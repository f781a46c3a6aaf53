"""Parse the log line in which kubelet says how its checkpoint differs from the machine.

kubelet logs the first difference that it finds as ``key=value`` pairs. A key that ends in 1 has
the checkpoint's value, and one that ends in 2 has the value that kubelet expects now. A *memory
table* holds the sizes of one resource on one NUMA node.

Source: ``policy_static.go`` of kubelet 1.21 to 1.37, whose wording varies between versions.
"""

from __future__ import annotations

import re

from attrs import evolve

from memqos.base._util import parse_int
from memqos.memory_manager.log_parsing.wrapped_lines import TABLE_MESSAGES
from memqos.memory_manager.policy.result import NodeDrift
from memqos.memory_manager.policy.state_comparison import Difference
from memqos.memory_manager.reasons import ConfigRejection, Reason
from memqos.memory_manager.state import MEMORY


# Log lines are untrusted and can be long, so these patterns must avoid backtracking.
_PAIR = re.compile(r'\b(\w+)=("(?:[^"\\]|\\.)*"|\{[^{}]*\}|\[[^][]*\]|[^\s,]+)')
# The reason code and checkpoint field for each field name in the log.
_FIELDS = {
    "TotalMemSize": (Reason.TOTAL_DIFFERS, "total"),
    "SystemReserved": (Reason.SYSTEM_RESERVED_DIFFERS, "systemReserved"),
    "Allocatable": (Reason.ALLOCATABLE_DIFFERS, "allocatable"),
    "Free": (Reason.GROUP_FREE_DIFFERS, "free"),
    "Reserved": (Reason.GROUP_RESERVED_DIFFERS, "reserved"),
    "free": (Reason.GROUP_FREE_DIFFERS, "free"),
    "reserved": (Reason.GROUP_RESERVED_DIFFERS, "reserved"),
}
_STRUCTURE = (
    (r"Node states (are|were) different", Reason.NODE_SET_DIFFERS, "lengthNode"),
    (r"Node state (does not|didn't) have node ID", Reason.NODE_SET_DIFFERS, ""),
    (
        r"Node states? (number of assignments are different|had a different number of memory)",
        Reason.ASSIGNMENT_COUNT_DIFFERS,
        "assignment",
    ),
    (r"Node states (groups are different|had different groups)", Reason.CELLS_DIFFER, "stateNode"),
    (
        r"Node states? (had )?memory maps? (of|have) different",
        Reason.RESOURCE_SET_DIFFERS,
        "length",
    ),
    (r"Memory state (does not|didn't) have resource", Reason.RESOURCE_SET_DIFFERS, ""),
)
_MIN_HUGEPAGE_BYTES = 64 * 1024  # on arm64


def parse_difference(line: str) -> Difference | None:
    """Return the difference that a line reports, or None for any other line."""
    pairs = {key: value.strip('"') for key, value in _PAIR.findall(line)}
    node = _parse_integer(pairs.get("node", pairs.get("nodeID", "")))
    resource = pairs.get("resource")
    if any(phrase in line for phrase in TABLE_MESSAGES):
        old, new = (_parse_table(pairs.get(f"memoryState{number}", "")) for number in (1, 2))
        name = pairs.get("field") or next(
            (name for name in _FIELDS if name in new and old.get(name) != new[name]), ""
        )
        reason, field = _FIELDS.get(name, (Reason.TOTAL_DIFFERS, None))
        before = _parse_integer(pairs.get(f"{name}1", "")) or old.get(name)
        now = _parse_integer(pairs.get(f"{name}2", "")) or new.get(name)
        if reason is Reason.TOTAL_DIFFERS and ((before or 0) % 1024 or (now or 0) % 1024):
            field = before = now = None  # MemTotal is in KiB, so the number is truncated
        return Difference(
            reason=reason,
            field=field,
            node=node,
            resource=resource,
            recorded=before,
            expected=now,
        )
    for pattern, reason, name in _STRUCTURE:
        if re.search(pattern, line):
            values = [value for key, value in pairs.items() if name and key.startswith(name)]
            recorded, expected = ([*map(_parse_number_or_list, values), None, None])[:2]
            return Difference(
                reason=reason, node=node, resource=resource, recorded=recorded, expected=expected
            )
    return None


def _parse_table(text: str) -> dict[str, int]:
    """Parse a memory table that is printed as a Go struct or as JSON."""
    json_names = {field: name for name, (_, field) in _FIELDS.items() if name[0].isupper()}
    return {
        json_names.get(name, name): parse_int(size)
        for name, size in re.findall(r'\b(\w+)"?:(\d{1,20})(?!\d|>)', text)
    }


def _parse_integer(text: str) -> int | None:
    return parse_int(text) if re.fullmatch(r"[0-9]{1,20}", text) else None


def _parse_number_or_list(text: str) -> object:
    numbers = [parse_int(number) for number in re.findall(r"\d{1,20}", text)]
    if text.startswith("["):
        return numbers
    return numbers[0] if numbers else None


def is_truncated(cause: Difference | ConfigRejection) -> bool:
    """Return whether a line about memory tables was cut off before it showed what differs."""
    return cause.reason is Reason.TOTAL_DIFFERS and getattr(cause, "field", None) is None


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


def drift_without_node(cause: Difference | ConfigRejection) -> int | None:
    """Parse the drift from a kubelet 1.37 message, which omits the NUMA node and resource.

    Return None if the drift is a multiple of the hugepage size, because the cause could then be a
    changed hugepage count.
    """
    if not isinstance(cause, Difference) or (cause.node, cause.resource) != (None, None):
        return None
    drift = node_drift(evolve(cause, node=0))
    return drift.drift_bytes if drift and drift.drift_bytes % _MIN_HUGEPAGE_BYTES else None
