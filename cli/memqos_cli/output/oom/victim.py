"""Whom the OOM handler would kill, as text and as plain data."""

from __future__ import annotations

from typing import Any

from memqos._util import counted
from memqos.oom import Preference, Selection
from memqos_cli.output import document
from memqos_cli.output.terminal import table, wrap


def selection_fields(selection: Selection, *, swap: bool, preferred: bool) -> dict[str, Any]:
    """Lay out a choice as the contract has it.

    Args:
        selection: the choice.
        swap: whether the variables of swap were asked for.
        preferred: whether preferences were.
    """
    victim = selection.victim
    return {
        "outcome": "victim" if victim else "none",
        "victim": None
        if victim is None
        else {
            "path": victim.candidate.path,
            "class": victim.candidate.oom_class.label,
            "score": document.number(victim.score),
        },
        "candidates": [
            _candidate(item, swap=swap, preferred=preferred) for item in selection.scored
        ],
        "tied": [item.candidate.path for item in selection.tied],
        "layout": selection.layout,
        "notes": selection.gaps,
    }


def _candidate(item: Any, *, swap: bool, preferred: bool) -> dict[str, Any]:
    candidate = item.candidate
    return {
        "path": candidate.path,
        "class": candidate.oom_class.label,
        "memoryCurrent": candidate.memory_current,
        "memoryPeak": candidate.memory_peak,
        "memoryMax": candidate.memory_max,
        "score": document.number(item.score),
        "eligible": item.eligible,
        "reason": item.eligibility,
        "error": item.error,
        **({"memorySwapCurrent": candidate.memory_swap_current} if swap else {}),
        **({"preference": candidate.preference.label} if preferred else {}),
    }


def selection_text(selection: Selection, *, strict: bool) -> str:
    """Say who goes and why, then list the candidates."""
    victim = selection.victim
    if victim is None:
        head = f"no victim: of {counted(len(selection.scored), 'candidate')}, none is eligible"
    else:
        rule = "the least important class goes first, then" if strict else "whatever the class,"
        if any(item.candidate.preference is not Preference.PLAIN for item in selection.scored):
            rule = f"preferences decide, then {rule}"
        head = (
            f"victim {victim.candidate.path}: {rule} the highest score ({victim.score:g}); "
            f"class {victim.candidate.oom_class.label}"
        )
    if selection.tied:
        others = counted(len(selection.tied), "other")
        head += f"; Talos would choose at random between it and {others} with the same score"
    rows = [
        (
            item.candidate.path.removeprefix("/sys/fs/cgroup/"),
            item.candidate.oom_class.label,
            "-" if item.candidate.memory_current is None else str(item.candidate.memory_current),
            "-" if item.candidate.memory_max is None else str(item.candidate.memory_max),
            "-" if item.score is None else f"{item.score:g}",
            item.error or item.eligibility,
        )
        for item in selection.scored
    ]
    header = ("CGROUP", "CLASS", "CURRENT", "MAX", "SCORE", "WHY")
    lines = "".join(
        f"{wrap(text)}\n" for text in (head, *(f"note: {each}" for each in selection.gaps))
    )
    return f"{lines}\n{table(header, rows)}"
