"""Report on a node's checkpoint, with the paths, lines and privileges of that node."""

from __future__ import annotations

import os
from collections.abc import Callable, Sequence

from attrs import evolve

from memqos import memory_manager
from memqos.adapters.fs.host import Host
from memqos.adapters.node.checkpoint_reader import NodeInputs, read_node_access
from memqos.adapters.node.config_files import ConfigFiles
from memqos.errors import InputError
from memqos.kubelet.config import KubeletConfig
from memqos.kubelet.edits import fields_to_set_as_flags
from memqos.memory_manager import (
    NodeAccess,
    Remedy,
    ReservationPlan,
    ValidationResult,
    plan_steps,
    validate_checkpoint,
)
from memqos.memory_manager.report import (
    CheckpointValidation,
    NodeContext,
    report_log,
    report_validation,
)
from memqos.results import Command


def node_access(inputs: NodeInputs) -> NodeAccess:
    """Return the paths and privileges that suggested commands must use."""
    path = inputs.checkpoint_file
    access = NodeAccess(
        name=inputs.node_name,
        checkpoint=inputs.node_checkpoint,
        unit=inputs.unit,
        flag_fields=fields_to_set_as_flags(
            inputs.validation.config if inputs.validation else None
        ),
    )
    if inputs.log is not None or path is None:  # the commands are for another machine
        return access
    is_hidden = inputs.image is not None and inputs.image.status == "hidden"
    return evolve(
        access,
        checkpoint=inputs.node_checkpoint if inputs.is_copy else path,
        local_copy=path if inputs.is_copy else None,
        is_local=inputs.host.root == "/",
        needs_root=is_hidden or not os.access(os.path.dirname(path) or ".", os.W_OK),
        recheck_helps=is_hidden and os.geteuid() != 0,
    )


def report_node(
    inputs: NodeInputs,
    *,
    result: ValidationResult | None = None,
    first_start: bool = False,
    command: Callable[[Remedy], Command] | None = None,
) -> CheckpointValidation:
    """Validate a node's checkpoint or explain its log, and locate the findings.

    Args:
        inputs: The result of `read_node_inputs`.
        result: The result to report, if the checkpoint was already validated.
        first_start: Whether to accept a node with neither a checkpoint nor a configuration.
        command: See `NodeContext.command`.

    Raises:
        InputError: The verdict depends on unknown data, or the log has no known error.
    """
    node = NodeContext(
        access=node_access(inputs),
        source="-" if inputs.is_stdin else inputs.checkpoint_path,
        pod_names=inputs.pod_names,
        notes=inputs.notes,
        command=command,
    )
    if inputs.validation is not None:
        result = result or validate_checkpoint(inputs.validation, first_start=first_start)
        validation = report_validation(inputs.validation, result, node)
    else:
        try:
            # The package loads the log parser on first use.
            diagnosis = memory_manager.explain_log(inputs.log or "", inputs.image)
        except InputError as error:
            raise error.locate(source=inputs.checkpoint_path) from None
        validation = report_log(diagnosis, inputs.image, node)
    files = ConfigFiles(
        inputs.host, inputs.config_files, node.access.flag_fields, inputs.log or ""
    )
    return evolve(validation, report=files.add_locations(validation.report))


def place_reservation(
    plan: ReservationPlan, host: Host, config: KubeletConfig | None, names: Sequence[str]
) -> ReservationPlan:
    """Return the plan with the node's own files, flags and commands in its advice.

    Args:
        plan: The result of `plan_reservation`.
        host: The node.
        config: kubelet's current configuration.
        names: The files that `config` was read from. Empty if it was discovered on the node.
    """
    advice = plan.advice
    if advice is None:
        return plan
    if plan.rollout:
        root_dir = config.root_dir if config and names else None
        advice = plan_steps(plan.rollout, read_node_access(host, root_dir))
    files = ConfigFiles(host, names, fields_to_set_as_flags(config))
    return evolve(plan, advice=files.place_edits(advice))
