"""The action log: what was done, the last 50 of it; and what a trigger makes of it afterwards."""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Mapping
from math import isfinite, isnan
from typing import Any

from attrs import frozen

from memqos._util import StrEnum, parse_int
from memqos.cel import EvaluationError
from memqos.errors import InputError
from memqos.formats import fields
from memqos.formats.documents import parse_documents
from memqos.formats.timestamps import parse_timestamp
from memqos.oom.config import OOMConfig
from memqos.oom.expression import TRIGGER_NAMES, CompiledExpression
from memqos.oom.handler import Cycle, CycleOutcome, clause_values
from memqos.oom.layout import OOMClass


#: Talos keeps this many.
KEPT_ACTIONS = 50
# Of one record, in characters: a pod can have thousands, each with a long command line.
_MOST_PROCESSES = 64 * 1024
# Scores that JSON lacks.
_NO_NUMBERS = ("NaN", "Infinity", "-Infinity")
# By which a line is known.
_FIELDS = {"id", "outcome", "triggerContext"}


class ActionOutcome(StrEnum):
    """What was done when the trigger fired.

    Attributes:
        NONE: nobody is eligible.
        DRY_RUN: killing was not asked for.
        HELD_BACK: enough memory is available.
        KILLED: every process of the cgroup has ended.
        PARTLY_KILLED: some have not.
        EMPTY: the cgroup had no processes.
        GONE: it was removed, or got another limit, before it could be killed.
        REFUSED: it must not be killed.
        FAILED: none has ended, or the kernel refused.
    """

    NONE = "none"
    DRY_RUN = "dry-run"
    HELD_BACK = "held-back"
    KILLED = "killed"
    PARTLY_KILLED = "partly-killed"
    EMPTY = "empty"
    GONE = "gone"
    REFUSED = "refused"
    FAILED = "failed"


@frozen(kw_only=True)
class ActionRecord:
    """One firing of the trigger.

    Attributes:
        id: number since the watcher's start, from 0.
        time: seconds since the epoch; None where a log of Talos has none.
        outcome: an `ActionOutcome`, or what another's log says.
        trigger_context: the trigger's variables as JSON text, as Talos stores them.
        score: of the victim, 0 without one.
        path: of the victim, None without one.
        oom_class: of the victim, None without one.
        processes: command lines of the processes that were killed.
        error: what went wrong, None if nothing did.
        node: as ``talosctl`` names it, None in our own log.
    """

    id: int
    time: float | None
    outcome: str
    trigger_context: str
    score: float = 0.0
    path: str | None = None
    oom_class: OOMClass | None = None
    processes: tuple[str, ...] = ()
    error: str | None = None
    node: str | None = None


def trigger_context(values: Mapping[str, Any], trigger: CompiledExpression) -> str:
    """Write the variables that a trigger reads as JSON.

    As in Talos, classes are keys "0" to "4", and numbers that are not finite are 0. Talos also
    writes the variables that the trigger does not read.
    """

    def plain(value: Any) -> Any:
        if isinstance(value, Mapping):
            keys = value if trigger.keys is None else trigger.keys.intersection(value)
            return {str(key): plain(value[key]) for key in sorted(keys)}
        return 0.0 if isinstance(value, float) and not isfinite(value) else value

    read = {name: plain(value) for name, value in values.items() if name in trigger.names}
    return json.dumps(read, separators=(",", ":"))


def parse_log(text: str) -> tuple[str, ...]:
    """Read the lines of an action log, each with its record, as `append_record` wants them.

    Raises:
        InputError: a line is no record; `line` says which.
    """
    lines = tuple(text.removesuffix("\n").split("\n")) if text else ()
    for number, line in enumerate(lines, start=1):
        try:
            record = json.loads(line)
        except (ValueError, RecursionError):
            record = None
        if not isinstance(record, dict) or not _FIELDS.issubset(record):
            raise InputError("not an action record from a memqos action log", line=number)
    return lines


def append_record(lines: Iterable[str], record: ActionRecord) -> tuple[str, ...]:
    """Add a record's line to a log's, and drop the oldest beyond `KEPT_ACTIONS`."""
    return (*lines, record_line(record))[-KEPT_ACTIONS:]


def record_line(record: ActionRecord) -> str:
    """Write a record as one line of JSON, which can be encoded whatever processes are called.

    Bytes of a name that are not UTF-8 are escapes of surrogates, as Python has them, and a score
    that JSON lacks is "NaN", "Infinity" or "-Infinity".
    """
    processes = list(record.processes)
    while len(json.dumps(processes)) > _MOST_PROCESSES:
        processes = processes[: len(processes) // 2]
    if len(processes) < len(record.processes):
        processes.append(f"and {len(record.processes) - len(processes)} more")
    document = {
        "id": str(record.id),
        "time": record.time,
        "outcome": record.outcome,
        "path": record.path,
        "class": None if record.oom_class is None else record.oom_class.label,
        "score": _number(record.score),
        "processes": processes,
        "error": record.error,
        "triggerContext": record.trigger_context,
    }
    text = json.dumps(document, ensure_ascii=False, allow_nan=False)
    return text.encode("utf-8", "backslashreplace").decode()


def _number(value: float) -> float | str:
    if isfinite(value):
        return value
    return "NaN" if isnan(value) else "Infinity" if value > 0 else "-Infinity"


def parse_actions(source: str | bytes) -> tuple[ActionRecord, ...]:
    """Read actions: what ``talosctl get oomactions -o yaml`` prints, or lines of our own log.

    Raises:
        InputError: it is not YAML, or a document is no action; `document` says which.
    """
    data = source.encode() if isinstance(source, str) else source
    found = []
    for document in parse_documents(
        data, "", hint="pass the output of 'talosctl get oomactions -o yaml'"
    ):
        if isinstance(document.data, str):
            raise InputError(
                "table output is incomplete; expected talosctl get oomactions -o yaml"
            )
        try:
            found.append(_action(fields.mapping(document.data, "$")))
        except InputError as error:
            raise error.locate(document=document.number) from None
    return tuple(found)


def _action(body: Mapping[str, object]) -> ActionRecord:
    spec, identifier = body, body.get("id")
    outcome, time = body.get("outcome"), body.get("time")
    if "spec" in body:
        spec = fields.mapping(body["spec"], "$.spec")
        metadata = fields.mapping(body.get("metadata"), "$.metadata")
        identifier = metadata.get("id")
        outcome = "killed" if spec.get("processes") else ActionOutcome.NONE
        time = parse_timestamp(str(metadata.get("created")))
    if "triggerContext" not in spec:
        raise InputError("not an OOM action: triggerContext is missing")
    score = spec.get("score") or 0
    number = re.fullmatch(r"[0-9]{1,18}", str(identifier), re.ASCII)
    return ActionRecord(
        id=parse_int(number[0]) if number else 0,
        time=None if time is None else fields.number(time, "$.time"),
        outcome=fields.string(outcome, "$.outcome"),
        trigger_context=fields.string(spec["triggerContext"], "triggerContext"),
        score=float(score) if score in _NO_NUMBERS else fields.number(score, "score"),
        path=None if body.get("path") is None else fields.string(body["path"], "$.path"),
        processes=tuple(fields.strings(spec.get("processes"), "processes")),
        node=None if body.get("node") is None else fields.string(body["node"], "$.node"),
    )


def evaluate_action(config: OOMConfig, action: ActionRecord) -> Cycle:
    """Say what a trigger makes of the values on which another one, or the same, has fired.

    Its outcome is ``eval-error`` where a value that decides was not logged.

    Raises:
        InputError: the action's values cannot be read.
    """
    trigger = config.trigger
    logged = _logged_values(action.trigger_context)
    outcome, error = CycleOutcome.EVAL_ERROR, None
    try:
        outcome = CycleOutcome.FIRE if trigger.evaluate(logged) else CycleOutcome.NO_FIRE
    except EvaluationError as failure:
        error = str(failure)
    return Cycle(
        outcome=outcome,
        values={name: value for name, value in logged.items() if name in trigger.names},
        clauses=clause_values(trigger, logged),
        error=error,
    )


def _logged_values(text: str) -> dict[str, Any]:
    path = "triggerContext"
    try:
        context = json.loads(text)
    except (ValueError, RecursionError):
        raise InputError("invalid JSON", path=path) from None
    values: dict[str, Any] = {}
    for name, value in fields.mapping(context, path).items():
        known, place = TRIGGER_NAMES.get(name), fields.member(path, name)
        if known is None:
            continue  # of a later Talos
        if known.type.kind == "map":
            classes = fields.mapping(value, place)
            values[name] = {
                int(oom_class): fields.number(classes.get(str(int(oom_class)), 0), place)
                for oom_class in OOMClass
            }
        elif str(known.type) == "double":
            values[name] = fields.number(value, place)
        else:
            values[name] = fields.integer(value, place, low=-(2**63), high=2**64 - 1)
    return values
