"""The ``memqos rebaseline-checkpoint`` command."""

from __future__ import annotations

from functools import partial
from pathlib import Path
from typing import NoReturn

import click
from attrs import evolve

from memqos.adapters.fs.host import Host
from memqos.adapters.fs.metrics_file import MetricsFile
from memqos.adapters.node.checkpoint.boot_unit import MemqosInstallation, prepare_unit
from memqos.adapters.node.checkpoint.reader import NodeInputs
from memqos.adapters.node.checkpoint.rebaseline import rebaseline_inputs
from memqos.errors import HostIOError
from memqos.memory_manager.remediation.rebaseline import RebaselineResult
from memqos.memory_manager.reports.rebaseline import CheckpointRebaseline, WriteResult
from memqos.memory_manager.reports.scenarios import after_update
from memqos_cli.installation import absolute_program, code_paths
from memqos_cli.options.common import passed_parameters, textfile_option, verbosity_options
from memqos_cli.options.kubelet import CheckpointOptions, checkpoint_options
from memqos_cli.options.report import ReportCommand, answer_options
from memqos_cli.output.memory_manager.metrics import validation_metrics
from memqos_cli.output.memory_manager.rebaseline import rebaseline_screen
from memqos_cli.output.memory_manager.tolerance import image_hints
from memqos_cli.output.model import DOCUMENT_FORMATS, Output
from memqos_cli.output.report import finish
from memqos_cli.output.terminal import note, write


_UNIT_PARAMETERS = ("print_unit", "checkpoint", "root", "drift_tolerance")


@click.command(cls=ReportCommand, kind="CheckpointRebaseline", reads_settings=False)
@checkpoint_options
@verbosity_options
@textfile_option
@answer_options("wide")
@click.option(
    "--write",
    "do_write",
    is_flag=True,
    help="Replace the checkpoint file. Without this option, only show the changes.",
)
@click.option(
    "--backup-dir",
    metavar="DIR",
    help="Directory for the backup.  [default: next to the checkpoint]",
)
@click.option("--no-backup", is_flag=True, help="Do not save a backup.")
@click.option("--force", is_flag=True, help="Write even if kubelet may be running.")
@click.option(
    "--print-unit",
    is_flag=True,
    help="Print a systemd unit that updates the checkpoint before each start of kubelet, and "
    "exit.",
)
def command(
    *,
    output: Output,
    textfile: MetricsFile | None,
    do_write: bool,
    backup_dir: str | None,
    no_backup: bool,
    force: bool,
    print_unit: bool,
    node: CheckpointOptions,
) -> None:
    """Repair a drifted Memory Manager checkpoint without draining the node.

    A reboot can change the size of a NUMA node, and kubelet then rejects its checkpoint. That
    change is called drift. This command writes the current sizes to the checkpoint.

    This is a dry run unless you pass --write, which saves a backup and replaces CHECKPOINT
    atomically. The checkpoint keeps its assignments, format, owner and mode. The update is refused
    if the drift exceeds the tolerance, or if the tolerance is off. The tolerance comes from
    --drift-tolerance, or else from the configuration of a kubelet that may implement KEP-6232. No
    release up to 1.38 does. The default is the result of derive-tolerance. -o wide lists every
    changed field.

    Exits 0 if the checkpoint was updated, can be updated or already matches the node. Exits 1 if
    the update is refused.

    \b
    Examples:
      memqos rebaseline-checkpoint
      memqos rebaseline-checkpoint --write
      memqos rebaseline-checkpoint --print-unit
    """
    node = node.open_snapshot()
    if print_unit:
        _print_unit(node.host, node.checkpoint, node.drift_tolerance)
        return
    if no_backup and backup_dir is not None:
        raise click.UsageError("--backup-dir and --no-backup cannot be used together")
    if do_write and node.checkpoint == "-":
        raise click.UsageError("--write needs a file to replace, not standard input")
    if textfile is not None:
        textfile.discard_outdated()  # a crash must not leave the last boot's verdict
    inputs = node.read(allow_unread=True)
    inputs.require_validation()
    if do_write and inputs.checkpoint_file is None:
        raise click.UsageError(
            "--write cannot change an archive or a file with text around the checkpoint; "
            "run the command on the node, or on the unpacked files"
        )
    result = rebaseline_inputs(
        inputs,
        write=do_write,
        backup_dir=backup_dir,
        saves_backup=not no_backup,
        force=force,
        on_outcome=None if textfile is None else partial(_publish, textfile, inputs),
    )
    _finish(result, inputs, output)


def _print_unit(host: Host, checkpoint: str | None, drift_tolerance: str | None) -> None:
    for param in passed_parameters(click.get_current_context()):
        if param.name not in _UNIT_PARAMETERS:
            raise click.UsageError(f"--print-unit and {param.opts[-1]} cannot be used together")
    if checkpoint is not None and Path(checkpoint).name != "memory_manager_state":
        raise click.UsageError("--print-unit needs the path of kubelet's memory_manager_state")
    arguments = ["--drift-tolerance", drift_tolerance] if drift_tolerance else []
    installation = MemqosInstallation(absolute_program(), code_paths())
    write(prepare_unit(host, installation, checkpoint=checkpoint, options=arguments))


def _publish(
    textfile: MetricsFile, inputs: NodeInputs, update: RebaselineResult, outcome: WriteResult
) -> None:
    """Write the metrics for the checkpoint that is now on disk. If that fails, print a warning."""
    after = after_update(inputs.require_validation(), update, written=outcome.written)
    try:
        textfile.write(validation_metrics(inputs, after, before=update.decision))
    except HostIOError as error:
        note(f"cannot write the metrics: {error}")


def _finish(result: CheckpointRebaseline, inputs: NodeInputs, output: Output) -> NoReturn:
    refusal = result.outcome.refusal
    if result.outcome.kubelet_may_run:
        refusal = f"{refusal}, or use --force to write anyway"
    if output.format not in DOCUMENT_FORMATS:
        result = evolve(result, outcome=evolve(result.outcome, refusal=refusal))
    elif refusal:
        note(f"the update was refused: {refusal}")
    try:
        finish(
            result,
            output,
            lambda: rebaseline_screen(result, inputs, wide=output.is_wide),
            hints=image_hints(inputs.image),
        )
    except OSError:
        if result.outcome.written:
            file = inputs.checkpoint_file
            note(f"{file} was updated, but writing to standard output failed")
        raise
