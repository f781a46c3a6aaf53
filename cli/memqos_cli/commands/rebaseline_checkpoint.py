"""The ``memqos rebaseline-checkpoint`` command."""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path
from typing import Any, NoReturn

import click
from attrs import evolve
from click.core import ParameterSource

from memqos.adapters.fs.files import write_atomically
from memqos.adapters.fs.host import Host
from memqos.adapters.node.boot_unit import check_installation, render_unit
from memqos.adapters.node.checkpoint_reader import NodeInputs, is_talos, read_node_access
from memqos.adapters.node.checkpoint_report import report_node
from memqos.adapters.node.rebaseline import write_update
from memqos.adapters.node.scenarios import evaluate_after_update
from memqos.errors import HostIOError, InputError
from memqos.memory_manager import (
    CheckpointRebaseline,
    WriteResult,
    rebaseline,
)
from memqos_cli.installation import (
    absolute_program,
    code_paths,
    installation_command,
    standalone_program,
)
from memqos_cli.options.common import check_tolerance, textfile_option
from memqos_cli.options.kubelet import CheckpointCommand, checkpoint_options, read_node
from memqos_cli.options.report import answer_options
from memqos_cli.output.memory_manager.metrics import validation_metrics
from memqos_cli.output.memory_manager.rebaseline import (
    rebaseline_screen,
)
from memqos_cli.output.memory_manager.tolerance import image_hints
from memqos_cli.output.report import DOCUMENT_FORMATS, Output, finish
from memqos_cli.output.terminal import note, write


_UNIT_PARAMETERS = ("print_unit", "checkpoint", "host", "drift_tolerance")


@click.command(cls=CheckpointCommand, kind="CheckpointRebaseline")
@checkpoint_options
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
    help="Print a systemd unit that re-baselines before each start of kubelet, and exit.",
)
def command(
    *,
    output: Output,
    textfile: str | None,
    do_write: bool,
    backup_dir: str | None,
    no_backup: bool,
    force: bool,
    print_unit: bool,
    **options: Any,
) -> None:
    """Repair a drifted Memory Manager checkpoint without draining the node.

    This is a dry run unless you pass --write, which saves a backup and replaces CHECKPOINT
    atomically. The checkpoint keeps its assignments, format, owner and mode. The update is refused
    if the drift exceeds the tolerance. The tolerance comes from --drift-tolerance or the kubelet
    configuration, and defaults to the result of derive-tolerance. -o wide lists every changed
    field.

    Exits 0 if the checkpoint was updated, can be updated or already matches the node. Exits 1 if
    the update is refused.

    \b
    Examples:
      memqos rebaseline-checkpoint
      memqos rebaseline-checkpoint --write
      memqos rebaseline-checkpoint --print-unit
    """
    if print_unit:
        _print_unit(options["host"], options["checkpoint"], options["drift_tolerance"])
        return
    if no_backup and backup_dir is not None:
        raise click.UsageError("--backup-dir and --no-backup cannot be used together")
    if do_write and options["checkpoint"] == "-":
        raise click.UsageError("--write needs a file to replace, not standard input")
    if textfile is not None:
        with suppress(HostIOError):  # reported when the metrics are published
            write_atomically(textfile, b"")  # an error must not leave the last boot's verdict
    inputs = read_node(**options)
    validation = inputs.validation
    if validation is None:
        raise InputError(
            "file is a kubelet log; pass memory_manager_state instead",
            source=inputs.checkpoint_path,
        )
    if do_write and inputs.checkpoint_file is None:
        raise click.UsageError(
            "--write cannot change an archive or a file with text around the checkpoint; "
            "run the command on the node, or on the unpacked files"
        )
    update = rebaseline(validation)
    outcome = WriteResult(refusal=update.refusal)
    try:
        if do_write:
            outcome = write_update(
                inputs, update, backup_dir=backup_dir, saves_backup=not no_backup, force=force
            )
    finally:
        if textfile is not None:
            after = evaluate_after_update(inputs.host, validation, update, written=outcome.written)
            _publish(textfile, validation_metrics(inputs, *after, before=update.decision))
    checked = report_node(inputs, result=update.decision, program=standalone_program())
    _finish(CheckpointRebaseline(checked, update, outcome), inputs, output)


def _print_unit(host: Host, checkpoint: str | None, drift_tolerance: str | None) -> None:
    context = click.get_current_context()
    for param in context.command.params:
        is_passed = context.get_parameter_source(str(param.name)) is ParameterSource.COMMANDLINE
        if is_passed and param.name not in _UNIT_PARAMETERS:
            raise click.UsageError(f"--print-unit and {param.opts[-1]} cannot be used together")
    check_tolerance(context, None, drift_tolerance)
    arguments = ["--drift-tolerance", drift_tolerance] if drift_tolerance else []
    if checkpoint is not None:
        if Path(checkpoint).name != "memory_manager_state":
            raise click.UsageError("--print-unit needs the path of kubelet's memory_manager_state")
        checkpoint = str(Path(checkpoint).absolute())
        arguments.append(checkpoint)
    host.check()
    if is_talos(host, None):
        raise InputError("Talos has no systemd, so it cannot run the unit")
    node = read_node_access(host, str(Path(checkpoint).parent) if checkpoint else None)
    root_dir = str(Path(node.checkpoint).parent)
    if problem := check_installation(code_paths(), root_dir):
        raise InputError(
            f"{problem}. Install the zipapp or the binary where only root can write, "
            f"and run that copy: {installation_command()}"
        )
    write(render_unit(absolute_program(), root_dir, node.unit or "kubelet", arguments))


def _publish(textfile: str, metrics: str) -> None:
    """Write the metrics. If that fails, print a warning."""
    try:
        write_atomically(textfile, metrics.encode())
    except HostIOError as error:
        note(f"cannot write the metrics: {error}")


def _finish(result: CheckpointRebaseline, inputs: NodeInputs, output: Output) -> NoReturn:
    refusal = result.outcome.refusal
    if result.outcome.kubelet_may_run:
        refusal = f"{refusal}, or use --force to write anyway"
    if output.format not in DOCUMENT_FORMATS:
        result = evolve(result, outcome=evolve(result.outcome, refusal=refusal))
    elif refusal:
        note(f"refused: {refusal}")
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
            note(f"{file} was re-baselined, but writing to standard output failed")
        raise
