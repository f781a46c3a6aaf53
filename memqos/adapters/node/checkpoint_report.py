"""Check and repair a node's checkpoint, with the paths, lines and privileges of that node."""

from __future__ import annotations

import os
from collections.abc import Callable, Sequence

from attrs import evolve

from memqos.adapters.fs.host import Host
from memqos.adapters.fs.roots import Root, open_host
from memqos.adapters.node.checkpoint_reader import (
    NodeInputs,
    is_talos,
    read_node_access,
    read_node_inputs,
)
from memqos.adapters.node.checkpoint_writer import (
    KubeletRunningError,
    StateFileError,
    parent_directory,
    replace_checkpoint,
)
from memqos.adapters.node.config_files import ConfigFiles
from memqos.errors import InputError, require_booleans, require_optional
from memqos.kubelet.config import KubeletConfig
from memqos.kubelet.edits import fields_to_set_as_flags
from memqos.memory_manager import (
    RebaselineResult,
    ValidationInput,
    ValidationResult,
    rebaseline,
    validate_checkpoint,
)
from memqos.memory_manager.remediation.advice import Remedy
from memqos.memory_manager.remediation.reservation_plan import ReservationPlan
from memqos.memory_manager.remediation.steps import NodeAccess, plan_steps
from memqos.memory_manager.report import (
    CheckpointRebaseline,
    CheckpointValidation,
    NodeContext,
    WriteResult,
    report_log,
    report_validation,
)
from memqos.results import Command
from memqos.versions import parse_version_argument


def node_access(inputs: NodeInputs) -> NodeAccess:
    """Return the paths and privileges that suggested commands must use."""
    path = inputs.checkpoint_file
    access = NodeAccess(
        name=inputs.node_name,
        checkpoint=inputs.node_checkpoint,
        unit=inputs.unit,
        is_talos=inputs.is_talos,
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
        from memqos.memory_manager.kubelet_log import explain_log  # noqa: PLC0415  # startup time

        try:
            diagnosis = explain_log(inputs.log or "", inputs.image)
        except InputError as error:
            raise error.locate(source=inputs.checkpoint_path) from None
        validation = report_log(diagnosis, inputs.image, node)
    files = ConfigFiles(
        inputs.host, inputs.config_files, node.access.flag_fields, inputs.log or ""
    )
    return evolve(validation, report=files.add_locations(validation.report))


def validate_node(
    root: Root = "/",
    *,
    kubelet_version: str | int | None = None,
    drift_tolerance: str | None = None,
) -> CheckpointValidation:
    """Check whether kubelet starts on a node, as ``memqos validate-checkpoint`` does.

    Source: the startup checks of kubelet's Memory Manager, CPU Manager and Topology Manager.

    Args:
        root: The node's root directory or snapshot; this machine by default.
        kubelet_version: Such as ``"1.38"``. Replaces the detected version.
        drift_tolerance: A ``memory-drift-tolerance`` to simulate, such as ``auto`` or ``64Mi``.

    Returns:
        The verdict and the findings. In their advice, a step that runs memqos has no command.

    Raises:
        HostIOError: A file cannot be read.
        InputError: A file is invalid, or the verdict depends on data that the node lacks.
        TypeError: An argument has the wrong type.
    """
    return report_node(_read_node(root, kubelet_version, drift_tolerance))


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
    inputs = _read_node(root, kubelet_version, drift_tolerance)
    assert inputs.validation is not None  # noqa: S101  # only an explicit file can be a log
    update = rebaseline(inputs.validation)
    checked = report_node(inputs, result=update.decision)
    if not write:
        return CheckpointRebaseline(checked, update, WriteResult(refusal=update.refusal))
    path = inputs.checkpoint_file
    if path is None:
        raise InputError("cannot write to an archive; unpack it first", source=inputs.host.root)
    directory = os.fspath(backup_dir or parent_directory(path))
    outcome = write_update(inputs.host, path, inputs.validation, update, backup_dir=directory)
    return CheckpointRebaseline(checked, update, outcome)


def _read_node(
    root: Root, kubelet_version: str | int | None, drift_tolerance: str | None
) -> NodeInputs:
    require_optional(drift_tolerance, str, "drift_tolerance")
    version = None if kubelet_version is None else parse_version_argument(kubelet_version)
    host = open_host(root)
    return read_node_inputs(host, kubelet_version=version, drift_tolerance=drift_tolerance)


def write_update(
    host: Host,
    path: str,
    inputs: ValidationInput,
    update: RebaselineResult,
    *,
    backup_dir: str | None,
    force: bool = False,
) -> WriteResult:
    """Write the result of `rebaseline`, or return why that is unsafe. See `replace_checkpoint`."""
    if update.checkpoint is None:
        return WriteResult(refusal=update.refusal)
    try:
        backup = replace_checkpoint(
            path,
            expected=inputs.checkpoint or b"",
            new=update.checkpoint,
            backup_dir=backup_dir,
            host=host,
            force=force,
        )
    except KubeletRunningError as error:
        return WriteResult(refusal=f"{error}; stop kubelet", kubelet_may_run=True)
    except StateFileError as error:
        return WriteResult(refusal=str(error))
    return WriteResult(written=True, backup=backup)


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
        access = evolve(read_node_access(host, root_dir), is_talos=is_talos(host, config))
        advice = plan_steps(plan.rollout, access)
    files = ConfigFiles(host, names, fields_to_set_as_flags(config))
    return evolve(plan, advice=files.place_edits(advice))
