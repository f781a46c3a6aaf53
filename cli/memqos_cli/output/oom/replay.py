"""Render the result of replay-oom."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping, Sequence
from typing import Any

from memqos.base.quantity import format_size
from memqos.base.wording import counted, join_words
from memqos.cgroup.paths import is_talos_workload, pod_uid
from memqos.core import OOMClass
from memqos.core.expression import NEVER_NS, SINCE_TRIGGER
from memqos.oom.action_log import ActionOutcome, ActionRecord
from memqos.oom.config import OOMConfig
from memqos.oom.handler import Cycle, CycleOutcome
from memqos.oom.recording import ReplayedSample
from memqos.oom.replay_results import ActionsResult, RecordingResult, Replay
from memqos.reporting.findings import Note
from memqos.reporting.report import Report
from memqos_cli.output.model import Screen
from memqos_cli.output.oom.labels import (
    SCORE_LEGEND,
    cgroup_label,
    class_label,
    notes_text,
    score_label,
    score_labels,
    workload_label,
)
from memqos_cli.output.screen import paragraph, sections
from memqos_cli.output.terminal import table


_WITH_VICTIM = (ActionOutcome.KILLED, ActionOutcome.PARTLY_KILLED, ActionOutcome.DRY_RUN)
_MAX_ACTION_ROWS = 10
# Each phrase follows "The trigger".
_TRIGGER_RESULTS: Mapping[str, str] = {
    CycleOutcome.FIRE: "fired",
    CycleOutcome.NO_FIRE: "did not fire",
    CycleOutcome.EVAL_ERROR: "could not be evaluated",
    CycleOutcome.COLLECT_ERROR: "had incomplete pressure data",
}
# Each phrase describes the victim. Any other outcome is shown as it appears in the log.
_VICTIM_RESULTS: Mapping[str, str] = {
    ActionOutcome.DRY_RUN: "not killed in a dry run",
    ActionOutcome.INHIBITED: "kill skipped",
    ActionOutcome.PARTLY_KILLED: "partly killed",
    ActionOutcome.EMPTY: "already empty",
    ActionOutcome.GONE: "removed or changed",
    ActionOutcome.REFUSED: "kill refused",
    ActionOutcome.FAILED: "kill failed",
}


def replay_screen(
    result: RecordingResult,
    pod_names: Mapping[str, str],
    *,
    talos: str,
    assumed: str,
    is_wide: bool,
) -> Screen:
    """Lay out one replay, or a comparison of the current and proposed configurations.

    `assumed` names the Talos version if memqos had to assume one that affects the result. It is
    shown below the headline. If it is empty, the version in `talos` is shown after the replays.
    """
    replays = result.replays
    titles = [""]
    if len(replays) > 1:
        titles = ["Current configuration (A):\n", "Proposed configuration (B):\n"]
    system, runtime = (
        ", ".join(replays[0].summary.sources[oom_class]) or "none"
        for oom_class in (OOMClass.SYSTEM, OOMClass.PODRUNTIME)
    )
    bodies = (
        title + _replay_section(replay, pod_names, is_wide=is_wide)
        for title, replay in zip(titles, replays, strict=True)
    )
    # If the recording was cut off, a trigger that never fired may have fired in the lost part, so
    # the report says "Not checked". If every trigger fired, the cut is only a note, shown here.
    truncation_notes = [note for note in result.report.notes if note == result.truncation]
    scope = paragraph(f"Cgroups counted as node services (System class): {system}", hanging=2)
    scope += paragraph(
        f"Cgroups counted as kubelet and runtime (Podruntime class): {runtime}", hanging=2
    )
    if any(replay.summary.fires for replay in replays):
        scope = paragraph(SCORE_LEGEND) + scope
    if not assumed:
        scope += paragraph(f"This result is for {talos}.")
    is_partial = result.report.is_conclusive and any(
        step.error for replay in replays for step in replay.steps
    )
    return Screen(
        headline=_ignored_headlines(result.configs) or _replay_headlines(result, pod_names),
        caveat="This result leaves out samples that could not be evaluated." if is_partial else "",
        assumed=assumed,
        body=sections(*bodies),
        background=notes_text(truncation_notes) + scope,
        has_summary=False,
        shown_notes=(
            *truncation_notes,
            *(note for replay in replays for note in _notes(replay.summary.report)),
        ),
    )


def _notes(report: Report) -> list[Note]:
    """Return the notes for the screen. With -v, the general facts go to standard error."""
    return [note for note in report.notes if not note.is_detail]


def _ignored_headlines(configs: Sequence[OOMConfig]) -> list[str]:
    """Return the headlines if Talos ignores an expression of the proposed configuration."""
    if len(configs) > 1 and (field := configs[1].ignored_field):
        return [
            f"The proposed {field} does not work on Talos {configs[1].talos.version}.",
            f"This Talos version ignores the proposed {field}.",
        ]
    return []


def _replay_headlines(result: RecordingResult, pod_names: Mapping[str, str]) -> list[str]:
    """Return ever shorter versions of the answer. The screen uses the first that fits."""
    is_comparison = len(result.replays) > 1
    if not result.report.is_conclusive:
        subject = "each" if is_comparison else "the"
        return [f"memqos cannot tell whether {subject} OOM trigger would fire."]
    times = [counted(len(replay.summary.fires), "time") for replay in result.replays]
    if is_comparison:
        return _comparison_headlines(result.replays, times)
    (replay,) = result.replays
    start = f"The OOM trigger would fire {times[0]}"
    if _fires_in_vain(replay):
        return [f"{start}, but no pod can be killed."]
    paths = dict.fromkeys(replay.summary.victims)
    if not paths:
        return [f"{start} during this recording."]
    pods = join_words([cgroup_label(path, pod_names) for path in paths])
    workloads = join_words([workload_label(path, pod_names) for path in paths])
    return [f"{start} and kill {pods}.", f"{start} and kill {workloads}.", f"{start}."]


def _comparison_headlines(replays: Sequence[Replay], times: Sequence[str]) -> list[str]:
    current, proposed = times
    current_in_vain, proposed_in_vain = map(_fires_in_vain, replays)
    if current_in_vain and proposed_in_vain:
        return ["Both OOM triggers would fire, but no pod can be killed."]
    if proposed_in_vain:
        return [f"The proposed trigger would fire {proposed}, but no pod can be killed."]
    if current_in_vain:
        return [f"No pod can be killed now, and the proposed trigger would fire {proposed}."]
    return [
        f"The current OOM trigger would fire {current}, and the proposed one {proposed}.",
        f"The proposed trigger would fire {proposed} instead of {current}.",
    ]


def _fires_in_vain(replay: Replay) -> bool:
    """Return whether the trigger fires, but never has an eligible pod."""
    selections = (step.selection for step in replay.steps if step.selection is not None)
    has_eligible_pod = any(selection.victim is not None for selection in selections)
    return bool(replay.summary.fires) and not has_eligible_pod


def _replay_section(replay: Replay, pod_names: Mapping[str, str], *, is_wide: bool) -> str:
    fired = [step for step in replay.steps if step.fired]
    notes = []
    uids = {pod_uid(step.victim.path) for step in fired if step.victim}
    if not is_wide and any(uid and uid not in pod_names for uid in uids):
        message = (
            "a victim is not in the pod list, so pass a list from the time of the recording"
            if pod_names
            else "a recording has only pod UIDs, so pass a pod list with -f to show names"
        )
        notes.append(Note(message))
    summary = replay.summary
    outcomes = [
        f"{_TRIGGER_RESULTS[name]} in {counted(count, 'sample')}"
        for name, count in summary.outcomes.items()
    ]
    # By default, show each combination of true clauses only once.
    first_by_clauses: dict[tuple[str, ...], ReplayedSample] = {}
    for step in fired:
        first_by_clauses.setdefault(step.true_clauses, step)
    detailed = fired if is_wide else first_by_clauses.values()
    return sections(
        _trigger_table(fired, pod_names, is_wide=is_wide) if fired else "",
        *(_step_text(step, pod_names) for step in detailed),
        notes_text((*notes, *_notes(summary.report)))
        + paragraph(f"The trigger {join_words(outcomes)}."),
    )


def _trigger_table(
    steps: Sequence[ReplayedSample], pod_names: Mapping[str, str], *, is_wide: bool
) -> str:
    victims = [step.selection.victim if step.selection is not None else None for step in steps]
    scores = score_labels([victim.score if victim else None for victim in victims], exact=is_wide)
    rows = []
    for step, victim, score in zip(steps, victims, scores, strict=True):
        name = "no eligible pod"
        if victim is not None:
            name = victim_label(victim.path, pod_names, is_wide=is_wide)
            if step.is_inhibited:
                name += " (not killed)"
        rows.append((step.when, name, score, format_size(step.available_bytes, exact=is_wide)))
    return table(("TIME", "VICTIM", "SCORE", "AVAILABLE MEMORY"), rows, align_right=(2, 3))


def victim_label(path: str, pod_names: Mapping[str, str], *, is_wide: bool) -> str:
    """Return what the table of a replay, and so also its notes, call a cgroup."""
    return path if is_wide else cgroup_label(path, pod_names)


def _step_text(step: ReplayedSample, pod_names: Mapping[str, str]) -> str:
    text = f"Conditions of the trigger at {step.when}:\n{_clause_lines(step)}"
    exempt = step.spared
    if exempt is not None and exempt.memory_current:
        usage = format_size(exempt.memory_current)
        kind = "workload" if is_talos_workload(exempt.path) else "pod"
        text += paragraph(
            f"The largest {kind} that was exempt from being killed was "
            f"{cgroup_label(exempt.path, pod_names)} ({usage})."
        )
    return text


def _clause_lines(cycle: ReplayedSample | Cycle) -> str:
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
    details = (
        _action_text(action, cycles, pod_names)
        for action, cycles in zip(actions, results, strict=True)
    )
    titles = ("CURRENT FIRES", "PROPOSED FIRES") if len(result.configs) > 1 else ("WOULD FIRE",)
    totals = _action_table(result, pod_names, titles)
    notes = _notes(result.report)
    return Screen(
        headline=_ignored_headlines(result.configs) or _action_headline(result),
        caveat=_explain_counts(result),
        assumed=assumed,
        body=sections(totals, *details) if is_detailed else totals,
        background=sections(_next_step(result), notes_text(notes)),
        has_details=not is_detailed,
        has_summary=False,
        shown_notes=notes,
    )


def _action_headline(result: ActionsResult) -> str:
    if failures := sum(any(cycle.error for cycle in cycles) for cycles in result.cycles):
        total = counted(len(result.actions), "OOM action")
        return f"The trigger could not be evaluated for {failures} of {total}."
    fires_by_config = _count_fires(result.cycles) or ["0"]
    subject = "The proposed trigger" if len(fires_by_config) > 1 else "The trigger"
    total = counted(len(result.actions), "recorded OOM action")
    return f"{subject} would fire for {fires_by_config[-1]} of {total}."


def _explain_counts(result: ActionsResult) -> str:
    """Say what the count in the headline means, and what it is compared with."""
    if not result.actions or not result.report.is_conclusive:
        return ""
    effect = "still have looked for a pod to kill each time"
    if skipped := _count_skipped(result):
        effect = f"have skipped {counted(skipped, 'action')}"
    meaning = f"the OOM handler would {effect}. This does not show that the policy is safe."
    if len(result.configs) == 1:
        return f"With this trigger, {meaning}"
    current_fires = _count_fires(result.cycles)[0]
    return (
        f"The current trigger would fire for {current_fires} of {len(result.actions)}. "
        f"With the proposed one, {meaning}"
    )


def _next_step(result: ActionsResult) -> str:
    if not result.actions or not result.report.is_conclusive:
        return ""
    text = (
        "Before you apply a new policy, run 'memqos select-victim' to see which pod it would kill."
    )
    if _count_skipped(result):
        text += (
            " Also check whether the node was short of memory when the trigger would not have "
            "fired, because the node can hang without those kills."
        )
    return paragraph(text)


def _count_skipped(result: ActionsResult) -> int:
    return sum(cycles[-1].outcome is not CycleOutcome.FIRE for cycles in result.cycles)


def _count_fires(results: Sequence[Sequence[Cycle]]) -> list[str]:
    """Count the actions for which each trigger fires, or give "-" if it always fails.

    `results` has a row for each action, with one evaluation (a `Cycle`) for each configuration.
    """
    return [
        "-"
        if all(cycle.error for cycle in cycles)
        else str(sum(cycle.outcome is CycleOutcome.FIRE for cycle in cycles))
        for cycles in zip(*results, strict=True)
    ]


def _action_table(
    result: ActionsResult, pod_names: Mapping[str, str], titles: Sequence[str]
) -> str:
    """Count the actions by node and victim. `titles` has a column name for each configuration."""
    groups: dict[tuple[str, str], list[Sequence[Cycle]]] = defaultdict(list)
    for action, cycles in zip(result.actions, result.cycles, strict=True):
        victim = _victim_name(action, pod_names)
        if action.outcome == ActionOutcome.NONE:
            victim = "no eligible pod"
        elif action.outcome not in _WITH_VICTIM:
            victim = f"{victim or 'a cgroup'} ({_victim_result(action)})"
        groups[action.node or "-", victim or "-"].append(cycles)
    by_count = sorted(groups.items(), key=lambda group: len(group[1]), reverse=True)
    shown, others = by_count[:_MAX_ACTION_ROWS], by_count[_MAX_ACTION_ROWS:]
    if others:
        rest = [cycles for _, results in others for cycles in results]
        shown.append((("-", f"{len(others)} more"), rest))
    rows = ((*names, str(len(results)), *_count_fires(results)) for names, results in shown)
    return table(("NODE", "RECORDED VICTIM", "ACTIONS", *titles), rows, align_right=(2, 3, 4))


def _victim_result(action: ActionRecord) -> str:
    return _VICTIM_RESULTS.get(action.outcome, action.outcome)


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
    outcome = (
        "no eligible pod"
        if action.outcome == ActionOutcome.NONE
        else f"selected {victim} ({_victim_result(action)})"
    )
    if action.outcome == ActionOutcome.EMPTY and not action.path:
        outcome = "chose a cgroup that was already empty"
    node = "" if action.node is None else f" on {action.node}"
    text = paragraph(
        f"Action {action.id}{node}: {outcome}, score {score_label(action.score)}", hanging=4
    )
    titles = ("current trigger", "proposed trigger") if len(cycles) > 1 else ("trigger",)
    for title, cycle in zip(titles, cycles, strict=True):
        error = "" if cycle.error is None else f" ({cycle.error})"
        text += paragraph(
            f"In the replay, the {title} {_TRIGGER_RESULTS[cycle.outcome]}{error}.", 2
        )
        text += _clause_lines(cycle)
        for name, value in cycle.values.items():
            text += paragraph(f"{name} = {_format_variable(name, value)}", 4, hanging=2)
    return text


def _format_variable(name: str, value: Any) -> str:
    if name == SINCE_TRIGGER:
        return "never" if value == NEVER_NS else f"{value / 1e9:g}s"
    if not isinstance(value, Mapping):
        return f"{value:g}"
    return ", ".join(f"{class_label(OOMClass(key))} {item:g}" for key, item in value.items())
