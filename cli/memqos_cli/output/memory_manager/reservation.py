"""Render a proposed reservedMemory as JSON or text."""

from __future__ import annotations

from typing import Any

from memqos._util import counted
from memqos.memory_manager import Reservation
from memqos.quantity import format_bytes
from memqos_cli.output import document
from memqos_cli.output.screen import paragraph, sections, sentence, verdict_line
from memqos_cli.output.terminal import table


def reservation_fields(reservation: Reservation) -> dict[str, Any]:
    """Convert a reservation to the fields of a MemoryReservation document."""
    return {
        "kubeletConfiguration": dict(reservation.fields),
        "explanation": reservation.explanation,
        "refusal": reservation.refusal,
        "kernelImageBytes": reservation.image_bytes,
        "numaNodes": [
            document.pick(node, "numa_node memory_bytes reserved_bytes pods_bytes")
            for node in reservation.nodes
        ],
    }


def reservation_verdict(reservation: Reservation) -> str:
    """Format the verdict line, followed by the reason if no reservation is possible."""
    if reservation.refusal is not None:
        reason = paragraph(reservation.refusal, indent=2)
        return verdict_line(False, "kubelet would reject this reservation.") + reason
    sizes = [node.reserved_bytes for node in reservation.nodes if node.reserved_bytes]
    nodes = counted(len(sizes), "NUMA node")
    return verdict_line(True, f"reserve a total of {format_bytes(sum(sizes))} on {nodes}.")


def reservation_text(reservation: Reservation, *, wide: bool) -> str:
    """Format the memory of each NUMA node, and how the total was calculated."""
    explanation = paragraph(sentence(reservation.explanation)) if reservation.explanation else ""
    if reservation.refusal is not None:
        return explanation
    size = str if wide else format_bytes
    rows = [
        (
            str(node.numa_node),
            size(node.memory_bytes),
            size(node.reserved_bytes),
            size(node.pods_bytes),
        )
        for node in reservation.nodes
    ]
    header = ("NUMA NODE", "MEMORY", "RESERVED", "SAFE FOR PODS")
    headroom = format_bytes(reservation.image_bytes)
    legend = paragraph(f"SAFE FOR PODS leaves {headroom} of headroom for the kernel image.")
    return sections(table(header, rows, align_right=(1, 2, 3)), explanation + legend)
