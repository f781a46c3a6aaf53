"""A decision on a start of kubelet: as fields, as text, and as metrics."""

from __future__ import annotations

from typing import Any, NamedTuple

from memqos._util import counted
from memqos.adapters.node.checkpoint_reader import NodeInputs
from memqos.memory_manager import (
    Action,
    Allocation,
    RebaselineResult,
    Remedy,
    ValidationInput,
    ValidationResult,
    Verdict,
    advise_failure,
    summarize_allocation,
)
from memqos.quantity import mebibytes
from memqos_cli.output import document
from memqos_cli.output.memory_manager.allocation import allocation_fields, allocation_text
from memqos_cli.output.memory_manager.assumptions import verdict_message
from memqos_cli.output.memory_manager.next_step import node_access, remedy_fields, remedy_text
from memqos_cli.output.results import skipped_fields, skipped_text
from memqos_cli.output.terminal import colour, printable, table, wrap


def validation_fields(
    inputs: NodeInputs, decision: ValidationResult, advice: Remedy
) -> dict[str, Any]:
    """Lay out a decision as the contract has it."""
    tolerance = decision.tolerance
    other = decision.other_order
    difference = decision.difference
    start = inputs.validation
    node = node_access(inputs)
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
        "next": remedy_fields(advice, node),
        "otherFailures": [
            {"check": check, "message": remedy.explanation, "next": remedy_fields(remedy, node)}
            for check, remedy in _other_remedies(start, decision).items()
        ],
        "skippedChecks": skipped_fields(decision.skipped),
        "allocation": allocation_fields(_allocation(inputs)),
        "kubeletVersion": f"1.{start.minor_version}" if start else None,
        "assumptions": list(start.assumptions if start else ()),
        "warnings": [*inputs.warnings, *decision.warnings],
    }


def _allocation(inputs: NodeInputs) -> Allocation:
    if inputs.validation is None:
        return Allocation()
    return summarize_allocation(inputs.validation.content, inputs.pod_names)


def _other_remedies(
    start: ValidationInput | None, decision: ValidationResult
) -> dict[str, Remedy]:
    """Return the remedy for each failed check of the CPU and Topology Managers."""
    if start is None:
        return {}
    return {failure.check: advise_failure(start, failure) for failure in decision.other_failures}


def _remedies_text(inputs: NodeInputs, decision: ValidationResult, first: Remedy) -> str:
    others = _other_remedies(inputs.validation, decision).values()
    remedies = [first, *(other for other in others if other.explanation != first.explanation)]
    node = node_access(inputs)
    return "\n".join(remedy_text(remedy, node, log=inputs.log or "") for remedy in remedies)


def _checkpoint_fields(start: ValidationInput | None) -> dict[str, Any]:
    """Summarise the file: format, checksum, policy name, number of assigned blocks."""
    loaded = start.loaded if start else None
    return {
        "format": loaded.format if loaded else "none",
        "checksum": loaded.checksum_status if loaded else "absent",
        "policyName": loaded.policy_name if loaded else None,
        "assignments": loaded.assignments if loaded else None,
    }


def validation_text(
    inputs: NodeInputs, decision: ValidationResult, advice: Remedy, *, wide: bool = False
) -> str:
    """Write a decision for a person; `wide` adds the assignments and free memory."""
    # An accepted checkpoint must not head a failure.
    fails_elsewhere = decision.state_after is not None and not decision.starts
    verdict = "FAIL" if fails_elsewhere else decision.verdict.upper()
    message = verdict_message(decision.message, decision.assumption)
    sentence = wrap(f"{verdict}: {message}").removeprefix(verdict)
    hue = {"EXACT": "green", "TOLERATED": "yellow"}.get(verdict, "red")
    parts = [f"{colour(verdict, hue)}{sentence}\n"]
    if decision.drifts:
        parts.append(_drift_table(decision))
    if wide and (allocation := _allocation(inputs)).nodes:
        parts.append(allocation_text(allocation))
    facts = [("reason", _reason(decision))]
    if decision.order_dependent:
        other = decision.other_order
        found = f"{other[0]} ({other[1]})" if other else "not all could be tried"
        facts.append(("order", f"NUMA groups overlap; with other orders of the pods: {found}"))
    facts.append(("checkpoint", _checkpoint(inputs)))
    if inputs.validation is not None:
        facts.append(("kubelet", f"1.{inputs.validation.minor_version}, {inputs.version_source}"))
        facts.append(("tolerance", _tolerance(inputs, decision)))
    if advice.action is not Action.NOTHING and advice.explanation not in message:
        facts.append(("why", advice.explanation))
    facts += _what_if(decision, advice)
    parts.append("".join(f"{name:<11} {wrap(text, 12)}\n" for name, text in facts))
    parts.append(_remedies_text(inputs, decision, advice) + skipped_text(decision.skipped))
    return "\n".join(parts)


def _what_if(decision: ValidationResult, advice: Remedy) -> list[tuple[str, str]]:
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


def _drift_table(decision: ValidationResult) -> str:
    bound = str(decision.tolerance.bytes) if decision.tolerance else "-"
    rows = []
    for drift in decision.drifts:
        moved = f"{drift.drift_bytes:+d}" if drift.drift_bytes else "0"
        if drift.drift_bytes:
            moved += f" ({mebibytes(drift.drift_bytes, sign=True)})"
        sizes = (str(drift.recorded_bytes), str(drift.current_bytes))
        rows.append((str(drift.numa_node), *sizes, moved, bound))
    return table(("NUMA NODE", "RECORDED BYTES", "BYTES NOW", "DRIFT", "BOUND"), rows)


def _reason(decision: ValidationResult) -> str:
    if decision.memory_checks_pass and decision.other_failures:
        return ", ".join(failure.check for failure in decision.other_failures)
    if decision.where is None:
        return decision.reason
    place = ", ".join(f"{key} {value}" for key, value in decision.where.items())
    return f"{decision.reason} at {place}"


def _checkpoint(inputs: NodeInputs) -> str:
    path = inputs.checkpoint_path
    if inputs.validation is None:
        return f"{path}: a kubelet log, which is enough"
    if inputs.validation.loaded is None:
        return f"{path}: none"
    names = {"format": "format", "checksum": "checksum", "policyName": "policy"}
    summary = _checkpoint_fields(inputs.validation)
    known = [f"{name} {summary[key]}" for key, name in names.items() if summary[key] is not None]
    if summary["assignments"] is not None:
        known.append(counted(summary["assignments"], "assigned block"))
    return f"{path}: {', '.join(known) or 'cannot be decoded'}"


def _tolerance(inputs: NodeInputs, decision: ValidationResult) -> str:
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
    inputs: NodeInputs,
    made: RebaselineResult,
    advice: Remedy,
    outcome: Outcome,
) -> str:
    """Write for a person what a re-baseline changes, or why there is none."""
    path = printable(inputs.checkpoint_path)
    if outcome.refusal is not None:
        lines = [wrap(f"refused: {outcome.refusal}")]
        if made.refusal is not None:
            lines += [wrap(made.decision.message), "", f"why   {wrap(advice.explanation, 6)}"]
            lines += _remedies_text(inputs, made.decision, advice).splitlines()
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
    return text if made.decision.starts else f"{text}\n{wrap(made.decision.message)}\n"


def _delta(recorded: object, now: object) -> str:
    if isinstance(recorded, int) and isinstance(now, int):
        return mebibytes(now - recorded, sign=True)
    return "-"
