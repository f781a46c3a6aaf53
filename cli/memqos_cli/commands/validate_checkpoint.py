"""``memqos validate-checkpoint``."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import click

from memqos.adapters.fs.files import write_atomically
from memqos.adapters.node.memory import read_kernel
from memqos.errors import InputError
from memqos.memory_manager import advise, validate_checkpoint
from memqos_cli.exit_codes import NO, YES
from memqos_cli.options.common import output_option
from memqos_cli.options.kubelet import checkpoint_options, note_missing_inputs, read_node
from memqos_cli.output import document
from memqos_cli.output.memory_manager.checkpoint import (
    validation_fields,
    validation_text,
)
from memqos_cli.output.memory_manager.next_step import CheckpointCommand
from memqos_cli.output.terminal import note, write


_NOTHING_CHECKED = (
    "no such file, and no kubelet configuration was found, so all checks were skipped; pass "
    "CHECKPOINT or --kubelet-config"
)


@click.command(cls=CheckpointCommand)
@checkpoint_options
@output_option("wide", "prometheus")
def command(output: str, textfile: str | None, **options: Any) -> None:
    """Show whether kubelet starts with its Memory Manager CHECKPOINT, or why not and what helps.

    CHECKPOINT defaults to memory_manager_state in kubelet's --root-dir. It can also be a kubelet
    log, as journalctl prints it. Also checks cpu_manager_state and the Topology Manager's NUMA
    node limit. On a machine that is not a node, --kubelet-config checks the configuration alone.
    -o wide lists which containers hold memory.

    Exits 0 when the checks pass, and 1 when one fails. Writes only --textfile.

    \b
    Examples:
      memqos validate-checkpoint
      memqos validate-checkpoint --drift-tolerance auto -o json
      memqos validate-checkpoint state.json --machine-info machine.json --iomem iomem.txt
      journalctl -u kubelet | memqos validate-checkpoint -
    """
    inputs = read_node(**options)
    results: Mapping[str, Any] = {}
    with_metrics = textfile is not None or output == "prometheus"
    if with_metrics:
        from memqos.adapters.node.boot_history import read_boots
        from memqos.memory_manager import what_if
        from memqos_cli.output.memory_manager.metrics import validation_metrics
    if inputs.validation is not None:
        if with_metrics:
            kernel, (boots, warning) = read_kernel(options["host"]), read_boots(options["host"])
            results = what_if(inputs.validation, kernel_release=kernel, boots=boots)
            if warning:
                note(warning)
        if textfile is not None and results["configured"].verdict is None:
            # The metrics say that it is not known, and the error that follows says why.
            write_atomically(textfile, validation_metrics(inputs, None, results).encode())
        decision = validate_checkpoint(inputs.validation)
        if decision.starts and not inputs.validation.has_input and not options["first_start"]:
            if textfile is not None:
                write_atomically(textfile, b"")  # do not leave an earlier verdict
            raise InputError(_NOTHING_CHECKED, source=inputs.checkpoint_path)
        advice = advise(inputs.validation, decision)
    else:
        from memqos.memory_manager import explain_log

        try:
            answer = explain_log(inputs.log or "", inputs.image)
        except InputError as error:
            raise error.locate(source=inputs.checkpoint_path) from None
        decision, advice = answer.decision, answer.advice
    if textfile is not None:
        write_atomically(textfile, validation_metrics(inputs, decision, results).encode())
    if output in ("text", "wide"):
        write(validation_text(inputs, decision, advice, wide=output == "wide"))
    elif output == "prometheus":
        write(validation_metrics(inputs, decision, results))
    else:
        fields = validation_fields(inputs, decision, advice)
        write(document.render("CheckpointValidation", fields, output))
    assumptions = inputs.validation.assumptions if inputs.validation else ()
    for text in (*assumptions, *inputs.warnings, *decision.warnings):
        note(text)
    note_missing_inputs(inputs)
    click.get_current_context().exit(YES if decision.starts else NO)
