"""A port of the checks that kubelet's Memory Manager makes when it starts.

Read this module beside ``pkg/kubelet/cm/memorymanager`` in Kubernetes:

- `_check_policy` follows ``NewManager`` in ``memory_manager.go``.
- `_restore_content` follows ``restoreState`` in ``state/state_checkpoint.go``.
- `_initialize_state` and `_validate_state` follow ``validateState`` in ``policy_static.go``.

The drift tolerance follows the text of KEP-6232.
"""

from __future__ import annotations

from attrs import evolve

from memqos.base.versions import Feature, kubelet_has
from memqos.core.drift import compare_drift
from memqos.core.iomem import KernelImage
from memqos.kubelet.validation.memory_manager import describe_invalid_policy
from memqos.kubelet.validation.policy_options import option_error
from memqos.memory_manager.checkpoint.loader import LoadedCheckpoint, LoadFailure
from memqos.memory_manager.policy.assignments import (
    Assignment,
    AssignmentFailure,
    apply_assignments,
    assignments,
    other_orders,
)
from memqos.memory_manager.policy.config import (
    MemoryManagerConfig,
    Tolerance,
    ToleranceSource,
    resolve_tolerance,
)
from memqos.memory_manager.policy.machine import Machine, default_state
from memqos.memory_manager.policy.result import CORRUPT, NodeDrift, ValidationResult
from memqos.memory_manager.policy.state_comparison import (
    Difference,
    compare_exactly,
    compare_within,
)
from memqos.memory_manager.reasons import ConfigRejection, Reason, Verdict
from memqos.memory_manager.state import CheckpointContent, MachineState, memory_map, memory_totals


_NO_TOLERANCE = Tolerance(0, ToleranceSource.UNSET)


def check_memory_manager(
    settings: MemoryManagerConfig,
    machine: Machine,
    checkpoint: LoadedCheckpoint | LoadFailure | None,
    image: KernelImage | None,
) -> ValidationResult:
    """Check the policy, reservations, options and checkpoint, in kubelet's order.

    Args:
        settings: The Memory Manager's configuration.
        machine: The current NUMA topology.
        checkpoint: The loaded checkpoint, its load error, or None if there is no file.
        image: The kernel image, or None if it is unknown.
    """
    rejection = _check_policy(settings)
    if rejection is not None:
        return _error(rejection)
    if settings.policy_name != "Static":
        return _load_without_validation(settings, checkpoint)
    if isinstance(settings.system_reserved, ConfigRejection):
        return _error(settings.system_reserved)
    tolerance = resolve_tolerance(
        settings.policy_options, gate=settings.drift_tolerance_gate, image=image
    )
    if isinstance(tolerance, ConfigRejection):
        return _error(tolerance)
    default = default_state(machine, settings.system_reserved)
    content = _restore_content(settings, checkpoint)
    if isinstance(content, ValidationResult):
        result = content
    elif not content.machine_state:
        result = _initialize_state(content, default)
    else:
        result = _validate_state(settings, content, content.machine_state, default, tolerance)
    return evolve(result, tolerance=tolerance)


def _error(cause: LoadFailure | ConfigRejection | Difference) -> ValidationResult:
    if not isinstance(cause, LoadFailure):
        reason = cause.reason
    elif cause.kind in CORRUPT:
        reason = Reason.CHECKPOINT_CORRUPT
    else:
        reason = Reason.CHECKPOINT_INVALID_JSON
    return ValidationResult(verdict=Verdict.ERROR, reason=reason, cause=cause)


def _check_policy(settings: MemoryManagerConfig) -> ConfigRejection | None:
    name = settings.policy_name
    if settings.config_rejection is not None:
        return settings.config_rejection
    error = describe_invalid_policy(name)
    # kubelet knows BestEffort, but not on Linux. That error comes after those of the options.
    if error and name != "BestEffort":
        return ConfigRejection(Reason.UNKNOWN_POLICY, error)
    unsupported = option_error(name, settings.policy_options, gate=settings.drift_tolerance_gate)
    if name != "Static" and unsupported:
        return ConfigRejection(Reason(unsupported.reason), unsupported.message)
    return ConfigRejection(Reason.POLICY_UNAVAILABLE, error) if error else None


def _restore_content(
    settings: MemoryManagerConfig, checkpoint: LoadedCheckpoint | LoadFailure | None
) -> CheckpointContent | ValidationResult:
    """Return the checkpoint's contents, or the error that prevents restoring them."""
    if checkpoint is None:
        return CheckpointContent()
    if isinstance(checkpoint, LoadFailure):
        return _error(checkpoint)
    content = checkpoint.content
    if content.policy_name != settings.policy_name:
        message = (
            f'[memorymanager] configured policy "{settings.policy_name}" differs from '
            f'state checkpoint policy "{content.policy_name}"'
        )
        return _error(ConfigRejection(Reason.POLICY_MISMATCH, message))
    for node_id, node in sorted((content.machine_state or {}).items()):
        for resource, table in sorted(memory_map(node).items()):
            if table is None:
                panic = Difference(
                    reason=Reason.KUBELET_WOULD_PANIC, node=node_id, resource=resource
                )
                return _error(panic)
    return content


def _load_without_validation(
    settings: MemoryManagerConfig, checkpoint: LoadedCheckpoint | LoadFailure | None
) -> ValidationResult:
    content = _restore_content(settings, checkpoint)
    if isinstance(content, ValidationResult):
        return evolve(content, tolerance=_NO_TOLERANCE)
    return ValidationResult(
        verdict=Verdict.EXACT,
        reason=Reason.POLICY_NONE_NOT_VALIDATED,
        tolerance=_NO_TOLERANCE,
        file_rewritten=checkpoint is None,
        state_after=content.machine_state or {},
    )


def _initialize_state(content: CheckpointContent, default: MachineState) -> ValidationResult:
    if content.entries:
        return ValidationResult(
            verdict=Verdict.REJECTED, reason=Reason.MACHINE_STATE_EMPTY_WITH_ASSIGNMENTS
        )
    return ValidationResult(
        verdict=Verdict.EXACT,
        reason=Reason.INITIALIZED,
        file_rewritten=True,
        state_after=default,
        expected=default,
    )


def _validate_state(
    settings: MemoryManagerConfig,
    content: CheckpointContent,
    stored: MachineState,
    default: MachineState,
    tolerance: Tolerance,
) -> ValidationResult:
    """Compare the checkpoint's machine state with the state expected on this machine.

    Also detect whether the verdict depends on the order in which kubelet processes the pods.
    """
    pod_entries = content.pod_entries if settings.pod_level_gate else None
    sorted_order = assignments(content.entries or {}, pod_entries)
    per_node = not kubelet_has(settings.minor_version, Feature.NUMA_GROUP_SUMS)
    result = _compare_for_pod_order(
        stored, default, sorted_order, tolerance.bytes, per_node=per_node
    )
    # If there are too many orders to try them all, assume that an untried one changes the verdict.
    orders = other_orders(sorted_order)
    result = evolve(
        result, drifts=_node_drifts(stored, default), order_dependent=not orders.complete
    )
    for order in orders.tried:
        other = _compare_for_pod_order(stored, default, order, tolerance.bytes, per_node=per_node)
        if other.verdict is not result.verdict:
            return evolve(result, order_dependent=True, other_order=(other.verdict, other.reason))
    return result


def _compare_for_pod_order(
    stored: MachineState,
    default: MachineState,
    order: tuple[Assignment, ...],
    tolerance_bytes: int,
    *,
    per_node: bool,
) -> ValidationResult:
    """Apply the assignments in one order, and compare the result with the stored state."""
    applied = apply_assignments(default, order)
    if isinstance(applied, AssignmentFailure):
        return ValidationResult(
            verdict=Verdict.REJECTED, reason=applied.reason, cause=applied, expected=default
        )
    expected = applied.state
    difference = compare_exactly(stored, expected, per_node=per_node)
    if difference is None:
        return ValidationResult(
            verdict=Verdict.EXACT, reason=Reason.EQUAL, state_after=stored, expected=expected
        )
    if tolerance_bytes > 0 and applied.unsatisfiable:
        return ValidationResult(
            verdict=Verdict.REJECTED,
            reason=applied.unsatisfiable[0].reason,
            cause=applied.unsatisfiable[0],
            expected=expected,
        )
    if tolerance_bytes > 0:
        difference = compare_within(stored, expected, tolerance_bytes)
    if difference is None:
        return ValidationResult(
            verdict=Verdict.TOLERATED,
            reason=Reason.DRIFT_WITHIN_TOLERANCE,
            file_rewritten=True,
            state_after=_sort_cells(expected),
            expected=expected,
        )
    panics = difference.reason is Reason.KUBELET_WOULD_PANIC
    return ValidationResult(
        verdict=Verdict.ERROR if panics else Verdict.REJECTED,
        reason=difference.reason,
        cause=difference,
        expected=expected,
    )


def _sort_cells(state: MachineState) -> MachineState:
    """Return the expected state as it is saved after a tolerated drift.

    kubelet's ``areGroupsEqual`` sorts the cells in place when it compares them. After an exact
    match, nothing is saved, so the file keeps its own order.
    """
    return {
        node_id: node and evolve(node, cells=tuple(sorted(node.cells or ())))
        for node_id, node in state.items()
    }


def _node_drifts(stored: MachineState, current: MachineState) -> tuple[NodeDrift, ...]:
    """Return the drift of each NUMA node that is in both states."""
    recorded = {node: total for node, total in memory_totals(stored).items() if node in current}
    drifts = compare_drift(recorded, memory_totals(current)).drift_bytes
    return tuple(NodeDrift(node, drift, recorded[node]) for node, drift in drifts.items())
