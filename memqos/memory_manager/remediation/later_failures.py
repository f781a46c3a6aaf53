"""Find the failures behind kubelet's first error."""

from __future__ import annotations

from collections.abc import Iterator

from attrs import evolve

from memqos.base.wording import sentence
from memqos.kubelet.validation.rejections import (
    MAX_CORRECTIONS,
    combine_edits,
    has_placeholder_memory,
)
from memqos.memory_manager.policy.assignments import AssignmentFailure
from memqos.memory_manager.policy.config import (
    excess_reservation,
)
from memqos.memory_manager.policy.result import ValidationResult
from memqos.memory_manager.reasons import (
    OPTION_ERRORS,
    RESERVATION_ERRORS,
    Reason,
)
from memqos.memory_manager.remediation.config_fixes import (
    setting_errors,
    with_fields,
)
from memqos.memory_manager.remediation.mismatch import (
    ASSIGNMENTS_DIFFER,
)
from memqos.memory_manager.remediation.partial_remedies import (
    CONFIG_ERRORS,
    memory_remedy,
)
from memqos.memory_manager.remediation.rebaseline import (
    for_repair,
)
from memqos.memory_manager.remediation.remedy import (
    Remedy,
)
from memqos.memory_manager.startup.prediction import (
    hidden_excess,
    predict_startup,
)
from memqos.memory_manager.startup.validate import ValidationInput
from memqos.reporting.advice import MissingInputError, edited_fields
from memqos.reporting.findings import NO_FURTHER_CAUSE
from memqos.reporting.rules.kubelet import RESERVATION_EXCEEDS_CAPACITY


_RESERVATIONS = frozenset({"reservedMemory", "systemReserved", "kubeReserved", "evictionHard"})


def later_failures(
    inputs: ValidationInput, result: ValidationResult, remedy: Remedy
) -> Iterator[tuple[ValidationResult, Remedy]]:
    """Yield the failures that kubelet reaches only after a rejected setting is corrected.

    kubelet stops at its first error, but `remedy` corrects all of them. To find the others, this
    applies the remedy to one error at a time.

    Yields:
        Each failed result, and a copy of `remedy` that explains the cause of that failure.
    """
    if remedy.instructions and result.reason in CONFIG_ERRORS:
        # A reservation that is too large is a valid value, so what follows from it is no guess.
        errors = [
            item
            for item in setting_errors(inputs)
            if item.rule is not RESERVATION_EXCEEDS_CAPACITY
        ]
        inputs = for_repair(with_fields(inputs, combine_edits(errors)))
        try:
            result = predict_startup(inputs)
        except MissingInputError:
            return
        is_guess = has_placeholder_memory(errors) and (
            result.reason in CONFIG_ERRORS or result.excess
        )
        if result.memory_checks_pass or is_guess:
            return
        yield result, evolve(remedy, explanation=memory_remedy(inputs, result).explanation)
    applied: dict[str, object] = {}
    for _ in range(MAX_CORRECTIONS):
        if inputs.config is None or result.reason not in CONFIG_ERRORS:
            return
        if result.reason in RESERVATION_ERRORS and (
            excess := excess_reservation(inputs.config, inputs.machine)
        ):
            yield evolve(result, excess=excess), remedy
        fields = _own_fields(result, remedy)
        if {**applied, **fields} == applied:
            return
        applied.update(fields)
        inputs = with_fields(inputs, fields)
        try:
            result = predict_startup(inputs)
        except MissingInputError:  # Whether there is another failure depends on unknown data.
            return
        # New reservations can invalidate a checkpoint that has no error of its own.
        is_side_effect = not _RESERVATIONS.isdisjoint(applied) and (
            result.reason in (Reason.SYSTEM_RESERVED_DIFFERS, *ASSIGNMENTS_DIFFER)
            or isinstance(result.cause, AssignmentFailure)
        )
        if result.memory_checks_pass or is_side_effect:
            return
        explanation = memory_remedy(inputs, result).explanation
        quoted = _RESERVATIONS if result.reason in RESERVATION_ERRORS else {"reservedMemory"}
        has_own_cause = explanation != NO_FURTHER_CAUSE
        if has_own_cause and not quoted.isdisjoint(applied):
            # The explanation has values that are not in the file.
            explanation = f"{sentence(explanation)} This assumes the corrected settings above."
        yield result, evolve(remedy, explanation=explanation)
        if hidden := hidden_excess(inputs, result):
            yield hidden, remedy


def _own_fields(result: ValidationResult, remedy: Remedy) -> dict[str, object]:
    """Return the changes that correct the rejected settings of `result`, and no others."""
    failures = result.memory_failures
    if result.reason is Reason.CONFIG_INVALID:
        return {
            name: value for item in failures for name, value in edited_fields(item.advice).items()
        }
    names = _RESERVATIONS if result.reason in RESERVATION_ERRORS else {failures[0].setting}
    if result.reason in OPTION_ERRORS:
        names = {*names, "featureGates"}
    return {name: value for name, value in remedy.fields.items() if name in names}
