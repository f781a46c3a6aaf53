"""Decide whether a reset is safe, which checkpoints it covers, and whether it needs a drain.

A *reset* moves a state file aside, so that kubelet writes a new one. kubelet then no longer knows
which CPUs or NUMA nodes it has assigned to the pods that are running.
"""

from __future__ import annotations

import re

from attrs import evolve

from memqos.base.wording import sentence
from memqos.kubelet.validation.rejections import (
    CPU_CHECKPOINT,
    MEMORY_CHECKPOINT,
    UNPINNED,
    state_caution,
)
from memqos.memory_manager.remediation.config_fixes import with_fields
from memqos.memory_manager.remediation.remedy import Action, Remedy
from memqos.memory_manager.startup.inputs import ValidationInput, is_draft, seen_state_files


# Matches "policyName":"Static", even in a state file that is too damaged to parse.
# Format v3 embeds its state in a string, where that reads \"policyName\":\"Static\".
_STATIC_POLICY = re.compile(rb'policyName\\?"\s*:\s*\\?"static', re.IGNORECASE)


def reset_remedy(inputs: ValidationInput, explanation: str) -> Remedy:
    """Recommend resetting the checkpoint.

    If inputs are missing, recommend confirming kubelet's configuration and version instead.
    """
    if inputs.coverage.missing_inputs:
        caution = "Confirm kubelet's configuration and version before you change the node"
        return Remedy(action=Action.INVESTIGATE, explanation=f"{explanation}. {caution}")
    effects = (UNPINNED,) if loses_pinning(inputs, inputs.resolved.settings.policy_name) else ()
    return Remedy(
        action=Action.RESET,
        explanation=explanation,
        needs_drain=reset_needs_drain(inputs),
        side_effects=effects,
    )


def reset_needs_drain(inputs: ValidationInput, state_file: str = MEMORY_CHECKPOINT) -> bool:
    """Return whether the node must be drained before a state file is discarded.

    kubelet admits running pods again when it starts. Under a static policy, it kills the
    Guaranteed pods that it rejects, and does not pin the memory of those that it admits. A drain
    is needed if the policy is static before or after the change, or is unknown, unless no
    Guaranteed pod is running.

    Source: observed with kubelet 1.34.

    Args:
        inputs: The node.
        state_file: ``cpu_manager_state`` or ``memory_manager_state``.
    """
    config = inputs.config
    if not inputs.coverage.may_run_guaranteed_pods:
        return False
    if config is None or config.source.is_partial:
        return True
    if state_file == CPU_CHECKPOINT:
        policy, state = config.cpu_manager_policy, inputs.cpu_checkpoint
    else:
        policy, state = config.memory_manager_policy, inputs.checkpoint
    will_be_static = policy.lower() != "none"  # A misspelled policy counts too.
    return will_be_static or _records_static_policy(state)


def _records_static_policy(state: bytes | None) -> bool:
    return _STATIC_POLICY.search(state or b"") is not None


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


def with_unseen_cpu_state(inputs: ValidationInput, remedy: Remedy) -> Remedy:
    """Also reset ``cpu_manager_state`` during a drain, if memqos could not check that file.

    With only a configuration to check, a static CPU policy may be as new as the memory settings.
    kubelet would then reject its old CPU checkpoint, and exit on the drained node.

    Source: observed with kubelet 1.34.
    """
    config = with_fields(inputs, remedy.fields).config
    is_static = config is not None and config.cpu_manager_policy == "static"
    is_unseen = inputs.cpu_checkpoint is None and not inputs.coverage.is_node
    if remedy.action is Action.RESET and remedy.needs_drain and is_static and is_unseen:
        return evolve(remedy, state_files=(*remedy.state_files, CPU_CHECKPOINT))
    return remedy


def loses_pinning(inputs: ValidationInput, policy: str) -> bool:
    """Return whether switching to `policy` disables NUMA pinning."""
    return inputs.resolved.content.policy_name == "Static" and policy != "Static"
