"""Render the result of select-victim."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from memqos._util import counted
from memqos.oom import Eligibility, Preference, ScoredCandidate, Selection
from memqos.serialize import number
from memqos_cli.output.oom.labels import (
    cgroup_label,
    class_label,
    notes_text,
    score_label,
    size_label,
    with_hint,
)
from memqos_cli.output.screen import paragraph, sections, verdict_line
from memqos_cli.output.terminal import table


_STATUS = {
    Eligibility.ELIGIBLE: "eligible",
    Eligibility.LIMITED: "has limit",
    Eligibility.NOT_POSITIVE: "exempt",
    Eligibility.CLASS_IGNORED: "ignored",
    Eligibility.ERROR: "error",
    Eligibility.NEVER: "protected",
    Eligibility.OTHER_PREFERENCE: "not preferred",
    Eligibility.OTHER_CLASS: "higher class",
}


def selection_fields(selection: Selection, *, swap: bool, preferred: bool) -> dict[str, Any]:
    """Return the fields of a VictimSelection document.

    Args:
        selection: The result of `select_victim`.
        swap: Whether to include each candidate's swap usage.
        preferred: Whether to include each candidate's preference.
    """
    victim = selection.victim
    return {
        "outcome": "victim" if victim else "none",
        "victim": None
        if victim is None
        else {
            "path": victim.candidate.path,
            "class": victim.candidate.oom_class.label,
            "score": number(victim.score),
        },
        "candidates": [
            _candidate(item, swap=swap, preferred=preferred) for item in selection.scored
        ],
        "tied": [item.candidate.path for item in selection.tied],
        "layout": selection.layout,
        "notes": list(map(with_hint, selection.warnings)),
    }


def _candidate(item: ScoredCandidate, *, swap: bool, preferred: bool) -> dict[str, Any]:
    candidate = item.candidate
    return {
        "path": candidate.path,
        "class": candidate.oom_class.label,
        "memoryCurrent": candidate.memory_current,
        "memoryPeak": candidate.memory_peak,
        "memoryMax": candidate.memory_max,
        "score": number(item.score),
        "eligible": item.eligible,
        "reason": item.eligibility,
        "error": item.error,
        **({"memorySwapCurrent": candidate.memory_swap_current} if swap else {}),
        **({"preference": candidate.preference.label} if preferred else {}),
    }


def selection_text(
    selection: Selection, pod_names: Mapping[str, str], *, strict: bool, talos: str, is_wide: bool
) -> str:
    """Format the OOM victim and the candidates, and explain why the victim was chosen.

    `pod_names` maps pod UIDs to pod names.
    """
    errors = dict.fromkeys(item.error for item in selection.scored if item.error)
    notes = [*(f"the ranking expression failed: {error}" for error in errors), *selection.warnings]
    eligible = sum(item.eligible for item in selection.scored)
    summary = f"{talos}, {counted(len(selection.scored), 'candidate')}, {eligible} eligible"
    verdict = "no victim. No cgroup is eligible."
    reason = ""
    if victim := selection.victim:
        verdict = f"the victim would be {cgroup_label(victim.path, pod_names, full_uid=True)}."
        reason = paragraph(_reason(selection, strict=strict))
    return sections(
        verdict_line(True, verdict),
        _table(selection, pod_names, is_wide=is_wide),
        reason + notes_text(notes) + paragraph(summary),
    )


def _reason(selection: Selection, *, strict: bool) -> str:
    scope = "in the lowest eligible class" if strict else "across all classes"
    text = f"The victim has the highest score {scope}."
    if any(item.candidate.preference is not Preference.DEFAULT for item in selection.scored):
        text += " Kill preferences were applied before scores."
    if selection.tied:
        text += f" Talos chooses at random among {len(selection.tied) + 1} tied candidates."
    return text


def _table(selection: Selection, pod_names: Mapping[str, str], *, is_wide: bool) -> str:
    header = ["NAME", "CLASS", "USAGE", "SCORE", "STATUS"]
    if is_wide:
        header += ["LIMIT", "CGROUP"]
    rows = []
    for item in selection.scored:
        row = [
            cgroup_label(item.path, pod_names),
            class_label(item.candidate.oom_class),
            size_label(item.candidate.memory_current, exact=is_wide),
            score_label(item.score, exact=is_wide),
            "victim" if item is selection.victim else _STATUS[item.eligibility],
        ]
        if is_wide:
            row += [size_label(item.candidate.memory_max, exact=True), item.path]
        rows.append(row)
    return table(header, rows, align_right=(2, 3, 5)) if rows else ""
