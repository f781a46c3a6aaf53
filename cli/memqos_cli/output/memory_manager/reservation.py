"""Render a proposed reservedMemory."""

from __future__ import annotations

import json
from collections.abc import Mapping

from memqos._util import counted
from memqos.advice import Edit, MissingInput
from memqos.memory_manager.remediation.reservation_plan import ReservationPlan
from memqos.memory_manager.remediation.reserved_memory import Reservation
from memqos.quantity import format_bytes, format_size
from memqos_cli.output.advice import HINTS, advice_text, edit_lines
from memqos_cli.output.memory_manager.allocation import admission_text
from memqos_cli.output.model import Screen
from memqos_cli.output.screen import paragraph, sections, sentence
from memqos_cli.output.terminal import escape, table


RESERVATION_HINTS = HINTS | {
    MissingInput.CHECKPOINT: "Needs the node's memory_manager_state file.",
    MissingInput.NUMA_TOPOLOGY: "Run on the node, or use a snapshot (--root). It must include "
    "/sys/devices/system/node.",
}


def reservation_screen(plan: ReservationPlan, machine_source: str, *, wide: bool) -> Screen:
    """Build the screen with the verdict, the proposed reservation and the steps that apply it."""
    reservation, admission = plan.reservation, plan.admission
    header = memory = ""
    if admission and plan.allocation:
        header = "" if admission.rejection else paragraph(admission.message, indent=2)
        memory = admission_text(admission, plan.allocation)
        if reservation.fields:
            memory += (
                "\nThis result assumes that the node has no pods and uses the reservation below.\n"
            )
    proposal = _reservation_text(reservation, wide=wide) if reservation.fields else ""
    return Screen(
        headline=_headline(plan),
        header=header,
        body=sections(memory, proposal, _steps_text(plan)),
        describe=lambda finding: ("", finding.message),
        closing=paragraph(
            f"NUMA topology: {machine_source or 'only the IDs in reservedMemory and --numa-node'}",
            hanging=2,
        ),
        has_summary=False,
    )


def _headline(plan: ReservationPlan) -> str:
    if admission := plan.admission:
        if admission.admitted is None:
            return "the pod's memory fits, but its CPUs were not checked."
        if admission.admitted:
            return "the pod is admitted."
        return f"the pod is rejected with {admission.rejection}. {admission.message}"
    if plan.reservation.refusal is not None:
        reason = sentence(plan.reservation.refusal)
        return f"kubelet would reject this reservation under the Static policy. {reason}"
    if not plan.reservation.fields:
        return "the policy None needs no reservedMemory. For Static, pass --system-reserved."
    if not plan.report.is_conclusive:
        return "whether kubelet accepts this reservation depends on its version."
    sizes = [node.reserved_bytes for node in plan.reservation.nodes if node.reserved_bytes]
    return f"reserve a total of {format_bytes(sum(sizes))} on {counted(len(sizes), 'NUMA node')}."


def _steps_text(plan: ReservationPlan) -> str:
    if plan.advice is None:
        is_set = plan.reservation.fields and not plan.reservation.refusal
        return "The configuration already has this reservation.\n" if is_set else ""
    if plan.rollout:
        return paragraph(sentence(plan.rollout.explanation)) + advice_text(plan.advice)
    return "".join(map(_edit_text, plan.advice.edits))


def _edit_text(edit: Edit) -> str:
    """Format configuration fields for the user to copy, under the name of the file to edit."""
    lines = edit_lines(edit) if edit.as_flags else _yaml_lines(edit.fields)
    return paragraph(f"Set in {edit.target}:") + "".join(f"  {escape(line)}\n" for line in lines)


def _yaml_lines(fields: Mapping[str, object]) -> list[str]:
    lines = []
    for name, value in fields.items():
        if value and isinstance(value, list):
            lines += [f"{name}:", *(f"- {json.dumps(item)}" for item in value)]
        else:
            lines.append(f"{name}: {json.dumps(value)}")
    return lines


def _reservation_text(reservation: Reservation, *, wide: bool) -> str:
    """Format each NUMA node's memory, and explain how the total reservation was calculated."""
    explanation = paragraph(sentence(reservation.explanation)) if reservation.explanation else ""
    if reservation.refusal is not None:
        return explanation

    rows = [
        (
            str(node.numa_node),
            format_size(node.memory_bytes, exact=wide),
            format_size(node.reserved_bytes, exact=wide),
            format_size(node.pods_bytes, exact=wide),
        )
        for node in reservation.nodes
    ]
    header = ("NUMA NODE", "MEMORY", "RESERVED", "SAFE FOR PODS")
    headroom = format_bytes(reservation.image_bytes)
    legend = paragraph(f"SAFE FOR PODS leaves {headroom} of headroom for the kernel image.")
    if all(node.pods_bytes is None for node in reservation.nodes):
        legend = ""
    sizing = paragraph("This distributes the configured total. To size it, run memqos doctor.")
    return sections(table(header, rows, align_right=(1, 2, 3)), explanation + sizing + legend)
