"""Render the result of select-victim."""

from __future__ import annotations

from collections.abc import Mapping

from memqos._util import counted
from memqos.core import Eligibility
from memqos.core.victim import in_kill_order
from memqos.oom.selection import VictimSelection
from memqos.quantity import format_size
from memqos_cli.output.model import Screen
from memqos_cli.output.oom.labels import (
    cgroup_label,
    class_label,
    notes_text,
    score_label,
)
from memqos_cli.output.screen import paragraph, sections
from memqos_cli.output.terminal import table


_STATUS = {
    Eligibility.ELIGIBLE: "eligible",
    Eligibility.LIMITED: "has limit",
    Eligibility.NOT_POSITIVE: "exempt",
    Eligibility.CLASS_IGNORED: "ignored",
    Eligibility.ERROR: "error",
    Eligibility.NEVER: "protected",
    Eligibility.OTHER_CLASS: "higher class",
}


def selection_screen(
    selection: VictimSelection,
    pod_names: Mapping[str, str],
    *,
    talos: str,
    can_fire: bool,
    is_wide: bool,
) -> Screen:
    """Lay out the OOM victim and the candidates, and explain why the victim was chosen.

    `pod_names` maps pod UIDs to pod names. `can_fire` is false if the trigger is always false.
    """
    eligible = sum(item.eligible for item in selection.scored)
    summary = f"{talos}, {counted(len(selection.scored), 'candidate')}, {eligible} eligible"
    verdict = "no victim. No cgroup is eligible."
    if not selection.report.is_conclusive:
        verdict = "the ranking could not be evaluated."
    reason = ""
    if victim := selection.victim:
        name = cgroup_label(victim.path, pod_names, full_uid=True)
        if selection.tied:
            name = f"one of {len(selection.tied) + 1} tied candidates, such as {name}"
        condition = "" if can_fire else "the trigger never fires. If it did, "
        verdict = f"{condition}the victim would be {name}."
        reason = paragraph(_reason(selection))
    notes = [note for note in selection.report.notes if not note.is_detail]
    return Screen(
        headline=verdict,
        body=_table(selection, pod_names, is_wide=is_wide),
        closing=sections(notes_text(notes), reason + paragraph(summary)),
        has_summary=False,
        shown_notes=notes,
    )


def _reason(selection: VictimSelection) -> str:
    scope = "in the lowest eligible class" if selection.strict else "across all classes"
    text = f"The victim has the highest score {scope}."
    if any(item.candidate.is_protected for item in selection.scored):
        text += " Protected cgroups were skipped."
    if selection.tied:
        text += f" Talos chooses at random among {len(selection.tied) + 1} tied candidates."
    return text


def _table(selection: VictimSelection, pod_names: Mapping[str, str], *, is_wide: bool) -> str:
    header = ["NAME", "CLASS", "USAGE", "SCORE", "STATUS"]
    if is_wide:
        header += ["LIMIT", "CGROUP"]
    rows = []
    for item in in_kill_order(selection):
        row = [
            cgroup_label(item.path, pod_names),
            class_label(item.candidate.oom_class),
            format_size(item.candidate.memory_current, exact=is_wide),
            score_label(item.score, exact=is_wide),
            "victim" if item is selection.victim else _STATUS[item.eligibility],
        ]
        if is_wide:
            row += [format_size(item.candidate.memory_max, exact=True), item.path]
        rows.append(row)
    return table(header, rows, align_right=(2, 3, 5)) if rows else ""
