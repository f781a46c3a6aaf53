"""What the OOM handler would have done, as text and as plain data."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any, NamedTuple

from attrs import asdict, evolve

from memqos._util import counted
from memqos.oom import (
    ActionRecord,
    Cycle,
    CycleOutcome,
    OOMClass,
    ReplaySummary,
    Step,
    summarize,
)
from memqos_cli.output import document
from memqos_cli.output.terminal import printable, utc, wrap


class Replay(NamedTuple):
    """A replay: the steps that are shown, and all in all."""

    steps: list[Step]
    summary: ReplaySummary


def sum_up(steps: Iterable[Step], *, every: bool, metrics: bool) -> Replay:
    """Run a replay, and keep of its steps what will be shown: a day's has 170,000.

    Args:
        steps: of the replay.
        every: whether those without a fire are shown, too.
        metrics: whether the trigger's variables are.
    """
    kept: list[Step] = []

    def keep() -> Iterator[Step]:
        for step in steps:
            if every or step.outcome is not CycleOutcome.NO_FIRE:
                names = step.values if metrics else step.trigger.names.intersection(step.values)
                kept.append(evolve(step, values={name: step.values[name] for name in names}))
            yield step

    return Replay(summary=summarize(keep()), steps=kept)


def replay_fields(replays: Sequence[Replay], *, metrics: bool, summed: bool) -> dict[str, Any]:
    """Lay out one or two replays as the contract has it."""
    summary = replays[0].summary
    laid_out = [_replay(replay, metrics=metrics) for replay in replays]
    return {
        "layout": summary.layout,
        "sumChildren": summed,
        "sources": _sources(summary),
        **laid_out[0],
        **({"compared": laid_out[1]} if laid_out[1:] else {}),
    }


def _replay(replay: Replay, *, metrics: bool) -> dict[str, Any]:
    summary = asdict(replay.summary)
    del summary["layout"], summary["sources"]
    return {"steps": [_step(step, metrics=metrics) for step in replay.steps], "summary": summary}


def _sources(summary: ReplaySummary) -> dict[str, Sequence[str]]:
    """Return where the figures of each class came from."""
    return {oom_class.label: paths for oom_class, paths in summary.sources.items()}


def _step(step: Step, *, metrics: bool) -> dict[str, Any]:
    victim = step.victim
    return {
        "t": step.seconds,
        **({} if step.time is None else {"time": step.time}),
        "outcome": step.outcome,
        "victim": None if victim is None else victim.candidate.path,
        "score": None if victim is None else document.number(victim.score),
        "error": step.error,
        "clauses": _clauses(step),
        **(_circumstances(step) if step.fired else {}),
        **({"metrics": _metrics(step.values)} if metrics else {}),
    }


def _circumstances(step: Step) -> dict[str, Any]:
    spared = step.spared
    return {
        "memoryAvailable": step.available_bytes,
        "heldBack": step.is_held_back,
        "largestExempt": None
        if spared is None
        else {"path": spared.path, "memoryCurrent": spared.memory_current},
    }


def _clauses(of: Step | Cycle) -> list[dict[str, Any]]:
    return [{"text": clause.text, "value": clause.value} for clause in of.clauses]


def _metrics(values: Mapping[str, Any]) -> dict[str, Any]:
    return {
        name: {OOMClass(key).label: document.number(item) for key, item in value.items()}
        if isinstance(value, Mapping)
        else document.number(value)
        for name, value in values.items()
    }


def replay_text(replays: Sequence[Replay]) -> str:
    """Write what fired or failed, and the sum."""
    parts = []
    for name, replay in zip("AB", replays):
        if len(replays) > 1:
            parts.append(f"{name}, the {'second' if name == 'B' else 'first'} configuration\n")
        parts += [_line(step) for step in replay.steps if step.outcome is not CycleOutcome.NO_FIRE]
        summary = replay.summary
        counts = ", ".join(f"{count} {name}" for name, count in summary.outcomes.items())
        parts.append(f"{counted(summary.steps, 'sample')}: {counts}\n")
        parts += [wrap(f"note: {text}") + "\n" for text in summary.notes]
    sources = _sources(replays[0].summary)
    read = [f"{name} {', '.join(sources[name]) or 'none'}" for name in ("System", "Podruntime")]
    text = f"cgroups read: {'; '.join(read)}"
    parts.append(wrap(text + (" (/*: the sum of those below)" if "/*" in text else "")) + "\n")
    return "".join(parts)


def _line(step: Step) -> str:
    head = f"{step.seconds:10.2f}s  {step.outcome}"
    if step.error is not None:
        return f"{head}: {printable(step.error)}\n"
    victim = step.selection.victim if step.selection else None
    whom = "no pod is eligible"
    if victim is not None:
        held = "held back from " if step.is_held_back else ""
        whom = f"{held}{printable(victim.candidate.path)} (score {victim.score:g})"
    lines = [f"{head}: {whom}\n"]
    if step.time is not None:
        lines.append(f"{'':13}at {utc(step.time, '%Y-%m-%d %H:%M:%S')} UTC\n")
    if step.available_bytes is not None:
        lines.append(f"{'':13}{_mib(step.available_bytes)} were available\n")
    if step.spared is not None and step.spared.memory_current:
        path = printable(step.spared.path)
        lines.append(
            f"{'':13}the largest exempt pod has {_mib(step.spared.memory_current)}: {path}\n"
        )
    return "".join(lines) + _clause_lines(step)


def _mib(size: int) -> str:
    return f"{size / 1024**2:,.0f} MiB"


def _clause_lines(of: Step | Cycle) -> str:
    return "".join(
        f"{'':13}{'?' if clause.value is None else str(clause.value).lower():<6} "
        f"{printable(' '.join(clause.text.split()))}\n"
        for clause in of.clauses
    )


def action_fields(action: ActionRecord, verdicts: Sequence[Cycle]) -> dict[str, Any]:
    """Lay out an action of a log with what one or two triggers make of it."""
    return {
        "id": str(action.id),
        "node": action.node,
        "t": action.time,
        "outcome": action.outcome,
        "victim": action.path,
        "score": document.number(action.score),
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


def action_text(action: ActionRecord, verdicts: Sequence[Cycle]) -> str:
    """Write an action: what was killed, then the clauses and the values that they read."""
    whom = action.path or ", ".join(action.processes[:3]) or "nobody"
    what = "nobody was eligible" if action.outcome == "none" else f"{action.outcome} {whom}"
    node = "" if action.node is None else f" of node {printable(action.node)}"
    parts = [f"action {action.id}{node}: {printable(what)} (score {action.score:g})\n"]
    for name, verdict in zip(("first", "second"), verdicts):
        which = f"{name} configuration: " if len(verdicts) > 1 else "these rules: "
        error = "" if verdict.error is None else f", as {printable(verdict.error)}"
        parts.append(f"  {which}{verdict.outcome}{error}\n{_clause_lines(verdict)}")
        parts += [
            f"{'':20}{name} = {_value(name, value)}\n" for name, value in verdict.values.items()
        ]
    return "".join(parts)


def _value(name: str, value: Any) -> str:
    if name == "time_since_trigger":
        return "never" if value == 2**63 - 1 else f"{value / 1e9:g} s"
    if not isinstance(value, Mapping):
        return f"{value:g}"
    return ", ".join(f"{OOMClass(key).label} {item:g}" for key, item in value.items())
