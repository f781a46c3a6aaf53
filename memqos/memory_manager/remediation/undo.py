"""Offer to restore the earlier settings before any advice that replaces a checkpoint.

A new checkpoint usually costs a drain, which the *undo* of an accidental change avoids.
memqos cannot know whether a change was meant, so it never asks how a setting came to change.

A *reset* moves checkpoints aside (`Remedy.state_files`), so that kubelet writes new ones. A
*drift* is a change in a NUMA node's memory size across a reboot. Its *repair*, or *rebaseline*,
updates the checkpoint and needs no drain. A *lost flag* is one that kubelet had, but that its
next start will lack.
"""

from __future__ import annotations

from enum import Enum, auto

from attrs import evolve

from memqos.base.distributions import Distribution
from memqos.base.wording import clause, join_words
from memqos.kubelet.validation.next_start import lost_flags
from memqos.kubelet.validation.reload import RELOAD, RELOAD_CAUTION
from memqos.kubelet.validation.unit_mistakes import after_unit_fix, unit_mistakes
from memqos.memory_manager.remediation.changes import Changes
from memqos.memory_manager.remediation.node_access import NodeAccess, rebaseline_command
from memqos.memory_manager.remediation.remedy import Action, Remedy
from memqos.memory_manager.remediation.steps import is_rolled_out
from memqos.memory_manager.remediation.talos import Method
from memqos.reporting.advice import Advice, Step, Undo, UndoStep, with_undo


_FILE_FLAGS = ("--config", "--config-dir")
_UNSEEN_SOURCE = (
    "If nobody removed a flag, check 'systemctl cat' for kubelet's unit and "
    "'systemctl show-environment' for a source that memqos cannot see."
)
_CHECK_AGAIN = "Then run memqos again."
_NOT_ENOUGH = "That alone will not start kubelet, so run memqos again afterward."
_CHECK_POOLS = "The kernel can allocate fewer hugepages than you write, so check each number."


class _Outcome(Enum):
    """What kubelet will do once the settings are restored."""

    STARTS = auto()
    STARTS_AFTER_REPAIR = auto()  # of a drift
    STILL_FAILS = auto()
    UNKNOWN = auto()


def with_undo_first(advice: Advice, remedy: Remedy, changes: Changes, node: NodeAccess) -> Advice:
    """Put what must come first before the advice for a remedy, and set its `Advice.condition`.

    That is the fix of a unit that systemd would not start, or else the settings to restore.
    """
    if unit_mistakes(changes.config):
        # The flags in a broken unit are in doubt, so they must not lead to a reset.
        only_repairs_drift = remedy.action is Action.REBASELINE and not remedy.state_files
        return after_unit_fix(advice if only_repairs_drift else None, changes.config)
    return _with_settings_to_restore(advice, remedy, changes, node)


def _with_settings_to_restore(
    advice: Advice, remedy: Remedy, changes: Changes, node: NodeAccess
) -> Advice:
    """Offer to restore any lost flags, and the changed settings if that saves a checkpoint."""
    flags = lost_flags(changes.config, remedy.state_files)
    # Without its files, a configuration differs in settings that nobody has changed.
    has_lost_files = not flags.keys().isdisjoint(_FILE_FLAGS)
    if has_lost_files or not _may_replace_checkpoint(remedy, node):
        changes = Changes(config=changes.config, is_node=changes.is_node)  # Offer only the flags.
    names = [*flags, *changes.names]
    if not names:
        return advice

    outcome = _predict_outcome(changes, node, has_lost_flags=bool(flags))
    follow_up = _describe_follow_up(outcome, changes, node)
    if flags:
        follow_up.append(_UNSEEN_SOURCE)
    undo = Undo(
        introduction=_introduce(outcome, remedy, changes, node),
        fields=changes.fields,
        steps=(*map(UndoStep, flags.values()), *changes.steps.values()),
        follow_up=" ".join(follow_up),
    )
    if flags.get("--config", "").endswith(RELOAD):
        advice = evolve(advice, side_effects=(*advice.side_effects, RELOAD_CAUTION))
    if changes.has_kubelet_settings and _may_be_regenerated(remedy, changes, node):
        advice = _with_lasting_change_first(advice, node.distribution)
    meant_change = evolve(
        advice,
        explanation=_describe_meant_change(advice),
        condition=f"The change of {join_words(names)} was meant.",
    )
    return with_undo(meant_change, undo)


def _may_replace_checkpoint(remedy: Remedy, node: NodeAccess) -> bool:
    if remedy.state_files or is_rolled_out(remedy, node):
        return True
    # Without all of a node's files, memqos advises an investigation in place of a reset.
    return remedy.action is Action.INVESTIGATE


def _may_be_regenerated(remedy: Remedy, changes: Changes, node: NodeAccess) -> bool:
    """Return whether a reset is for files on the node that its platform will write again."""
    is_reset_on_node = bool(remedy.state_files) and changes.is_node and not node.is_draft
    # The files of Talos cannot be edited, so they already come from its machine configuration.
    if not is_reset_on_node or is_rolled_out(remedy, node) or node.is_talos:
        return False
    return node.distribution.generates_config


def _with_lasting_change_first(advice: Advice, distribution: Distribution) -> Advice:
    """Keep the old settings from returning, because kubelet would reject the new checkpoint."""
    step = Step(
        f"Make sure that the change is in {distribution.place}. {distribution.name} will undo an "
        "edit that is only in kubelet's own files, and kubelet can then fail to start again."
    )
    effects = filter(None, (*advice.side_effects, distribution.rollout_caution))
    return evolve(advice, steps=(step, *advice.steps), side_effects=tuple(effects))


def _predict_outcome(changes: Changes, node: NodeAccess, *, has_lost_flags: bool) -> _Outcome:
    if changes.remaining is None:
        return _Outcome.UNKNOWN
    if not changes.remaining:
        return _Outcome.STARTS
    if all(_is_repair(remedy, node) for remedy in changes.remaining):
        return _Outcome.STARTS_AFTER_REPAIR
    # The check of the restored settings lacked the lost flags, which may fix what remains.
    return _Outcome.UNKNOWN if has_lost_flags else _Outcome.STILL_FAILS


def _is_repair(remedy: Remedy, node: NodeAccess) -> bool:
    """Return whether a remedy only repairs a drift. An older Talos needs an upgrade for that."""
    if node.is_talos and (not node.talos.version or node.talos.method(remedy) is Method.UPGRADE):
        return False
    return remedy.action is Action.REBASELINE


def _introduce(outcome: _Outcome, remedy: Remedy, changes: Changes, node: NodeAccess) -> str:
    """Return the clause before the steps, with a promise only if kubelet is known to start."""
    action = "restore these settings"
    # A draft is a configuration that the user has passed, and that the node does not have yet.
    is_edit_on_node = changes.is_node and not node.is_draft
    if node.distribution.rollout_resets_checkpoints and is_edit_on_node:
        # An undo through the platform would drain the node.
        action = "undo the edit on the node itself to restore these settings"
    if outcome in (_Outcome.STILL_FAILS, _Outcome.UNKNOWN):
        return f"If you did not mean this change, {action}"
    if outcome is _Outcome.STARTS_AFTER_REPAIR:
        action += " and then repair a drift"
    avoids_drain = remedy.needs_drain or is_rolled_out(remedy, node)
    benefit = "without a drain" if avoids_drain else "with its checkpoint"
    return f"If you did not mean this change, kubelet will start {benefit} once you {action}"


def _describe_follow_up(outcome: _Outcome, changes: Changes, node: NodeAccess) -> list[str]:
    """Return the sentences that say what to do after the steps."""
    if outcome is _Outcome.STILL_FAILS:
        return [_NOT_ENOUGH]
    if outcome is _Outcome.UNKNOWN:
        return [_CHECK_POOLS if changes.resizes_pools else _CHECK_AGAIN]
    sentences = [_CHECK_POOLS] if changes.resizes_pools else []
    if changes.remaining:
        command = rebaseline_command(changes.remaining[0], node)
        sentences.append(f"That repair is '{command}'. Run memqos again for its steps.")
    return sentences


def _describe_meant_change(advice: Advice) -> str:
    """Word the usual advice as the alternative to the undo."""
    if advice.is_instruction:
        return f"If you meant the change, {clause(advice.explanation)}."
    return f"If you meant the change, note that {advice.explanation}"
