"""Render the result of replay-oom."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping, Sequence
from typing import Any

from memqos._util import counted
from memqos.cgroup.paths import pod_uid
from memqos.core import OOMClass
from memqos.core._expression import NEVER_NS, SINCE_TRIGGER
from memqos.findings import Note, Report
from memqos.oom import OOMConfig
from memqos.oom.action_log import ActionOutcome, ActionRecord
from memqos.oom.handler import Cycle, CycleOutcome
from memqos.oom.recording import Step
from memqos.oom.replay_results import ActionsResult, RecordingResult, Replay
from memqos.quantity import format_size
from memqos_cli.output.model import Screen
from memqos_cli.output.oom.labels import (
    cgroup_label,
    class_label,
    notes_text,
    score_label,
    victims_text,
)
from memqos_cli.output.screen import paragraph, sections
from memqos_cli.output.terminal import table, utc


_WITH_VICTIM = (ActionOutcome.KILLED, ActionOutcome.PARTLY_KILLED, ActionOutcome.DRY_RUN)
_MAX_ACTION_ROWS = 10


def replay_screen(
    result: RecordingResult,
    pod_names: Mapping[str, str],
    *,
    talos: str,
    assumed: str,
    is_wide: bool,
) -> Screen:
    """Lay out one replay, or a comparison of the current and proposed configurations."""
    replays = result.replays
    counts = [counted(len(replay.summary.fires), "time") for replay in replays]
    verdict = f"the trigger would fire {counts[0]}"
    titles, qualifiers = [""], [""]
    if len(replays) > 1:
        verdict += f" (current) and {counts[1]} (proposed)"
        titles = ["Current configuration (A):\n", "Proposed configuration (B):\n"]
        qualifiers = [" (current)", " (proposed)"]
    if not any(replay.summary.report.is_conclusive for replay in replays):
        verdict = "the trigger could not be evaluated for any sample"
    elif not all(replay.summary.report.is_conclusive for replay in replays):
        verdict = "one of the triggers could not be evaluated for any sample"
    elif any(step.error for replay in replays for step in replay.steps):
        verdict += ", but some samples were skipped"
    victims = "".join(
        victims_text((cgroup_label(path, pod_names) for path in replay.summary.victims), qualifier)
        for qualifier, replay in zip(qualifiers, replays)
    )
    sources = replays[0].summary.sources
    cgroups = [
        f"{', '.join(sources[oom_class]) or 'none'} ({oom_class.label})"
        for oom_class in (OOMClass.SYSTEM, OOMClass.PODRUNTIME)
    ]
    bodies = (
        title + _replay_section(replay, pod_names, is_wide=is_wide)
        for title, replay in zip(titles, replays)
    )
    cut = [note for note in result.report.notes if note == result.truncation]
    version = "" if assumed else f"{talos}. "
    scope = paragraph(f"{version}Cgroups: {'; '.join(cgroups)}", hanging=2)
    return Screen(
        headline=_ignored_text(result.configs) or f"{verdict}.{victims}",
        assumed=assumed,
        body=sections(*bodies),
        closing=notes_text(cut) + scope,
        has_summary=False,
        shown_notes=(
            *cut,
            *(note for replay in replays for note in _notes(replay.summary.report)),
        ),
    )


def _notes(report: Report) -> list[Note]:
    """Return the notes for the screen. With -v, the general facts go to standard error."""
    return [note for note in report.notes if not note.is_detail]


def _ignored_text(configs: Sequence[OOMConfig]) -> str:
    """Return the verdict if Talos ignores an expression of the proposed configuration."""
    if len(configs) > 1 and (field := configs[1].ignored_field):
        return f"the proposed {field} does not work on Talos {configs[1].talos.version}."
    return ""


def _replay_section(replay: Replay, pod_names: Mapping[str, str], *, is_wide: bool) -> str:
    fired = [step for step in replay.steps if step.fired]
    notes = []
    uids = {pod_uid(step.victim.path) for step in fired if step.victim}
    if not is_wide and any(uid and uid not in pod_names for uid in uids):
        message = (
            "a victim is not in the pod list; pass a list from the time of the recording"
            if pod_names
            else "a recording has only pod UIDs; pass a pod list with -f to show names"
        )
        notes.append(Note(message))
    summary = replay.summary
    outcomes = ", ".join(f"{count} {name}" for name, count in summary.outcomes.items())
    # By default, show each combination of true clauses only once.
    first_by_clauses: dict[tuple[str, ...], Step] = {}
    for step in fired:
        first_by_clauses.setdefault(step.true_clauses, step)
    detailed = fired if is_wide else first_by_clauses.values()
    return sections(
        _trigger_table(fired, pod_names, is_wide=is_wide) if fired else "",
        *(_step_text(step, pod_names) for step in detailed),
        notes_text((*notes, *_notes(summary.report)))
        + f"{counted(summary.steps, 'sample')}: {outcomes}",
    )


def _trigger_table(steps: Sequence[Step], pod_names: Mapping[str, str], *, is_wide: bool) -> str:
    rows = []
    for step in steps:
        victim = step.selection.victim if step.selection else None
        name = "no eligible pod"
        if victim is not None:
            name = victim.path if is_wide else cgroup_label(victim.path, pod_names)
            if step.is_inhibited:
                name += " (not killed)"
        score = score_label(victim.score if victim else None, exact=is_wide)
        rows.append((_time(step), name, score, format_size(step.available_bytes, exact=is_wide)))
    return table(("TIME", "VICTIM", "SCORE", "AVAILABLE"), rows, align_right=(2, 3))


def _time(step: Step) -> str:
    if step.time is None:
        return f"{step.seconds:.2f}s"
    return utc(step.time, "%Y-%m-%d %H:%M:%S UTC")


def _step_text(step: Step, pod_names: Mapping[str, str]) -> str:
    text = f"Trigger clauses at {_time(step)}:\n{_clause_lines(step)}"
    exempt = step.spared
    if exempt is not None and exempt.memory_current:
        usage = format_size(exempt.memory_current)
        text += paragraph(
            f"Largest exempt candidate: {cgroup_label(exempt.path, pod_names)} ({usage})", 2
        )
    return text


def _clause_lines(cycle: Step | Cycle) -> str:
    labels = {True: "true ", False: "false", None: "error"}
    return "".join(
        paragraph(f"{labels[clause.value]} {' '.join(clause.text.split())}", 2, hanging=6)
        for clause in cycle.clauses
    )


def actions_screen(
    result: ActionsResult, pod_names: Mapping[str, str], *, assumed: str, is_detailed: bool
) -> Screen:
    """Lay out how often each trigger fires for the entries of an OOM action log.

    With `is_detailed`, also show the clauses and variables of each trigger for each entry.
    """
    actions, results = result.actions, result.cycles
    current, *proposed = _count_fires(results) or ["0"]
    failures = sum(any(cycle.error for cycle in cycles) for cycles in results)
    verdict = f"the trigger would fire for {current} of {counted(len(actions), 'logged action')}"
    verdict += f" (current) and {proposed[0]} of {len(actions)} (proposed)." if proposed else "."
    if failures and failures == len(actions):
        verdict = "the trigger could not be evaluated for any logged action."
    elif failures:
        verdict += f" Evaluation failed for {counted(failures, 'action')}."
    victims = (_victim_name(item, pod_names) for item in actions if item.outcome in _WITH_VICTIM)
    verdict += victims_text(filter(None, victims), " in the log")
    details = (_action_text(action, cycles, pod_names) for action, cycles in zip(actions, results))
    totals = _action_table(result, pod_names, ("CURRENT", "PROPOSED") if proposed else ("FIRES",))
    notes = _notes(result.report)
    return Screen(
        headline=_ignored_text(result.configs) or verdict,
        assumed=assumed,
        body=sections(totals, *details) if is_detailed else totals,
        closing=notes_text(notes),
        has_details=not is_detailed,
        has_summary=False,
        shown_notes=notes,
    )


def _count_fires(results: Sequence[Sequence[Cycle]]) -> list[str]:
    """Count the actions for which each trigger fires, or give "-" if it always fails."""
    return [
        "-"
        if all(cycle.error for cycle in cycles)
        else str(sum(cycle.outcome is CycleOutcome.FIRE for cycle in cycles))
        for cycles in zip(*results)
    ]


def _action_table(
    result: ActionsResult, pod_names: Mapping[str, str], titles: Sequence[str]
) -> str:
    """Count the actions by node and victim. `titles` has a column name for each configuration."""
    groups: dict[tuple[str, str], list[Sequence[Cycle]]] = defaultdict(list)
    for action, cycles in zip(result.actions, result.cycles):
        victim = _victim_name(action, pod_names)
        if action.outcome == ActionOutcome.NONE:
            victim = "no eligible pod"
        elif action.outcome not in _WITH_VICTIM:
            victim = f"{victim or 'cgroup'} ({action.outcome})"
        groups[action.node or "-", victim or "-"].append(cycles)
    by_count = sorted(groups.items(), key=lambda group: len(group[1]), reverse=True)
    shown, others = by_count[:_MAX_ACTION_ROWS], by_count[_MAX_ACTION_ROWS:]
    if others:
        rest = [cycles for _, results in others for cycles in results]
        shown.append((("-", f"{len(others)} more"), rest))
    rows = ((*names, str(len(results)), *_count_fires(results)) for names, results in shown)
    return table(("NODE", "VICTIM", "ACTIONS", *titles), rows, align_right=(2, 3, 4))


def _victim_name(action: ActionRecord, pod_names: Mapping[str, str]) -> str:
    """Name the victim's cgroup, or else its first program. Talos logs only command lines."""
    if action.path:
        return cgroup_label(action.path, pod_names)
    return next(iter(action.programs), "")


def _action_text(
    action: ActionRecord, cycles: Sequence[Cycle], pod_names: Mapping[str, str]
) -> str:
    victim = ", ".join(action.processes[:3]) or "no process"
    if action.path:
        victim = cgroup_label(action.path, pod_names, full_uid=True)
    outcome = "no eligible pod" if action.outcome == "none" else f"{action.outcome} {victim}"
    if action.outcome == "empty" and not action.path:
        outcome = "chose a cgroup that was already empty"
    node = "" if action.node is None else f" on {action.node}"
    text = paragraph(
        f"Action {action.id}{node}: {outcome} (score {score_label(action.score)})", hanging=4
    )
    titles = ("Current trigger", "Proposed trigger") if len(cycles) > 1 else ("Trigger",)
    for title, cycle in zip(titles, cycles):
        error = "" if cycle.error is None else f" ({cycle.error})"
        text += paragraph(f"{title}: {cycle.outcome}{error}", 2) + _clause_lines(cycle)
        for name, value in cycle.values.items():
            text += paragraph(f"{name} = {_format_variable(name, value)}", 4, hanging=2)
    return text


def _format_variable(name: str, value: Any) -> str:
    if name == SINCE_TRIGGER:
        return "never" if value == NEVER_NS else f"{value / 1e9:g}s"
    if not isinstance(value, Mapping):
        return f"{value:g}"
    return ", ".join(f"{class_label(OOMClass(key))} {item:g}" for key, item in value.items())
