"""Report whether kubelet will start with its Memory Manager checkpoint, and what to do if not.

`predict_startup` gives kubelet's verdict. The report adds a finding with a fix for each failure,
warnings about the next reboot, and what memqos could not check. It is a *draft* until its fixes
are *placed*, that is, told which file or flag to change on the node's distribution.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

from attrs import evolve

from memqos.core.iomem import KernelImage
from memqos.kubelet.sources.command_line import flag_setting
from memqos.kubelet.validation import misspellings
from memqos.kubelet.validation.next_start import explain_failures, new_value, report_next_start
from memqos.kubelet.validation.rejections import state_caution
from memqos.memory_manager.policy.result import ValidationResult
from memqos.memory_manager.reasons import WRONG_TOTAL
from memqos.memory_manager.remediation.advisor import advise, advise_with_excess
from memqos.memory_manager.remediation.changes import find_changes
from memqos.memory_manager.remediation.later_failures import later_failures
from memqos.memory_manager.remediation.node_access import default_access
from memqos.memory_manager.remediation.remedy import Action
from memqos.memory_manager.remediation.steps import OPTION_FIELDS, check_node, flag_check
from memqos.memory_manager.remediation.tolerances import kubelet_tolerance, repair_tolerance
from memqos.memory_manager.reports.failure_findings import (
    memory_findings,
    other_findings,
    with_gate_repair,
    with_sources,
)
from memqos.memory_manager.reports.failures import cover_unseen_checkpoints
from memqos.memory_manager.reports.node_context import NodeContext
from memqos.memory_manager.reports.reboot_risk import find_drift_risk, find_threshold_risk
from memqos.memory_manager.reports.results import CheckpointValidation
from memqos.memory_manager.startup.prediction import (
    depends_on_machine,
    hidden_excess,
    predict_startup,
    startup_uncertainty,
)
from memqos.memory_manager.startup.validate import (
    RESERVATION_FITS,
    ValidationInput,
    seen_state_files,
)
from memqos.placement.site import Site, site_of
from memqos.placement.steps import place, place_finding
from memqos.reporting.advice import MissingInput, SkippedCheck, fix
from memqos.reporting.findings import Location, Note, Report


if TYPE_CHECKING:
    from memqos.memory_manager.reports.kubelet_log import LogDiagnosis


def validate_checkpoint(
    inputs: ValidationInput, *, first_start: bool = False
) -> CheckpointValidation:
    """Validate a Memory Manager checkpoint as kubelet does at startup.

    Source: ``validateState`` in kubelet's ``policy_static.go``, and KEP-6232 for the tolerance.

    Args:
        inputs: The checkpoint, NUMA nodes, kubelet configuration and version.
        first_start: Whether to accept a node with neither a checkpoint nor a configuration.

    Returns:
        kubelet's decision, and a finding for each failed check. A rejection is a result, not an
        error. Locations and advice use kubelet's default paths; for those of a particular node,
        call `memqos.adapters.validate_node`.

    Raises:
        InputError: The result or the advice depends on unknown configuration fields or
            node data, or there is nothing to validate.

    >>> from memqos import Hugepages
    >>> pools = (Hugepages(2048, pages=0), Hugepages(1048576, pages=0))
    >>> node = NUMANode(0, memory_bytes=8 << 30, hugepages=pools)
    >>> machine = Machine((node,), capacity_bytes=8 << 30)
    >>> inputs = ValidationInput(machine=machine, checkpoint=b"{", kernel_image=None, config=None)
    >>> validation = validate_checkpoint(inputs)
    >>> validation.starts, validation.report.findings[0].code
    (False, 'checkpoint-invalid-json')
    """
    draft = report_validation(inputs, predict_startup(inputs, first_start=first_start))
    return place_validation(draft, site_of(inputs.config))


def report_validation(
    inputs: ValidationInput, result: ValidationResult, node: NodeContext | None = None
) -> CheckpointValidation:
    """Describe each failed startup check as a finding, with the steps that fix it.

    A rejected setting has the same code as in `memqos.plan_cgroups`. It is reported even if
    kubelet would stop at another error before it reaches that setting. No fix is placed.

    Args:
        inputs: The node that was validated.
        result: The result of `predict_startup` for those inputs.
        node: The paths and names to use. By default, those of a kubeadm node.

    Returns:
        The report, whose status is FAIL unless `ValidationResult.starts` is true. It is UNKNOWN
        instead of OK if that depends on a node's unknown configuration or version.

    Raises:
        MissingInputError: The advice depends on unknown configuration fields or node data.
    """
    if node is None:
        node = NodeContext(access=default_access(inputs))
    access = evolve(
        node.access,
        repair_tolerance=repair_tolerance(inputs),
        needs_service=not inputs.coverage.is_rebaselined or bool(repair_tolerance(inputs)),
        kubelet_tolerance=kubelet_tolerance(inputs),
    )
    node = evolve(node, access=access, changes=find_changes(inputs))
    skipped = result.skipped
    hidden = hidden_excess(inputs, result)
    is_other_machine = any(note.needs is MissingInput.MATCHING_MACHINE for note in node.notes)
    if hidden and is_other_machine:
        hidden = None  # The reservations may well fit the node that the checkpoint came from.
        skipped += (SkippedCheck(RESERVATION_FITS, MissingInput.MATCHING_MACHINE),)
    remedy = advise_with_excess(inputs) if hidden else advise(inputs, result)
    remedy = cover_unseen_checkpoints(inputs, remedy)
    risk = find_drift_risk(inputs, result, node)
    failures = [(result, remedy), *([(hidden, remedy)] if hidden else [])]
    failures += (
        (later, explained)
        for later, explained in later_failures(inputs, result, remedy)
        if not (is_other_machine and depends_on_machine(later))
    )
    distinct = {
        (finding.code, finding.message, finding.location): with_sources(
            finding, failed, node.changes
        )
        for failed, explained in failures
        for finding in memory_findings(failed, explained, node)
    }
    findings = [*distinct.values(), *other_findings(inputs, result, node)]
    findings = with_gate_repair(findings, inputs, access)
    if inputs.config is not None:
        is_node = inputs.coverage.is_node or inputs.checkpoint is not None
        findings += misspellings(inputs.config, inputs.minor_version, is_node=is_node)
    findings += node.access.talos.flag_warnings(node.names.flags if node.names else ())
    threshold_risk = find_threshold_risk(inputs, result, risk if result.starts else None)
    # The cause of a wrong total already explains the percentage.
    if threshold_risk and not any(failed.reason in WRONG_TOTAL for failed, _ in failures):
        findings.append(threshold_risk)
    notes = [*inputs.notes, *node.notes, *result.notes]
    if remedy.action is Action.NONE:
        notes += state_notes(inputs)
    if result.assumption:
        notes.append(result.assumption.note)
    report = Report(
        findings=findings,
        skipped=skipped,
        notes=notes,
        unchecked=(*_unchecked(inputs), *result.unchecked),
    )
    return CheckpointValidation(
        report=explain_failures(report, inputs.config) + _next_start_report(inputs, report, node),
        result=result,
        remedy=remedy,
        inputs=inputs,
        image=inputs.kernel_image,
        pod_names=node.pod_names,
        reboot_risk=threshold_risk or risk,
    )


def place_validation(draft: CheckpointValidation, site: Site) -> CheckpointValidation:
    """Apply `place` to the result of `report_validation`."""
    risk = draft.reboot_risk
    return evolve(
        draft,
        report=place(draft.report, site),
        reboot_risk=risk and evolve(risk, advice=place_finding(risk, site)),
    )


def state_notes(inputs: ValidationInput | None) -> list[Note]:
    """Return the `state_caution` for a configuration that is checked off its node."""
    if inputs is None or inputs.config is None or inputs.coverage.is_node:
        return []
    return list(map(Note, state_caution(inputs.config, seen_state_files(inputs))))


def _unchecked(inputs: ValidationInput) -> Iterator[Note]:
    if uncertainty := startup_uncertainty(inputs):
        yield uncertainty
    if inputs.coverage.is_node and inputs.config is None and not inputs.coverage.config_gap:
        yield Note(
            "the node's kubelet configuration was not found, so a changed policy or reservation "
            "would go unnoticed",
            MissingInput.KUBELET_CONFIG,
        )


def _next_start_report(inputs: ValidationInput, checks: Report, node: NodeContext) -> Report:
    """Run `report_next_start`, and advise the command that checks the edits if there is one."""
    start = inputs.config.source.next_start if inputs.config else None
    if start is None or not inputs.coverage.is_node or inputs.coverage.is_repair:
        return Report()
    report = report_next_start(start, checks)
    values = {flag_setting(edit.flag): new_value(edit) for edit in start.edits}
    # The flags depend on each other, so one command must check all of them.
    if not (node.names and all(values.values()) and OPTION_FIELDS.issuperset(values)):
        return report
    advice = flag_check(values, node.names, node.access)
    return report.with_advice(lambda finding: advice if finding.setting else finding.advice)


def report_log(
    diagnosis: LogDiagnosis, image: KernelImage | None, node: NodeContext
) -> CheckpointValidation:
    """Describe the failure in a kubelet log. The only advised step is to check the node."""
    result = diagnosis.decision
    advice = fix(
        f"{diagnosis.instruction} A log can be old or forged, so check the node before you "
        "change it.",
        check_node(diagnosis.node),
    )
    findings = [
        evolve(finding, advice=advice, location=Location(node.source, result.log_line))
        for finding in memory_findings(result, diagnosis.advice, node)
    ]
    report = Report(findings=findings, skipped=result.skipped, notes=node.notes)
    return CheckpointValidation(
        report=place(report, site_of(None, diagnosis.distribution, node.access.distribution)),
        result=result,
        remedy=diagnosis.advice,
        inputs=None,
        image=image,
        pod_names=node.pod_names,
    )
