"""Render the result of replay-oom."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any, NamedTuple

from attrs import asdict, evolve

from memqos._util import counted
from memqos.cgroup.paths import pod_uid
from memqos.oom import (
    NEVER_NS,
    ActionRecord,
    Cycle,
    CycleOutcome,
    OOMClass,
    ReplaySummary,
    Step,
    summarize,
)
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
from memqos_cli.output.terminal import table, utc


class Replay(NamedTuple):
    """The replay steps selected for display, and a summary of the entire replay."""

    steps: list[Step]
    summary: ReplaySummary


def collect_replay(steps: Iterable[Step], *, keep_all: bool, metrics: bool) -> Replay:
    """Run a replay and keep only the data to display.

    The rest is discarded to save memory, because a one-day recording has about 170,000 steps.

    Args:
        steps: The steps of the replay.
        keep_all: Whether to keep the steps in which the trigger did not fire.
        metrics: Whether to keep the variables that the trigger does not read.
    """
    kept: list[Step] = []

    def keep() -> Iterator[Step]:
        for step in steps:
            if keep_all or step.outcome is not CycleOutcome.NO_FIRE:
                names = step.values if metrics else step.trigger.names.intersection(step.values)
                kept.append(evolve(step, values={name: step.values[name] for name in names}))
            yield step

    return Replay(summary=summarize(keep()), steps=kept)


def replay_fields(replays: Sequence[Replay], *, metrics: bool, summed: bool) -> dict[str, Any]:
    """Return the fields of an OOMReplay document for one or two replays."""
    summary = replays[0].summary
    results = [_result_fields(replay, metrics=metrics) for replay in replays]
    return {
        "layout": summary.layout,
        "sumChildren": summed,
        "sources": _sources(summary),
        **results[0],
        **({"compared": results[1]} if results[1:] else {}),
    }


def _result_fields(replay: Replay, *, metrics: bool) -> dict[str, Any]:
    summary = asdict(replay.summary)
    del summary["layout"], summary["sources"]
    summary["notes"] = list(map(with_hint, summary["notes"]))
    return {
        "steps": [_step_fields(step, metrics=metrics) for step in replay.steps],
        "summary": summary,
    }


def _sources(summary: ReplaySummary) -> dict[str, Sequence[str]]:
    """Return the paths of the cgroups that the replay read, keyed by OOM class name."""
    return {oom_class.label: paths for oom_class, paths in summary.sources.items()}


def _step_fields(step: Step, *, metrics: bool) -> dict[str, Any]:
    victim = step.victim
    return {
        "t": step.seconds,
        **({} if step.time is None else {"time": step.time}),
        "outcome": step.outcome,
        "victim": None if victim is None else victim.candidate.path,
        "score": None if victim is None else number(victim.score),
        "error": step.error,
        "clauses": _clauses(step),
        **(_trigger_fields(step) if step.fired else {}),
        **({"metrics": _metrics(step.values)} if metrics else {}),
    }


def _trigger_fields(step: Step) -> dict[str, Any]:
    spared = step.spared
    return {
        "memoryAvailable": step.available_bytes,
        "heldBack": step.is_inhibited,
        "largestExempt": None
        if spared is None
        else {"path": spared.path, "memoryCurrent": spared.memory_current},
    }


def _clauses(cycle: Step | Cycle) -> list[dict[str, Any]]:
    return [{"text": clause.text, "value": clause.value} for clause in cycle.clauses]


def _metrics(values: Mapping[str, Any]) -> dict[str, Any]:
    return {
        name: {OOMClass(key).label: number(item) for key, item in value.items()}
        if isinstance(value, Mapping)
        else number(value)
        for name, value in values.items()
    }


def replay_text(
    replays: Sequence[Replay], pod_names: Mapping[str, str], *, talos: str, is_wide: bool
) -> str:
    """Format one replay, or a comparison of the current and proposed configurations."""
    counts = [counted(len(replay.summary.fires), "time") for replay in replays]
    verdict = f"the trigger would fire {counts[0]}"
    titles = [""]
    if len(replays) > 1:
        verdict += f" (current) and {counts[1]} (proposed)"
        titles = ["Current configuration (A):\n", "Proposed configuration (B):\n"]
    has_errors = any(step.error for replay in replays for step in replay.steps)
    if has_errors:
        verdict += ", but some samples were skipped"
    sources = _sources(replays[0].summary)
    cgroups = [
        f"{', '.join(sources[name]) or 'none'} ({name})" for name in ("System", "Podruntime")
    ]
    return sections(
        verdict_line(True, f"{verdict}."),
        *(
            title + _replay_section(replay, pod_names, is_wide=is_wide)
            for title, replay in zip(titles, replays)
        ),
        paragraph(f"{talos}. Cgroups: {'; '.join(cgroups)}", hanging=2),
    )


def _replay_section(replay: Replay, pod_names: Mapping[str, str], *, is_wide: bool) -> str:
    fired = [step for step in replay.steps if step.fired]
    errors = Counter(step.error for step in replay.steps if step.error)
    notes = [f"skipped {counted(count, 'sample')}: {error}" for error, count in errors.items()]
    uids = {pod_uid(step.victim.path) for step in fired if step.victim}
    if not is_wide and any(uid and uid not in pod_names for uid in uids):
        notes.append(
            "a victim is not in the pod list; pass a list from the time of the recording"
            if pod_names
            else "a recording has only pod UIDs; pass a pod list with -f to show names"
        )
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
        notes_text([*notes, *summary.notes]) + f"{counted(summary.steps, 'sample')}: {outcomes}",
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
        rows.append((_time(step), name, score, size_label(step.available_bytes, exact=is_wide)))
    return table(("TIME", "VICTIM", "SCORE", "AVAILABLE"), rows, align_right=(2, 3))


def _time(step: Step) -> str:
    if step.time is None:
        return f"{step.seconds:.2f}s"
    return utc(step.time, "%Y-%m-%d %H:%M:%S UTC")


def _step_text(step: Step, pod_names: Mapping[str, str]) -> str:
    text = f"Trigger clauses at {_time(step)}:\n{_clause_lines(step)}"
    exempt = step.spared
    if exempt is not None and exempt.memory_current:
        usage = size_label(exempt.memory_current)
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


def action_fields(action: ActionRecord, verdicts: Sequence[Cycle]) -> dict[str, Any]:
    """Convert an entry of the OOM action log to JSON.

    The result includes whether each configuration's trigger would have fired.
    """
    return {
        "id": str(action.id),
        "node": action.node,
        "t": action.time,
        "outcome": action.outcome,
        "victim": action.path,
        "score": number(action.score),
        "processes": action.processes,
        "verdicts": [
            {
                "outcome": verdict.outcome,
                "error": verdict.error,
                "clauses": _clauses(verdict),
                "metrics": _metrics(verdict.values),
            }
            for verdict in verdicts
        ],
    }


def actions_text(
    actions: Sequence[ActionRecord],
    results: Sequence[Sequence[Cycle]],
    pod_names: Mapping[str, str],
) -> str:
    """Format the entries of the OOM action log.

    For each entry, show the clauses and variables of each configuration's trigger expression.
    """
    fired = sum(cycles[0].outcome is CycleOutcome.FIRE for cycles in results)
    failures = sum(any(cycle.error for cycle in cycles) for cycles in results)
    verdict = f"the trigger would fire for {fired} of {counted(len(actions), 'logged action')}."
    if failures:
        verdict += f" Evaluation failed for {counted(failures, 'action')}."
    details = (_action_text(action, cycles, pod_names) for action, cycles in zip(actions, results))
    return sections(verdict_line(True, verdict), *details)


def _action_text(
    action: ActionRecord, cycles: Sequence[Cycle], pod_names: Mapping[str, str]
) -> str:
    victim = ", ".join(action.processes[:3]) or "no process"
    if action.path:
        victim = cgroup_label(action.path, pod_names, full_uid=True)
    outcome = "no eligible pod" if action.outcome == "none" else f"{action.outcome} {victim}"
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
    if name == "time_since_trigger":
        return "never" if value == NEVER_NS else f"{value / 1e9:g}s"
    if not isinstance(value, Mapping):
        return f"{value:g}"
    return ", ".join(f"{class_label(OOMClass(key))} {item:g}" for key, item in value.items())
