"""What to do after a decision: one next step that works, and what other settings would give."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import NamedTuple

from attrs import evolve, field, frozen

from memqos._util import StrEnum
from memqos.errors import require_type
from memqos.kubelet.feature_gates import describe_gate_repair
from memqos.memory_manager.assignments import AssignmentFailure
from memqos.memory_manager.checkpoint.loader import LoadedCheckpoint, LoadFailure
from memqos.memory_manager.config import DRIFT_TOLERANCE, POD_LEVEL_GATE
from memqos.memory_manager.drift import Difference
from memqos.memory_manager.drift_cause import explain_drift, is_crash_kernel_loss
from memqos.memory_manager.iomem import ImageStatus, KernelImage
from memqos.memory_manager.other_managers import CPU_CHECKPOINT, StartupFailure
from memqos.memory_manager.reasons import Reason, Verdict
from memqos.memory_manager.remediation.config_fixes import (
    UNPINNED,
    describe_side_effects,
    explain_reservation,
    loses_pinning,
    repair_config,
)
from memqos.memory_manager.remediation.rebaseline import rebaseline
from memqos.memory_manager.result import STARTING, ValidationResult, format_change
from memqos.memory_manager.state import MEMORY, is_hugepages
from memqos.memory_manager.validate import ValidationInput, evaluate, require_complete_config
from memqos.quantity import bytes_quantity, format_bytes, parse_quantity
from memqos.results import AdviceType


# A larger bound is none: it would hide a lost module. Kernel images have up to about 130 MiB.
_LARGEST_BOUND_BYTES = 256 * 1024 * 1024

_BEFORE_THE_FILE = (
    Reason.UNKNOWN_POLICY,
    Reason.POLICY_UNAVAILABLE,
    Reason.NO_SYSTEM_RESERVED_MEMORY,
    Reason.RESERVED_MEMORY_MISMATCH,
    Reason.RESERVED_MEMORY_UNKNOWN_NODE,
    Reason.OPTION_UNKNOWN,
    Reason.OPTION_REQUIRES_GATE,
    Reason.OPTION_BAD_VALUE,
    Reason.OPTION_NEGATIVE,
    Reason.OPTION_UNSUPPORTED_FOR_POLICY,
    Reason.CONFIG_INVALID,
)
_ASSIGNMENTS = (
    Reason.ASSIGNMENT_COUNT_DIFFERS,
    Reason.CELLS_DIFFER,
    Reason.GROUP_FREE_DIFFERS,
    Reason.GROUP_RESERVED_DIFFERS,
)
_UNREADABLE = (Reason.CHECKPOINT_CORRUPT, Reason.CHECKPOINT_INVALID_JSON)


class Action(StrEnum):
    """What to do next.

    `REBASELINE`: give the checkpoint this boot's machine state. `CONFIGURE`: set fields of the
    KubeletConfiguration. `RESET`: drain the node, and move the checkpoint aside, for kubelet
    cannot use it. `LOOK`: read the explanation; nothing is known that would be safe to do.
    """

    NOTHING = "nothing"
    REBASELINE = "rebaseline"
    CONFIGURE = "configure"
    RESET = "reset"
    LOOK = "look"


class WhatIf(NamedTuple):
    """What another ``memory-drift-tolerance`` would give."""

    option: str
    verdict: Verdict
    reason: Reason


@frozen(kw_only=True)
class Remedy:
    """The cause of a result and the action that helps. `plan_steps` expands it for a node.

    Attributes:
        action: the step.
        explanation: what has changed, as far as it is known, and why this step helps.
        fields: for `CONFIGURE`, the fields of the KubeletConfiguration with their new values.
        what_if: what ``off``, ``auto`` and the smallest sufficient quantity would give; a value
            that cannot help, or that would turn the check off, is left out.
        type: whether the action removes the cause.
        side_effects: what else changes.
        needs_drain: for `RESET`, whether pods may be pinned.
        state_file: for `RESET`, the file's name if it is not the Memory Manager's.
        tolerance: for `REBASELINE`, the tolerance to use if the automatic one is too small.
        at_every_boot: for `REBASELINE`, whether the drift is still to come.
        needs_recheck: whether running as root on the node would show more.
    """

    action: Action
    explanation: str
    fields: Mapping[str, object] = field(factory=dict)
    what_if: tuple[WhatIf, ...] = ()
    type: AdviceType = AdviceType.FIX
    side_effects: tuple[str, ...] = ()
    needs_drain: bool = True
    state_file: str | None = None
    tolerance: str | None = None
    at_every_boot: bool = False
    needs_recheck: bool = False


def advise(inputs: ValidationInput, decision: ValidationResult) -> Remedy:
    """Say what to do after the decision on a start.

    >>> node = NUMANode(0, memory_bytes=8 << 30, hugepages=())
    >>> machine = Machine((node,), capacity_bytes=8 << 30)
    >>> start = ValidationInput(machine=machine, checkpoint=b'{"poli', kernel_image=None, config=None)
    >>> advise(start, validate_checkpoint(start)).action
    <Action.RESET: 'reset'>
    """
    require_type(inputs, ValidationInput, "inputs")
    require_type(decision, ValidationResult, "decision")
    require_complete_config(inputs)
    remedy = _next(inputs, decision)
    if remedy.action is Action.NOTHING and decision.other_failures:
        remedy = advise_failure(inputs, decision.other_failures[0])
    elif remedy.fields:
        remedy = evolve(remedy, side_effects=describe_side_effects(inputs, remedy.fields))
    return evolve(remedy, what_if=_try_tolerances(inputs))


def advise_failure(inputs: ValidationInput, failure: StartupFailure) -> Remedy:
    """Return the remedy for a failure of the CPU or Topology Manager."""
    if not failure.fields:
        action = Action.LOOK if inputs.missing_inputs else Action.RESET
        return Remedy(action=action, explanation=failure.message, state_file=CPU_CHECKPOINT)
    return Remedy(
        action=Action.CONFIGURE,
        explanation=failure.message,
        fields=failure.fields,
        side_effects=describe_side_effects(inputs, failure.fields),
    )


def _next(inputs: ValidationInput, decision: ValidationResult) -> Remedy:
    reason = decision.reason
    if decision.order_dependent:
        remedy = _reset(
            inputs,
            (
                "the pinned pods use overlapping NUMA groups, and kubelet applies them in "
                "random order, so startup can fail intermittently"
            ),
        )
        return evolve(remedy, type=AdviceType.WORKAROUND)
    if decision.excess is not None:
        fields = repair_config(inputs)
        return Remedy(action=Action.CONFIGURE, explanation=decision.excess, fields=fields)
    if decision.memory_checks_pass:
        text = "Other causes of a failed start are not checked."
        if decision.verdict is Verdict.TOLERATED:
            text += " A kubelet without this tolerance needs a re-baseline."
        elif decision.expected is not None and decision.tolerance and not decision.tolerance.bytes:
            text += " Before a reboot, run memqos forecast-reboot."
        return Remedy(action=Action.NOTHING, explanation=text)
    if reason in _BEFORE_THE_FILE:
        return _configure(inputs, decision)
    if reason in _UNREADABLE:
        return _unreadable(inputs)
    if reason is Reason.POLICY_MISMATCH:
        policy = inputs.content.policy_name
        if not policy:
            return _unreadable(inputs)
        return _reset(
            inputs,
            "kubelet accepts a checkpoint only with the policy that wrote it; to keep this "
            f"one, set memoryManagerPolicy to {policy}",
        )
    return _resolve_difference(inputs, decision)


def _resolve_difference(inputs: ValidationInput, decision: ValidationResult) -> Remedy:
    """Prefer a remedy that keeps the assignments of a checkpoint that kubelet rejects."""
    cause = explain_drift(decision.drifts, inputs.kernel_image)
    # A copy reads the checkpoint once more.
    untold = inputs if inputs.drift_tolerance is None else evolve(inputs, drift_tolerance=None)
    if rebaseline(untold).checkpoint is not None:
        return Remedy(action=Action.REBASELINE, explanation=cause)
    if is_crash_kernel_loss(decision.drifts, inputs.kernel_image):
        tolerance = str(bytes_quantity(abs(decision.largest_drift_bytes)))
        if rebaseline(evolve(inputs, drift_tolerance=tolerance)).checkpoint is not None:
            return Remedy(action=Action.REBASELINE, explanation=cause, tolerance=tolerance)
    auto = _with_tolerance(inputs, "auto")
    has_gate = untold.settings.drift_tolerance_gate
    if inputs.config is not None and has_gate and auto.verdict in STARTING:
        options = {**inputs.config.memory_manager_policy_options, DRIFT_TOLERANCE: "auto"}
        return Remedy(
            action=Action.CONFIGURE,
            explanation=f"{cause}. The configured tolerance is too small for this drift",
            fields={
                **(repair_config(inputs) if auto.excess else {}),
                "memoryManagerPolicyOptions": options,
            },
        )
    return _changed(inputs, decision)


def _with_tolerance(inputs: ValidationInput, option: str) -> ValidationResult:
    return evaluate(inputs, inputs.settings.with_tolerance(option))


def _reset(inputs: ValidationInput, why: str) -> Remedy:
    """Advise to do without the checkpoint: it was read, and kubelet cannot use it."""
    if inputs.missing_inputs:
        caution = "Confirm kubelet's configuration and version before you change the node"
        return Remedy(action=Action.LOOK, explanation=f"{why}. {caution}")
    loaded = inputs.loaded
    pinned = not isinstance(loaded, LoadedCheckpoint) or loaded.content.block_count
    effects = (UNPINNED,) if loses_pinning(inputs, inputs.settings.policy_name) else ()
    return Remedy(
        action=Action.RESET, explanation=why, needs_drain=bool(pinned), side_effects=effects
    )


def _configure(inputs: ValidationInput, decision: ValidationResult) -> Remedy:
    fields = repair_config(inputs)
    explanation = "kubelet rejects its configuration before it reads the checkpoint"
    policy = fields.get("memoryManagerPolicy")
    threshold = (inputs.config and inputs.config.memory_available) or ""
    if not inputs.machine_known and threshold.endswith("%"):
        return Remedy(
            action=Action.CONFIGURE, explanation=explanation
        )  # amounts need the capacity
    if decision.reason is Reason.RESERVED_MEMORY_MISMATCH and inputs.config is not None:
        explanation = explain_reservation(inputs.config, inputs.machine)
    elif decision.reason is Reason.UNKNOWN_POLICY and policy:
        explanation += f' (did you mean "{policy}"?)'
    if "featureGates" in fields:
        explanation += f". {describe_gate_repair(inputs.gates, inputs.minor_version)}"
    if not fields:
        return Remedy(action=Action.LOOK, explanation=explanation)
    return Remedy(action=Action.CONFIGURE, explanation=explanation, fields=fields)


def _unreadable(inputs: ValidationInput) -> Remedy:
    data = inputs.checkpoint or b""
    if b'"defaultCpuSet"' in data:
        return Remedy(
            action=Action.LOOK,
            explanation=(
                "the file is the CPU Manager's checkpoint; use memory_manager_state from the "
                "same directory"
            ),
        )
    if data.strip(b"\0 \n{}") and b'"poli' not in data[:4096]:
        return Remedy(
            action=Action.LOOK,
            explanation=(
                "the file does not look like a Memory Manager checkpoint; check the path "
                "before you change the node"
            ),
        )
    hint = inputs.loaded.hint if isinstance(inputs.loaded, LoadFailure) else None
    if re.search(rb'"nodes"\s*:\s*\[', data):
        hint = "kubelet 1.21 or 1.22 wrote this file, and later versions renamed its nodes field to cells"
    why = hint or "the checkpoint is damaged"
    return _reset(
        inputs,
        (
            f"{why}. If the file is a copy, compare it with the original on the node first. "
            "Restore an earlier version if you have one"
        ),
    )


def _changed(inputs: ValidationInput, decision: ValidationResult) -> Remedy:
    """Name what has changed; find a configuration that fits the checkpoint, if there is one."""
    cause = decision.cause
    if not isinstance(cause, Difference):
        return _reset(inputs, _lost_assignment(cause))
    if cause.reason is Reason.SYSTEM_RESERVED_DIFFERS:
        why = "reservedMemory has changed since the checkpoint was written"
        if fields := repair_config(inputs):
            why += "; restore the recorded values"
            return Remedy(action=Action.CONFIGURE, explanation=why, fields=fields)
        return _reset(inputs, why)
    if cause.reason in _ASSIGNMENTS and not any(drift.drift_bytes for drift in decision.drifts):
        return _assignments_differ(inputs)
    worst = decision.largest_drift_bytes
    too_large = explain_large_drift(worst, inputs.kernel_image)
    if is_crash_kernel_loss(decision.drifts, inputs.kernel_image):
        too_large = explain_drift(decision.drifts, inputs.kernel_image)
    bound = inputs.kernel_image.tolerance_bytes if inputs.kernel_image else None
    is_broken = cause.reason is Reason.MEMORY_TABLE_INCONSISTENT
    if cause.resource == MEMORY and bound is None and not is_broken and not too_large:
        return Remedy(
            action=Action.LOOK,
            explanation="the cause of the drift is not known without the kernel image's "
            "addresses in /proc/iomem",
            needs_recheck=True,
        )
    return _reset(inputs, _known_difference(cause, too_large))


def explain_large_drift(drift_bytes: int, image: KernelImage | None) -> str | None:
    """Say that a NUMA node changed by more than a moved kernel image explains; None if not."""
    bound = image.tolerance_bytes if image else None
    largest = _LARGEST_BOUND_BYTES if bound is None else bound
    if abs(drift_bytes) <= largest:
        return None
    return (
        f"{format_change(drift_bytes)} is more than a moved kernel image explains "
        f"({format_bytes(largest)}): check whether memory was added, removed or has failed"
    )


def _lost_assignment(cause: object) -> str:
    """Say what a pod holds that this machine has not."""
    if not isinstance(cause, AssignmentFailure):
        return "the checkpoint has memory assignments but no machine state"
    holder = f"container {cause.container} of pod {cause.pod}" if cause.container else cause.pod
    if cause.missing_bytes is not None:
        short = format_bytes(cause.missing_bytes)
        return f"{holder} holds {short} more of {cause.resource} than its NUMA nodes have left"
    if cause.resource is None:
        return f"{holder} holds memory on NUMA node {cause.node}, which this machine does not have"
    return f"{holder} holds {cause.resource} on NUMA node {cause.node}, which has none"


def _assignments_differ(inputs: ValidationInput) -> Remedy:
    """What pods hold depends on whether they are assigned memory as a whole."""
    on = inputs.settings.pod_level_gate
    why = "the assignments of the pods do not add up to the recorded machine state"
    if inputs.content.pod_entries:
        why += (
            f"; {POD_LEVEL_GATE} is {'on' if on else 'off'}, so the podEntries "
            f"{'replace the entries of their containers' if on else 'are ignored'}"
        )
    gates = {**inputs.gates, POD_LEVEL_GATE: not on}
    other = evolve(inputs, feature_gates=gates)
    if evaluate(other).memory_checks_pass:
        return Remedy(action=Action.CONFIGURE, explanation=why, fields={"featureGates": gates})
    return _reset(inputs, why)


def _known_difference(cause: Difference, too_large: str | None) -> str:
    old, new = cause.recorded, cause.expected
    if cause.reason in (Reason.NODE_SET_DIFFERS, Reason.RESOURCE_SET_DIFFERS):
        kind = "NUMA node " if cause.reason is Reason.NODE_SET_DIFFERS else ""
        before, now = (item if isinstance(item, list) else [item] for item in (old, new))
        changes = [f"{kind}{item} is new" for item in now if item not in (*before, None)]
        changes += [f"{kind}{item} is gone" for item in before if item not in (*now, None)]
        return f"{', '.join(changes)} since the checkpoint was written"
    if cause.resource is not None and is_hugepages(cause.resource):
        back = ""
        if isinstance(old, int) and cause.field == "total":
            size = parse_quantity(cause.resource.removeprefix("hugepages-")).value
            place = f"node{cause.node}/hugepages/hugepages-{size // 1024}kB/nr_hugepages"
            back = f"; to keep the checkpoint, write {old // size} to {place} instead"
        return (
            f"the number of {cause.resource} on NUMA node {cause.node} has changed since kubelet "
            f"wrote the checkpoint{back}"
        )
    if cause.reason is Reason.KUBELET_WOULD_PANIC:
        return f"the checkpoint has a missing entry for NUMA node {cause.node}"
    if too_large:
        return too_large
    if cause.field is not None:
        return (
            f"the recorded {cause.field} of {cause.resource} on NUMA node {cause.node} is "
            "inconsistent with the other values"
        )
    return "the pinned pods no longer match this machine"


def _try_tolerances(inputs: ValidationInput) -> tuple[WhatIf, ...]:
    """Evaluate ``off``, ``auto`` and the smallest tolerance that covers the drift."""
    if inputs.settings.policy_name != "Static":
        return ()
    results = {"off": _with_tolerance(inputs, "off")}
    image = inputs.kernel_image
    if image is not None and image.status is not ImageStatus.HIDDEN and not image.is_incomplete:
        results["auto"] = _with_tolerance(inputs, "auto")
    drift_bytes = abs(results["off"].largest_drift_bytes)
    if 0 < drift_bytes <= _LARGEST_BOUND_BYTES:
        tolerant = _with_tolerance(inputs, str(drift_bytes))
        if tolerant.verdict in STARTING:
            results[str(drift_bytes)] = tolerant
    return tuple(
        WhatIf(option, result.verdict, result.reason) for option, result in results.items()
    )
