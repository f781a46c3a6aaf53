"""Check a node's checkpoint, with the paths, lines and privileges of that node."""

from __future__ import annotations

import os

from attrs import evolve

from memqos.adapters.fs.roots import Root, open_host
from memqos.adapters.node.checkpoint.reader import InputOverrides, NodeInputs, read_node_inputs
from memqos.adapters.node.distribution import read_talos_version
from memqos.adapters.node.kubelet.config import KubeletReader
from memqos.adapters.node.kubelet.given_config import includes_copy
from memqos.adapters.node.kubelet.setting_lines import locate_setting, read_setting_sources
from memqos.adapters.program import find_program
from memqos.base.arguments import require_optional
from memqos.base.versions import parse_version_argument
from memqos.errors import InputError
from memqos.memory_manager.policy.result import ValidationResult
from memqos.memory_manager.remediation.node_access import NodeAccess
from memqos.memory_manager.remediation.talos import TalosNode
from memqos.memory_manager.reports.node_context import NodeContext
from memqos.memory_manager.reports.results import CheckpointValidation
from memqos.memory_manager.reports.validation import (
    place_validation,
    report_log,
    report_validation,
)
from memqos.memory_manager.startup.inputs import is_draft, with_coverage
from memqos.memory_manager.startup.prediction import predict_startup


def node_access(inputs: NodeInputs) -> NodeAccess:
    """Return the paths and privileges that suggested commands must use."""
    path, names = inputs.checkpoint_file, inputs.names
    config = inputs.validation.config if inputs.validation else None
    access = NodeAccess(
        name=inputs.node_name,
        checkpoint=inputs.node_checkpoint,
        unit=inputs.unit,
        distribution=inputs.site.distribution,
        is_k0s=config is not None and config.source.is_k0s,
        shows_flags=config is not None and config.source.shows_flags,
        is_draft=inputs.validation is not None and is_draft(inputs.validation),
        edits_copy=includes_copy(names.config_files, inputs.host) or bool(names.flags),
        talos=TalosNode(read_talos_version(inputs.host, config), inputs.validation),
    )
    if path is None:  # the commands are for another machine
        return access
    is_hidden = inputs.image is not None and inputs.image.status == "hidden"
    needs_root = is_hidden or not os.access(os.path.dirname(path) or ".", os.W_OK)
    is_local = inputs.host.is_local and not inputs.is_copy
    return evolve(
        access,
        checkpoint=path if is_local else inputs.node_checkpoint,
        local_copy=path if inputs.is_copy else None,
        is_local=is_local,
        needs_root=needs_root,
        recheck_helps=is_hidden and os.geteuid() != 0,
        program=(find_program(needs_root=needs_root),),
        arguments=tuple(inputs.names.arguments()),
    )


def report_node(
    inputs: NodeInputs,
    *,
    result: ValidationResult | None = None,
    first_start: bool = False,
) -> CheckpointValidation:
    """Validate a node's checkpoint or explain its log, and locate the findings.

    Args:
        inputs: The result of `read_node_inputs`.
        result: The result to report, if the checkpoint was already validated.
        first_start: Whether to accept a node with neither a checkpoint nor a configuration.

    Raises:
        InputError: The result depends on unknown data, or the log has no known error.
    """
    if inputs.validation is None:
        from memqos.memory_manager.reports.kubelet_log import explain_startup_log  # noqa: PLC0415  # startup time

        try:
            diagnosis = explain_startup_log(inputs.log or "", inputs.image)
        except InputError as error:
            raise error.locate(source=inputs.checkpoint_path) from None
        return report_log(diagnosis, inputs.image, node_context(inputs))
    result = result or predict_startup(inputs.validation, first_start=first_start)
    draft = report_validation(inputs.validation, result, node_context(inputs))
    edited = inputs.site.files.content if inputs.site.files else None
    sources = read_setting_sources(inputs.names.config_files, inputs.host, edited)
    findings = [locate_setting(finding, *sources) for finding in draft.report.findings]
    risk = draft.reboot_risk and locate_setting(draft.reboot_risk, *sources)
    draft = evolve(draft, report=evolve(draft.report, findings=findings), reboot_risk=risk)
    return place_validation(draft, inputs.site)


def node_context(inputs: NodeInputs) -> NodeContext:
    """Return the paths and names that a node's findings use."""
    return NodeContext(
        access=node_access(inputs),
        source="-" if inputs.names.checkpoint == "-" else inputs.checkpoint_path,
        pod_names=inputs.pod_names,
        notes=inputs.notes,
        names=inputs.names,
    )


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
        The result and the findings.

    Raises:
        HostIOError: A file cannot be read.
        InputError: A file is invalid, or the result depends on data that the node lacks.
        TypeError: An argument has the wrong type.
    """
    return report_node(for_startup_check(read_root(root, kubelet_version, drift_tolerance)))


def for_startup_check(inputs: NodeInputs) -> NodeInputs:
    """Set `Coverage.is_startup_check`, unless the input is a log."""
    if inputs.validation is None:
        return inputs
    return inputs._replace(validation=with_coverage(inputs.validation, is_startup_check=True))


def read_root(
    root: Root,
    kubelet_version: str | int | None,
    drift_tolerance: str | None,
    *,
    allow_unread: bool = False,
) -> NodeInputs:
    """Read a node, given the arguments of `validate_node` and of `KubeletReader`."""
    require_optional(drift_tolerance, str, "drift_tolerance")
    version = None if kubelet_version is None else parse_version_argument(kubelet_version)
    host = open_host(root)
    kubelet = KubeletReader(host, version=version, allow_unread=allow_unread)
    return read_node_inputs(host, kubelet, InputOverrides(drift_tolerance=drift_tolerance))
