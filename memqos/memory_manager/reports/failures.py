"""Collect the Memory Manager's startup failures, and choose one remedy for all of them.

kubelet exits at its first error, so fixing only that one can lead to another failed start. This
module also finds the errors behind it.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from memqos.memory_manager.policy.result import ValidationResult
from memqos.memory_manager.reasons import WRONG_TOTAL
from memqos.memory_manager.remediation.advisor import advise, advise_with_excess
from memqos.memory_manager.remediation.later_failures import later_failures
from memqos.memory_manager.remediation.remedy import Remedy
from memqos.memory_manager.remediation.resets import cover_unseen_checkpoints
from memqos.memory_manager.startup.inputs import ValidationInput
from memqos.memory_manager.startup.prediction import depends_on_machine
from memqos.memory_manager.startup.validate import RESERVATION_FITS, hidden_excess
from memqos.reporting.missing_inputs import MissingInput, SkippedCheck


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
