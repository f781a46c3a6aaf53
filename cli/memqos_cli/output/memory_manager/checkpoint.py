"""Render a checkpoint validation result as JSON or text."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from attrs import evolve

from memqos import memory_manager
from memqos._util import counted
from memqos.adapters.node.checkpoint_reader import NodeInputs
from memqos.memory_manager import (
    Action,
    NodeDrift,
    Reason,
    Remedy,
    ValidationInput,
    ValidationResult,
    Verdict,
    advise_failure,
)
from memqos.quantity import format_bytes, format_change
from memqos.serialize import pick
from memqos_cli.output.memory_manager.allocation import allocation_fields, allocation_text
from memqos_cli.output.memory_manager.formatting import assumption_text, verdict_message
from memqos_cli.output.memory_manager.location import remedy_location, result_location
from memqos_cli.output.memory_manager.next_step import node_access, remedy_fields, remedy_text
from memqos_cli.output.results import skipped_fields, skipped_text
from memqos_cli.output.screen import (
    file_location,
    finding_block,
    labeled,
    paragraph,
    sections,
    sentence,
    verdict_line,
)
from memqos_cli.output.terminal import is_verbose, table


_DRIFT_REASONS = (Reason.TOTAL_DIFFERS, Reason.DRIFT_EXCEEDS_TOLERANCE)
_REFUSES = "kubelet refuses to start"
_PASSES = "the startup checks pass"
_OUTCOMES = {
    Verdict.EXACT: "is an exact match",
    Verdict.TOLERATED: "has drifted, which is tolerated",
    Verdict.REJECTED: "is rejected",
    Verdict.ERROR: "could not be compared",
}


def validation_fields(
    inputs: NodeInputs, result: ValidationResult, remedy: Remedy
) -> dict[str, Any]:
    """Convert a result to a CheckpointValidation document."""
    tolerance = result.tolerance
    other = result.other_order
    difference = result.difference
    validation = inputs.validation
    node = node_access(inputs)
    return {
        "verdict": result.verdict,
        "reason": result.reason,
        "message": verdict_message(result.message, result.assumption),
        "kubeletStarts": result.starts,
        "toleranceBytes": None if tolerance is None else tolerance.bytes,
        "toleranceSource": None if tolerance is None else tolerance.source,
        "kernelImageBytes": inputs.image.size_bytes if inputs.image else None,
        "driftPerNode": {str(drift.numa_node): drift.drift_bytes for drift in result.drifts},
        "where": result.where,
        "difference": difference and pick(difference, "field recorded expected"),
        "orderDependent": result.order_dependent,
        "otherOrder": None if other is None else {"verdict": other[0], "reason": other[1]},
        "checkpoint": _checkpoint_fields(validation),
        "fileRewritten": result.file_rewritten,
        "stateAfter": result.state_document,
        "advice": [pick(item, "option verdict reason") for item in remedy.what_if],
        "next": remedy_fields(remedy, node),
        "otherFailures": [
            {"check": check, "message": fix.explanation, "next": remedy_fields(fix, node)}
            for check, fix in _other_remedies(validation, result).items()
        ],
        "skippedChecks": skipped_fields(result.skipped),
        "allocation": allocation_fields(_allocation(inputs)),
        "kubeletVersion": f"1.{validation.minor_version}" if validation else None,
        "assumptions": list(validation.assumptions if validation else ()),
        "warnings": [*inputs.warnings, *result.warnings],
    }


def _allocation(inputs: NodeInputs) -> memory_manager.Allocation:
    # The package loads these names on first use, and the default output does not need them.
    if inputs.validation is None:
        return memory_manager.Allocation()
    return memory_manager.summarize_allocation(inputs.validation.content, inputs.pod_names)


def _other_remedies(
    validation: ValidationInput | None, result: ValidationResult
) -> dict[str, Remedy]:
    """Return the remedy for each failed check of the CPU and Topology Managers."""
    if validation is None:
        return {}
    return {
        failure.check: advise_failure(validation, failure) for failure in result.other_failures
    }


def _checkpoint_fields(validation: ValidationInput | None) -> dict[str, Any]:
    loaded = validation.loaded if validation else None
    return {
        "format": loaded.format if loaded else "none",
        "checksum": loaded.checksum_status if loaded else "absent",
        "policyName": loaded.policy_name if loaded else None,
        "assignments": loaded.assignments if loaded else None,
    }


def validation_text(
    inputs: NodeInputs, result: ValidationResult, remedy: Remedy, *, wide: bool = False
) -> str:
    """Format the result of a checkpoint validation as text.

    `wide` adds exact byte counts, memory assignments, free memory and file details.
    """
    allocation = _allocation(inputs) if wide else None
    tolerance_bytes = result.tolerance.bytes if result.tolerance else None
    return sections(
        verdict_line(result.starts, _headline(result)) + assumption_text(result.assumption),
        drift_table(result.drifts, tolerance_bytes, wide=wide),
        allocation_text(allocation) if allocation and allocation.nodes else "",
        findings_text(inputs, result, remedy),
        _details(inputs, result, remedy) if wide or is_verbose() else "",
        skipped_text(result.skipped),
        _summary(inputs, result),
    )


def drift_table(drifts: Sequence[NodeDrift], tolerance_bytes: int | None, *, wide: bool) -> str:
    """Format the recorded and current memory of each NUMA node."""

    def size(value: int | None) -> str:
        if value is None:
            return "-"
        return str(value) if wide else format_bytes(value)

    def total(value: int | None) -> str:
        # Rounding to Gi would hide a typical drift of tens of Mi.
        return size(value) if wide or value is None else f"{value / 2**20:.1f}Mi"

    rows = [
        (
            str(drift.numa_node),
            total(drift.recorded_bytes),
            total(drift.current_bytes),
            format_change(drift.drift_bytes, exact=wide),
            "none" if tolerance_bytes == 0 else size(tolerance_bytes),
        )
        for drift in drifts
    ]
    header = ("NUMA NODE", "CHECKPOINT", "CURRENT", "DRIFT", "TOLERANCE")
    return table(header, rows, align_right=(1, 2, 3)) if rows else ""


def findings_text(inputs: NodeInputs, result: ValidationResult, remedy: Remedy) -> str:
    """Format each failed check with its cause and fix, or state that no action is needed."""
    node = node_access(inputs)
    problem = _memory_message(result)
    if remedy.action is Action.NONE:
        is_in_summary = result.reason is Reason.EQUAL
        return ("" if is_in_summary else paragraph(problem)) + remedy_text(remedy, node)

    findings = []
    if not result.memory_checks_pass or result.order_dependent:
        severity = "warning" if result.memory_checks_pass else "error"
        text = finding_block(
            severity,
            _code(result),
            _subject(inputs, result),
            problem,
            location=_location(inputs, result, remedy),
        )
        if remedy.explanation.lower() not in problem.lower():
            text += paragraph(f"Cause: {sentence(remedy.explanation)}", indent=2, hanging=2)
        findings.append(text + remedy_text(remedy, node, log=inputs.log or "", indent=2))
    for check, fix in _other_remedies(inputs.validation, result).items():
        location = remedy_location(fix, inputs.checkpoint_path)
        text = finding_block("error", check, "", sentence(fix.explanation), location=location)
        findings.append(text + remedy_text(fix, node, indent=2))
    return sections(*findings)


def _code(result: ValidationResult) -> str:
    return "reservation-exceeds-capacity" if result.excess else result.reason


def _location(inputs: NodeInputs, result: ValidationResult, remedy: Remedy) -> str | None:
    if inputs.log is None:
        return result_location(result, [remedy], inputs.checkpoint_path)
    return file_location(inputs.checkpoint_path, result.log_line)


def _headline(result: ValidationResult) -> str:
    if result.order_dependent:
        return "kubelet may start or fail, depending on the order of its pods."
    if result.starts and result.state_after is None:
        return "the configuration checks pass."
    if result.starts and result.assumption:
        return f"{_PASSES} on a kubelet with KEP-6232."
    if result.starts:
        return f"{_PASSES}."
    if result.reason in _DRIFT_REASONS:
        return f"{_REFUSES}. NUMA memory differs from the checkpoint."
    return f"{_REFUSES}."


def _memory_message(result: ValidationResult) -> str:
    """Return the message about the Memory Manager's checks.

    The verdict, the KEP-6232 assumption and the failures of other managers are omitted, because
    they are printed separately.
    """
    if result.starts and result.state_after is None:
        return "Only the configuration was checked."
    message = evolve(result, assumption=None, other_failures=()).message
    for prefix in (f"{_REFUSES}: ", f"{_PASSES}: ", f"{_PASSES}, and "):
        message = message.removeprefix(prefix)
    quotes_kubelet = not result.memory_checks_pass and result.difference is None
    return message if quotes_kubelet else sentence(message)


def _subject(inputs: NodeInputs, result: ValidationResult) -> str:
    """Name the pod that a failure concerns, or return an empty string."""
    where = {key: str(value) for key, value in (result.where or {}).items()}
    if "pod" in where:
        pod = inputs.pod_names.get(where["pod"], where["pod"])
        return f"{pod}, container {where['container']}" if where.get("container") else pod
    return ""


def _summary(inputs: NodeInputs, result: ValidationResult) -> str:
    validation = inputs.validation
    lines = ["Only the kubelet log was checked."]
    if validation:
        lines = [_checkpoint_summary(validation, result), _kubelet_summary(validation, result)]
    if not result.memory_checks_pass:
        lines.append(f"More: memqos explain {_code(result)}")
    elif validation and validation.loaded:
        lines.append(f"File: {inputs.checkpoint_path}")
    return "".join(paragraph(line, hanging=2) for line in lines)


def _kubelet_summary(validation: ValidationInput, result: ValidationResult) -> str:
    version = f"1.{validation.minor_version}"
    if result.assumption:
        version = "assumed to have KEP-6232"
    elif validation.version_assumed:
        version += " (assumed; override with --kubelet-version)"
    return f"kubelet {version}, policy {validation.settings.policy_name}."


def _checkpoint_summary(validation: ValidationInput, result: ValidationResult) -> str:
    if validation.loaded is None:
        return "There is no checkpoint to compare."
    if result.verdict is Verdict.EXACT and result.reason is not Reason.EQUAL:
        return "The checkpoint has no machine state to compare, so it counts as an exact match."
    count = validation.loaded.assignments
    assignments = "" if count is None else f" ({counted(count, 'memory assignment')})"
    return f"The checkpoint{assignments} {_OUTCOMES[result.verdict]}."


def _details(inputs: NodeInputs, result: ValidationResult, remedy: Remedy) -> str:
    details: list[tuple[str, str]] = [("Reason", result.reason)]
    if validation := inputs.validation:
        details.append(("Version", f"1.{validation.minor_version} ({inputs.version_source})"))
        if (loaded := validation.loaded) and loaded.format:
            checksum = f", checksum {loaded.checksum_status}" if loaded.checksum_status else ""
            details.append(("Format", f"{loaded.format}{checksum}"))
    if inputs.image and inputs.image.size_bytes is not None:
        details.append(("Kernel image", f"{inputs.image.size_bytes} bytes"))
    if tolerance := result.tolerance:
        details.append(("Tolerance", f"{tolerance.bytes} bytes ({tolerance.source})"))
    if (difference := result.difference) and isinstance(difference.recorded, int):
        details.append(
            ("Exact values", f"{difference.recorded} in the checkpoint, {difference.expected} now")
        )
    if result.other_order:
        verdict, reason = result.other_order
        details.append(("Other order", f"{verdict} ({reason})"))
    if result.verdict is Verdict.REJECTED:
        details += [
            ("What if", f"with KEP-6232, memory-drift-tolerance {item.option}: {item.verdict}")
            for item in remedy.what_if
        ]
    return "".join(labeled(label, text, width=14) for label, text in details)
