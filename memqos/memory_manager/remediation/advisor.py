"""Recommend one remedy that covers everything that keeps kubelet from starting.

kubelet stops at its first error, and a restart with only that one fixed would stop a kubelet that
is still running. So the *partial* remedy for the first error is *completed*: memqos applies it to
a copy of the node, checks again, and adds whatever is still needed. A setting whose intended value
is not evident gets no edit, but an *instruction* for the operator.

Each ``advise`` function chooses the partial remedy for one kind of first error. That supplies the
explanation and the first edits. `complete_remedy` then decides the action.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from attrs import evolve

from memqos.base.arguments import require_type
from memqos.base.wording import sentence
from memqos.kubelet.validation.rejections import describe_changes, placeholder_fields
from memqos.kubelet.validation.review import MAX_CORRECTIONS, MEMORY_FIELDS, combine_edits
from memqos.memory_manager.policy.result import ValidationResult
from memqos.memory_manager.remediation.config_fixes import (
    repair_config,
    setting_errors,
    with_fields,
)
from memqos.memory_manager.remediation.mismatch import records_other_reservation
from memqos.memory_manager.remediation.partial_remedies import (
    memory_remedy,
    other_failure_remedy,
    remaining_remedies,
)
from memqos.memory_manager.remediation.rebaseline import for_repair
from memqos.memory_manager.remediation.remedy import Action, Remedy, has_new_values
from memqos.memory_manager.remediation.tolerances import try_tolerances
from memqos.memory_manager.startup.inputs import ValidationInput
from memqos.memory_manager.startup.prediction import require_verdict
from memqos.memory_manager.startup.validate import evaluate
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

    partial = memory_remedy(inputs, decision)
    if partial.action is Action.NONE and decision.other_failures:
        remedy = advise_failure(inputs, decision.other_failures[0])
    elif _may_be_incomplete(partial, decision):
        remedy = complete_remedy(inputs, partial)
    else:
        remedy = partial
    return evolve(remedy, what_if=try_tolerances(inputs))


def _may_be_incomplete(remedy: Remedy, decision: ValidationResult) -> bool:
    """Return whether kubelet may need more than the Memory Manager's partial remedy."""
    if decision.other_failures:
        return True
    if remedy.fields:  # A new value can expose another error, or contradict a checkpoint.
        return True
    # These two kinds of rejected settings have no edit here, and may need an instruction.
    reserves_too_much = bool(decision.excess)
    has_no_known_fix = decision.rejects_config and remedy.action is Action.INVESTIGATE
    return reserves_too_much or has_no_known_fix


def advise_with_excess(inputs: ValidationInput) -> Remedy:
    """Recommend a remedy for a rejected checkpoint on a node that also reserves too much memory.

    The remedy is the one that the checkpoint needs once the reservations are corrected. A reset
    includes the correction, because kubelet records ``reservedMemory`` in the new checkpoint
    before it compares the reservations with the node's capacity.
    """
    remedy = complete_remedy(inputs, _partial_remedy_with_excess(inputs))
    return evolve(remedy, what_if=try_tolerances(inputs))


def _partial_remedy_with_excess(inputs: ValidationInput) -> Remedy:
    corrections = repair_config(inputs)
    corrected = with_fields(inputs, corrections)
    partial = memory_remedy(corrected, evaluate(corrected))
    if partial.action is Action.NONE:
        explanation = "the checkpoint matches this machine once the reservations are corrected"
        return Remedy(action=Action.CONFIGURE, explanation=explanation, fields=dict(corrections))
    if partial.action is Action.RESET and corrections and records_other_reservation(corrected):
        explanation = "the checkpoint does not match the corrected reservedMemory either"
    else:
        explanation = partial.explanation
    return evolve(partial, explanation=explanation, fields={**corrections, **partial.fields})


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
    if remedy.instructions and failure.rule is CPU_MANAGER_STATE:
        # Only the operator's values can show whether cpu_manager_state needs a reset, so ask for
        # those alone. Any edits or re-baseline in `remedy` are for other errors, and would not fix
        # this one.
        return Remedy(
            action=Action.CONFIGURE,
            explanation=remedy.explanation,
            instructions=remedy.instructions,
            tolerance=remedy.tolerance,
        )
    return remedy


def complete_remedy(inputs: ValidationInput, partial: Remedy) -> Remedy:
    """Extend a partial remedy with everything else that kubelet needs before it can start.

    The explanation always stays. If no setting needs the operator, the edits are extended, and the
    action, state files and drain are chosen anew from the checks that fail even with those edits.
    """
    errors = setting_errors(inputs, partial.fields)
    if any(map(_needs_operator, errors)):
        return _ask_operator(inputs, errors, partial.explanation)
    if partial.action in (Action.NONE, Action.INVESTIGATE):
        return partial
    # The edits come first, because the final settings decide which checkpoints are still valid.
    edited, remaining = _add_edits(inputs, partial)
    return _add_checkpoint_changes(edited, remaining)


def _add_edits(inputs: ValidationInput, remedy: Remedy) -> tuple[Remedy, list[Remedy]]:
    """Add one correction at a time, until no check asks for another.

    Returns:
        The remedy with all edits, and the partial remedies of the checks that still fail.
    """
    fields, effects = dict(remedy.fields), remedy.side_effects
    remaining: list[Remedy] = []
    for _ in range(MAX_CORRECTIONS):
        remaining = remaining_remedies(with_fields(inputs, fields))
        corrections = [partial for partial in remaining if has_new_values(partial.fields, fields)]
        if not corrections:
            break
        fields.update(corrections[0].fields)
        effects += corrections[0].side_effects
    edited = evolve(remedy, fields=fields, side_effects=describe_changes(fields) + effects)
    return edited, remaining


def _add_checkpoint_changes(remedy: Remedy, remaining: Sequence[Remedy]) -> Remedy:
    """Add the resets and re-baselines that remain after the edits, and warn of anything else.

    A *reset* moves a checkpoint aside. A *re-baseline* updates the NUMA node sizes in it.
    """
    rebaselines, resets, unresolved = [], [], []
    for partial in remaining:
        if partial.action is Action.REBASELINE:
            rebaselines.append(partial)
        elif partial.action is Action.RESET:
            resets.append(partial)
        else:
            unresolved.append(partial)

    tolerance, needs_recheck = remedy.tolerance, remedy.needs_recheck
    if rebaselines:  # Its steps also move aside the state files of any reset.
        action = Action.REBASELINE
        tolerance = rebaselines[0].tolerance
    elif resets:
        action = Action.RESET
        tolerance = None
    elif unresolved:
        action = Action.INVESTIGATE
        needs_recheck = any(partial.needs_recheck for partial in unresolved)
    else:
        action = Action.CONFIGURE

    effects = list(remedy.side_effects)
    effects += (effect for reset in resets for effect in reset.side_effects)
    effects += (f"{_STILL_FAILS} {sentence(partial.explanation)}" for partial in unresolved)
    return evolve(
        remedy,
        action=action,
        tolerance=tolerance,
        needs_recheck=needs_recheck,
        has_lost_memory=any(partial.has_lost_memory for partial in (remedy, *remaining)),
        state_files=tuple(name for reset in resets for name in reset.state_files),
        needs_drain=any(reset.needs_drain for reset in resets),
        side_effects=tuple(dict.fromkeys(effects)),
    )


def _needs_operator(error: Finding) -> bool:
    """Return whether a rejected setting has an instruction instead of an edit."""
    return bool(placeholder_fields(error))


def _ask_operator(inputs: ValidationInput, errors: Sequence[Finding], explanation: str) -> Remedy:
    """Return the instructions for some of the `errors`, and the changes that need not wait.

    Those are the edits for the other errors, and the repair of a drift. A reset must wait, because
    the operator's values decide whether it is needed.
    """
    fields = combine_edits(errors)
    # The errors are about single settings, so reservedMemory may still have the wrong total.
    memory_edits = _memory_remedy_after(inputs, fields).fields
    fields |= {name: value for name, value in memory_edits.items() if name in MEMORY_FIELDS}

    # kubelet compares the checkpoint with the node only once that total is right.
    checkpoint_remedy = _memory_remedy_after(inputs, fields)
    can_repair_drift = checkpoint_remedy.action is Action.REBASELINE
    requests = [error.advice for error in errors if _needs_operator(error)]
    effects = [effect for request in requests for effect in request.side_effects]
    return Remedy(
        action=Action.REBASELINE if can_repair_drift else Action.CONFIGURE,
        explanation=explanation,
        fields=fields,
        side_effects=tuple(dict.fromkeys((*describe_changes(fields), *effects))),
        tolerance=checkpoint_remedy.tolerance,
        instructions=tuple(dict.fromkeys(request.explanation for request in requests)),
    )


def _memory_remedy_after(inputs: ValidationInput, fields: Mapping[str, object]) -> Remedy:
    """Return the Memory Manager's partial remedy once `fields` are set."""
    # The settings that await the operator are still invalid, and would end the prediction early.
    # `for_repair` makes it pass over those that cannot affect the checkpoint.
    corrected = for_repair(with_fields(inputs, fields))
    return memory_remedy(corrected, evaluate(corrected))
