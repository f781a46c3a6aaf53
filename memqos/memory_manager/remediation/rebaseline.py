"""Update a checkpoint's machine state to match the current boot.

The assignments and the file format are preserved, so a kubelet without a drift tolerance starts
with the new file.
"""

from __future__ import annotations

from attrs import evolve, field, frozen

from memqos.base.arguments import require_type
from memqos.base.quantity import format_compared
from memqos.base.versions import NEWEST_KUBELET, Feature, kubelet_has
from memqos.base.wording import format_names
from memqos.core.iomem import has_implausible_size
from memqos.kubelet.config import upgraded_version, with_source
from memqos.memory_manager.checkpoint.encoder import (
    encode_v1,
    encode_v2,
    encode_v3,
    machine_state_document,
)
from memqos.memory_manager.checkpoint.loader import Format, LoadedCheckpoint, load, unknown_fields
from memqos.memory_manager.policy.config import ToleranceSource
from memqos.memory_manager.policy.result import STARTING, ValidationResult
from memqos.memory_manager.policy.static_policy import check_memory_manager
from memqos.memory_manager.reasons import SIZE_DIFFERS, Reason, Verdict
from memqos.memory_manager.remediation.node_access import TOLERANCE_OPTION
from memqos.memory_manager.startup.inputs import ValidationInput, with_coverage
from memqos.memory_manager.startup.prediction import require_verdict
from memqos.memory_manager.startup.validate import evaluate
from memqos.memory_manager.state import CheckpointContent, MachineState


_ENCODERS = {Format.V1: encode_v1, Format.V2: encode_v2, Format.V3: encode_v3}


@frozen
class StateChange:
    """A changed value in the machine state, identified by its JSON path."""

    path: str
    recorded: object
    now: object


@frozen
class RebaselineResult:
    """The result of `rebaseline`.

    Attributes:
        decision: The validation result under the tolerance that the update used.
        checkpoint: The new file contents, or None if nothing should be written. Check `refusal`
            first, because None in a `ValidationInput` means that the node has no checkpoint.
        changes: The values that differ from the old checkpoint.
        refusal: Why an update is unsafe. None if it succeeded or was not needed.
    """

    decision: ValidationResult
    checkpoint: bytes | None = field(default=None, repr=False)
    changes: tuple[StateChange, ...] = ()
    refusal: str | None = None


def rebaseline(inputs: ValidationInput) -> RebaselineResult:
    """Build a checkpoint that matches the current boot and keeps all assignments.

    Source: KEP-6232, which specifies the same update inside kubelet.

    Args:
        inputs: The node. If it has no drift tolerance, the automatic one of KEP-6232 applies.
            A tolerance in the configuration counts only if kubelet may implement KEP-6232.
            A tolerance of ``off`` prevents the update, and so does an automatic one if the kernel
            image is larger than 1Gi.

    Returns:
        The new checkpoint, or the reason why an update is unsafe. The new bytes must load, and
        match the machine exactly, regardless of the order in which kubelet processes the pods. A
        checkpoint with a field that memqos does not know is refused. A configuration error that
        cannot change the new checkpoint does not prevent it. No file is written.

    Raises:
        InputError: The result depends on unknown configuration fields or node data.
    """
    require_type(inputs, ValidationInput, "inputs")
    inputs = for_repair(before_upgrade(inputs))
    require_verdict(inputs)
    return try_rebaseline(inputs)


def before_upgrade(inputs: ValidationInput) -> ValidationInput:
    """Keep the node's kubelet version, even if a Talos configuration names a newer image.

    The node may not have that configuration yet. By the newer rules, the update could be in a
    format that the node's kubelet cannot read, or overwrite the copy of the state that it uses.

    This is not part of `for_repair`, which also serves to predict kubelet's start with a corrected
    configuration. That start runs the newer image.
    """
    if inputs.config is None or not upgraded_version(inputs.config, inputs.kubelet_version):
        return inputs
    return evolve(inputs, config=with_source(inputs.config, minor_version=None))


def for_repair(inputs: ValidationInput) -> ValidationInput:
    """Mark the inputs so that the checks set aside errors that cannot affect the checkpoint.

    Otherwise, such an error would end the validation before the sizes are compared, and so block
    the update. `RebaselineResult.decision` is the result for the marked inputs.
    """
    return with_coverage(inputs, is_repair=True)


def try_rebaseline(inputs: ValidationInput) -> RebaselineResult:
    """Build a new checkpoint as `rebaseline` does, but without checking for missing inputs."""
    is_static = inputs.resolved.settings.policy_name == "Static"
    if not is_static:  # other policies reject a tolerance
        inputs = evolve(inputs, drift_tolerance=None)
    settings = inputs.resolved.settings
    # `evaluate` marks a result with `drift_tolerance` as a simulation of KEP-6232. Here that value
    # only limits the update, so only the configuration can make the result assume KEP-6232.
    assumption = evolve(inputs, drift_tolerance=None).drift_assumption
    decision = evolve(evaluate(inputs), assumption=assumption)
    has_no_tolerance = (
        decision.tolerance is not None and decision.tolerance.source is ToleranceSource.UNSET
    )
    if decision.verdict not in STARTING and has_no_tolerance and is_static:
        # No tolerance was chosen, so limit the update to the drift that a reboot explains. This
        # limit is memqos' own and not kubelet's, so the new decision carries no assumption.
        settings = settings.with_tolerance("auto")
        decision = evaluate(inputs, settings)
    if decision.verdict is Verdict.EXACT:
        return RebaselineResult(decision=decision)

    def refuse(message: str) -> RebaselineResult:
        return RebaselineResult(decision=decision, refusal=message)

    loaded = inputs.resolved.loaded
    state = decision.state_after
    if (
        decision.verdict is not Verdict.TOLERATED
        or state is None
        or not isinstance(loaded, LoadedCheckpoint)
    ):
        return refuse(_explain_refusal(decision))
    if refusal := unknown_field_refusal(inputs) or implausible_tolerance_refusal(inputs, decision):
        return refuse(refusal)
    original = _load_original_format(inputs, loaded)
    if original is None:
        return refuse("the two copies of the state in this v3 checkpoint contradict each other")

    text = _ENCODERS[original.format](evolve(original.content, machine_state=state)).encode()

    # A kubelet without any tolerance must load the new bytes, and accept the state in them.
    reloaded = evolve(inputs, checkpoint=text).resolved.loaded
    if not isinstance(reloaded, LoadedCheckpoint):
        return refuse("kubelet would reject the updated checkpoint as corrupted")
    if not _has_same_records(reloaded.content, evolve(loaded.content, machine_state=state)):
        return refuse("kubelet would read other values from the updated checkpoint than intended")
    exact = evolve(settings, policy_options={})
    verification = check_memory_manager(exact, inputs.machine, reloaded, inputs.kernel_image)
    if verification.reason is not Reason.EQUAL or verification.order_dependent:
        return refuse(
            "pods are pinned to overlapping sets of NUMA nodes, and kubelet restores the pods' "
            "assignments in random order, so startup could still fail after an update"
        )
    changes = _changes(loaded.content.machine_state or {}, state)
    return RebaselineResult(decision=decision, checkpoint=text, changes=changes)


def _has_same_records(first: CheckpointContent, second: CheckpointContent) -> bool:
    """Compare two checkpoints. An empty map and a null both mean that nothing is assigned."""
    return (
        first.policy_name == second.policy_name
        and first.machine_state == second.machine_state
        and (first.entries or {}) == (second.entries or {})
        and (first.pod_entries or {}) == (second.pod_entries or {})
    )


def unknown_field_refusal(inputs: ValidationInput) -> str | None:
    """Name the checkpoint's fields that an update would erase, or return None."""
    paths = set(unknown_fields(inputs.checkpoint or b""))
    if not paths:
        return None
    return (
        "updating the checkpoint would erase fields that this version of memqos does not know "
        f"({format_names(paths, limit=3)})"
    )


def implausible_tolerance_refusal(
    inputs: ValidationInput, decision: ValidationResult
) -> str | None:
    """Ask for a size if the tolerance of `decision` comes from an implausible kernel image.

    A stray line in ``/proc/iomem`` can make the kernel seem to span many Gi. The repair runs
    unattended at boot, and with such a tolerance it would hide a failed memory module.
    """
    tolerance = decision.tolerance
    is_derived = tolerance is not None and tolerance.source is ToleranceSource.KERNEL_IMAGE
    if not (is_derived and has_implausible_size(inputs.kernel_image)):
        return None
    return (
        "memqos cannot tell whether a reboot explains the change, because the kernel's size in "
        "/proc/iomem is not plausible. If no memory has failed, run rebaseline-checkpoint with a "
        f"size in {TOLERANCE_OPTION} that covers the change"
    )


def _explain_refusal(decision: ValidationResult) -> str:
    """Say why the difference between the checkpoint and the node is not a tolerable drift."""
    if decision.reason is Reason.SYSTEM_RESERVED_DIFFERS:
        return "memqos can repair a change in the size of a NUMA node, but not in reservedMemory"
    if decision.rejects_config and decision.reason is not Reason.POLICY_MISMATCH:
        return "kubelet's configuration has an error that could change the new checkpoint"
    if decision.reason is Reason.ASSIGNMENT_DOES_NOT_FIT:
        return (
            "the pinned pods no longer fit on their NUMA nodes, so updating the sizes in the "
            "checkpoint would not help"
        )
    tolerance = decision.tolerance
    is_drift = decision.reason in SIZE_DIFFERS and decision.largest_drift_bytes
    if tolerance is None or not is_drift:
        return (
            "memqos can repair only a change in the size of a NUMA node, and this node has a "
            "different problem"
        )
    drift = max(decision.drifts, key=lambda item: abs(item.drift_bytes))
    verb = "lost" if drift.drift_bytes < 0 else "gained"
    size, bound = format_compared(abs(drift.drift_bytes), tolerance.bytes)
    change = f"NUMA node {drift.numa_node} {verb} {size}"
    if tolerance.source is ToleranceSource.KERNEL_IMAGE:
        return f"{change}, and a reboot explains at most {bound}"
    if tolerance.source is ToleranceSource.UNDERIVABLE:
        return f"{change}, and there is no automatic tolerance without the kernel image's size"
    return f"{change}, and the drift tolerance is {bound if tolerance.bytes else 'off'}"


def _load_original_format(
    inputs: ValidationInput, checkpoint: LoadedCheckpoint
) -> LoadedCheckpoint | None:
    """Load the checkpoint in the format that it was written in.

    A v3 checkpoint also holds a copy of its state in the v1 format. kubelet 1.36 and earlier read
    only that copy. Return None if that copy disagrees with the v3 data.
    """
    if kubelet_has(inputs.minor_version, Feature.CHECKPOINT_V3):
        return checkpoint
    newest = load(inputs.checkpoint or b"", minor_version=NEWEST_KUBELET)
    if checkpoint.format is Format.V3 or (
        isinstance(newest, LoadedCheckpoint) and newest.format is not Format.V3
    ):
        return checkpoint  # The file has no v3 data that this kubelet would overlook.
    if not isinstance(newest, LoadedCheckpoint):
        # The newest kubelet rejects the file. That matters only if its v3 data is damaged.
        return checkpoint if newest.format is not Format.V3 else None
    # A newer kubelet wrote the file. Format v1 has no pod entries, so compare all but those.
    copy = evolve(newest.content, pod_entries=checkpoint.content.pod_entries)
    return newest if copy == checkpoint.content else None


def _changes(stored: MachineState, now: MachineState) -> tuple[StateChange, ...]:
    before = machine_state_document(stored)
    after = machine_state_document(now)
    return tuple(_differences("$.machineState", before, after))


def _differences(path: str, before: object, after: object) -> list[StateChange]:
    if isinstance(before, dict) and isinstance(after, dict):
        return [
            change
            for key in [*before, *(key for key in after if key not in before)]
            for change in _differences(f"{path}.{key}", before.get(key), after.get(key))
        ]
    return [] if before == after else [StateChange(path, before, after)]
