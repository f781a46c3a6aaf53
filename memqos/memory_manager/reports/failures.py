"""Collect the Memory Manager's startup failures, and choose one remedy for all of them.

kubelet exits at its first error, so fixing only that one can lead to another failed start. This
module also finds the errors behind it. A *reset* is the remedy that sets the checkpoint aside, so
that kubelet writes a new one.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from attrs import evolve

from memqos.base.wording import sentence
from memqos.kubelet.validation.rejections import state_caution
from memqos.memory_manager.policy.result import ValidationResult
from memqos.memory_manager.reasons import WRONG_TOTAL
from memqos.memory_manager.remediation.advisor import advise, advise_with_excess
from memqos.memory_manager.remediation.later_failures import later_failures
from memqos.memory_manager.remediation.remedy import Action, Remedy
from memqos.memory_manager.remediation.resets import with_unseen_cpu_state
from memqos.memory_manager.startup.prediction import depends_on_machine, hidden_excess
from memqos.memory_manager.startup.validate import (
    RESERVATION_FITS,
    ValidationInput,
    is_draft,
    seen_state_files,
)
from memqos.reporting.advice import MissingInput, SkippedCheck


class MemoryFailure(NamedTuple):
    """The result of one start of kubelet, and the shared remedy with its explanation for it."""

    result: ValidationResult
    remedy: Remedy


class MemoryFailures(NamedTuple):
    """What stands between the Memory Manager and a successful start."""

    remedy: Remedy  # It corrects all of the failures.
    in_order: Sequence[MemoryFailure]  # The first is the next start, even if that one passes.
    skipped: Sequence[SkippedCheck]

    @property
    def has_wrong_total(self) -> bool:
        """Whether ``reservedMemory`` does not add up to the node's reservations."""
        return any(failure.result.reason in WRONG_TOTAL for failure in self.in_order)


def collect_failures(
    inputs: ValidationInput, result: ValidationResult, *, may_be_other_machine: bool
) -> MemoryFailures:
    """Find the failures that follow `result`, which is that of kubelet's next start.

    If the checkpoint may come from another machine, later failures that depend on this machine's
    memory are left out. The settings may well fit the real node.
    """
    skipped = []
    # A rejected checkpoint hides that the reservations exceed the node's memory.
    excess = hidden_excess(inputs, result)
    if excess and may_be_other_machine:
        excess = None
        skipped.append(SkippedCheck(RESERVATION_FITS, MissingInput.MATCHING_MACHINE))

    remedy = advise_with_excess(inputs) if excess else advise(inputs, result)
    remedy = cover_unseen_checkpoints(inputs, remedy)

    failures = [MemoryFailure(result, remedy)]
    if excess:
        failures.append(MemoryFailure(excess, remedy))
    for later_result, explained_remedy in later_failures(inputs, result, remedy):
        if may_be_other_machine and depends_on_machine(later_result):
            continue
        failures.append(MemoryFailure(later_result, explained_remedy))
    return MemoryFailures(remedy, failures, skipped)


def cover_unseen_checkpoints(inputs: ValidationInput, remedy: Remedy) -> Remedy:
    """Extend a reset to the checkpoints that memqos did not read, or add a caution about them.

    The CPU Manager and the Memory Manager each reject a checkpoint that was written with another
    policy or reservation. A configuration can therefore fail on a file that was not in the inputs.
    """
    if inputs.config is None or remedy.action in (Action.NONE, Action.REBASELINE):
        return remedy
    if remedy.action is Action.RESET and remedy.needs_drain and inputs.checkpoint is not None:
        # The node will be drained anyway, so the reset can include the CPU Manager's file.
        return with_unseen_cpu_state(inputs, remedy)
    checks_node_as_configured = inputs.coverage.is_node and not is_draft(inputs)
    if checks_node_as_configured:
        return remedy
    corrected_config = inputs.config.with_fields(remedy.fields)
    cautions = state_caution(corrected_config, seen_state_files(inputs))
    return evolve(remedy, precautions=tuple(map(sentence, cautions)))
