"""Render the result of a re-baseline as JSON or text."""

from __future__ import annotations

from typing import Any

from attrs import frozen

from memqos._util import counted
from memqos.adapters.node.checkpoint_reader import NodeInputs
from memqos.memory_manager import RebaselineResult, Remedy, explain_drift
from memqos.serialize import pick
from memqos_cli.output.memory_manager.checkpoint import (
    drift_table,
    findings_text,
    validation_fields,
)
from memqos_cli.output.results import skipped_text
from memqos_cli.output.screen import labeled, paragraph, sections, sentence, verdict_line
from memqos_cli.output.terminal import table


@frozen(kw_only=True)
class WriteResult:
    """The outcome of an attempt to replace the checkpoint.

    Attributes:
        written: Whether the file was replaced.
        backup: The path of the backup, if one was saved.
        refusal: The reason that memqos declined to write the file.
    """

    written: bool = False
    backup: str | None = None
    refusal: str | None = None


def rebaseline_fields(
    inputs: NodeInputs, update: RebaselineResult, remedy: Remedy, outcome: WriteResult
) -> dict[str, Any]:
    """Convert a result to a CheckpointRebaseline document."""
    changes = () if outcome.refusal else update.changes
    return validation_fields(inputs, update.decision, remedy) | {
        "written": outcome.written,
        "backup": outcome.backup,
        "changes": [pick(change, "path recorded now") for change in changes],
    }


def rebaseline_text(
    inputs: NodeInputs,
    update: RebaselineResult,
    remedy: Remedy,
    outcome: WriteResult,
    *,
    wide: bool,
) -> str:
    """Format the changes that a re-baseline makes to the checkpoint.

    If there are no changes, explain why. `wide` lists every changed field.
    """
    result = update.decision
    tolerance_bytes = result.tolerance.bytes if result.tolerance else None
    has_findings = result.order_dependent or not result.starts
    return sections(
        _verdict(update, outcome),
        drift_table(result.drifts, tolerance_bytes, wide=wide),
        _changes_table(update) if wide and update.changes else "",
        findings_text(inputs, result, remedy) if has_findings else "",
        skipped_text(result.skipped),
        _summary(inputs, update, outcome),
    )


def _verdict(update: RebaselineResult, outcome: WriteResult) -> str:
    if outcome.refusal is not None:
        reason = paragraph(sentence(outcome.refusal), indent=2)
        return verdict_line(False, "refused to re-baseline the checkpoint.") + reason
    if update.checkpoint is None:
        text = "nothing to re-baseline"
    elif outcome.written:
        text = "re-baselined the checkpoint"
    else:
        text = "the checkpoint can be re-baselined"
    if not update.decision.starts:
        text += ", but another check fails"
    return verdict_line(True, f"{text}.")


def _changes_table(update: RebaselineResult) -> str:
    rows = ((change.path, str(change.recorded), str(change.now)) for change in update.changes)
    return table(("FIELD", "CHECKPOINT", "CURRENT"), rows, align_right=(1, 2))


def _summary(inputs: NodeInputs, update: RebaselineResult, outcome: WriteResult) -> str:
    text = ""
    if update.checkpoint is not None:
        text += labeled("Cause", sentence(explain_drift(update.decision.drifts, inputs.image)))
    text += labeled("File", inputs.checkpoint_path)
    if outcome.backup is not None:
        text += labeled("Backup", outcome.backup)
    if outcome.written:
        status = (
            f"Updated {counted(len(update.changes), 'field')}. Pods keep their NUMA assignments."
        )
    elif outcome.refusal is not None or update.checkpoint is None:
        status = "No changes were made."
    elif inputs.checkpoint_file is None:
        status = "Dry run. Re-run with --write on the node, or on the unpacked files."
    else:
        status = "Dry run. Re-run with --write to apply."
    return sections(text, paragraph(status))
