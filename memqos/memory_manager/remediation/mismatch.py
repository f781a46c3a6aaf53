"""Choose the remedy for a checkpoint that differs from the node."""

from __future__ import annotations

from attrs import evolve

from memqos.base.quantity import (
    bytes_quantity,
    format_bytes,
    format_change,
    is_hugepages,
)
from memqos.base.wording import join_words, sentence
from memqos.core.iomem import KernelImage
from memqos.kubelet.validation.policy_options import DRIFT_TOLERANCE
from memqos.memory_manager.policy.assignments import AssignmentFailure
from memqos.memory_manager.policy.config import (
    POD_LEVEL_GATE,
    ToleranceSource,
)
from memqos.memory_manager.policy.result import STARTING, ValidationResult
from memqos.memory_manager.policy.state_comparison import Difference
from memqos.memory_manager.reasons import (
    Reason,
)
from memqos.memory_manager.remediation.config_fixes import (
    repair_config,
    with_fields,
)
from memqos.memory_manager.remediation.rebaseline import (
    try_rebaseline,
    unknown_field_refusal,
)
from memqos.memory_manager.remediation.remedy import (
    Action,
    Remedy,
)
from memqos.memory_manager.remediation.resets import (
    reset_remedy,
)
from memqos.memory_manager.remediation.tolerances import (
    MAX_TOLERANCE_BYTES,
    evaluate_with_tolerance,
    repair_tolerance,
)
from memqos.memory_manager.startup.drift_cause import explain_drift, is_crash_kernel_loss
from memqos.memory_manager.startup.validate import ValidationInput, evaluate
from memqos.memory_manager.state import MEMORY


ASSIGNMENTS_DIFFER = (
    Reason.ASSIGNMENT_COUNT_DIFFERS,
    Reason.CELLS_DIFFER,
    Reason.GROUP_FREE_DIFFERS,
    Reason.GROUP_RESERVED_DIFFERS,
)


def mismatch_remedy(inputs: ValidationInput, decision: ValidationResult) -> Remedy:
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
    auto = evaluate_with_tolerance(inputs, "auto")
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
        return reset_remedy(
            inputs,
            f"{refusal}. A newer memqos may be able to keep the checkpoint",
        )
    # Drift can hide a changed setting, which is then the reason that a re-baseline fails.
    is_changed = auto.reason in (Reason.SYSTEM_RESERVED_DIFFERS, Reason.HUGEPAGES_DIFFER)
    return _resolve_change(inputs, auto if is_changed else decision)


def _resolve_change(inputs: ValidationInput, decision: ValidationResult) -> Remedy:
    """Choose a remedy for a change that a re-baseline cannot repair."""
    cause = decision.cause
    if not isinstance(cause, Difference):
        return reset_remedy(inputs, _lost_assignment(cause))
    drift_bytes = decision.largest_drift_bytes
    too_large = ". ".join(explain_large_drift(drift_bytes, inputs.kernel_image) or ())
    if is_crash_kernel_loss(decision.drifts, inputs.kernel_image):
        too_large = explain_drift(decision.drifts, inputs.kernel_image)
    if cause.reason is Reason.SYSTEM_RESERVED_DIFFERS:
        explanation = "reservedMemory differs from the value in the checkpoint"
        fields = repair_config(inputs)
        if fields and not records_other_reservation(with_fields(inputs, fields)):
            explanation += ". Restore the values that the checkpoint records"
        if drift_bytes:  # A reservation does not change a NUMA node's total.
            drift = too_large or explain_drift(decision.drifts, inputs.kernel_image)
            explanation += f". Separately, {drift}"
        if fields:
            return Remedy(action=Action.CONFIGURE, explanation=explanation, fields=fields)
        return reset_remedy(inputs, explanation)
    if cause.reason in ASSIGNMENTS_DIFFER and not any(
        drift.drift_bytes for drift in decision.drifts
    ):
        return _assignments_differ(inputs)
    auto_bytes = inputs.kernel_image.tolerance_bytes if inputs.kernel_image else None
    is_broken = cause.reason is Reason.MEMORY_TABLE_INCONSISTENT
    if cause.resource == MEMORY and auto_bytes is None and not is_broken and not too_large:
        return _investigate_drift(inputs, drift_bytes)
    if cause.resource == MEMORY and not too_large:
        # The exact comparison stops at the drift, before it finds that a pod no longer fits.
        later = evaluate_with_tolerance(inputs, "auto").cause
        if isinstance(later, AssignmentFailure):
            reason = _lost_assignment(later)
            return reset_remedy(inputs, f"updating the sizes is not enough, because {reason}")
    return reset_remedy(inputs, _describe_difference(cause, too_large))


def records_other_reservation(inputs: ValidationInput) -> bool:
    """Return whether the checkpoint has a different ``reservedMemory``, apart from any drift."""
    return evaluate_with_tolerance(inputs, "auto").reason is Reason.SYSTEM_RESERVED_DIFFERS


def _assignments_differ(inputs: ValidationInput) -> Remedy:
    """Choose a remedy for assignments that do not add up to the recorded machine state.

    Recommend toggling the PodLevelResourceManagers feature gate if that makes the memory checks
    pass. Otherwise, recommend resetting the checkpoint, as `reset_remedy` does.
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
    return reset_remedy(inputs, explanation)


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
    limit_bytes = MAX_TOLERANCE_BYTES if auto_bytes is None else auto_bytes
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
