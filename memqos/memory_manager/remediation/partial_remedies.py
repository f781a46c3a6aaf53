"""Choose the remedy for one failed check."""

from __future__ import annotations

from attrs import evolve

from memqos.kubelet.validation.rejections import (
    CPU_CHECKPOINT,
    explain_lost_policy,
)
from memqos.memory_manager.checkpoint.loader import LoadFailure
from memqos.memory_manager.policy.config import (
    excess_reservation,
    reservation_uncertainty,
)
from memqos.memory_manager.policy.result import ValidationResult
from memqos.memory_manager.reasons import (
    OPTION_ERRORS,
    POLICY_ERRORS,
    RESERVATION_ERRORS,
    WRONG_TOTAL,
    Reason,
    Verdict,
)
from memqos.memory_manager.remediation.config_fixes import (
    explain_reservation,
    repair_config,
)
from memqos.memory_manager.remediation.mismatch import (
    mismatch_remedy,
)
from memqos.memory_manager.remediation.remedy import (
    Action,
    Remedy,
)
from memqos.memory_manager.remediation.resets import (
    reset_needs_drain,
    reset_remedy,
)
from memqos.memory_manager.startup.validate import ValidationInput, evaluate
from memqos.reporting.advice import AdviceType, edited_fields
from memqos.reporting.findings import NO_FURTHER_CAUSE, Finding
from memqos.reporting.rules.memory_manager import CPU_MANAGER_STATE


CONFIG_ERRORS = (*POLICY_ERRORS, *RESERVATION_ERRORS, *OPTION_ERRORS, Reason.CONFIG_INVALID)
_UNREADABLE = (Reason.CHECKPOINT_CORRUPT, Reason.CHECKPOINT_INVALID_JSON)


def remaining_remedies(inputs: ValidationInput) -> list[Remedy]:
    """Return a remedy for each failed check, without regard to the other checks."""
    decision = evaluate(inputs)
    is_uncertain = (  # Another file may make up the total.
        decision.reason in WRONG_TOTAL
        and inputs.config is not None
        and reservation_uncertainty(
            inputs.config, inputs.machine, machine_known=inputs.coverage.machine_known
        )
    )
    remedies = [] if is_uncertain else [memory_remedy(inputs, decision)]
    remedies += (other_failure_remedy(inputs, failure) for failure in decision.other_failures)
    return [remedy for remedy in remedies if remedy.action is not Action.NONE]


def memory_remedy(inputs: ValidationInput, decision: ValidationResult) -> Remedy:
    """Return the remedy for the first of the Memory Manager's checks that fails, if any does."""
    reason = decision.reason
    if decision.excess is not None:
        fields = repair_config(inputs)
        return Remedy(action=Action.CONFIGURE, explanation=decision.excess, fields=fields)
    if decision.order_dependent:
        remedy = reset_remedy(
            inputs,
            (
                "pods are pinned to overlapping sets of NUMA nodes, and kubelet restores the "
                "pods' assignments in random order, so startup can fail intermittently"
            ),
        )
        return evolve(remedy, type=AdviceType.WORKAROUND)
    if decision.memory_checks_pass:
        text = "kubelet can still fail to start for reasons that memqos does not check."
        if decision.verdict is Verdict.TOLERATED:
            text += " Without this tolerance, you must update the sizes in the checkpoint."
        return Remedy(action=Action.NONE, explanation=text)
    if reason in CONFIG_ERRORS:
        return _resolve_config_error(inputs, decision)
    if reason in _UNREADABLE:
        return _resolve_unreadable(inputs)
    if reason is Reason.POLICY_MISMATCH:
        if not inputs.resolved.content.policy_name:
            return _resolve_unreadable(inputs)
        lost = explain_lost_policy(inputs.resolved.config, "memoryManagerPolicy")
        cause = lost or "kubelet accepts a checkpoint only with the policy that wrote it"
        return reset_remedy(inputs, cause.removesuffix("."))
    return mismatch_remedy(inputs, decision)


def other_failure_remedy(inputs: ValidationInput, failure: Finding) -> Remedy:
    """Return the remedy for a failure outside the Memory Manager."""
    fields, effects = edited_fields(failure.advice), failure.advice.side_effects
    if not fields and failure.rule is CPU_MANAGER_STATE and not inputs.coverage.missing_inputs:
        return Remedy(
            action=Action.RESET,
            explanation=failure.message,
            side_effects=effects,
            needs_drain=reset_needs_drain(inputs, CPU_CHECKPOINT),
            state_files=(CPU_CHECKPOINT,),
        )
    return Remedy(
        action=Action.CONFIGURE if fields else Action.INVESTIGATE,
        explanation=failure.message,
        fields=fields,
        side_effects=effects,
    )


def _resolve_config_error(inputs: ValidationInput, decision: ValidationResult) -> Remedy:
    fields = repair_config(inputs)
    explanation = NO_FURTHER_CAUSE
    policy = fields.get("memoryManagerPolicy")
    is_sum_known = inputs.coverage.machine_known or not (
        inputs.config and inputs.config.has_relative_threshold
    )
    if not fields and excess_reservation(inputs.resolved.config, inputs.machine):
        is_sum_known = False  # The sum of a mistaken reservation is no value for reservedMemory.
    if decision.reason is Reason.RESERVED_MEMORY_MISMATCH and inputs.config and is_sum_known:
        explanation = explain_reservation(inputs.config, inputs.machine)
        if "systemReserved" in fields and "reservedMemory" not in fields:
            explanation += ". To keep reservedMemory as it is, change systemReserved"
        elif inputs.config.has_relative_threshold and fields.keys() == {"evictionHard"}:
            explanation += ". The size in the fix makes the sum match the current reservedMemory"
        if any(item.has_fraction for item in inputs.config.reserved_memory):
            explanation = (
                "kubelet rejects quantities with a decimal point, such as 1.5Gi, in "
                f"reservedMemory. {explanation}"
            )
    elif decision.reason is Reason.UNKNOWN_POLICY and policy:
        explanation = f'the policy is probably misspelled (did you mean "{policy}"?)'
    if not fields:
        return Remedy(action=Action.INVESTIGATE, explanation=explanation)
    return Remedy(action=Action.CONFIGURE, explanation=explanation, fields=fields)


def _resolve_unreadable(inputs: ValidationInput) -> Remedy:
    data = inputs.checkpoint or b""
    if b'"defaultCpuSet"' in data:
        return Remedy(
            action=Action.INVESTIGATE,
            explanation=(
                "the file is the CPU Manager's checkpoint. Pass memory_manager_state from the "
                "same directory"
            ),
        )
    if data.strip(b"\0 \n{}") and b'"poli' not in data[:4096]:
        return Remedy(
            action=Action.INVESTIGATE,
            explanation=(
                "the file does not look like a Memory Manager checkpoint. Check the path before "
                "you change the node"
            ),
        )
    loaded = inputs.resolved.loaded
    hint = loaded.hint if isinstance(loaded, LoadFailure) else None
    explanation = hint or "the checkpoint is damaged"
    return reset_remedy(
        inputs,
        (
            f"{explanation}. If the file is a copy, compare it with the original on the "
            "node first. Restore an earlier version of the file if you have one"
        ),
    )
