"""Render a proposed reservedMemory as JSON or text."""

from __future__ import annotations

from typing import Any

from memqos._util import counted
from memqos.memory_manager import NodeAccess, Reservation, ReservationPlan
from memqos.quantity import format_bytes
from memqos.results import MissingInput
from memqos.serialize import pick
from memqos_cli.output.memory_manager.allocation import admission_fields, admission_text
from memqos_cli.output.memory_manager.next_step import config_text, remedy_fields, remedy_text
from memqos_cli.output.results import HINTS, skipped_fields, skipped_text
from memqos_cli.output.screen import paragraph, sections, sentence, verdict_line
from memqos_cli.output.terminal import table


_HINTS = HINTS | {MissingInput.CHECKPOINT: "Run on the node, or pass a snapshot with --root."}


def plan_fields(
    plan: ReservationPlan, node: NodeAccess, requests: dict[str, int] | None
) -> dict[str, object]:
    """Convert a reservation plan to the fields of a MemoryReservation document."""
    return {
        **_reservation_fields(plan.reservation),
        "pod": admission_fields(plan.admission, requests) if plan.admission and requests else None,
        "next": remedy_fields(plan.rollout, node) if plan.rollout else None,
        "warnings": list(plan.warnings),
        "skippedChecks": skipped_fields(plan.reservation.skipped),
    }


def plan_text(plan: ReservationPlan, node: NodeAccess, *, wide: bool) -> str:
    """Format the verdict, the proposed reservation and the steps that apply it."""
    reservation = plan.reservation
    verdict = _reservation_verdict(reservation)
    if plan.admission and plan.allocation:
        verdict = admission_text(plan.admission, plan.allocation)
        if reservation.fields:
            verdict += (
                "This result assumes that the node has no pods and uses the reservation below.\n"
            )
    proposal = _reservation_text(reservation, wide=wide) if reservation.fields else ""
    steps = ""
    if rollout := plan.rollout:
        steps = paragraph(sentence(rollout.explanation)) + remedy_text(rollout, node)
    elif reservation.refusal is None:
        steps = config_text(reservation.fields, node)
    return sections(verdict, proposal, steps, skipped_text(reservation.skipped, _HINTS))


def _reservation_fields(reservation: Reservation) -> dict[str, Any]:
    """Convert a reservation to the fields of a MemoryReservation document."""
    return {
        "kubeletConfiguration": dict(reservation.fields),
        "explanation": reservation.explanation,
        "refusal": reservation.refusal,
        "kernelImageBytes": reservation.image_bytes,
        "numaNodes": [
            pick(node, "numa_node memory_bytes reserved_bytes pods_bytes")
            for node in reservation.nodes
        ],
    }


def _reservation_verdict(reservation: Reservation) -> str:
    """Format the verdict line. If no memory reservation is possible, also explain why."""
    if reservation.refusal is not None:
        reason = paragraph(reservation.refusal, indent=2)
        return verdict_line(False, "kubelet would reject this reservation.") + reason
    sizes = [node.reserved_bytes for node in reservation.nodes if node.reserved_bytes]
    nodes = counted(len(sizes), "NUMA node")
    return verdict_line(True, f"reserve a total of {format_bytes(sum(sizes))} on {nodes}.")


def _reservation_text(reservation: Reservation, *, wide: bool) -> str:
    """Format each NUMA node's memory, and explain how the total reservation was calculated."""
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
