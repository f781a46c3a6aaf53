"""``memqos rebaseline-checkpoint``."""

from __future__ import annotations

from typing import Any

import click

from memqos.adapters.node.checkpoint_reader import StartInputs
from memqos.adapters.node.checkpoint_writer import (
    KubeletRunningError,
    StateFileError,
    beside,
    remove_leftovers,
    replace_checkpoint,
)
from memqos.errors import InputError, MachineError
from memqos.memory_manager import Advice, Rebaselined, advise, rebaseline, validate_start
from memqos_cli.exit_codes import NO, YES
from memqos_cli.options.common import output_option
from memqos_cli.options.kubelet import checkpoint_options, read_node
from memqos_cli.output import document
from memqos_cli.output.memory_manager.checkpoint import Outcome, rebaseline_text, validation_fields
from memqos_cli.output.memory_manager.next_step import CheckpointCommand, next_command, next_step
from memqos_cli.output.terminal import note, write


@click.command(cls=CheckpointCommand)
@checkpoint_options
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
    output: str,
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
    inputs = read_node(**options)
    start, path = inputs.start, inputs.checkpoint_file
    if start is None:
        raise InputError(
            "a kubelet log; give the checkpoint itself", source=inputs.checkpoint_path
        )
    if do_write and path is None:
        raise click.UsageError(
            "--write cannot change an archive, or a copy with other text in it; run this on the "
            "node, or on the unpacked files"
        )
    validate_start(start)  # raises where the answer is not known
    made = rebaseline(start)
    outcome = Outcome(refusal=made.refusal)
    if do_write and path is not None and made.checkpoint is None:
        _tidy(path, backup_dir)
    elif do_write and path is not None and made.checkpoint is not None:
        try:
            backup = replace_checkpoint(
                path,
                expected=start.checkpoint or b"",
                new=made.checkpoint,
                backup_dir=None if no_backup else backup_dir or beside(path),
                host=options["host"],
                force=force,
            )
            outcome = Outcome(written=True, backup=backup)
        except KubeletRunningError as error:
            outcome = Outcome(refusal=f"{error}; stop kubelet, or use --force to write anyway")
        except StateFileError as error:
            outcome = Outcome(refusal=str(error))
    _report(inputs, made, advise(start, made.decision), outcome, output)
    for warning in (*start.assumptions, *inputs.warnings, *made.decision.warnings):
        note(warning)
    click.get_current_context().exit(NO if outcome.refusal else YES)


def _report(
    inputs: StartInputs, made: Rebaselined, advice: Advice, outcome: Outcome, output: str
) -> None:
    if output == "text":
        text = rebaseline_text(inputs, made, advice, next_step(inputs, advice), outcome)
    else:
        fields = validation_fields(inputs, made.decision, advice, next_command(inputs, advice))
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
    except MachineError as error:
        note(f"cannot remove a temporary file of an earlier run: {error}")
