"""Collect the Memory Manager's startup failures, and choose one remedy for all of them.

kubelet exits at its first error, so fixing only that one can lead to another failed start. This
module also finds the errors behind it. A *reset* is the remedy that sets the checkpoint aside, so
that kubelet writes a new one.
"""

from __future__ import annotations

from attrs import evolve

from memqos.base.wording import sentence
from memqos.kubelet.validation.rejections import state_caution
from memqos.memory_manager.remediation.remedy import Action, Remedy
from memqos.memory_manager.remediation.resets import with_unseen_cpu_state
from memqos.memory_manager.startup.validate import ValidationInput, is_draft, seen_state_files


def cover_unseen_checkpoints(inputs: ValidationInput, remedy: Remedy) -> Remedy:
    """Extend a reset to the checkpoints that memqos did not see, or add a caution about them."""
    if inputs.config is None or remedy.action in (Action.NONE, Action.REBASELINE):
        return remedy
    if remedy.action is Action.RESET and remedy.needs_drain and inputs.checkpoint is not None:
        return with_unseen_cpu_state(inputs, remedy)
    if inputs.coverage.is_node and not is_draft(inputs):
        return remedy
    cautions = state_caution(inputs.config.with_fields(remedy.fields), seen_state_files(inputs))
    return evolve(remedy, precautions=tuple(map(sentence, cautions)))
