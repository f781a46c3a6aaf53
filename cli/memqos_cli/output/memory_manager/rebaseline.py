"""Render the result of an update as text."""

from __future__ import annotations

from memqos.adapters.node.checkpoint.reader import NodeInputs
from memqos.base.wording import counted, sentence
from memqos.memory_manager.remediation.rebaseline import RebaselineResult
from memqos.memory_manager.reports.rebaseline import CheckpointRebaseline, WriteResult
from memqos.memory_manager.startup.drift_cause import explain_drift
from memqos.memory_manager.startup.inputs import uses_kep_6232
from memqos.reporting.rules.memory_manager import REBASELINE_REFUSED
from memqos_cli.output.memory_manager.checkpoint import drift_table, first_start_text
from memqos_cli.output.memory_manager.formatting import describe_finding
from memqos_cli.output.memory_manager.tolerance import tolerance_text
from memqos_cli.output.model import Screen
from memqos_cli.output.screen import labeled, paragraph, sections
from memqos_cli.output.terminal import table


def rebaseline_screen(result: CheckpointRebaseline, inputs: NodeInputs, *, wide: bool) -> Screen:
    """Lay out the changes that an update makes to the checkpoint.

    If there are no changes, explain why. `wide` lists every changed field.
    """
    update, outcome = result.update, result.outcome
    return Screen(
        headline=_headline(result),
        caveat=_caveat(result, inputs),
        body=sections(
            drift_table(update.decision, wide=wide, is_repair=True),
            tolerance_text(update.decision, inputs.validation),
            _changes_table(update) if wide and update.changes else "",
            _files_text(inputs, update, outcome),
        ),
        findings=sorted(
            result.report.findings, key=lambda item: item.rule is not REBASELINE_REFUSED
        ),
        describe=describe_finding,
        background=paragraph(_status(inputs, update, outcome)),
    )


def _headline(result: CheckpointRebaseline) -> str:
    update, outcome = result.update, result.outcome
    if outcome.refusal is not None:
        return "memqos refused to update the checkpoint."
    if update.checkpoint is None:
        return "The sizes in the checkpoint need no update."
    if outcome.written:
        return "memqos updated the sizes in the checkpoint."
    return "memqos can update the sizes in the checkpoint."


def _caveat(result: CheckpointRebaseline, inputs: NodeInputs) -> str:
    """Explain a refusal and its effect on kubelet, or say what remains unknown."""
    decision, refusal = result.update.decision, result.outcome.refusal
    if refusal is not None:
        reason = "" if decision.memory_checks_pass else sentence(refusal)  # or a finding has it
        return f"{reason} {_effect_of_refusal(result, inputs)}".strip()
    if decision.starts and not result.validation.report.is_conclusive:
        return "memqos could not check whether kubelet will start."
    is_first_start = inputs.require_validation().checkpoint is None and inputs.machine_source
    return first_start_text(inputs) if decision.starts and is_first_start else ""


def _effect_of_refusal(result: CheckpointRebaseline, inputs: NodeInputs) -> str:
    decision = result.update.decision
    # A kubelet with a drift tolerance of its own can start without the update.
    may_tolerate = uses_kep_6232(inputs.require_validation())
    verb = "will" if result.validation.report.is_conclusive and not may_tolerate else "might"
    if not decision.memory_checks_pass:
        return f"kubelet {verb} fail to start until this is fixed."
    if decision.largest_drift_bytes:
        return f"kubelet {verb} fail to start as long as the sizes below differ."
    return ""


def _changes_table(update: RebaselineResult) -> str:
    rows = ((change.path, str(change.recorded), str(change.now)) for change in update.changes)
    return table(("FIELD", "CHECKPOINT", "CURRENT"), rows, align_right=(1, 2))


def _files_text(inputs: NodeInputs, update: RebaselineResult, outcome: WriteResult) -> str:
    text = ""
    if update.checkpoint is not None:
        text += labeled("Cause", sentence(explain_drift(update.decision.drifts, inputs.image)))
    text += labeled("File", inputs.checkpoint_path)
    if outcome.backup is not None:
        text += labeled("Backup", outcome.backup)
    return text


def _status(inputs: NodeInputs, update: RebaselineResult, outcome: WriteResult) -> str:
    if outcome.written:
        return (
            f"Updated {counted(len(update.changes), 'field')}. Pods will keep their NUMA "
            "assignments."
        )
    if outcome.refusal is not None or update.checkpoint is None:
        return "No changes were made."
    if inputs.checkpoint_file is None:
        return (
            "This was a dry run. To update the checkpoint, pass --write on the node, or on the "
            "unpacked files."
        )
    return "This was a dry run. To update the checkpoint, pass --write."
