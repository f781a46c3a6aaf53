"""Find the failures that kubelet would reach only after its first error is corrected.

kubelet stops at its first error, but a remedy corrects all of them, so a report must give the
reason for each of its changes. To find those, memqos applies the remedy to a copy of the node, one
error at a time, and predicts the next start after each.

An *excess* means that more memory is reserved than the node has. kubelet checks that last, so both
a rejected checkpoint and a wrong ``reservedMemory`` can hide it.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from typing import NamedTuple

from attrs import evolve

from memqos.base.wording import sentence
from memqos.kubelet.config import RESERVATION_FIELDS
from memqos.kubelet.validation.review import MAX_CORRECTIONS, combine_edits, has_placeholder_memory
from memqos.memory_manager.policy.assignments import AssignmentFailure
from memqos.memory_manager.policy.config import excess_reservation
from memqos.memory_manager.policy.result import ValidationResult
from memqos.memory_manager.reasons import OPTION_ERRORS, RESERVATION_ERRORS, Reason
from memqos.memory_manager.remediation.config_fixes import setting_errors, with_fields
from memqos.memory_manager.remediation.mismatch import ASSIGNMENTS_DIFFER
from memqos.memory_manager.remediation.partial_remedies import CONFIG_ERRORS, memory_remedy
from memqos.memory_manager.remediation.rebaseline import for_repair
from memqos.memory_manager.remediation.remedy import GenericCause, Remedy, has_new_values
from memqos.memory_manager.startup.inputs import ValidationInput
from memqos.memory_manager.startup.prediction import predict_startup
from memqos.memory_manager.startup.validate import hidden_excess
from memqos.reporting.advice import edited_fields
from memqos.reporting.missing_inputs import MissingInputError
from memqos.reporting.rules.kubelet import RESERVATION_EXCEEDS_CAPACITY


#: A failed start, and the remedy with an explanation of that failure.
type _ExplainedFailure = tuple[ValidationResult, Remedy]


class _FailedStart(NamedTuple):
    """A predicted start of kubelet, after a part of the remedy."""

    inputs: ValidationInput  # the node with the `edits`
    failure: ValidationResult
    edits: Mapping[str, object]  # all that were applied so far


def later_failures(
    inputs: ValidationInput, result: ValidationResult, remedy: Remedy
) -> Iterator[_ExplainedFailure]:
    """Yield the failures that a rejected setting hides.

    Args:
        inputs: The node as it is now.
        result: The prediction for that node, with kubelet's first error.
        remedy: The complete remedy for the node.
    """
    if remedy.instructions and result.reason in CONFIG_ERRORS:
        yield from _failures_behind_instructions(inputs, remedy)
    else:
        yield from _failures_behind_edits(inputs, result, remedy)


def _failures_behind_instructions(
    inputs: ValidationInput, remedy: Remedy
) -> Iterator[_ExplainedFailure]:
    """Look past the settings that have no edit, because only the operator knows their values."""
    # Collect the invalid settings, for which the prediction has to assume a value. An excess is
    # not among them: its values are valid, so a failure that follows from them is real.
    errors = [
        error for error in setting_errors(inputs) if error.rule is not RESERVATION_EXCEEDS_CAPACITY
    ]
    # `for_repair` makes the prediction pass over the errors that cannot affect the checkpoint.
    corrected = for_repair(with_fields(inputs, combine_edits(errors)))
    failure = _predict_failure(corrected)
    if failure is None:
        return
    is_about_settings = failure.reason in CONFIG_ERRORS or bool(failure.excess)
    if is_about_settings and has_placeholder_memory(errors):
        return  # The failure depends on a memory setting that the operator has yet to correct.
    yield failure, evolve(remedy, explanation=memory_remedy(corrected, failure).explanation)
    yield from _failures_behind_edits(corrected, failure, remedy)


def _failures_behind_edits(
    inputs: ValidationInput, failure: ValidationResult, remedy: Remedy
) -> Iterator[_ExplainedFailure]:
    """Yield the failure of each start after the one with `failure`, and any excess on the way."""
    first_start = _FailedStart(inputs, failure, edits={})
    if excess := _excess_behind_reserved_memory(first_start):
        yield excess, remedy
    for start in _later_starts(first_start, remedy):
        yield start.failure, evolve(remedy, explanation=_explain_failure(start))
        for excess in (
            hidden_excess(start.inputs, start.failure),
            _excess_behind_reserved_memory(start),
        ):
            if excess:
                yield excess, remedy


def _later_starts(start: _FailedStart, remedy: Remedy) -> Iterator[_FailedStart]:
    """Correct one error at a time, for as long as that uncovers another."""
    for _ in range(MAX_CORRECTIONS):
        next_start = _start_after_correction(start, remedy)
        if next_start is None:
            return
        yield next_start
        start = next_start


def _start_after_correction(start: _FailedStart, remedy: Remedy) -> _FailedStart | None:
    """Apply the edits for one failure. Return None if there are none, or they uncover nothing."""
    if start.inputs.config is None or start.failure.reason not in CONFIG_ERRORS:
        return None
    new_edits = _edits_for(start.failure, remedy)
    if not has_new_values(new_edits, start.edits):
        return None
    corrected = with_fields(start.inputs, new_edits)
    all_edits = {**start.edits, **new_edits}
    failure = _predict_failure(corrected)
    if failure is None or _is_caused_by_edits(failure, all_edits):
        return None
    return _FailedStart(corrected, failure, all_edits)


def _excess_behind_reserved_memory(start: _FailedStart) -> ValidationResult | None:
    """Find an excess that no later start shows, since all reservations are corrected at once."""
    config = start.inputs.config
    if config is None or start.failure.reason not in RESERVATION_ERRORS:
        return None
    excess = excess_reservation(config, start.inputs.machine)
    return evolve(start.failure, excess=excess) if excess else None


def _predict_failure(inputs: ValidationInput) -> ValidationResult | None:
    """Return how the memory checks fail. None if they pass, or depend on unknown data."""
    try:
        result = predict_startup(inputs)
    except MissingInputError:
        return None
    return None if result.memory_checks_pass else result


def _edits_for(failure: ValidationResult, remedy: Remedy) -> dict[str, object]:
    """Return the fields that correct the rejected settings of `failure`, and no others."""
    findings = failure.memory_failures
    if failure.reason is Reason.CONFIG_INVALID:  # These findings come with their own edits.
        edits: dict[str, object] = {}
        for finding in findings:
            edits.update(edited_fields(finding.advice))
        return edits

    names: Collection[str | None]
    if failure.reason in RESERVATION_ERRORS:
        names = RESERVATION_FIELDS
    elif failure.reason in OPTION_ERRORS:  # A policy option can need a feature gate.
        names = (findings[0].setting, "featureGates")
    else:
        names = (findings[0].setting,)
    return {name: value for name, value in remedy.fields.items() if name in names}


def _is_caused_by_edits(failure: ValidationResult, edited: Collection[str]) -> bool:
    """Return whether new reservations invalidate a checkpoint that has no error of its own."""
    if set(edited).isdisjoint(RESERVATION_FIELDS):
        return False
    if isinstance(failure.cause, AssignmentFailure):
        return True
    return failure.reason in (Reason.SYSTEM_RESERVED_DIFFERS, *ASSIGNMENTS_DIFFER)


def _explain_failure(start: _FailedStart) -> str:
    """Explain a failure, and say so if that relies on values that are not in the file yet."""
    inputs, failure, edited = start
    explanation = memory_remedy(inputs, failure).explanation
    if isinstance(explanation, GenericCause):
        return explanation
    if failure.reason in RESERVATION_ERRORS:  # The explanation lists each part of the total.
        relies_on_edits = not set(edited).isdisjoint(RESERVATION_FIELDS)
    else:  # Of the reservations, a checkpoint records only reservedMemory.
        relies_on_edits = "reservedMemory" in edited
    if relies_on_edits:
        return f"{sentence(explanation)} This assumes the corrected settings above."
    return explanation
