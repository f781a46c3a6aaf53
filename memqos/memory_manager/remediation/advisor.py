"""Choose the remedy for a checkpoint validation result."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from attrs import evolve

from memqos.base.arguments import require_type
from memqos.base.wording import sentence
from memqos.kubelet.validation.rejections import (
    MAX_CORRECTIONS,
    MEMORY_FIELDS,
    combine_edits,
    describe_changes,
    placeholder_fields,
)
from memqos.memory_manager.policy.result import ValidationResult
from memqos.memory_manager.remediation.config_fixes import (
    repair_config,
    setting_errors,
    with_fields,
)
from memqos.memory_manager.remediation.mismatch import (
    records_other_reservation,
)
from memqos.memory_manager.remediation.partial_remedies import (
    memory_remedy,
    other_failure_remedy,
    remaining_remedies,
)
from memqos.memory_manager.remediation.rebaseline import (
    for_repair,
)
from memqos.memory_manager.remediation.remedy import (
    Action,
    Remedy,
)
from memqos.memory_manager.remediation.tolerances import (
    try_tolerances,
)
from memqos.memory_manager.startup.prediction import (
    require_verdict,
)
from memqos.memory_manager.startup.validate import ValidationInput, evaluate
from memqos.reporting.findings import Finding
from memqos.reporting.rules.memory_manager import CPU_MANAGER_STATE


_STILL_FAILS = (
    "kubelet will still fail to start, so resolve the following problem before you restart it."
)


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
    remedy = memory_remedy(inputs, decision)
    if remedy.action is Action.NONE and decision.other_failures:
        remedy = advise_failure(inputs, decision.other_failures[0])
    elif (
        remedy.fields
        or decision.other_failures
        or decision.excess
        or (decision.rejects_config and remedy.action is Action.INVESTIGATE)
    ):
        remedy = complete_remedy(inputs, remedy)
    return evolve(remedy, what_if=try_tolerances(inputs))


def advise_with_excess(inputs: ValidationInput) -> Remedy:
    """Recommend a remedy for a rejected checkpoint on a node that also reserves too much memory.

    The remedy is the one that the checkpoint needs once the reservations are corrected. A reset
    includes the correction, because kubelet records ``reservedMemory`` in the new checkpoint
    before it compares the reservations with the node's capacity.
    """
    fields = repair_config(inputs)
    corrected = with_fields(inputs, fields)
    remedy = memory_remedy(corrected, evaluate(corrected))
    if remedy.action is Action.NONE:
        explanation = "the checkpoint matches this machine once the reservations are corrected"
        remedy = Remedy(action=Action.CONFIGURE, explanation=explanation)
    elif remedy.action is Action.RESET and fields and records_other_reservation(corrected):
        explanation = "the checkpoint does not match the corrected reservedMemory either"
        remedy = evolve(remedy, explanation=explanation)
    remedy = complete_remedy(inputs, evolve(remedy, fields={**fields, **remedy.fields}))
    return evolve(remedy, what_if=try_tolerances(inputs))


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
    remedy = complete_remedy(inputs, other_failure_remedy(inputs, failure))
    if remedy.instructions and failure.rule is CPU_MANAGER_STATE:  # No step corrects it yet.
        return evolve(remedy, action=Action.CONFIGURE, fields={}, side_effects=())
    return remedy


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
        remaining = remaining_remedies(with_fields(inputs, fields))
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
        corrected = for_repair(with_fields(inputs, fields))
        return memory_remedy(corrected, evaluate(corrected))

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
