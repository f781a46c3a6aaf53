"""Repair a node's checkpoint."""

from __future__ import annotations

import os
from collections.abc import Callable

from attrs import evolve

from memqos.adapters.fs.roots import Root
from memqos.adapters.node.checkpoint.backups import parent_directory
from memqos.adapters.node.checkpoint.reader import NodeInputs
from memqos.adapters.node.checkpoint.report import read_root, report_node
from memqos.adapters.node.checkpoint.writer import (
    KubeletRunningError,
    StateFileError,
    remove_leftovers,
    replace_checkpoint,
)
from memqos.base.arguments import require_booleans, require_optional
from memqos.errors import HostIOError, InputError
from memqos.memory_manager.remediation.rebaseline import (
    RebaselineResult,
    before_upgrade,
    for_repair,
    rebaseline,
)
from memqos.memory_manager.reports.rebaseline import CheckpointRebaseline, WriteResult
from memqos.reporting.findings import Note


def rebaseline_node(
    root: Root = "/",
    *,
    write: bool = False,
    backup_dir: str | os.PathLike[str] | None = None,
    kubelet_version: str | int | None = None,
    drift_tolerance: str | None = None,
) -> CheckpointRebaseline:
    """Repair a drifted checkpoint, as ``memqos rebaseline-checkpoint`` does.

    The file is replaced atomically, after a backup, and keeps its assignments, owner and mode.
    The update is refused if the drift exceeds the tolerance, if kubelet may be running, or if the
    file changes in the meantime.

    Source: KEP-6232, which specifies the same update inside kubelet.

    Args:
        root: The node's root directory or snapshot; this machine by default.
        write: Whether to replace the file. The default is a dry run.
        backup_dir: The directory for the backup. Defaults to that of the checkpoint.
        kubelet_version: Such as ``"1.38"``. Replaces the detected version.
        drift_tolerance: The largest drift to repair, such as ``64Mi``. Defaults to the configured
            tolerance, then to the automatic one.

    Returns:
        The changes, and whether they were written. The report fails if the update was refused.

    Raises:
        HostIOError: A file cannot be read or written.
        InputError: A file is invalid, the node lacks required data, or `write` is set for an
            archive.
        TypeError: An argument has the wrong type.
    """
    require_booleans(write=write)
    if not isinstance(backup_dir, os.PathLike):
        require_optional(backup_dir, str, "backup_dir")
    inputs = read_root(root, kubelet_version, drift_tolerance, allow_unread=True)
    return rebaseline_inputs(inputs, write=write, backup_dir=os.fspath(backup_dir or ""))


def rebaseline_inputs(
    inputs: NodeInputs,
    *,
    write: bool,
    backup_dir: str | None = None,
    saves_backup: bool = True,
    force: bool = False,
    on_outcome: Callable[[RebaselineResult, WriteResult], None] | None = None,
) -> CheckpointRebaseline:
    """Like `rebaseline_node`, for a node that was already read.

    Args:
        inputs: The result of `read_node_inputs`.
        write: Whether to replace the file.
        backup_dir: The directory for the backup. Defaults to that of the checkpoint.
        saves_backup: Whether to save a backup.
        force: Whether to write even if kubelet may be running.
        on_outcome: Called after the attempt to write, even if that raises an error.
    """
    update = rebaseline(inputs.require_validation())
    outcome = WriteResult(refusal=update.refusal)
    try:
        if write:
            outcome = _write_update(
                inputs, update, backup_dir=backup_dir, saves_backup=saves_backup, force=force
            )
    finally:
        if on_outcome is not None:
            on_outcome(update, outcome)
    original = for_repair(before_upgrade(inputs.require_validation()))
    validation = report_node(inputs._replace(validation=original), result=update.decision)
    if outcome.written and update.decision.other_failures:  # Their fixes need no second update.
        updated = inputs._replace(validation=evolve(original, checkpoint=update.checkpoint))
        report = report_node(updated, result=update.decision).report
        validation = evolve(validation, report=report)
    return CheckpointRebaseline(validation, update, outcome)


def _write_update(
    inputs: NodeInputs,
    update: RebaselineResult,
    *,
    backup_dir: str | None,
    saves_backup: bool,
    force: bool,
) -> WriteResult:
    """Write the result of `rebaseline`, or return why that is unsafe. See `replace_checkpoint`.

    Raises:
        HostIOError: A file cannot be written.
        InputError: The checkpoint is not a file of its own.
    """
    path = inputs.checkpoint_file
    if path is None:
        raise InputError("cannot write to an archive; unpack it first", source=inputs.host.root)
    backup_dir = (backup_dir or parent_directory(path)) if saves_backup else None
    if update.checkpoint is None:
        return WriteResult(refusal=update.refusal, notes=_clean_up(path, backup_dir))
    try:
        backup = replace_checkpoint(
            path,
            expected=inputs.require_validation().checkpoint or b"",
            new=update.checkpoint,
            backup_dir=backup_dir,
            host=inputs.host,
            force=force,
        )
    except KubeletRunningError as error:
        return WriteResult(refusal=f"{error}; stop kubelet", kubelet_may_run=True)
    except StateFileError as error:
        return WriteResult(refusal=str(error))
    return WriteResult(written=True, backup=backup)


def _clean_up(path: str, backup_dir: str | None) -> tuple[Note, ...]:
    """Remove temporary files left by an interrupted run. If that fails, return a note."""
    try:
        remove_leftovers(path, backup_dir=backup_dir)
    except HostIOError as error:
        return (Note(f"cannot remove a temporary file left by an earlier run: {error}"),)
    return ()
