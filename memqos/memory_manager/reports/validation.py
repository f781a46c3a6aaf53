"""Turn the result of checkpoint validation into a report."""

from __future__ import annotations

import posixpath
from collections.abc import Collection, Iterator, Mapping
from enum import Enum, auto
from itertools import groupby
from typing import TYPE_CHECKING, Any, NamedTuple

from attrs import evolve, field, frozen

from memqos.base.quantity import bytes_quantity, format_bytes
from memqos.base.wording import clause, sentence
from memqos.core.iomem import KernelImage
from memqos.kubelet.config import MEMORY_AVAILABLE, eviction_threshold_bytes
from memqos.kubelet.feature_gates import effective_gates
from memqos.kubelet.gate_repairs import describe_gate_repairs
from memqos.kubelet.sources.command_line import flag_setting
from memqos.kubelet.validation import misspellings
from memqos.kubelet.validation.memory_manager import total_flags, with_total_sources
from memqos.kubelet.validation.next_start import explain_failures, new_value, report_next_start
from memqos.kubelet.validation.rejections import CPU_CHECKPOINT, state_caution
from memqos.memory_manager.checkpoint.encoder import machine_state_document
from memqos.memory_manager.checkpoint.loader import LoadedCheckpoint, LoadFailure
from memqos.memory_manager.policy.config import ToleranceSource
from memqos.memory_manager.policy.result import ValidationResult
from memqos.memory_manager.policy.state_comparison import Difference
from memqos.memory_manager.reasons import WRONG_TOTAL, ConfigRejection, Reason
from memqos.memory_manager.remediation.changes import TOTAL, Changes, find_changes
from memqos.memory_manager.remediation.rebaseline import unknown_field_refusal
from memqos.memory_manager.remediation.remedy import (
    Action,
    Remedy,
    advise,
    advise_failure,
    advise_with_excess,
    later_failures,
    with_unseen_cpu_state,
)
from memqos.memory_manager.remediation.steps import (
    CORRECT_CONFIG,
    OPTION_FIELDS,
    InputNames,
    NodeAccess,
    check_node,
    default_access,
    flag_check,
    plan_steps,
    reboot_advice,
)
from memqos.memory_manager.remediation.tolerances import kubelet_tolerance, repair_tolerance
from memqos.memory_manager.remediation.undo import with_undo_first, without_reset
from memqos.memory_manager.startup.prediction import (
    OtherMachineError,
    depends_on_machine,
    hidden_excess,
    predict_startup,
    startup_uncertainty,
)
from memqos.memory_manager.startup.validate import (
    RESERVATION_FITS,
    ValidationInput,
    is_draft,
    seen_state_files,
)
from memqos.placement.site import Site, site_of
from memqos.placement.steps import place, place_finding
from memqos.reporting.advice import (
    KUBELET_CONFIGURATION,
    Edit,
    MissingInput,
    SkippedCheck,
    Step,
    edited_fields,
    fix,
)
from memqos.reporting.findings import Finding, Location, Note, Report
from memqos.reporting.rules import memory_manager as rules
from memqos.reporting.rules.kubelet import CONFIG_DIR_MISSING, FLAG_INVALID, GATE_INVALID
from memqos.reporting.serialize import document, pick


if TYPE_CHECKING:
    from memqos.memory_manager.policy.allocation import Allocation
    from memqos.memory_manager.reports.kubelet_log import LogDiagnosis


@frozen(kw_only=True)
class NodeContext:
    """What a report needs to know about a node, besides the data that was validated.

    Attributes:
        access: The paths and privileges to use in commands.
        source: The checkpoint or log that findings point to. ``-`` is standard input.
        pod_names: The known ``namespace/name`` of each pod, by UID.
        notes: Problems found while reading the node.
        names: The files and settings that the caller passed, if it read a node.
        changes: The settings that the advice offers to restore.
    """

    access: NodeAccess = field(factory=NodeAccess)
    source: str = NodeAccess().checkpoint
    pod_names: Mapping[str, str] = field(factory=dict)
    notes: tuple[Note, ...] = ()
    names: InputNames | None = None
    changes: Changes = field(factory=Changes)

    def with_remedy(self, finding: Finding, remedy: Remedy, *, explains: bool) -> Finding:
        """Give a finding the steps of its remedy.

        If `explains` is set, the remedy's explanation becomes the diagnosis in the evidence.
        """
        diagnosis = remedy.explanation if explains else finding.evidence.get("diagnosis")
        remedy = without_reset(remedy, self.changes)
        advice = plan_steps(remedy, self.access)
        return evolve(
            finding,
            advice=with_undo_first(advice, remedy, self.changes, self.access),
            evidence={
                **finding.evidence,
                "action": remedy.action,
                "diagnosis": sentence(diagnosis) if diagnosis else None,
            },
        )

    def state_location(self, name: str | None = None) -> Location:
        """Return the location of the checkpoint, or of the state file `name` next to it."""
        directory = posixpath.dirname(self.source)
        return Location(posixpath.join(directory, name) if name else self.source, 1)


@frozen(kw_only=True)
class CheckpointValidation:
    """The result of `validate_checkpoint`.

    Attributes:
        report: The findings, skipped checks and notes.
        result: The outcome of kubelet's checks, and its details.
        remedy: The first thing to do.
        inputs: The node, or None if the result comes from a kubelet log.
        image: The kernel image, if known.
        pod_names: The known ``namespace/name`` of each pod, by UID.
        reboot_risk: The ``stays-down`` warning, if it applies. It is also in `report` only if
            it is about a percentage in ``evictionHard``.
    """

    report: Report
    result: ValidationResult
    remedy: Remedy
    inputs: ValidationInput | None = field(repr=False)
    image: KernelImage | None = field(repr=False)
    pod_names: Mapping[str, str] = field(repr=False)
    reboot_risk: Finding | None = None

    @property
    def starts(self) -> bool:
        """Whether all startup checks that ran pass. `report` tells whether that is conclusive."""
        return self.result.starts

    def to_dict(self, fail_on: Collection[str] = ()) -> dict[str, Any]:
        """Return the ``CheckpointValidation`` document. See `Report.failures` for `fail_on`."""
        return document(
            "CheckpointValidation", self.report.to_dict(fail_on), validation_fields(self)
        )


class Scope(Enum):
    """What a validation that passes has checked."""

    CHECKPOINT = auto()
    CONFIG = auto()
    NODE = auto()


def scope_of(validation: CheckpointValidation) -> Scope:
    """Return whether a validation that passes covers the node, or only one of its files."""
    if validation.inputs is not None and validation.inputs.config is None:
        return Scope.CHECKPOINT
    return Scope.CONFIG if validation.result.state_after is None else Scope.NODE


def allocation_of(validation: CheckpointValidation) -> Allocation:
    """Return the assignments and the free memory that the checkpoint records."""
    # The default output does not need this module.
    from memqos.memory_manager.policy import allocation  # noqa: PLC0415

    if validation.inputs is None:
        return allocation.Allocation()
    return allocation.summarize_allocation(
        validation.inputs.resolved.content, validation.pod_names
    )


class CheckpointContents(NamedTuple):
    """What a checkpoint records, for a node whose memory is unknown. Its status is UNKNOWN.

    Attributes:
        checkpoint: The checkpoint.
        report: Why the drift was not checked.
    """

    checkpoint: LoadedCheckpoint
    report: Report

    @classmethod
    def from_error(cls, error: OtherMachineError) -> CheckpointContents | None:
        """Return the contents of another machine's checkpoint, or None if it records no state."""
        loaded = error.inputs.resolved.loaded
        if not isinstance(loaded, LoadedCheckpoint) or not error.inputs.resolved.stored_state:
            return None
        return cls(loaded, Report(unchecked=[Note.from_error(error)]))

    @property
    def allocation(self) -> Allocation:
        """The assignments and the free memory that the checkpoint records."""
        from memqos.memory_manager.policy import allocation  # noqa: PLC0415 - rarely needed

        return allocation.summarize_allocation(self.checkpoint.content)

    def to_dict(self, fail_on: Collection[str] = ()) -> dict[str, Any]:
        """Return a ``CheckpointValidation`` document without a verdict."""
        fields = {
            "checkpoint": _checkpoint_fields(self.checkpoint),
            "recordedState": machine_state_document(self.checkpoint.content.machine_state),
            "allocation": self.allocation.to_dict(),
        }
        return document("CheckpointValidation", self.report.to_dict(fail_on), fields)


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


def place_validation(draft: CheckpointValidation, site: Site) -> CheckpointValidation:
    """Apply `place` to the result of `report_validation`."""
    risk = draft.reboot_risk
    return evolve(
        draft,
        report=place(draft.report, site),
        reboot_risk=risk and evolve(risk, advice=place_finding(risk, site)),
    )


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
    remedy = _cover_unseen_state(inputs, remedy)
    risk = _drift_risk(inputs, result, node)
    failures = [(result, remedy), *([(hidden, remedy)] if hidden else [])]
    failures += (
        (later, explained)
        for later, explained in later_failures(inputs, result, remedy)
        if not (is_other_machine and depends_on_machine(later))
    )
    distinct = {
        (finding.code, finding.message, finding.location): _with_sources(
            finding, failed, node.changes
        )
        for failed, explained in failures
        for finding in _memory_findings(failed, explained, node)
    }
    findings = [*distinct.values(), *_other_findings(inputs, result, node)]
    findings = _with_gate_repair(findings, inputs, access)
    if inputs.config is not None:
        is_node = inputs.coverage.is_node or inputs.checkpoint is not None
        findings += misspellings(inputs.config, inputs.minor_version, is_node=is_node)
    findings += node.access.talos.flag_warnings(node.names.flags if node.names else ())
    threshold_risk = _threshold_risk(inputs, result, risk if result.starts else None)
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
        report=explain_failures(report, inputs.config) + _next_start(inputs, report, node),
        result=result,
        remedy=remedy,
        inputs=inputs,
        image=inputs.kernel_image,
        pod_names=node.pod_names,
        reboot_risk=threshold_risk or risk,
    )


def _with_gate_repair(
    findings: list[Finding], inputs: ValidationInput, node: NodeAccess
) -> list[Finding]:
    """Name the entries to rename or remove in the fix of rejected feature gates.

    The edit shows only the gates that remain. Every finding that shares the edit gets the same
    words, so that a screen still prints their fix once.
    """
    steps_name_gates = "featureGates" in node.distribution.other_places
    if steps_name_gates or not any(finding.rule is GATE_INVALID for finding in findings):
        return findings
    gates = effective_gates(inputs.resolved.config, inputs.minor_version)
    repair = sentence(describe_gate_repairs(gates, inputs.minor_version))

    def with_repair(finding: Finding) -> Finding:
        advice = finding.advice
        if finding.rule is not GATE_INVALID and "featureGates" not in edited_fields(advice):
            return finding
        if advice.explanation == CORRECT_CONFIG:
            explanation = repair
        elif advice.undo:  # The choice between the undo and the steps stays first.
            explanation = f"{advice.explanation} In either case, {clause(repair)}."
        else:
            explanation = f"{repair} {advice.explanation}"
        return evolve(finding, advice=evolve(advice, explanation=explanation))

    return [with_repair(finding) for finding in findings]


def _other_findings(
    inputs: ValidationInput, result: ValidationResult, node: NodeContext
) -> Iterator[Finding]:
    """Yield the `ValidationResult.other_failures`, each with the steps of its remedy."""
    # All rejected feature gates have the same advice, so they need only one remedy.
    for _, group in groupby(result.other_failures, lambda failure: failure.advice):
        failures = list(group)
        if failures[0].rule is FLAG_INVALID:  # It has its own location and fix.
            yield from failures
            continue
        remedy = _cover_unseen_state(inputs, advise_failure(inputs, failures[0]))
        location = None if failures[0].setting else node.state_location(CPU_CHECKPOINT)
        for failure in failures:
            finding = evolve(failure, message=sentence(failure.message), location=location)
            yield node.with_remedy(finding, remedy, explains=False)  # it quotes the failure


def _with_sources(finding: Finding, result: ValidationResult, changes: Changes) -> Finding:
    """Say where a wrong total comes from."""
    config = changes.config
    if config is None or result.reason not in WRONG_TOTAL:
        return finding
    if changes.names == [TOTAL] and "reservedMemory" not in config.source.flag_fields:
        # The file with reservedMemory still matches the checkpoint, so point at a flag instead.
        lines = (at for at in total_flags(config).values() if at and at.line)
        finding = evolve(finding, location=next(lines, None))
    return evolve(finding, message=with_total_sources(finding.message, config))


def state_notes(inputs: ValidationInput | None) -> list[Note]:
    """Return the `state_caution` for a configuration that is checked off its node."""
    if inputs is None or inputs.config is None or inputs.coverage.is_node:
        return []
    return list(map(Note, state_caution(inputs.config, seen_state_files(inputs))))


def _cover_unseen_state(inputs: ValidationInput, remedy: Remedy) -> Remedy:
    """Extend a reset to the checkpoints that memqos did not see, or add a caution about them."""
    if inputs.config is None or remedy.action in (Action.NONE, Action.REBASELINE):
        return remedy
    if remedy.action is Action.RESET and remedy.needs_drain and inputs.checkpoint is not None:
        return with_unseen_cpu_state(inputs, remedy)
    if inputs.coverage.is_node and not is_draft(inputs):
        return remedy
    cautions = state_caution(inputs.config.with_fields(remedy.fields), seen_state_files(inputs))
    return evolve(remedy, precautions=tuple(map(sentence, cautions)))


def _threshold_risk(
    inputs: ValidationInput, result: ValidationResult, drift_risk: Finding | None
) -> Finding | None:
    """Warn about a percentage in ``evictionHard``, which no drift tolerance or re-baseline covers.

    The fix sets the amount that the percentage has now, so ``reservedMemory`` and the checkpoint
    stay valid. It also includes the fix of `drift_risk`, because a safe reboot needs both.
    """
    config = inputs.config
    if not (config and config.has_relative_threshold and config.memory_manager_policy == "Static"):
        return None
    is_deleted = config.source.distribution.deletes_checkpoints_at_boot
    measure = "without a checkpoint" if is_deleted else "with memqos-rebaseline.service"
    message = (
        f"memory.available in evictionHard is {config.memory_available} of the node's memory, "
        "which can change in a reboot. kubelet will then reject reservedMemory and fail to "
        f"start, even {measure}."
    )
    explanation = (
        "Before the next reboot, replace the percentage with the size that it equals now."
    )
    steps = []
    if result.memory_checks_pass and inputs.coverage.machine_known:
        size = eviction_threshold_bytes(config.memory_available, inputs.machine.capacity_bytes)
        thresholds = {**(config.eviction_hard or {}), MEMORY_AVAILABLE: str(bytes_quantity(size))}
        steps.append(Step(edit=Edit(KUBELET_CONFIGURATION, {"evictionHard": thresholds})))
    elif inputs.coverage.machine_known:
        explanation += " To get that size, fix the errors and run this check again."
    else:
        explanation += " To get that size, run memqos validate-checkpoint on the node."
    if drift_risk:
        message += f" {drift_risk.message}"
        steps += drift_risk.advice.steps or [Step(drift_risk.advice.explanation)]
    return Finding(
        rule=rules.STAYS_DOWN,
        message=message,
        summary="a percentage in evictionHard can stop kubelet after a reboot",
        setting="evictionHard",
        advice=fix(explanation, *steps),
    )


def _drift_risk(
    inputs: ValidationInput, result: ValidationResult, node: NodeContext
) -> Finding | None:
    """Warn about a Static node on which nothing tolerates or repairs the drift of a reboot."""
    if inputs.resolved.settings.policy_name != "Static":
        return None
    if node.access.distribution.deletes_checkpoints_at_boot:
        return None
    tolerance, image = result.tolerance, inputs.kernel_image
    if tolerance is None:
        return None
    if tolerance.bytes and (inputs.drift_tolerance or not node.access.kubelet_tolerance):
        return None
    if tolerance.source is ToleranceSource.UNDERIVABLE and (not image or image.is_inconclusive):
        return None  # kubelet can read /proc/iomem, although memqos could not.
    refusal = unknown_field_refusal(inputs)
    if refusal and not node.access.kubelet_tolerance:
        return Finding(
            rule=rules.STAYS_DOWN,
            message="kubelet might fail to start after a reboot, and memqos-rebaseline.service "
            f"cannot prevent that, because {refusal}.",
            advice=fix("Upgrade memqos to a version that knows every field of this checkpoint."),
            location=node.state_location(),
        )
    # By default, the service repairs no more than kubelet's own tolerance.
    if inputs.coverage.is_rebaselined and not (refusal or tolerance.bytes):
        return None
    return Finding(
        rule=rules.STAYS_DOWN,
        message="A reboot can change the size of a NUMA node, and kubelet will not start if a "
        f"size differs from its Memory Manager checkpoint{_small_limit(tolerance.bytes, image)}. "
        "This does not apply if the node deletes the checkpoint at boot.",
        advice=reboot_advice(node.access),
        location=node.state_location(),
    )


def _small_limit(tolerance_bytes: int, image: KernelImage | None) -> str:
    """Return the clause that compares a configured tolerance with the largest possible drift."""
    if not tolerance_bytes:
        return ""
    bound = f"the kernel's size plus {format_bytes(KernelImage.GRACE_BYTES)}"
    if image and image.tolerance_bytes:
        bound = format_bytes(image.tolerance_bytes)
    return (
        f" by more than the configured tolerance of {format_bytes(tolerance_bytes)}. The change "
        f"can be as large as {bound}"
    )


def _next_start(inputs: ValidationInput, checks: Report, node: NodeContext) -> Report:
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


def _unchecked(inputs: ValidationInput) -> Iterator[Note]:
    if uncertainty := startup_uncertainty(inputs):
        yield uncertainty
    if inputs.coverage.is_node and inputs.config is None and not inputs.coverage.config_gap:
        yield Note(
            "the node's kubelet configuration was not found, so a changed policy or reservation "
            "would go unnoticed",
            MissingInput.KUBELET_CONFIG,
        )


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
        for finding in _memory_findings(result, diagnosis.advice, node)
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


def _memory_findings(
    result: ValidationResult, remedy: Remedy, node: NodeContext
) -> Iterator[Finding]:
    """Yield the Memory Manager's findings. One remedy corrects all of them."""
    findings = result.memory_failures
    if result.is_undecodable:  # Each of these has its own location and fix.
        yield from findings
        return
    if result.order_dependent and not findings:
        findings = (Finding(rule=rules.ORDER_DEPENDENT, message=result.detail),)
    where = {key: str(value) for key, value in (result.where or {}).items()}
    pod = where.get("pod")
    for finding in findings:
        setting = finding.setting or next(iter(remedy.fields), None)
        located = evolve(
            finding,
            message=_full_message(finding.message, result),
            pod=f"Pod/{node.pod_names[pod]}" if pod and pod in node.pod_names else pod,
            container=where.get("container") or None,
            setting=setting if result.rejects_config else None,
            location=None if result.rejects_config else node.state_location(),
            evidence={"reason": result.reason},
        )
        if finding.rule is CONFIG_DIR_MISSING:  # no setting or state file corrects it
            yield located
            continue
        repeats_message = result.excess is not None or remedy.explanation == result.detail
        yield node.with_remedy(located, remedy, explains=not repeats_message)


def _full_message(message: str, result: ValidationResult) -> str:
    """Introduce kubelet's own error text, or make memqos's description a sentence."""
    cause = result.cause
    if result.reason is Reason.TOTAL_DIFFERS:
        message += ", and kubelet with the Static policy starts only if the sizes match exactly"
    if result.memory_checks_pass or isinstance(cause, (Difference, LoadFailure)):
        return sentence(message)
    if result.excess or (isinstance(cause, ConfigRejection) and cause.findings):
        return message  # Every command shares the messages of configuration validation.
    paraphrased = (Reason.CONFIG_INVALID, Reason.OPTION_BAD_VALUE, Reason.OPTION_NEGATIVE)
    if result.reason in paraphrased and result.log_line is None:
        return sentence(message)
    return f"At startup, kubelet reports: {message}"


def _checkpoint_fields(loaded: LoadedCheckpoint | LoadFailure | None) -> dict[str, Any]:
    return {
        "format": loaded.format if loaded else "none",
        "checksum": loaded.checksum_status if loaded else "absent",
        "policyName": loaded.policy_name if loaded else None,
        "assignments": loaded.assignments if loaded else None,
    }


def validation_fields(validation: CheckpointValidation) -> dict[str, Any]:
    """Return the JSON fields of a validation, besides those of its report."""
    result, inputs = validation.result, validation.inputs
    tolerance, other = result.tolerance, result.other_order
    difference = result.difference
    is_unknown = result.starts and not validation.report.is_conclusive
    return {
        **pick(result, "verdict reason message"),
        "kubeletStarts": None if is_unknown else result.starts,
        "toleranceBytes": None if tolerance is None else tolerance.bytes,
        "toleranceSource": None if tolerance is None else tolerance.source,
        "kernelImageBytes": validation.image.size_bytes if validation.image else None,
        "driftPerNode": {str(drift.numa_node): drift.drift_bytes for drift in result.drifts},
        "where": result.where,
        "difference": difference and pick(difference, "field recorded expected"),
        "orderDependent": result.order_dependent,
        "otherOrder": None if other is None else {"verdict": other[0], "reason": other[1]},
        "checkpoint": _checkpoint_fields(inputs.resolved.loaded if inputs else None),
        "fileRewritten": result.file_rewritten,
        "stateAfter": result.state_document,
        "whatIf": [pick(item, "option verdict reason") for item in validation.remedy.what_if],
        "allocation": allocation_of(validation).to_dict(),
        "kubeletVersion": f"1.{inputs.minor_version}" if inputs else None,
    }
