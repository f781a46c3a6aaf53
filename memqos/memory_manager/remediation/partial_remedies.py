"""Choose the remedy for one failed startup check of kubelet.

Such a remedy is *partial*, because kubelet may fail another check once it is applied.
`advisor` combines them into a remedy that is safe to follow.
"""

from __future__ import annotations

from collections.abc import Mapping

from attrs import evolve

from memqos.base.quantity import Quantity, bytes_quantity, shortest_text
from memqos.kubelet.config import MEMORY_AVAILABLE, KubeletConfig
from memqos.kubelet.thresholds import eviction_threshold_bytes
from memqos.kubelet.validation.rejections import CPU_CHECKPOINT
from memqos.memory_manager.checkpoint.cpu import is_cpu_checkpoint
from memqos.memory_manager.checkpoint.loader import LoadFailure
from memqos.memory_manager.policy.config import (
    excess_reservation,
    node_reservation,
    reservation_uncertainty,
)
from memqos.memory_manager.policy.machine import Machine
from memqos.memory_manager.policy.result import ValidationResult
from memqos.memory_manager.reasons import (
    OPTION_ERRORS,
    POLICY_ERRORS,
    RESERVATION_ERRORS,
    WRONG_TOTAL,
    Reason,
    Verdict,
)
from memqos.memory_manager.remediation.config_fixes import repair_config
from memqos.memory_manager.remediation.mismatch import mismatch_remedy
from memqos.memory_manager.remediation.remedy import Action, GenericCause, Remedy
from memqos.memory_manager.remediation.resets import reset_needs_drain, reset_remedy
from memqos.memory_manager.startup.inputs import ValidationInput
from memqos.memory_manager.startup.other_managers import explain_lost_policy
from memqos.memory_manager.startup.validate import evaluate
from memqos.memory_manager.state import MEMORY
from memqos.reporting.advice import AdviceType, edited_fields
from memqos.reporting.findings import Finding
from memqos.reporting.rules.memory_manager import CPU_MANAGER_STATE


#: The reasons for which kubelet rejects its settings, whatever the checkpoint is.
CONFIG_ERRORS = (*POLICY_ERRORS, *RESERVATION_ERRORS, *OPTION_ERRORS, Reason.CONFIG_INVALID)
_UNREADABLE = (Reason.CHECKPOINT_CORRUPT, Reason.CHECKPOINT_INVALID_JSON)

#: kubelet writes "policyName" first, so even a file that was cut short has the start of that key.
_FIRST_KEY_PREFIX = b'"poli'
_HEADER_BYTES = 4096

_RANDOM_ORDER = (
    "pods are pinned to overlapping sets of NUMA nodes, and kubelet restores the pods' "
    "assignments in random order, so startup can fail intermittently"
)
_IS_CPU_CHECKPOINT = (
    "the file is the CPU Manager's checkpoint. Pass memory_manager_state from the same directory"
)
_IS_OTHER_FILE = (
    "the file does not look like a Memory Manager checkpoint. Check the path before you change "
    "the node"
)
_FIND_INTACT_FILE = (
    "If the file is a copy, compare it with the original on the node first. Restore an earlier "
    "version of the file if you have one"
)


def remaining_remedies(inputs: ValidationInput) -> list[Remedy]:
    """Check a node, and return a partial remedy for each check that fails."""
    decision = evaluate(inputs)
    remedies = []
    if not _may_have_total_elsewhere(inputs, decision):
        remedies.append(memory_remedy(inputs, decision))
    remedies += (other_failure_remedy(inputs, failure) for failure in decision.other_failures)
    return [remedy for remedy in remedies if remedy.action is not Action.NONE]


def _may_have_total_elsewhere(inputs: ValidationInput, decision: ValidationResult) -> bool:
    """Return whether a file that memqos has not seen may make ``reservedMemory`` add up."""
    if decision.reason not in WRONG_TOTAL or inputs.config is None:
        return False
    uncertainty = reservation_uncertainty(
        inputs.config, inputs.machine, machine_known=inputs.coverage.machine_known
    )
    return uncertainty is not None


def memory_remedy(inputs: ValidationInput, decision: ValidationResult) -> Remedy:
    """Return the remedy for the first of the Memory Manager's checks that fails, if any does."""
    reason = decision.reason
    if decision.excess is not None:  # More memory is reserved than the node has.
        fields = repair_config(inputs)
        return Remedy(action=Action.CONFIGURE, explanation=decision.excess, fields=fields)
    if decision.order_dependent:  # Even a start that passes here can fail in another order.
        return evolve(reset_remedy(inputs, _RANDOM_ORDER), type=AdviceType.WORKAROUND)
    if decision.memory_checks_pass:
        text = "kubelet can still fail to start for reasons that memqos does not check."
        if decision.verdict is Verdict.TOLERATED:
            # A NUMA node has changed size, and kubelet accepts that only with a drift tolerance.
            text += " Without this tolerance, you must update the sizes in the checkpoint."
        return Remedy(action=Action.NONE, explanation=text)
    if reason in CONFIG_ERRORS:
        return _config_error_remedy(inputs, decision)
    if reason in _UNREADABLE:
        return _unreadable_file_remedy(inputs)
    if reason is Reason.POLICY_MISMATCH:
        return _changed_policy_remedy(inputs)
    return mismatch_remedy(inputs, decision)


def other_failure_remedy(inputs: ValidationInput, failure: Finding) -> Remedy:
    """Return the remedy for a failure outside the Memory Manager."""
    fields, effects = edited_fields(failure.advice), failure.advice.side_effects
    needs_reset = failure.rule is CPU_MANAGER_STATE and not fields
    # With missing inputs, the failure may come from what memqos assumed in their place.
    if needs_reset and not inputs.coverage.missing_inputs:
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


def _changed_policy_remedy(inputs: ValidationInput) -> Remedy:
    if not inputs.resolved.content.policy_name:  # Valid JSON, but kubelet always writes a policy.
        return _unreadable_file_remedy(inputs)
    lost = explain_lost_policy(inputs.resolved.config, "memoryManagerPolicy")
    cause = lost or "kubelet accepts a checkpoint only with the policy that wrote it"
    return reset_remedy(inputs, cause.removesuffix("."))


def _unreadable_file_remedy(inputs: ValidationInput) -> Remedy:
    """Reset a damaged checkpoint, unless the user has probably passed the wrong file."""
    data = inputs.checkpoint or b""
    if is_cpu_checkpoint(data):
        return Remedy(action=Action.INVESTIGATE, explanation=_IS_CPU_CHECKPOINT)
    # A file that is empty, zero-filled or just "{}" lacks the first key, but counts as damaged.
    is_blank = not data.strip(b"\0 \n{}")
    if not is_blank and _FIRST_KEY_PREFIX not in data[:_HEADER_BYTES]:
        return Remedy(action=Action.INVESTIGATE, explanation=_IS_OTHER_FILE)

    loaded = inputs.resolved.loaded
    damage = "the checkpoint is damaged"
    if isinstance(loaded, LoadFailure) and loaded.hint:
        damage = loaded.hint
    return reset_remedy(inputs, f"{damage}. {_FIND_INTACT_FILE}")


def _config_error_remedy(inputs: ValidationInput, decision: ValidationResult) -> Remedy:
    fields = repair_config(inputs)
    return Remedy(
        action=Action.CONFIGURE if fields else Action.INVESTIGATE,
        explanation=_explain_config_error(inputs, decision, fields),
        fields=fields,
    )


def _explain_config_error(
    inputs: ValidationInput, decision: ValidationResult, edits: Mapping[str, object]
) -> str:
    """Say more about a mistake than kubelet's own message does, where memqos can."""
    can_state_total = _can_state_total(inputs, has_edits=bool(edits))
    if decision.reason is Reason.RESERVED_MEMORY_MISMATCH and inputs.config and can_state_total:
        return _explain_wrong_total(inputs.config, inputs.machine, edits)
    if decision.reason is Reason.UNKNOWN_POLICY and (policy := edits.get("memoryManagerPolicy")):
        return f'the policy is probably misspelled (did you mean "{policy}"?)'
    return GenericCause("kubelet rejects its configuration before it reads the checkpoint")


def _can_state_total(inputs: ValidationInput, *, has_edits: bool) -> bool:
    """Return whether memqos can tell the user what ``reservedMemory`` must add up to."""
    if not has_edits and excess_reservation(inputs.resolved.config, inputs.machine):
        # With systemReserved at 100Gi on a node of 16Gi, asking for a reservedMemory that matches
        # would only repeat the mistake.
        return False
    if inputs.config and inputs.config.has_relative_threshold:
        return inputs.coverage.machine_known  # evictionHard is a percentage of the node's memory.
    return True


def _explain_wrong_total(
    config: KubeletConfig, machine: Machine, edits: Mapping[str, object]
) -> str:
    """State the total that ``reservedMemory`` needs, and why the fix may edit another field."""
    sentences = []
    if any(entry.has_fraction for entry in config.reserved_memory):
        sentences.append(
            "kubelet rejects quantities with a decimal point, such as 1.5Gi, in reservedMemory"
        )
    sentences.append(explain_reservation(config, machine))
    if "systemReserved" in edits and "reservedMemory" not in edits:
        sentences.append("To keep reservedMemory as it is, change systemReserved")
    elif config.has_relative_threshold and edits.keys() == {"evictionHard"}:
        # The edit replaces the percentage in evictionHard with a fixed size.
        sentences.append("The size in the fix makes the sum match the current reservedMemory")
    return ". ".join(sentences)


def explain_reservation(config: KubeletConfig, machine: Machine) -> str:
    """Describe the required sum of ``reservedMemory`` and its components."""
    threshold = config.memory_available
    parts = _describe_memory_amounts(
        ("systemReserved", config.system_reserved), ("kubeReserved", config.kube_reserved)
    )
    if threshold is not None:
        amount = bytes_quantity(eviction_threshold_bytes(threshold, machine.capacity_bytes))
        name = "evictionHard memory.available"
        is_explicit = config.eviction_hard is not None and MEMORY_AVAILABLE in config.eviction_hard
        parts.append(f"{amount} {name}{'' if is_explicit else ' (kubelet default)'}")
    total = shortest_text(node_reservation(config, machine).get(MEMORY, Quantity(0)))
    text = f"reservedMemory must add up to {total}: {' + '.join(parts) or 'nothing is reserved'}"
    if config.has_relative_threshold:
        text += (
            f". A threshold of {threshold} depends on MemTotal, which can change slightly at "
            "each boot, but the sum must match exactly. Use a fixed size instead"
        )
    reservation = node_reservation(config, machine)
    listed = {resource for item in config.reserved_memory for resource in item.limits}
    for resource in sorted({*listed, *reservation} - {MEMORY}):
        text += (
            f". In reservedMemory, {resource} must add up to {reservation.get(resource, 0)}, the "
            "total in systemReserved and kubeReserved"
        )
    return text


def _describe_memory_amounts(*named: tuple[str, Mapping[str, str]]) -> list[str]:
    return [f"{amounts[MEMORY]} {name}" for name, amounts in named if MEMORY in amounts]
