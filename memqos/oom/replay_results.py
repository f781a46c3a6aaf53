"""The results of testing OOM configurations against a recording or an action log."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from typing import Any, NamedTuple

from attrs import evolve, frozen

from memqos.base.versions import DEFAULT_TALOS
from memqos.base.wording import counted
from memqos.core.expression import CompiledExpression, OOMClass
from memqos.errors import InputError
from memqos.oom.action_log import ActionRecord, evaluate_actions, logged_values
from memqos.oom.config import OOMConfig, single_expression_note
from memqos.oom.handler import Cycle, CycleOutcome, explain_trigger
from memqos.oom.lint_variables import lint_variables
from memqos.oom.recording import ReplayedSample
from memqos.oom.replay_summary import ReplaySummary, summarize
from memqos.reporting.findings import Note
from memqos.reporting.missing_inputs import MissingInput
from memqos.reporting.report import Report
from memqos.reporting.serialize import document, pick


#: The error for a change that only affects the choice of the victim.
NO_CANDIDATES = (
    "a log of OOM actions does not list the other pods that could have been killed, so it cannot "
    "test a ranking or strictCgroupClassOrdering; pass the output of "
    "'talosctl cgroups --preset memory' to 'memqos select-victim' instead"
)
_ONLY_TRIGGER = Note(
    "the log shows only moments at which the node's trigger fired, so memqos tested the trigger "
    "only at those moments, and did not test which pod would be killed"
)


class Replay(NamedTuple):
    """The replay steps selected for display, and a summary of the entire replay."""

    steps: list[ReplayedSample]
    summary: ReplaySummary


def collect_replay(
    steps: Iterable[ReplayedSample],
    name_victim: Callable[[str], str],
    *,
    keep_all: bool,
    metrics: bool,
) -> Replay:
    """Run a replay and keep only the data to display.

    The rest is discarded to save memory, because a one-day recording has about 170,000 steps.

    Args:
        steps: The steps of the replay.
        name_victim: See `summarize`.
        keep_all: Whether to keep the steps in which the trigger did not fire.
        metrics: Whether to keep the variables that the trigger does not read.
    """
    kept: list[ReplayedSample] = []

    def keep() -> Iterator[ReplayedSample]:
        for step in steps:
            if keep_all or step.outcome is not CycleOutcome.NO_FIRE:
                names = step.values if metrics else step.trigger.names.intersection(step.values)
                kept.append(evolve(step, values={name: step.values[name] for name in names}))
            yield step

    return Replay(summary=summarize(keep(), name_victim), steps=kept)


@frozen(kw_only=True)
class RecordingResult:
    """The replays of one recording.

    Attributes:
        configs: The current configuration, and optionally a proposed one.
        replays: The result of `collect_replay` for each configuration.
        metrics: Whether `to_dict` includes the variables of each step.
        summed: Whether each class's pressure was calculated from its child cgroups.
        truncation: Set if the end of the recording could not be read.
        rotation: Set if another file has earlier samples.
    """

    configs: Sequence[OOMConfig]
    replays: Sequence[Replay]
    metrics: bool = False
    summed: bool = False
    truncation: Note | None = None
    rotation: Note | None = None

    @property
    def report(self) -> Report:
        """The notes of all replays. It is UNKNOWN if one of them could evaluate no sample.

        It is also UNKNOWN if a trigger never fired in a truncated recording, because it may have
        fired in the missing part.
        """
        common = _config_report(self.configs)
        if self.rotation:
            common += Report(notes=[self.rotation])
        if self.truncation and all(replay.summary.fires for replay in self.replays):
            common += Report(notes=[self.truncation])
        elif self.truncation:
            common += Report(unchecked=[self.truncation])
        return sum((replay.summary.report for replay in self.replays), common)

    def to_dict(self, fail_on: Collection[str] = ()) -> dict[str, Any]:
        """Return the OOMReplay document. See `Report.failures` for `fail_on`."""
        summary = self.replays[0].summary
        current, *proposed = (_replay_fields(item, metrics=self.metrics) for item in self.replays)
        fields = {
            "layout": summary.layout,
            "sumChildren": self.summed,
            "sources": {oom_class.label: paths for oom_class, paths in summary.sources.items()},
            **current,
            **({"compared": proposed[0]} if proposed else {}),
        }
        return document("OOMReplay", self.report.to_dict(fail_on), fields)


@frozen(kw_only=True)
class ActionsResult:
    """The result of `replay_actions`.

    Attributes:
        configs: The current configuration, and optionally a proposed one.
        actions: The recorded OOM actions.
        cycles: For each action, the result of each configuration's trigger.
        report: It is UNKNOWN if a trigger could not be evaluated for an action, or if Talos
            would ignore a proposed expression.
    """

    configs: Sequence[OOMConfig]
    actions: Sequence[ActionRecord]
    cycles: Sequence[Sequence[Cycle]]
    report: Report

    def to_dict(self, fail_on: Collection[str] = ()) -> dict[str, Any]:
        """Return the OOMActions document. See `Report.failures` for `fail_on`."""
        fields = {"actions": list(map(_action_fields, self.actions, self.cycles, strict=True))}
        return document("OOMActions", self.report.to_dict(fail_on), fields)


def _unevaluated(error: str, count: int) -> Note:
    message = (
        "memqos cannot evaluate the trigger on the values that the log holds for "
        f"{counted(count, 'action')} ({error})"
    )
    if "no such attribute" in error:  # This is cel-go's error for a missing variable.
        message += (
            ". The log holds only the variables that the node's own trigger reads, so use only "
            "those variables to test a trigger on this log"
        )
    return Note(message)


def replay_actions(
    configs: Sequence[OOMConfig], actions: Sequence[ActionRecord], *, is_assumed: bool = False
) -> ActionsResult:
    """Evaluate each configuration's trigger on recorded OOM actions; see `evaluate_actions`.

    Args:
        configs: The current configuration, and optionally a proposed one.
        actions: The result of `parse_actions`.
        is_assumed: Whether the current configuration is a default, because the node's is unknown.

    Raises:
        InputError: An action's ``triggerContext`` is malformed, or the proposed configuration
            changes the choice of the victim but not the trigger.
    """
    current, proposed = configs[0], configs[-1]
    has_same_victims = current.strict == proposed.strict and _is_same(
        current.ranking, proposed.ranking
    )
    # If Talos would ignore a proposed expression, `proposed.trigger` is what it runs instead, and
    # can equal the current one. Continue then, so that the report says what Talos ignores.
    has_same_trigger = _is_same(current.trigger, proposed.trigger) and not proposed.ignored_field
    if has_same_trigger and not has_same_victims:
        raise InputError(NO_CANDIDATES)
    by_config = [evaluate_actions(config.trigger, actions) for config in configs]
    results = list(zip(*by_config, strict=True))
    errors = Counter(
        error for cycles in results for error in dict.fromkeys(cycle.error for cycle in cycles)
    )
    unchecked = [
        _unevaluated(error, count) for error, count in errors.items() if error is not None
    ]
    notes = [_ONLY_TRIGGER]
    # The node's real trigger fired at every action. If the assumed one does not fire on the same
    # values, it is probably not the node's.
    as_logged = (explain_trigger(current.trigger, logged_values(action)) for action in actions)
    if is_assumed and any(cycle.outcome is not CycleOutcome.FIRE for cycle in as_logged):
        message = f"the node's trigger may differ from the default of Talos {DEFAULT_TALOS}"
        notes.append(Note(message, MissingInput.OOM_CONFIG))
    report = _config_report(configs) + Report(notes=notes, unchecked=unchecked)
    return ActionsResult(configs=configs, actions=actions, cycles=results, report=report)


def _is_same(first: CompiledExpression, second: CompiledExpression) -> bool:
    return "".join(first.text.split()) == "".join(second.text.split())


def _config_report(configs: Sequence[OOMConfig]) -> Report:
    """Return the warnings and notes about the current configuration and any proposed one.

    The report is UNKNOWN if Talos ignores a proposed expression, which is then not tested.
    """
    prefixes = ("current configuration: ", "proposed configuration: ")
    shared = [note for note in configs[0].notes if note in configs[-1].notes]
    field = configs[1].ignored_field if len(configs) > 1 else None
    ignored = [single_expression_note(field)] if field else []
    report = Report(notes=[note for note in shared if note not in ignored])
    for prefix, config in zip(prefixes, configs, strict=False):
        own = (note for note in config.notes if note not in (*shared, *ignored))
        notes = (evolve(note, message=prefix + note.message) for note in own)
        report += Report(findings=lint_variables(config), skipped=config.skipped, notes=notes)
    return report + Report(unchecked=ignored)


def _replay_fields(replay: Replay, *, metrics: bool) -> dict[str, Any]:
    summary = replay.summary
    return {
        "steps": [_step_fields(step, metrics=metrics) for step in replay.steps],
        "summary": {
            **pick(summary, "steps outcomes fires victims"),
            "notes": summary.report.to_dict()["notes"],
        },
    }


def _step_fields(step: ReplayedSample, *, metrics: bool) -> dict[str, Any]:
    victim = step.victim
    return {
        "t": step.seconds,
        **({} if step.time is None else {"time": step.time}),
        "outcome": step.outcome,
        "victim": None if victim is None else victim.candidate.path,
        "score": None if victim is None else victim.score,
        "error": step.error,
        "clauses": _clauses(step),
        **(_trigger_fields(step) if step.fired else {}),
        **({"metrics": _metrics(step.values)} if metrics else {}),
    }


def _trigger_fields(step: ReplayedSample) -> dict[str, Any]:
    spared = step.spared
    return {
        "memoryAvailable": step.available_bytes,
        "heldBack": step.is_inhibited,
        "largestExempt": None
        if spared is None
        else {"path": spared.path, "memoryCurrent": spared.memory_current},
    }


def _clauses(cycle: ReplayedSample | Cycle) -> list[dict[str, Any]]:
    return [{"text": clause.text, "value": clause.value} for clause in cycle.clauses]


def _metrics(values: Mapping[str, Any]) -> dict[str, Any]:
    return {
        name: {OOMClass(key).label: item for key, item in value.items()}
        if isinstance(value, Mapping)
        else value
        for name, value in values.items()
    }


def _action_fields(action: ActionRecord, verdicts: Sequence[Cycle]) -> dict[str, Any]:
    """Convert an entry of the OOM action log to JSON.

    The result includes whether each configuration's trigger would have fired.
    """
    return {
        "id": str(action.id),
        "node": action.node,
        "t": action.time,
        "outcome": action.outcome,
        "victim": action.path,
        "score": action.score,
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
