"""Render the result of select-victim."""

from __future__ import annotations

from collections.abc import Mapping

from memqos.base.quantity import format_size
from memqos.base.wording import counted
from memqos.core import Eligibility
from memqos.core.victim import in_kill_order
from memqos.oom.selection import VictimSelection
from memqos_cli.output.model import Screen
from memqos_cli.output.oom.labels import (
    SCORE_LEGEND,
    cgroup_label,
    class_label,
    notes_text,
    score_labels,
    workload_label,
)
from memqos_cli.output.screen import paragraph, sections
from memqos_cli.output.terminal import table


_STATUS = {
    Eligibility.ELIGIBLE: "eligible",
    Eligibility.LIMITED: "exempt (has limit)",
    Eligibility.NOT_POSITIVE: "exempt",
    Eligibility.CLASS_IGNORED: "class is ignored",
    Eligibility.ERROR: "ranking failed",
    Eligibility.NEVER: "protected",
    Eligibility.OTHER_CLASS: "eligible after lower classes",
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
    summary = (
        f"memqos ranked {counted(len(selection.scored), 'cgroup')} for {talos}, "
        f"and found {eligible} eligible."
    )
    notes = [note for note in selection.report.notes if not note.is_detail]
    return Screen(
        headline=_headlines(selection, pod_names, can_fire=can_fire),
        body=_table(selection, pod_names, is_wide=is_wide),
        background=sections(notes_text(notes), _reason(selection) + paragraph(summary)),
        has_summary=False,
        shown_notes=notes,
    )


def _headlines(
    selection: VictimSelection, pod_names: Mapping[str, str], *, can_fire: bool
) -> list[str]:
    if not selection.report.is_conclusive:
        return ["memqos cannot tell which pod the OOM handler would kill."]
    if selection.victim is None:
        return ["The OOM handler would find no eligible cgroup to kill."]
    name = cgroup_label(selection.victim.path, pod_names, full_uid=True)
    names = [name, workload_label(selection.victim.path, pod_names), "the first cgroup below"]
    if selection.tied:
        tied = f"one of {len(selection.tied) + 1} tied cgroups"
        names = [f"{tied}, such as {name}", tied]
    starts = (
        ["If the OOM trigger fired now, the victim would be", "The OOM victim would be"]
        if can_fire
        else ["The trigger never fires, but the victim would be"]
    )
    return [f"{start} {victim}." for victim in names for start in starts]


def _reason(selection: VictimSelection) -> str:
    if selection.victim is None:
        return ""
    text = (
        "Among eligible cgroups, a lower QoS class is killed first, and within a class, the "
        "highest score is killed first."
        if selection.strict
        else "The victim has the highest score across all classes."
    )
    if any(item.candidate.is_protected for item in selection.scored):
        text += " Protected cgroups were skipped."
    if selection.tied:
        text += f" Talos chooses at random among {len(selection.tied) + 1} tied cgroups."
    return paragraph(f"{SCORE_LEGEND} {text}")


def _table(selection: VictimSelection, pod_names: Mapping[str, str], *, is_wide: bool) -> str:
    header = ["NAME", "CLASS", "USAGE", "SCORE", "STATUS"]
    if is_wide:
        header += ["LIMIT", "CGROUP"]
    victim = selection.victim if selection.report.is_conclusive else None
    items = list(in_kill_order(selection))
    scores = score_labels([item.score for item in items], exact=is_wide)
    rows = []
    for item, score in zip(items, scores, strict=True):
        row = [
            cgroup_label(item.path, pod_names),
            class_label(item.candidate.oom_class),
            format_size(item.candidate.memory_current, exact=is_wide),
            score,
            "victim" if item is victim else _STATUS[item.eligibility],
        ]
        if is_wide:
            row += [format_size(item.candidate.memory_max, exact=True), item.path]
        rows.append(row)
    return table(header, rows, align_right=(2, 3, 5)) if rows else ""
