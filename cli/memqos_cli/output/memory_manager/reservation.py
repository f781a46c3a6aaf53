"""Render a proposed reservedMemory."""

from __future__ import annotations

import json
from collections.abc import Mapping

from attrs import evolve

from memqos.base.quantity import format_bytes, format_size
from memqos.base.wording import counted, sentence
from memqos.memory_manager.remediation.remedy import Action, Remedy
from memqos.memory_manager.remediation.reservation_plan import ReservationPlan
from memqos.memory_manager.remediation.reserved_memory import Reservation
from memqos.placement.syntax import comma_reminder, edit_lines
from memqos.reporting.advice import Advice, Edit
from memqos.reporting.missing_inputs import MissingInput
from memqos.reporting.rules.kubelet import INSTALLER_CAUTION
from memqos_cli.output.advice import HINTS, advice_text, explanation_text, steps_text
from memqos_cli.output.memory_manager.allocation import admission_text
from memqos_cli.output.model import Screen
from memqos_cli.output.screen import paragraph, sections
from memqos_cli.output.terminal import escape, table


RESERVATION_HINTS = HINTS | {
    MissingInput.CHECKPOINT: "Needs the node's memory_manager_state file.",
}


def reservation_screen(plan: ReservationPlan, machine_source: str, *, wide: bool) -> Screen:
    """Build the screen with the verdict, the proposed reservation and the steps that apply it."""
    reservation, admission = plan.reservation, plan.admission
    header = memory = ""
    if admission and plan.allocation:
        header = "" if admission.rejection else paragraph(admission.message)
        memory = admission_text(admission, plan.allocation)
        if reservation.fields:
            memory += (
                "\nThis result assumes that the node has no pods and uses the reservation below.\n"
            )
    elif not reservation.fields:
        header = paragraph("To calculate a value for the Static policy, pass --system-reserved.")
    proposal = _reservation_text(reservation, wide=wide) if reservation.fields else ""
    return Screen(
        headline=_headline(plan),
        header=header,
        body=sections(memory, proposal, _steps_text(plan)),
        describe=lambda finding: ("", finding.message),
        background=paragraph(_topology_text(machine_source)),
        has_summary=False,
    )


def _topology_text(machine_source: str) -> str:
    if machine_source:
        return f"The NUMA topology was read from {machine_source}."
    return "memqos knows only the NUMA node IDs, from reservedMemory and --numa-node."


def _headline(plan: ReservationPlan) -> str | None:
    """Return the answer, or None if the summary of a rejected setting replaces it."""
    if any(finding.prevents_startup for finding in plan.report.findings):
        return None
    if admission := plan.admission:
        if admission.rejection:
            return f"kubelet would reject the pod with {admission.rejection}."
        if not plan.report.is_conclusive:
            return "memqos cannot tell whether kubelet would admit the pod."
        return "kubelet would admit the pod."
    if plan.reservation.refusal is not None:
        return "kubelet would reject this reservation under the Static policy."
    if not plan.reservation.fields:
        return "The Memory Manager policy None needs no reservedMemory."
    if not plan.report.is_conclusive:
        return "memqos cannot tell whether kubelet would accept this reservation."
    sizes = [node.reserved_bytes for node in plan.reservation.nodes if node.reserved_bytes]
    return f"Reserve a total of {format_bytes(sum(sizes))} on {counted(len(sizes), 'NUMA node')}."


def _steps_text(plan: ReservationPlan) -> str:
    if plan.advice is None:
        is_set = plan.reservation.fields and not plan.reservation.refusal
        return "The configuration already has this reservation.\n" if is_set else ""
    if plan.rollout and plan.rollout.action is Action.INVESTIGATE:
        return paragraph(sentence(plan.rollout.explanation)) + advice_text(plan.advice)
    distribution = plan.reservation.config.source.distribution
    if plan.rollout and plan.advice.steps and not distribution.rollout_resets_checkpoints:
        return _rollout_text(plan.rollout, plan.advice)
    cautions = set(plan.advice.side_effects) - {INSTALLER_CAUTION}
    if cautions or plan.advice.condition or not plan.advice.edits:
        return _procedure_text(plan.advice)
    return sections("".join(map(_edit_text, plan.advice.edits)), _cautions_text(plan.advice))


def _rollout_text(rollout: Remedy, advice: Advice) -> str:
    """Format the steps that apply a reservation and replace the checkpoint."""
    start = (
        f"{advice.undo} If you meant the change" if advice.undo else "To apply this reservation"
    )
    introduction = (
        f"{start}, follow these steps. They replace the Memory Manager checkpoint, because "
        f"{rollout.explanation}."
    )
    if not rollout.needs_drain:
        introduction += " No running pod depends on the checkpoint, so the node needs no drain."
    return _procedure_text(evolve(advice, explanation=introduction))


def _procedure_text(advice: Advice) -> str:
    introduction = explanation_text(advice, indent=0, hanging=0)
    return f"{introduction}\n{steps_text(advice, 2)}{_cautions_text(advice)}"


def _cautions_text(advice: Advice) -> str:
    return "".join(paragraph(f"Caution: {effect}", hanging=2) for effect in advice.side_effects)


def _edit_text(edit: Edit) -> str:
    """Format configuration fields for the user to copy, under the name of the file to edit."""
    lines = edit_lines(edit) if edit.as_flags or edit.as_json else _yaml_lines(edit.fields)
    title = f"Set in {edit.target}{comma_reminder(edit)}:"
    return paragraph(title) + "".join(f"  {escape(line)}\n" for line in lines)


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
    legend = paragraph(
        "SAFE FOR PODS is the memory that remains after the reservation, even if a reboot loads "
        f"the {headroom} kernel image on that NUMA node."
    )
    sizes = table(header, rows, align_right=(1, 2, 3))
    if all(node.pods_bytes is None for node in reservation.nodes):
        reserved = ((numa_node, size) for numa_node, _, size, _ in rows)
        sizes, legend = table(("NUMA NODE", "RESERVED"), reserved, align_right=(1,)), ""
    sizing = paragraph(
        "memqos only splits this total across the NUMA nodes. To check whether the total is "
        "large enough, run memqos doctor."
    )
    return sections(sizes + legend, explanation + sizing)
