"""Re-baselining a checkpoint: the file that a tolerant kubelet would write, for any kubelet.

The machine state is the re-derived one, assignments are untouched, and the format stays what it
was, so a kubelet that compares exactly starts with it.
"""

from __future__ import annotations

from typing import NamedTuple

from attrs import evolve, frozen

from memqos.errors import require_type
from memqos.memory_manager.checkpoint.encoder import (
    encode_v1,
    encode_v2,
    encode_v3,
    machine_state_document,
)
from memqos.memory_manager.checkpoint.loader import Format, LoadedCheckpoint, load
from memqos.memory_manager.config import ToleranceSource
from memqos.memory_manager.reasons import Reason, Verdict
from memqos.memory_manager.result import STARTING, ValidationResult
from memqos.memory_manager.state import MachineState
from memqos.memory_manager.validate import (
    ValidationInput,
    check_memory_manager,
    evaluate,
    require_complete_config,
)
from memqos.versions import (
    NEWEST_KUBELET,
    Feature,
    kubelet_has,
)


_ENCODERS = {Format.V1: encode_v1, Format.V2: encode_v2, Format.V3: encode_v3}


class Change(NamedTuple):
    """One value of the machine state that changes; `path` is its JSON path in the checkpoint."""

    path: str
    recorded: object
    now: object


@frozen
class RebaselineResult:
    """What to write.

    Attributes:
        decision: kubelet's, with the tolerance that the re-baseline was judged with.
        checkpoint: the whole file as kubelet would write it, None when nothing is to be written.
        changes: what differs from the recorded machine state.
        refusal: why nothing can be written; None as well when there is nothing to do.
    """

    decision: ValidationResult
    checkpoint: bytes | None = None
    changes: tuple[Change, ...] = ()
    refusal: str | None = None


def rebaseline(inputs: ValidationInput) -> RebaselineResult:
    """Give the checkpoint the machine state of this boot.

    Where kubelet has no tolerance in effect, the drift is judged as ``memory-drift-tolerance:
    auto`` would (KEP-6232). A file is made only when a kubelet without any tolerance is certain
    to start with it.
    """
    require_type(inputs, ValidationInput, "inputs")
    require_complete_config(inputs)
    settings = inputs.settings
    # Here `drift_tolerance` is the bound of the re-baseline, not a what-if.
    decision = evolve(evaluate(inputs), assumption=inputs.configured_assumption)
    is_exact = decision.tolerance is not None and not decision.tolerance.bytes
    if decision.verdict not in STARTING and is_exact:
        settings = settings.with_tolerance("auto")
        decision = evaluate(inputs, settings)
    if decision.verdict is Verdict.EXACT:
        return RebaselineResult(decision=decision)

    def refuse(why: str) -> RebaselineResult:
        return RebaselineResult(decision=decision, refusal=why)

    loaded, state = inputs.loaded, decision.state_after
    if (
        decision.verdict is not Verdict.TOLERATED
        or state is None
        or not isinstance(loaded, LoadedCheckpoint)
    ):
        why = f"the verdict is {decision.verdict} ({decision.reason})"
        if decision.tolerance and decision.tolerance.source is ToleranceSource.UNDERIVABLE:
            why += ", and the size of the kernel image, which may explain the drift, is not known"
        return refuse(why)
    whole = _as_in_file(inputs, loaded)
    if whole is None:
        return refuse("this is a v3 file whose data contradicts the copy that older kubelets read")
    exact = settings._replace(policy_options={})
    content = loaded.content._replace(machine_state=state)
    check = check_memory_manager(
        exact, inputs.machine, loaded._replace(content=content), inputs.kernel_image
    )
    if check.reason is not Reason.EQUAL or check.order_dependent:
        return refuse(
            "pinned pods use overlapping NUMA groups, and kubelet applies them in random "
            "order, so no checkpoint guarantees a start"
        )
    text = _ENCODERS[whole.format](whole.content._replace(machine_state=state)).encode()
    changes = _changes(loaded.content.machine_state or {}, state)
    return RebaselineResult(decision=decision, checkpoint=text, changes=changes)


def _as_in_file(inputs: ValidationInput, checkpoint: LoadedCheckpoint) -> LoadedCheckpoint | None:
    """Return the checkpoint in the file's own format, which an older kubelet may not know.

    1.36 and earlier read a v3 file through its v1 copy.
    """
    if kubelet_has(inputs.minor_version, Feature.CHECKPOINT_V3):
        return checkpoint
    newest = load(inputs.checkpoint or b"", minor_version=NEWEST_KUBELET)
    if checkpoint.format is Format.V3 or (
        isinstance(newest, LoadedCheckpoint) and newest.format is not Format.V3
    ):
        return checkpoint
    if not isinstance(newest, LoadedCheckpoint):
        return checkpoint if newest.format is not Format.V3 else None
    copy = newest.content._replace(pod_entries=checkpoint.content.pod_entries)
    return newest if copy == checkpoint.content else None


def _changes(stored: MachineState, now: MachineState) -> tuple[Change, ...]:
    before, after = machine_state_document(stored), machine_state_document(now)
    return tuple(_differences("$.machineState", before, after))


def _differences(path: str, before: object, after: object) -> list[Change]:
    if isinstance(before, dict) and isinstance(after, dict):
        return [
            change
            for key in [*before, *(key for key in after if key not in before)]
            for change in _differences(f"{path}.{key}", before.get(key), after.get(key))
        ]
    return [] if before == after else [Change(path, before, after)]
