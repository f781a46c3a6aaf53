"""Render memory assignments, free memory and admission decisions."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING

from memqos.base.quantity import format_bytes
from memqos_cli.output.screen import sections
from memqos_cli.output.terminal import table


if TYPE_CHECKING:
    from memqos.memory_manager.policy.allocation import Allocation, Holding
    from memqos.memory_manager.policy.numa_admission import Admission


def allocation_text(allocation: Allocation) -> str:
    """Format the assignments and the free memory as two tables."""
    if not allocation.holdings:
        return f"No memory is assigned to containers.\n\n{_free_table(allocation)}"
    return f"{_holdings_table(allocation.holdings)}\n{_free_table(allocation)}"


def admission_text(admission: Admission, allocation: Allocation) -> str:
    """Format the free memory, and the assignments that block a pod."""
    return sections(
        _free_table(allocation) if allocation.nodes else "",
        f"These containers block the pod:\n{_holdings_table(admission.blocked_by)}"
        if admission.blocked_by
        else "",
    )


def _holdings_table(holdings: Iterable[Holding]) -> str:
    rows = (
        (
            holding.pod or holding.pod_uid,
            holding.container or "(whole pod)",
            holding.resource,
            format_bytes(holding.size_bytes),
            _format_nodes(holding.numa_nodes),
        )
        for holding in holdings
    )
    return table(("POD", "CONTAINER", "RESOURCE", "SIZE", "NUMA NODES"), rows, align_right=(3,))


def _free_table(allocation: Allocation) -> str:
    rows = [
        (
            str(node.id),
            resource,
            format_bytes(size),
            format_bytes(node.free_bytes[resource]),
            _format_nodes(node.group),
        )
        for node in allocation.nodes
        for resource, size in sorted(node.allocatable_bytes.items(), reverse=True)
        if size
    ]
    header = ("NUMA NODE", "RESOURCE", "ALLOCATABLE", "FREE")
    if not any(node.group for node in allocation.nodes):
        return table(header, (row[:-1] for row in rows), align_right=(2, 3))
    text = table((*header, "NUMA GROUP"), rows, align_right=(2, 3))
    return text + "A NUMA group is a set of NUMA nodes that a container is pinned to.\n"


def _format_nodes(numa_nodes: Sequence[int]) -> str:
    return ",".join(map(str, numa_nodes)) or "-"
