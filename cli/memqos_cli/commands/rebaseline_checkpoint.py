"""``memqos rebaseline-checkpoint``."""

from __future__ import annotations

from contextlib import suppress
from typing import Any

import click
from attrs import evolve

from memqos.adapters.fs.files import write_atomically
from memqos.adapters.fs.host import Host
from memqos.adapters.node.boot_history import read_boots
from memqos.adapters.node.checkpoint_reader import NodeInputs
from memqos.adapters.node.checkpoint_writer import (
    KubeletRunningError,
    StateFileError,
    parent_directory,
    remove_leftovers,
    replace_checkpoint,
)
from memqos.adapters.node.memory import read_kernel
from memqos.errors import HostIOError, InputError
from memqos.memory_manager import (
    RebaselineResult,
    Remedy,
    ValidationInput,
    advise,
    evaluate,
    rebaseline,
    validate_checkpoint,
    what_if,
)
from memqos_cli.exit_codes import NO, YES
from memqos_cli.options.common import output_option, textfile_option
from memqos_cli.options.kubelet import checkpoint_options, note_missing_inputs, read_node
from memqos_cli.output import document
from memqos_cli.output.memory_manager.checkpoint import Outcome, rebaseline_text, validation_fields
from memqos_cli.output.memory_manager.metrics import validation_metrics
from memqos_cli.output.memory_manager.next_step import CheckpointCommand
from memqos_cli.output.terminal import note, write


@click.command(cls=CheckpointCommand)
@checkpoint_options
@textfile_option
@output_option()
@click.option(
    "--write",
    "do_write",
    is_flag=True,
    help="Replace the file. Without this option, only show the changes.",
)
@click.option(
    "--backup-dir", metavar="DIR", help="Put the backup here.  [default: beside the checkpoint]"
)
@click.option("--no-backup", is_flag=True, help="Make no backup.")
@click.option("--force", is_flag=True, help="Write even if kubelet is running, or may be.")
def command(
    *,
    output: str,
    textfile: str | None,
    do_write: bool,
    backup_dir: str | None,
    no_backup: bool,
    force: bool,
    **options: Any,
) -> None:
    """Update the Memory Manager CHECKPOINT to the machine state of this boot.

    Shows what would change. With --write, makes a backup and replaces the file atomically; its
    format, assignments, owner and mode stay the same. Refuses a drift that is larger than kubelet
    tolerates or, where kubelet has no tolerance, larger than memory-drift-tolerance: auto would
    allow. Exits 0 when kubelet starts with the file, or will once it is written, and 1 when memqos
    refuses.

    \b
    Examples:
      memqos rebaseline-checkpoint
      memqos rebaseline-checkpoint --write
    """
    if no_backup and backup_dir is not None:
        raise click.UsageError("--backup-dir and --no-backup cannot be used together")
    if do_write and options["checkpoint"] == "-":
        raise click.UsageError("--write needs a file to replace, not standard input")
    if textfile is not None:
        with suppress(HostIOError):  # reported when the metrics are published
            write_atomically(textfile, b"")  # an error must not leave the last boot's verdict
    inputs = read_node(**options)
    start, path = inputs.validation, inputs.checkpoint_file
    if start is None:
        raise InputError(
            "a kubelet log; give the checkpoint itself", source=inputs.checkpoint_path
        )
    if do_write and path is None:
        raise click.UsageError(
            "--write cannot change an archive, or a copy with other text in it; run this on the "
            "node, or on the unpacked files"
        )
    validate_checkpoint(start)  # raises where the answer is not known
    made = rebaseline(start)
    outcome = Outcome(refusal=made.refusal)
    try:
        if do_write and path is not None:
            backup_dir = None if no_backup else backup_dir or parent_directory(path)
            outcome = _write(
                options["host"], path, start, made, backup_dir=backup_dir, force=force
            )
    finally:
        if textfile is not None:
            _publish(textfile, options["host"], inputs, start, made, written=outcome.written)
    _report(inputs, made, advise(start, made.decision), outcome, output)
    for warning in (*start.assumptions, *inputs.warnings, *made.decision.warnings):
        note(warning)
    note_missing_inputs(inputs)
    click.get_current_context().exit(NO if outcome.refusal else YES)


def _write(
    host: Host,
    path: str,
    start: ValidationInput,
    result: RebaselineResult,
    *,
    backup_dir: str | None,
    force: bool,
) -> Outcome:
    if result.checkpoint is None:
        _tidy(path, backup_dir)
        return Outcome(refusal=result.refusal)
    try:
        backup = replace_checkpoint(
            path,
            expected=start.checkpoint or b"",
            new=result.checkpoint,
            backup_dir=backup_dir,
            host=host,
            force=force,
        )
    except KubeletRunningError as error:
        return Outcome(refusal=f"{error}; stop kubelet, or use --force to write anyway")
    except StateFileError as error:
        return Outcome(refusal=str(error))
    return Outcome(written=True, backup=backup)


def _publish(
    textfile: str,
    host: Host,
    inputs: NodeInputs,
    start: ValidationInput,
    result: RebaselineResult,
    *,
    written: bool,
) -> None:
    """Write metrics for the checkpoint that is now on disk. A failure is only a warning."""
    checkpoint = result.checkpoint if written else start.checkpoint
    # --drift-tolerance bounds the re-baseline, but kubelet does not run with it.
    current = evolve(start, checkpoint=checkpoint, drift_tolerance=None)
    results = what_if(current, kernel_release=read_kernel(host), boots=read_boots(host).boots)
    is_pending = result.checkpoint is not None and not written
    is_unknown = results["configured"].verdict is None
    decision = (
        None if is_unknown or (is_pending and evaluate(current).starts) else evaluate(current)
    )
    metrics = validation_metrics(inputs, decision, results, before=result.decision)
    try:
        write_atomically(textfile, metrics.encode())
    except HostIOError as error:
        note(f"cannot write the metrics: {error}")


def _report(
    inputs: NodeInputs, made: RebaselineResult, advice: Remedy, outcome: Outcome, output: str
) -> None:
    if output == "text":
        text = rebaseline_text(inputs, made, advice, outcome)
    else:
        fields = validation_fields(inputs, made.decision, advice)
        fields |= {
            "written": outcome.written,
            "backup": outcome.backup,
            "changes": [change._asdict() for change in made.changes if not outcome.refusal],
        }
        text = document.render("CheckpointRebaseline", fields, output)
    try:
        write(text)
    except OSError:
        if outcome.written:
            file = inputs.checkpoint_file
            note(f"{file} is re-baselined, but standard output cannot be written")
        raise
    if outcome.refusal and output != "text":
        note(f"refused: {outcome.refusal}")


def _tidy(path: str, backup_dir: str | None) -> None:
    """Remove what a killed run left; the answer does not depend on it."""
    try:
        remove_leftovers(path, backup_dir=backup_dir)
    except HostIOError as error:
        note(f"cannot remove a temporary file of an earlier run: {error}")
