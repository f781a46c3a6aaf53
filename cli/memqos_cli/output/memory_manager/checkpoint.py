"""A decision on a start of kubelet: as fields, as text, and as metrics."""

from __future__ import annotations

from typing import Any, NamedTuple

from memqos._util import counted
from memqos.adapters.node.checkpoint_reader import StartInputs
from memqos.memory_manager import (
    Action,
    Advice,
    Rebaselined,
    Start,
    StartDecision,
    Verdict,
)
from memqos.quantity import mebibytes
from memqos_cli.output import document
from memqos_cli.output.memory_manager.assumptions import verdict_message
from memqos_cli.output.terminal import colour, printable, table, wrap


def validation_fields(
    inputs: StartInputs, decision: StartDecision, advice: Advice, command: str | None
) -> dict[str, Any]:
    """Lay out a decision as the contract has it; `command` is the next step."""
    tolerance = decision.tolerance
    other = decision.other_order
    difference = decision.difference
    start = inputs.start
    return {
        "verdict": decision.verdict,
        "reason": decision.reason,
        "message": verdict_message(decision.message, decision.assumption),
        "kubeletStarts": decision.starts,
        "toleranceBytes": None if tolerance is None else tolerance.bytes,
        "toleranceSource": None if tolerance is None else tolerance.source,
        "kernelImageBytes": inputs.image.size_bytes if inputs.image else None,
        "driftPerNode": {str(drift.numa_node): drift.drift_bytes for drift in decision.drifts},
        "where": decision.where,
        "difference": difference and document.pick(difference, "field recorded expected"),
        "orderDependent": decision.order_dependent,
        "otherOrder": None if other is None else {"verdict": other[0], "reason": other[1]},
        "checkpoint": _checkpoint_fields(start),
        "fileRewritten": decision.file_rewritten,
        "stateAfter": decision.state_document,
        "advice": [item._asdict() for item in advice.what_if],
        "next": {
            "action": advice.action,
            "explanation": advice.explanation,
            "command": command,
            "kubeletConfiguration": dict(advice.fields) or None,
        },
        "kubeletVersion": f"1.{start.release}" if start else None,
        "assumptions": list(start.assumptions if start else ()),
        "warnings": [*inputs.warnings, *decision.warnings],
    }


def _checkpoint_fields(start: Start | None) -> dict[str, Any]:
    """Summarise the file: format, checksum, policy name, number of assigned blocks."""
    loaded = start.loaded if start else None
    return {
        "format": loaded.format if loaded else "none",
        "checksum": loaded.checksum_status if loaded else "absent",
        "policyName": loaded.policy_name if loaded else None,
        "assignments": loaded.assignments if loaded else None,
    }


def validation_text(
    inputs: StartInputs, decision: StartDecision, advice: Advice, step: str
) -> str:
    """Write a decision for a person; `step` is what to do next, a line or more."""
    verdict = decision.verdict.upper()
    message = verdict_message(decision.message, decision.assumption)
    sentence = wrap(f"{verdict}: {message}").removeprefix(verdict)
    hue = {Verdict.EXACT: "green", Verdict.TOLERATED: "yellow"}.get(decision.verdict, "red")
    parts = [f"{colour(verdict, hue)}{sentence}\n"]
    if decision.drifts:
        parts.append(_drift_table(decision))
    facts = [("reason", _reason(decision))]
    if decision.order_dependent:
        other = decision.other_order
        found = f"{other[0]} ({other[1]})" if other else "not all could be tried"
        facts.append(("order", f"NUMA groups overlap; with other orders of the pods: {found}"))
    facts.append(("checkpoint", _checkpoint(inputs)))
    if inputs.start is not None:
        facts.append(("kubelet", f"1.{inputs.start.release}, {inputs.release_source}"))
        facts.append(("tolerance", _tolerance(inputs, decision)))
    if advice.action is not Action.NOTHING and decision.excess is None:  # it is in the sentence
        changes = advice.action in (Action.REBASELINE, Action.RESET)
        is_copy = inputs.log is None and inputs.checkpoint_file is None
        where = ". Run this on the node" if changes and is_copy else ""
        facts.append(("why", f"{advice.explanation}{where}"))
    lines = [f"{name:<11} {wrap(text, 12)}\n" for name, text in facts]
    # A command or a line of YAML is pasted, and not to be broken.
    step = step or (advice.explanation if decision.starts else "")
    lines += [
        f"{'' if number else 'next':<11} {printable(text)}\n"
        for number, text in enumerate(step.splitlines())
    ]
    lines += [f"{name:<11} {text}\n" for name, text in _what_if(decision, advice)]
    return "\n".join([*parts, "".join(lines)])


def _what_if(decision: StartDecision, advice: Advice) -> list[tuple[str, str]]:
    """Name the tolerances that would let kubelet start; none where they do not matter."""
    if decision.verdict in (Verdict.EXACT, Verdict.TOLERATED) or decision.expected is None:
        return []
    helping = [item for item in advice.what_if if item.verdict is Verdict.TOLERATED]
    if not helping:
        return [("what if", "no sensible memory-drift-tolerance helps")]
    return [
        (
            "" if index else "what if",
            f"with KEP-6232, memory-drift-tolerance {item.option}: {item.verdict}",
        )
        for index, item in enumerate(helping)
    ]


def _drift_table(decision: StartDecision) -> str:
    bound = str(decision.tolerance.bytes) if decision.tolerance else "-"
    rows = []
    for drift in decision.drifts:
        moved = f"{drift.drift_bytes:+d}" if drift.drift_bytes else "0"
        if drift.drift_bytes:
            moved += f" ({mebibytes(drift.drift_bytes, sign=True)})"
        sizes = (str(drift.recorded_bytes), str(drift.current_bytes))
        rows.append((str(drift.numa_node), *sizes, moved, bound))
    return table(("NUMA NODE", "RECORDED BYTES", "BYTES NOW", "DRIFT", "BOUND"), rows)


def _reason(decision: StartDecision) -> str:
    if decision.where is None:
        return decision.reason
    place = ", ".join(f"{key} {value}" for key, value in decision.where.items())
    return f"{decision.reason} at {place}"


def _checkpoint(inputs: StartInputs) -> str:
    path = inputs.checkpoint_path
    if inputs.start is None:
        return f"{path}: a kubelet log, which is enough"
    if inputs.start.loaded is None:
        return f"{path}: none"
    names = {"format": "format", "checksum": "checksum", "policyName": "policy"}
    summary = _checkpoint_fields(inputs.start)
    known = [f"{name} {summary[key]}" for key, name in names.items() if summary[key] is not None]
    if summary["assignments"] is not None:
        known.append(counted(summary["assignments"], "assigned block"))
    return f"{path}: {', '.join(known) or 'cannot be decoded'}"


def _tolerance(inputs: StartInputs, decision: StartDecision) -> str:
    tolerance = decision.tolerance
    image = inputs.image.size_bytes if inputs.image else None
    kernel = "size unknown" if image is None else f"{image} bytes ({mebibytes(image)})"
    if tolerance is None:
        return f"not reached; kernel image {kernel}"
    return f"{tolerance.bytes} bytes ({tolerance.source}); kernel image {kernel}"


class Outcome(NamedTuple):
    """What became of a re-baseline.

    Attributes:
        written: the file was replaced.
        backup: where the old one is.
        refusal: why nothing is written.
    """

    written: bool = False
    backup: str | None = None
    refusal: str | None = None


def rebaseline_text(
    inputs: StartInputs,
    made: Rebaselined,
    advice: Advice,
    step: str,
    outcome: Outcome,
) -> str:
    """Write for a person what a re-baseline changes, or why there is none; `step` comes next."""
    path = printable(inputs.checkpoint_path)
    if outcome.refusal is not None:
        lines = [wrap(f"refused: {outcome.refusal}")]
        if made.refusal is not None:
            lines += [wrap(made.decision.message), "", f"why   {wrap(advice.explanation, 6)}"]
            lines += [
                f"{'' if number else 'next':<5} {printable(text)}"
                for number, text in enumerate(step.splitlines())
            ]
        return "".join(f"{line}\n" for line in lines)
    if made.checkpoint is None:
        return wrap(f"nothing to re-baseline: {made.decision.message}") + "\n"
    where = "" if inputs.checkpoint_file else " on the node, or on the unpacked files"
    head = f"would re-baseline {path}; --write does it{where}"
    if outcome.written:
        head = f"re-baselined {path}"
    if outcome.backup is not None:
        head += f"; the old file is {printable(outcome.backup)}"
    rows = [
        (change.path, str(change.recorded), str(change.now), _delta(change.recorded, change.now))
        for change in made.changes
    ]
    text = f"{head}\n\n" + table(("FIELD", "RECORDED", "NOW", "CHANGE"), rows)
    return text if made.decision.excess is None else f"{text}\n{wrap(made.decision.message)}\n"


def _delta(recorded: object, now: object) -> str:
    if isinstance(recorded, int) and isinstance(now, int):
        return mebibytes(now - recorded, sign=True)
    return "-"
