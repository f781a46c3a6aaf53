"""The ``memqos validate-checkpoint`` command."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import click

from memqos import memory_manager, serialize
from memqos.adapters.fs.files import write_atomically
from memqos.adapters.fs.host import Host
from memqos.adapters.node.checkpoint_reader import WARNING_NEEDS, NodeInputs
from memqos.adapters.node.memory import read_kernel
from memqos.errors import InputError
from memqos.memory_manager import (
    NothingCheckedError,
    Remedy,
    ValidationResult,
    advise,
    validate_checkpoint,
)
from memqos_cli.exit_codes import FAIL, OK
from memqos_cli.options.common import output_option
from memqos_cli.options.kubelet import checkpoint_options, note_missing_inputs, read_node
from memqos_cli.output import document
from memqos_cli.output.memory_manager.checkpoint import (
    validation_fields,
    validation_text,
)
from memqos_cli.output.memory_manager.metrics import validation_metrics
from memqos_cli.output.memory_manager.next_step import CheckpointCommand
from memqos_cli.output.results import append_hint
from memqos_cli.output.terminal import note, write


@click.command(cls=CheckpointCommand)
@checkpoint_options
@output_option("wide", "prometheus")
def command(output: str, textfile: str | None, **options: Any) -> None:
    """Check whether kubelet accepts its Memory Manager checkpoint, and show how to fix it.

    CHECKPOINT defaults to memory_manager_state in kubelet's --root-dir. You can also pass a
    kubelet log or a snapshot.

    The command also checks cpu_manager_state and the Topology Manager's NUMA node limit. On a
    machine that is not a Kubernetes node, pass --kubelet-config to check only the configuration.
    -o wide adds exact bytes and lists the containers that hold memory.

    Exits 0 if the checks pass, and 1 if one fails.

    \b
    Examples:
      memqos validate-checkpoint
      memqos validate-checkpoint --drift-tolerance auto -o json
      memqos validate-checkpoint state.json --machine-info machine.json --iomem iomem.txt
      journalctl -u kubelet | memqos validate-checkpoint -
    """
    inputs = read_node(**options)
    needs_metrics = textfile is not None or output == "prometheus"
    scenarios = _evaluate_scenarios(inputs, options["host"]) if needs_metrics else {}
    if textfile is not None and scenarios and scenarios["configured"].verdict is None:
        # Publish "unknown" now, because validation is about to raise the reason.
        write_atomically(textfile, validation_metrics(inputs, None, scenarios).encode())

    try:
        result, remedy = _validate(inputs, first_start=options["first_start"])
    except NothingCheckedError as error:
        if textfile is not None:
            write_atomically(textfile, b"")  # do not leave an earlier verdict
        message = f"{error}; pass CHECKPOINT or --kubelet-config"
        raise InputError(message, source=inputs.checkpoint_path) from None

    if textfile is not None:
        write_atomically(textfile, validation_metrics(inputs, result, scenarios).encode())
    if output in ("text", "wide"):
        write(validation_text(inputs, result, remedy, wide=output == "wide"))
    elif output == "prometheus":
        write(validation_metrics(inputs, result, scenarios))
    else:
        fields = validation_fields(inputs, result, remedy)
        write(document.render(serialize.document("CheckpointValidation", fields), output))
    assumptions = inputs.validation.assumptions if inputs.validation else ()
    for text in (*assumptions, *inputs.warnings, *result.warnings):
        note(append_hint(text, WARNING_NEEDS.get(text)))
    note_missing_inputs(inputs)
    click.get_current_context().exit(OK if result.starts else FAIL)


def _validate(inputs: NodeInputs, *, first_start: bool) -> tuple[ValidationResult, Remedy]:
    if inputs.validation is not None:
        result = validate_checkpoint(inputs.validation, first_start=first_start)
        return result, advise(inputs.validation, result)
    try:
        # The package loads the log parser on first use.
        diagnosis = memory_manager.explain_log(inputs.log or "", inputs.image)
    except InputError as error:
        raise error.locate(source=inputs.checkpoint_path) from None
    return diagnosis.decision, diagnosis.advice


def _evaluate_scenarios(inputs: NodeInputs, host: Host) -> Mapping[str, memory_manager.NodeResult]:
    """Validate the checkpoint once for each drift tolerance shown in the Prometheus metrics."""
    from memqos.adapters.node.boot_history import read_boots  # startup time  # noqa: PLC0415

    if inputs.validation is None:
        return {}
    history = read_boots(host)
    if history.warning:
        note(history.warning)
    return memory_manager.what_if(
        inputs.validation, kernel_release=read_kernel(host), boots=history.boots
    )
