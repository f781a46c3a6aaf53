"""Choose the remedy for a checkpoint validation result."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence

from attrs import Factory, evolve, field, frozen

from memqos.base._util import StrEnum
from memqos.base.arguments import require_type
from memqos.base.quantity import (
    bytes_quantity,
    format_bytes,
    format_change,
    is_hugepages,
)
from memqos.base.wording import join_words, sentence
from memqos.core.iomem import ImageStatus, KernelImage
from memqos.kubelet.validation.policy_options import DRIFT_TOLERANCE
from memqos.kubelet.validation.rejections import (
    CPU_CHECKPOINT,
    MAX_CORRECTIONS,
    MEMORY_CHECKPOINT,
    MEMORY_FIELDS,
    UNPINNED,
    combine_edits,
    describe_changes,
    explain_lost_policy,
    has_placeholder_memory,
    placeholder_fields,
)
from memqos.memory_manager.checkpoint.loader import LoadFailure
from memqos.memory_manager.policy.assignments import AssignmentFailure
from memqos.memory_manager.policy.config import (
    POD_LEVEL_GATE,
    ToleranceSource,
    excess_reservation,
    reservation_uncertainty,
)
from memqos.memory_manager.policy.result import STARTING, ValidationResult
from memqos.memory_manager.policy.state_comparison import Difference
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
    loses_pinning,
    repair_config,
    setting_errors,
)
from memqos.memory_manager.remediation.rebaseline import (
    for_repair,
    try_rebaseline,
    unknown_field_refusal,
)
from memqos.memory_manager.remediation.tolerances import repair_tolerance
from memqos.memory_manager.startup.drift_cause import explain_drift, is_crash_kernel_loss
from memqos.memory_manager.startup.prediction import (
    hidden_excess,
    predict_startup,
    require_verdict,
)
from memqos.memory_manager.startup.validate import ValidationInput, evaluate
from memqos.memory_manager.state import MEMORY
from memqos.reporting.advice import AdviceType, MissingInputError, edited_fields
from memqos.reporting.findings import NO_FURTHER_CAUSE, Finding
from memqos.reporting.rules.kubelet import RESERVATION_EXCEEDS_CAPACITY
from memqos.reporting.rules.memory_manager import CPU_MANAGER_STATE


# Kernel images reach about 130Mi. A much larger tolerance could hide failed memory.
_MAX_TOLERANCE_BYTES = 256 * 1024 * 1024

_STILL_FAILS = (
    "kubelet will still fail to start, so resolve the following problem before you restart it."
)
_CONFIG_ERRORS = (*POLICY_ERRORS, *RESERVATION_ERRORS, *OPTION_ERRORS, Reason.CONFIG_INVALID)
_RESERVATIONS = frozenset({"reservedMemory", "systemReserved", "kubeReserved", "evictionHard"})
_ASSIGNMENTS = (
    Reason.ASSIGNMENT_COUNT_DIFFERS,
    Reason.CELLS_DIFFER,
    Reason.GROUP_FREE_DIFFERS,
    Reason.GROUP_RESERVED_DIFFERS,
)
_UNREADABLE = (Reason.CHECKPOINT_CORRUPT, Reason.CHECKPOINT_INVALID_JSON)
# Also matches in a state file that is too damaged to parse, and in the escaped data of format v3.
_STATIC_POLICY = re.compile(rb'policyName\\?"\s*:\s*\\?"static', re.IGNORECASE)


class Action(StrEnum):
    """The kind of remedy.

    Attributes:
        NONE: No change is needed.
        REBASELINE: Update the checkpoint to match the current boot.
        CONFIGURE: Change the kubelet configuration.
        RESET: Move a checkpoint aside, after a drain if `Remedy.needs_drain` is set.
        INVESTIGATE: Investigate, because no safe fix is known.
    """

    NONE = "nothing"
    REBASELINE = "rebaseline"
    CONFIGURE = "configure"
    RESET = "reset"
    INVESTIGATE = "look"


@frozen
class ToleranceOutcome:
    """The result for an alternative ``memory-drift-tolerance``."""

    option: str
    verdict: Verdict
    reason: Reason


def _usual_state_files(remedy: Remedy) -> tuple[str, ...]:
    return (MEMORY_CHECKPOINT,) if remedy.action is Action.RESET else ()


@frozen(kw_only=True)
class Remedy:
    """A diagnosis and its recommended action. `plan_steps` expands it into steps.

    Attributes:
        action: The kind of remedy.
        explanation: The cause, as far as it is known.
        fields: The KubeletConfiguration fields to change, and their new values.
        what_if: The results for ``off``, ``auto`` and the smallest sufficient tolerance. A
            tolerance is omitted if it is unknown or unsafely large.
        type: Whether the action is a fix or a workaround.
        side_effects: Other consequences, one sentence each.
        state_files: The names of the files to move aside. For `RESET`, the default is
            ``memory_manager_state``.
        needs_drain: Whether the node must be drained before `state_files` are moved. False if
            there are none.
        tolerance: For `REBASELINE`, the tolerance to use if the automatic one is too small
            or unknown.
        needs_recheck: Whether the user should repeat the check as root on the node.
        precautions: What to check before kubelet is restarted, one paragraph each.
        instructions: How to correct each setting whose intended value only the operator knows.
    """

    action: Action
    explanation: str
    fields: Mapping[str, object] = field(factory=dict)
    what_if: tuple[ToleranceOutcome, ...] = ()
    type: AdviceType = AdviceType.FIX
    side_effects: tuple[str, ...] = ()
    state_files: tuple[str, ...] = Factory(_usual_state_files, takes_self=True)
    needs_drain: bool = Factory(lambda remedy: bool(remedy.state_files), takes_self=True)
    tolerance: str | None = None
    needs_recheck: bool = False
    precautions: tuple[str, ...] = ()
    instructions: tuple[str, ...] = ()


def advise(inputs: ValidationInput, decision: ValidationResult) -> Remedy:
    """Recommend a remedy, preferring one that keeps the pods' memory assignments.

    Source: kubelet's errors, which advise a drain and reset. Other remedies are specific to
    memqos.

    Args:
        inputs: The node that was validated.
        decision: The result of `predict_startup` for those inputs.

    Returns:
        The cause and the recommended action. Pass it to `plan_steps` to get commands.

    Raises:
        MissingInputError: The remedy depends on unknown configuration fields or node data.

    >>> from memqos import Hugepages
    >>> pools = (Hugepages(2048, pages=0), Hugepages(1048576, pages=0))
    >>> node = NUMANode(0, memory_bytes=8 << 30, hugepages=pools)
    >>> machine = Machine((node,), capacity_bytes=8 << 30)
    >>> inputs = ValidationInput(machine=machine, checkpoint=b"{", kernel_image=None, config=None)
    >>> advise(inputs, validate_checkpoint(inputs).result).action
    <Action.RESET: 'reset'>
    """
    require_type(inputs, ValidationInput, "inputs")
    require_type(decision, ValidationResult, "decision")
    require_verdict(inputs)
    if decision.is_undecodable:
        return Remedy(action=Action.CONFIGURE, explanation=decision.detail)
    remedy = _choose_remedy(inputs, decision)
    if remedy.action is Action.NONE and decision.other_failures:
        remedy = advise_failure(inputs, decision.other_failures[0])
    elif (
        remedy.fields
        or decision.other_failures
        or decision.excess
        or (decision.rejects_config and remedy.action is Action.INVESTIGATE)
    ):
        remedy = complete_remedy(inputs, remedy)
    return evolve(remedy, what_if=_try_tolerances(inputs))


def advise_with_excess(inputs: ValidationInput) -> Remedy:
    """Recommend a remedy for a rejected checkpoint on a node that also reserves too much memory.

    The remedy is the one that the checkpoint needs once the reservations are corrected. A reset
    includes the correction, because kubelet records ``reservedMemory`` in the new checkpoint
    before it compares the reservations with the node's capacity.
    """
    fields = repair_config(inputs)
    corrected = _with_fields(inputs, fields)
    remedy = _choose_remedy(corrected, evaluate(corrected))
    if remedy.action is Action.NONE:
        explanation = "the checkpoint matches this machine once the reservations are corrected"
        remedy = Remedy(action=Action.CONFIGURE, explanation=explanation)
    elif remedy.action is Action.RESET and fields and _records_other_reservation(corrected):
        explanation = "the checkpoint does not match the corrected reservedMemory either"
        remedy = evolve(remedy, explanation=explanation)
    remedy = complete_remedy(inputs, evolve(remedy, fields={**fields, **remedy.fields}))
    return evolve(remedy, what_if=_try_tolerances(inputs))


def complete_remedy(inputs: ValidationInput, remedy: Remedy) -> Remedy:
    """Extend a remedy with everything else that kubelet needs before it can start.

    A corrected setting can expose another error, or a mismatch with a state file. A restart with
    only part of the fix would stop a kubelet that is still running.
    """
    errors = setting_errors(inputs, remedy.fields)
    if any(map(placeholder_fields, errors)):
        return _ask_operator(inputs, errors, remedy.explanation)
    if remedy.action in (Action.NONE, Action.INVESTIGATE):
        return remedy
    fields, effects = dict(remedy.fields), list(remedy.side_effects)
    for _ in range(MAX_CORRECTIONS):
        remaining = remaining_remedies(_with_fields(inputs, fields))
        correction = next(
            (item for item in remaining if {**fields, **item.fields} != fields), None
        )
        if correction is None:
            break
        fields.update(correction.fields)
        effects += correction.side_effects
    resets = [item for item in remaining if item.action is Action.RESET]
    rebaselines = [item for item in remaining if item.action is Action.REBASELINE]
    unresolved = [item for item in remaining if item not in (*resets, *rebaselines)]
    if rebaselines or resets:
        first = (rebaselines or resets)[0]
        remedy = evolve(remedy, action=first.action, tolerance=first.tolerance)
    elif unresolved:
        needs_recheck = any(item.needs_recheck for item in unresolved)
        remedy = evolve(remedy, action=Action.INVESTIGATE, needs_recheck=needs_recheck)
    else:
        remedy = evolve(remedy, action=Action.CONFIGURE)
    effects += (effect for item in resets for effect in item.side_effects)
    effects += (f"{_STILL_FAILS} {sentence(item.explanation)}" for item in unresolved)
    return evolve(
        remedy,
        fields=fields,
        state_files=tuple(name for item in resets for name in item.state_files),
        needs_drain=any(item.needs_drain for item in resets),
        side_effects=tuple(dict.fromkeys((*describe_changes(fields), *effects))),
    )


def _ask_operator(inputs: ValidationInput, errors: Sequence[Finding], explanation: str) -> Remedy:
    """Return the remedy for `setting_errors` of which some have no edit.

    It repairs a drift if they cannot affect the checkpoint. Any reset waits for the real values.
    """

    def next_remedy(fields: Mapping[str, object]) -> Remedy:
        corrected = for_repair(_with_fields(inputs, fields))
        return _choose_remedy(corrected, evaluate(corrected))

    fields = combine_edits(errors)
    calculated = next_remedy(fields).fields
    fields |= {name: value for name, value in calculated.items() if name in MEMORY_FIELDS}
    repair = next_remedy(fields)
    instructions = (error.advice.explanation for error in errors if placeholder_fields(error))
    return Remedy(
        action=repair.action if repair.action is Action.REBASELINE else Action.CONFIGURE,
        explanation=explanation,
        fields=fields,
        side_effects=describe_changes(fields),
        tolerance=repair.tolerance,
        instructions=tuple(dict.fromkeys(instructions)),
    )


def later_failures(
    inputs: ValidationInput, result: ValidationResult, remedy: Remedy
) -> Iterator[tuple[ValidationResult, Remedy]]:
    """Yield the failures that kubelet reaches only after a rejected setting is corrected.

    kubelet stops at its first error, but `remedy` corrects all of them. To find the others, this
    applies the remedy to one error at a time.

    Yields:
        Each failed result, and a copy of `remedy` that explains the cause of that failure.
    """
    if remedy.instructions and result.reason in _CONFIG_ERRORS:
        # A reservation that is too large is a valid value, so what follows from it is no guess.
        errors = [
            item
            for item in setting_errors(inputs)
            if item.rule is not RESERVATION_EXCEEDS_CAPACITY
        ]
        inputs = for_repair(_with_fields(inputs, combine_edits(errors)))
        try:
            result = predict_startup(inputs)
        except MissingInputError:
            return
        is_guess = has_placeholder_memory(errors) and (
            result.reason in _CONFIG_ERRORS or result.excess
        )
        if result.memory_checks_pass or is_guess:
            return
        yield result, evolve(remedy, explanation=_choose_remedy(inputs, result).explanation)
    applied: dict[str, object] = {}
    for _ in range(MAX_CORRECTIONS):
        if inputs.config is None or result.reason not in _CONFIG_ERRORS:
            return
        if result.reason in RESERVATION_ERRORS and (
            excess := excess_reservation(inputs.config, inputs.machine)
        ):
            yield evolve(result, excess=excess), remedy
        fields = _own_fields(result, remedy)
        if {**applied, **fields} == applied:
            return
        applied.update(fields)
        inputs = _with_fields(inputs, fields)
        try:
            result = predict_startup(inputs)
        except MissingInputError:  # Whether there is another failure depends on unknown data.
            return
        # New reservations can invalidate a checkpoint that has no error of its own.
        is_side_effect = not _RESERVATIONS.isdisjoint(applied) and (
            result.reason in (Reason.SYSTEM_RESERVED_DIFFERS, *_ASSIGNMENTS)
            or isinstance(result.cause, AssignmentFailure)
        )
        if result.memory_checks_pass or is_side_effect:
            return
        explanation = _choose_remedy(inputs, result).explanation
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
    remedies = [] if is_uncertain else [_choose_remedy(inputs, decision)]
    remedies += (_resolve_failure(inputs, failure) for failure in decision.other_failures)
    return [remedy for remedy in remedies if remedy.action is not Action.NONE]


def advise_failure(inputs: ValidationInput, failure: Finding) -> Remedy:
    """Recommend a remedy for a failure outside the Memory Manager.

    Source: the Kubernetes documentation on changing the CPU Manager policy.

    Args:
        inputs: The node that was validated.
        failure: An entry of `ValidationResult.other_failures`.

    Returns:
        A configuration change if one fixes the failure, otherwise a reset of
        ``cpu_manager_state``, extended by `complete_remedy`. A reset is never advised if inputs
        are missing.
    """
    remedy = complete_remedy(inputs, _resolve_failure(inputs, failure))
    if remedy.instructions and failure.rule is CPU_MANAGER_STATE:  # No step corrects it yet.
        return evolve(remedy, action=Action.CONFIGURE, fields={}, side_effects=())
    return remedy


def _resolve_failure(inputs: ValidationInput, failure: Finding) -> Remedy:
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


def reset_needs_drain(inputs: ValidationInput, state_file: str | None = None) -> bool:
    """Return whether the node must be drained before a state file is discarded.

    kubelet admits running pods again when it starts. Under a static policy, it kills the
    Guaranteed pods that it rejects, and does not pin the memory of those that it admits. A drain
    is needed if the policy is static before or after the change, or is unknown, unless no
    Guaranteed pod is running.

    Source: observed with kubelet 1.34.

    Args:
        inputs: The node.
        state_file: ``cpu_manager_state``, or None for ``memory_manager_state``.
    """
    config = inputs.config
    if not inputs.coverage.may_run_guaranteed_pods:
        return False
    if config is None or config.source.is_partial:
        return True
    if state_file == CPU_CHECKPOINT:
        policy, state = config.cpu_manager_policy, inputs.cpu_checkpoint
    else:
        policy, state = config.memory_manager_policy, inputs.checkpoint
    return policy.lower() != "none" or _STATIC_POLICY.search(state or b"") is not None


def with_unseen_cpu_state(inputs: ValidationInput, remedy: Remedy) -> Remedy:
    """Off the node, extend a drain and reset to the state file of a static CPU policy.

    That policy may be new too, and kubelet would then exit on the drained node.

    Source: observed with kubelet 1.34.
    """
    config = _with_fields(inputs, remedy.fields).config
    is_static = config is not None and config.cpu_manager_policy == "static"
    is_unseen = inputs.cpu_checkpoint is None and not inputs.coverage.is_node
    if remedy.action is Action.RESET and remedy.needs_drain and is_static and is_unseen:
        return evolve(remedy, state_files=(*remedy.state_files, CPU_CHECKPOINT))
    return remedy


def _choose_remedy(inputs: ValidationInput, decision: ValidationResult) -> Remedy:
    reason = decision.reason
    if decision.excess is not None:
        fields = repair_config(inputs)
        return Remedy(action=Action.CONFIGURE, explanation=decision.excess, fields=fields)
    if decision.order_dependent:
        remedy = _reset(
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
    if reason in _CONFIG_ERRORS:
        return _resolve_config_error(inputs, decision)
    if reason in _UNREADABLE:
        return _resolve_unreadable(inputs)
    if reason is Reason.POLICY_MISMATCH:
        if not inputs.resolved.content.policy_name:
            return _resolve_unreadable(inputs)
        lost = explain_lost_policy(inputs.resolved.config, "memoryManagerPolicy")
        cause = lost or "kubelet accepts a checkpoint only with the policy that wrote it"
        return _reset(inputs, cause.removesuffix("."))
    return _resolve_difference(inputs, decision)


def _resolve_difference(inputs: ValidationInput, decision: ValidationResult) -> Remedy:
    """Choose a remedy for a checkpoint that differs from the machine, preferably not a reset."""
    cause = explain_drift(decision.drifts, inputs.kernel_image)
    # Avoid a needless copy, which would parse the checkpoint again.
    configured = inputs if inputs.drift_tolerance is None else evolve(inputs, drift_tolerance=None)
    update = try_rebaseline(configured)
    if update.checkpoint is not None:
        limit = update.decision.tolerance
        if limit and limit.source is ToleranceSource.KERNEL_IMAGE and decision.largest_drift_bytes:
            margin = KernelImage.GRACE_BYTES
            cause += (
                f". Each NUMA node's drift is within the {format_bytes(limit.bytes)} that memqos "
                f"can repair (a {format_bytes(limit.bytes - margin)} kernel plus a "
                f"{format_bytes(margin)} margin)"
            )
        return Remedy(action=Action.REBASELINE, explanation=cause)
    is_crash_kernel = is_crash_kernel_loss(decision.drifts, inputs.kernel_image)
    tolerance = repair_tolerance(configured)
    why = f"The kernel's size is unknown, but a tolerance of {tolerance} is safe for any kernel"
    if is_crash_kernel:
        tolerance = str(bytes_quantity(abs(decision.largest_drift_bytes)))
        why = "This is more than memqos repairs by default, so the fix raises that limit"
    if tolerance and try_rebaseline(evolve(inputs, drift_tolerance=tolerance)).checkpoint:
        return Remedy(action=Action.REBASELINE, explanation=f"{cause}. {why}", tolerance=tolerance)
    auto = _evaluate_with_tolerance(inputs, "auto")
    has_gate = configured.resolved.settings.drift_tolerance_gate
    if inputs.config is not None and has_gate and auto.verdict in STARTING:
        options = {**inputs.config.memory_manager_policy_options, DRIFT_TOLERANCE: "auto"}
        return Remedy(
            action=Action.CONFIGURE,
            explanation=f"the configured tolerance is too small for this drift. {sentence(cause)}",
            fields={
                **(repair_config(inputs) if auto.excess else {}),
                "memoryManagerPolicyOptions": options,
            },
        )
    if (auto.verdict in STARTING or is_crash_kernel) and (
        refusal := unknown_field_refusal(inputs)
    ):
        return _reset(
            inputs,
            f"{refusal}. A newer memqos may be able to keep the checkpoint",
        )
    # Drift can hide a changed setting, which is then the reason that a re-baseline fails.
    is_changed = auto.reason in (Reason.SYSTEM_RESERVED_DIFFERS, Reason.HUGEPAGES_DIFFER)
    return _resolve_change(inputs, auto if is_changed else decision)


def _evaluate_with_tolerance(inputs: ValidationInput, option: str) -> ValidationResult:
    return evaluate(inputs, inputs.resolved.settings.with_tolerance(option))


def _with_fields(inputs: ValidationInput, fields: Mapping[str, object]) -> ValidationInput:
    if inputs.config is None or not fields:
        return inputs
    gates = {} if "featureGates" in fields else inputs.feature_gates
    return evolve(inputs, config=inputs.config.with_fields(fields), feature_gates=gates)


def _records_other_reservation(inputs: ValidationInput) -> bool:
    """Return whether the checkpoint has a different ``reservedMemory``, apart from any drift."""
    return _evaluate_with_tolerance(inputs, "auto").reason is Reason.SYSTEM_RESERVED_DIFFERS


def _reset(inputs: ValidationInput, explanation: str) -> Remedy:
    """Recommend resetting the checkpoint.

    If inputs are missing, recommend confirming kubelet's configuration and version instead.
    """
    if inputs.coverage.missing_inputs:
        caution = "Confirm kubelet's configuration and version before you change the node"
        return Remedy(action=Action.INVESTIGATE, explanation=f"{explanation}. {caution}")
    effects = (UNPINNED,) if loses_pinning(inputs, inputs.resolved.settings.policy_name) else ()
    return Remedy(
        action=Action.RESET,
        explanation=explanation,
        needs_drain=reset_needs_drain(inputs),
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
    return _reset(
        inputs,
        (
            f"{explanation}. If the file is a copy, compare it with the original on the "
            "node first. Restore an earlier version of the file if you have one"
        ),
    )


def _resolve_change(inputs: ValidationInput, decision: ValidationResult) -> Remedy:
    """Choose a remedy for a change that a re-baseline cannot repair."""
    cause = decision.cause
    if not isinstance(cause, Difference):
        return _reset(inputs, _lost_assignment(cause))
    drift_bytes = decision.largest_drift_bytes
    too_large = ". ".join(explain_large_drift(drift_bytes, inputs.kernel_image) or ())
    if is_crash_kernel_loss(decision.drifts, inputs.kernel_image):
        too_large = explain_drift(decision.drifts, inputs.kernel_image)
    if cause.reason is Reason.SYSTEM_RESERVED_DIFFERS:
        explanation = "reservedMemory differs from the value in the checkpoint"
        fields = repair_config(inputs)
        if fields and not _records_other_reservation(_with_fields(inputs, fields)):
            explanation += ". Restore the values that the checkpoint records"
        if drift_bytes:  # A reservation does not change a NUMA node's total.
            drift = too_large or explain_drift(decision.drifts, inputs.kernel_image)
            explanation += f". Separately, {drift}"
        if fields:
            return Remedy(action=Action.CONFIGURE, explanation=explanation, fields=fields)
        return _reset(inputs, explanation)
    if cause.reason in _ASSIGNMENTS and not any(drift.drift_bytes for drift in decision.drifts):
        return _assignments_differ(inputs)
    auto_bytes = inputs.kernel_image.tolerance_bytes if inputs.kernel_image else None
    is_broken = cause.reason is Reason.MEMORY_TABLE_INCONSISTENT
    if cause.resource == MEMORY and auto_bytes is None and not is_broken and not too_large:
        return _investigate_drift(inputs, drift_bytes)
    if cause.resource == MEMORY and not too_large:
        # The exact comparison stops at the drift, before it finds that a pod no longer fits.
        later = _evaluate_with_tolerance(inputs, "auto").cause
        if isinstance(later, AssignmentFailure):
            reason = _lost_assignment(later)
            return _reset(inputs, f"updating the sizes is not enough, because {reason}")
    return _reset(inputs, _describe_difference(cause, too_large))


def _investigate_drift(inputs: ValidationInput, drift_bytes: int) -> Remedy:
    explanation = (
        "memqos cannot tell why the size changed, because it could not read the kernel image size "
        "from /proc/iomem"
    )
    if repair_tolerance(inputs) and abs(drift_bytes) > KernelImage.GRACE_BYTES:
        explanation += (
            ". If no memory has failed, run rebaseline-checkpoint with a drift tolerance that "
            "covers the change"
        )
    return Remedy(action=Action.INVESTIGATE, explanation=explanation, needs_recheck=True)


def explain_large_drift(drift_bytes: int, image: KernelImage | None) -> tuple[str, str] | None:
    """Return a warning and what to check if a drift is too large for KASLR, otherwise None."""
    auto_bytes = image.tolerance_bytes if image else None
    limit_bytes = _MAX_TOLERANCE_BYTES if auto_bytes is None else auto_bytes
    if abs(drift_bytes) <= limit_bytes:
        return None
    text = (
        f"a change of {format_change(drift_bytes)} is too large to come from the kernel moving "
        f"between NUMA nodes at boot (at most {format_bytes(limit_bytes)})"
    )
    checks = "Check whether memory was added, was removed, or has failed"
    if auto_bytes is None and drift_bytes < 0:
        checks += ". Also check /proc/iomem for memory that a boot parameter reserves"
    return text, checks


def _lost_assignment(cause: object) -> str:
    """Describe an assignment that the machine can no longer satisfy."""
    if not isinstance(cause, AssignmentFailure):
        return "the checkpoint has memory assignments but lists no NUMA nodes"
    holder = f"container {cause.container} of pod {cause.pod}" if cause.container else cause.pod
    if cause.missing_bytes is not None:
        shortfall = format_bytes(cause.missing_bytes)
        return f"{holder} holds {shortfall} more {cause.resource} than its NUMA nodes have left"
    if cause.resource is None:
        return f"{holder} holds memory on NUMA node {cause.node}, which this machine does not have"
    return (
        f"{holder} holds {cause.resource} on NUMA node {cause.node}, "
        f"but that NUMA node has no {cause.resource}"
    )


def _assignments_differ(inputs: ValidationInput) -> Remedy:
    """Choose a remedy for assignments that do not add up to the recorded machine state.

    Recommend toggling the PodLevelResourceManagers feature gate if that makes the memory checks
    pass. Otherwise, recommend resetting the checkpoint, as `_reset` does.
    """
    enabled = inputs.resolved.settings.pod_level_gate
    explanation = (
        "the assignments of the pods do not add up to the totals that the checkpoint records"
    )
    if inputs.resolved.content.pod_entries:
        explanation += (
            f". {POD_LEVEL_GATE} is {'enabled' if enabled else 'off'}, so the checkpoint's "
            "pod-level assignments (podEntries) are "
            f"{'counted instead of the per-container ones' if enabled else 'ignored'}"
        )
    gates = {**inputs.gates, POD_LEVEL_GATE: not enabled}
    toggled = evolve(inputs, feature_gates=gates)
    if evaluate(toggled).memory_checks_pass:
        return Remedy(
            action=Action.CONFIGURE, explanation=explanation, fields={"featureGates": gates}
        )
    return _reset(inputs, explanation)


def _describe_difference(cause: Difference, too_large: str) -> str:
    old = cause.recorded
    new = cause.expected
    if cause.reason in (Reason.NODE_SET_DIFFERS, Reason.RESOURCE_SET_DIFFERS):
        kind = "NUMA node " if cause.reason is Reason.NODE_SET_DIFFERS else ""
        before, now = (item if isinstance(item, list) else [item] for item in (old, new))
        changes = [f"{kind}{item} was added" for item in now if item not in (*before, None)]
        changes += [f"{kind}{item} was removed" for item in before if item not in (*now, None)]
        return f"{join_words(changes)} after the checkpoint was written"
    if is_hugepages(cause.resource or "") and cause.field == "total":
        return "the number of hugepages has changed"
    if cause.reason is Reason.KUBELET_WOULD_PANIC:
        return f"the checkpoint is missing an entry for NUMA node {cause.node}"
    if too_large:
        return too_large
    if cause.field is not None:
        return (
            f"the recorded {cause.field} value for {cause.resource} on NUMA node {cause.node} is "
            "inconsistent with the other values in the checkpoint"
        )
    return "the memory assignments of the pinned pods no longer match this machine"


def _try_tolerances(inputs: ValidationInput) -> tuple[ToleranceOutcome, ...]:
    """Return the verdicts for the tolerances ``off``, ``auto`` and the exact size of the drift."""
    if inputs.resolved.settings.policy_name != "Static":
        return ()
    results = {"off": _evaluate_with_tolerance(inputs, "off")}
    image = inputs.kernel_image
    if image is not None and image.status is not ImageStatus.HIDDEN and not image.is_incomplete:
        results["auto"] = _evaluate_with_tolerance(inputs, "auto")
    drift_bytes = abs(results["off"].largest_drift_bytes)
    if 0 < drift_bytes <= _MAX_TOLERANCE_BYTES:
        tolerant = _evaluate_with_tolerance(inputs, str(drift_bytes))
        if tolerant.verdict in STARTING:
            results[str(drift_bytes)] = tolerant
    return tuple(
        ToleranceOutcome(option, result.verdict, result.reason)
        for option, result in results.items()
    )
