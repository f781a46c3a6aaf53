"""Parse and format OOM action logs, and evaluate triggers on the logged values."""

from __future__ import annotations

import json
import posixpath
import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from enum import StrEnum
from math import isfinite
from typing import Any

from attrs import frozen

from memqos.base._util import parse_int
from memqos.core.expression import (
    NEVER_NS,
    SINCE_TRIGGER,
    TRIGGER_NAMES,
    CompiledExpression,
    OOMClass,
)
from memqos.errors import InputError
from memqos.formats import fields
from memqos.formats.documents import parse_documents
from memqos.formats.timestamps import parse_timestamp
from memqos.oom.candidates import SkipReason
from memqos.oom.handler import Cycle, CycleOutcome, explain_trigger
from memqos.reporting.serialize import plain


#: The maximum number of records in a log, as in Talos.
KEPT_ACTIONS = 50
# Limits a record's size, because a pod can have thousands of processes.
_MAX_PROCESS_LIST_LENGTH = 64 * 1024
_MAX_PROGRAM_LENGTH = 32
_NON_FINITE_SCORES = ("NaN", "Infinity", "-Infinity")
_REQUIRED_FIELDS = {"id", "outcome", "triggerContext"}


class ActionOutcome(StrEnum):
    """The action taken after the trigger fired.

    Attributes:
        NONE: No cgroup was eligible.
        DRY_RUN: Killing is disabled.
        INHIBITED: The kill was skipped because enough memory was available.
        KILLED: All processes in the cgroup exited.
        PARTLY_KILLED: Some processes are still running.
        EMPTY: The cgroup had no processes.
        GONE: The cgroup was removed, or its limit changed, before the kill.
        REFUSED: A safety check prevented the kill.
        FAILED: The kernel rejected the kill, or no process exited.
    """

    NONE = "none"
    DRY_RUN = "dry-run"
    INHIBITED = "held-back"
    KILLED = "killed"
    PARTLY_KILLED = "partly-killed"
    EMPTY = "empty"
    GONE = "gone"
    REFUSED = "refused"
    FAILED = "failed"


@frozen(kw_only=True)
class ActionRecord:
    """A log entry, written each time the trigger fires.

    Attributes:
        id: A sequence number that starts at 0 when the handler starts.
        time: Seconds since the epoch, or None if it was not logged.
        outcome: Usually an `ActionOutcome`. Unknown values from a log are preserved.
        trigger_context: The trigger's variables as JSON text, in the format of Talos.
        score: The victim's score, or 0 without a victim.
        path: The victim's cgroup path, if known.
        oom_class: The victim's class, if known.
        processes: The names of the killed processes. Talos records their command lines.
        error: The error message, if the action failed.
        skipped: The cgroups that ranked before the victim, each with the guard that spared it.
        node: The node name printed by ``talosctl``. None in a memqos log.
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
    skipped: tuple[tuple[str, SkipReason], ...] = ()
    node: str | None = None

    @property
    def programs(self) -> tuple[str, ...]:
        """The distinct programs other than pause, without arguments, which can hold secrets."""
        # "/usr/bin/java -jar a.jar" becomes "java", and "nginx: worker process" becomes "nginx".
        names = (
            posixpath.basename(command.partition(" ")[0]).rstrip(":")[:_MAX_PROGRAM_LENGTH]
            for command in self.processes
        )
        return tuple(name for name in dict.fromkeys(names) if name not in ("", "pause"))


def trigger_context(values: Mapping[str, Any], trigger: CompiledExpression) -> str:
    """Serialize the variables that a trigger reads as JSON.

    As in Talos, per-class values use the keys "0" to "4", and NaN and infinity are written as 0.
    Unlike Talos, memqos omits the variables that the trigger does not read.
    """

    def to_json(value: Any) -> Any:
        if isinstance(value, Mapping):
            keys = value if trigger.keys is None else trigger.keys.intersection(value)
            return {str(key): to_json(value[key]) for key in sorted(keys)}
        return 0.0 if isinstance(value, float) and not isfinite(value) else value

    context = {name: to_json(value) for name, value in values.items() if name in trigger.names}
    return json.dumps(context, separators=(",", ":"))


def parse_action_log(text: str) -> tuple[str, ...]:
    """Validate an action log and return its lines, for use with `append_record`.

    Raises:
        InputError: A line is not an action record.
    """
    lines = tuple(text.removesuffix("\n").split("\n")) if text else ()
    for number, line in enumerate(lines, start=1):
        try:
            record = json.loads(line)
        except ValueError, RecursionError:
            record = None
        if not isinstance(record, dict) or not _REQUIRED_FIELDS.issubset(record):
            raise InputError(
                "this line is not an action record from a memqos action log", line=number
            )
    return lines


def append_record(lines: Iterable[str], record: ActionRecord) -> tuple[str, ...]:
    """Append a record to a log's lines, keeping only the newest `KEPT_ACTIONS`."""
    return (*lines, record_line(record))[-KEPT_ACTIONS:]


def record_line(record: ActionRecord) -> str:
    """Serialize a record as one line of JSON that can always be encoded as UTF-8.

    Invalid bytes in process names become surrogate escapes. Scores that are not finite become
    the strings "NaN", "Infinity" and "-Infinity".
    """
    processes = list(record.processes)
    while len(json.dumps(processes)) > _MAX_PROCESS_LIST_LENGTH:
        processes = processes[: len(processes) // 2]
    if len(processes) < len(record.processes):
        processes.append(f"and {len(record.processes) - len(processes)} more")
    document = {
        "id": str(record.id),
        "time": record.time,
        "outcome": record.outcome,
        "path": record.path,
        "class": None if record.oom_class is None else record.oom_class.label,
        "score": plain(record.score),
        "processes": processes,
        "error": record.error,
        "skipped": dict(record.skipped),
        "triggerContext": record.trigger_context,
    }
    text = json.dumps(document, ensure_ascii=False, allow_nan=False)
    return text.encode("utf-8", "backslashreplace").decode()


def parse_actions(source: str | bytes) -> tuple[ActionRecord, ...]:
    """Parse a memqos action log, or the output of ``talosctl get oomactions -o yaml``.

    Args:
        source: The content of the log.

    Returns:
        The actions, in log order.

    Raises:
        InputError: The input is not YAML or JSON, or a document is not an action.
    """
    data = source.encode() if isinstance(source, str) else source
    actions = []
    for document in parse_documents(
        data, "", hint="pass the output of 'talosctl get oomactions -o yaml'"
    ):
        if isinstance(document.data, str):
            raise InputError(
                "the table output of talosctl is incomplete; pass the output of "
                "'talosctl get oomactions -o yaml'"
            )
        try:
            actions.append(parse_action(fields.mapping(document.data, "$")))
        except InputError as error:
            raise error.locate(document=document.number) from None
    return tuple(actions)


def parse_action(body: Mapping[str, object]) -> ActionRecord:
    """Parse one decoded record of memqos, or one ``OOMAction`` resource of Talos.

    Raises:
        InputError: A field is missing or malformed.
    """
    spec = body
    identifier = body.get("id")
    outcome = body.get("outcome")
    time = body.get("time")
    if "spec" in body:  # This is a resource of Talos, which has no field for the outcome.
        spec = fields.mapping(body["spec"], "$.spec")
        metadata = fields.mapping(body.get("metadata"), "$.metadata")
        identifier = metadata.get("id")
        # Talos records the score 0 if no cgroup was eligible.
        without_processes = ActionOutcome.EMPTY if spec.get("score") else ActionOutcome.NONE
        outcome = ActionOutcome.KILLED if spec.get("processes") else without_processes
        time = parse_timestamp(str(metadata.get("created")))
    if "triggerContext" not in spec:
        raise InputError("this is not an OOM action, because triggerContext is missing")
    score = spec.get("score") or 0
    number = re.fullmatch(r"[0-9]{1,18}", str(identifier), re.ASCII)
    return ActionRecord(
        id=parse_int(number[0]) if number else 0,
        time=None if time is None else fields.number(time, "$.time"),
        outcome=fields.string(outcome, "$.outcome"),
        trigger_context=fields.string(spec["triggerContext"], "triggerContext"),
        score=float(score) if score in _NON_FINITE_SCORES else fields.number(score, "score"),
        path=None if body.get("path") is None else fields.string(body["path"], "$.path"),
        processes=tuple(fields.strings(spec.get("processes"), "processes")),
        node=None if body.get("node") is None else fields.string(body["node"], "$.node"),
    )


def evaluate_actions(trigger: CompiledExpression, actions: Sequence[ActionRecord]) -> list[Cycle]:
    """Evaluate a trigger on the variables logged with each action.

    The logged ``time_since_trigger`` restarts at every action, so it is only valid for a trigger
    that fires for all actions of a node. For any other, it is added up since that trigger last
    fired, starting as never triggered.

    Source: the Talos OOM controller and its ``OOMAction`` resource.

    Returns:
        The result of `explain_trigger` for each action, in the order of `actions`.

    Raises:
        InputError: An action's ``triggerContext`` is malformed.
    """
    cycles = {action: explain_trigger(trigger, logged_values(action)) for action in actions}
    by_node: dict[str | None, list[ActionRecord]] = defaultdict(list)
    for action in cycles:
        by_node[action.node].append(action)
    for series in by_node.values():
        if any(cycles[action].outcome is not CycleOutcome.FIRE for action in series):
            cycles.update(_evaluate_with_own_wait(trigger, _oldest_first(series)))
    return [cycles[action] for action in actions]


def _oldest_first(actions: Sequence[ActionRecord]) -> Sequence[ActionRecord]:
    """Sort one node's actions. Talos lists its IDs as text, with 10 before 2."""
    if all(action.time is not None for action in actions):
        return sorted(actions, key=lambda action: (action.time, action.id))
    # IDs start at 0 again after a restart, so sorting repeated IDs would interleave two runs.
    has_restarted = len({action.id for action in actions}) < len(actions)
    return actions if has_restarted else sorted(actions, key=lambda action: action.id)


def _evaluate_with_own_wait(
    trigger: CompiledExpression, actions: Sequence[ActionRecord]
) -> Iterator[tuple[ActionRecord, Cycle]]:
    """Evaluate a trigger at each action, using the time since it would itself last have fired."""
    since_ns = NEVER_NS
    for previous, action in zip((None, *actions), actions, strict=False):
        values = logged_values(action)
        elapsed_ns = _elapsed_ns(previous, action, values.get(SINCE_TRIGGER, 0))
        since_ns = min(since_ns + elapsed_ns, NEVER_NS)
        if SINCE_TRIGGER in values:
            values[SINCE_TRIGGER] = since_ns
        cycle = explain_trigger(trigger, values)
        if cycle.outcome is CycleOutcome.FIRE:
            since_ns = 0
        yield action, cycle


def _elapsed_ns(previous: ActionRecord | None, action: ActionRecord, logged_ns: int) -> int:
    """Return the time between two records, or `NEVER_NS` if the handler started in between."""
    if previous is None or action.id < previous.id:
        return NEVER_NS
    if action.id <= previous.id + 1:
        return logged_ns  # No record is missing, so time_since_trigger counts from `previous`.
    if action.time is None or previous.time is None:
        return logged_ns  # Records are missing, and only this lower bound is known.
    # Records are missing. Their creation times have only whole seconds.
    return max(logged_ns, round(min((action.time - previous.time) * 1e9, NEVER_NS)))


def logged_values(action: ActionRecord) -> dict[str, Any]:
    """Return the variables in an action's ``triggerContext``; raise InputError if malformed."""
    path = "triggerContext"
    try:
        context = json.loads(action.trigger_context)
    except ValueError, RecursionError:
        raise InputError("invalid JSON", path=path) from None
    values: dict[str, Any] = {}
    for name, value in fields.mapping(context, path).items():
        variable = TRIGGER_NAMES.get(name)
        value_path = fields.member(path, name)
        if variable is None:
            continue  # Added by a newer Talos version.
        if variable.type.kind == "map":
            classes = fields.mapping(value, value_path)
            values[name] = {
                int(oom_class): fields.number(classes.get(str(int(oom_class)), 0), value_path)
                for oom_class in OOMClass
            }
        elif str(variable.type) == "double":
            values[name] = fields.number(value, value_path)
        else:
            values[name] = fields.integer(value, value_path, low=-(2**63), high=2**64 - 1)
    return values
