"""Offer to restore the earlier settings before any advice that replaces a checkpoint.

memqos cannot know whether a change was meant, so it never asks how a setting came to change.
"""

from __future__ import annotations

from collections.abc import Mapping

from attrs import evolve

from memqos.base.wording import clause, join_words
from memqos.kubelet.validation.next_start import after_unit_fix, lost_flags, unit_mistakes
from memqos.kubelet.validation.rejections import describe_changes
from memqos.memory_manager.remediation.advice import Action, Remedy
from memqos.memory_manager.remediation.changes import Changes
from memqos.memory_manager.remediation.steps import NodeAccess, rebaseline_command
from memqos.memory_manager.remediation.talos import Method
from memqos.reporting.advice import Advice, Undo, UndoStep


_FILE_FLAGS = ("--config", "--config-dir")
_UNSEEN_SOURCE = (
    "If nobody removed a flag, check 'systemctl cat' for kubelet's unit and "
    "'systemctl show-environment' for a source that memqos cannot see."
)
_CHECK_AGAIN = "Then run memqos again."
_NOT_ENOUGH = "That alone will not start kubelet, so run memqos again afterward."
_CHECK_POOLS = "The kernel can allocate fewer hugepages than you write, so check each number."


def without_reset(remedy: Remedy, changes: Changes) -> Remedy:
    """Keep only the repair of a drift, if systemd would not start kubelet's unit.

    The flags that memqos finds in such a unit may not be those of any start.
    """
    if not unit_mistakes(changes.config):
        return remedy
    if remedy.action is not Action.REBASELINE:
        return Remedy(action=Action.INVESTIGATE, explanation=remedy.explanation)
    effects = describe_changes(remedy.fields)
    return evolve(remedy, state_files=(), needs_drain=False, side_effects=effects)


def guard_advice(advice: Advice, remedy: Remedy, changes: Changes, node: NodeAccess) -> Advice:
    """Put what must come first before the advice for a remedy, and set its `Advice.condition`.

    That is the fix of a unit that systemd would not start, or else the settings to restore.
    """
    if unit_mistakes(changes.config):
        is_drift = remedy.action is Action.REBASELINE and not remedy.state_files
        return after_unit_fix(advice if is_drift else None, changes.config)
    is_rollout = node.distribution.rollout_resets_checkpoints and bool(
        remedy.fields or node.is_draft
    )
    # Without all of a node's files, memqos advises an investigation in place of a reset.
    may_replace = remedy.state_files or is_rollout or remedy.action is Action.INVESTIGATE
    if not may_replace:
        changes = Changes(config=changes.config, is_node=changes.is_node)
    flags = lost_flags(changes.config, remedy.state_files)
    if not flags.keys().isdisjoint(_FILE_FLAGS):
        # The comparison lacked the files that these flags name, which may have every setting.
        changes = Changes(config=changes.config, is_node=changes.is_node)
    if not (flags or changes.names):
        return advice
    introduction, follow_up = _describe_undo(
        changes, flags, node, avoids_drain=remedy.needs_drain or is_rollout
    )
    undo = Undo(
        introduction=f"If you did not mean this change, {introduction}",
        fields=changes.fields,
        steps=(*map(UndoStep, flags.values()), *changes.steps.values()),
        follow_up=" ".join(filter(None, (follow_up, _UNSEEN_SOURCE if flags else ""))),
    )
    is_statement = advice.explanation.startswith(node.distribution.name)
    rest = f"note that {advice.explanation}" if is_statement else f"{clause(advice.explanation)}."
    return evolve(
        advice,
        explanation=f"{undo} If you meant the change, {rest}",
        undo=undo,
        condition=f"The change of {join_words([*flags, *changes.names])} was meant.",
    )


def _describe_undo(
    changes: Changes, flags: Mapping[str, str], node: NodeAccess, *, avoids_drain: bool
) -> tuple[str, str]:
    """Return the clause before the settings, and the sentences after them.

    The clause promises a start only if at most the repair of a drift remains.
    """
    action, remaining = "restore these settings", changes.remaining
    if node.distribution.rollout_resets_checkpoints and changes.is_node and not node.is_draft:
        action = f"undo the edit on the node itself to {action}"
    follow_up = _CHECK_POOLS if changes.resizes_pools else ""
    if remaining is None:
        return action, follow_up or _CHECK_AGAIN
    if not all(_is_repair(remedy, node) for remedy in remaining):
        return action, (follow_up or _CHECK_AGAIN) if flags else _NOT_ENOUGH
    if remaining:
        action += " and then repair a drift"
        command = rebaseline_command(remaining[0], node)
        follow_up += f" That repair is '{command}'. Run memqos again for its steps."
    benefit = "without a drain" if avoids_drain else "with its checkpoint"
    return f"kubelet will start {benefit} once you {action}", follow_up.lstrip()


def _is_repair(remedy: Remedy, node: NodeAccess) -> bool:
    """Return whether a remedy only repairs a drift. An older Talos needs an upgrade for that."""
    if node.is_talos and (not node.talos.version or node.talos.method(remedy) is Method.UPGRADE):
        return False
    return remedy.action is Action.REBASELINE
