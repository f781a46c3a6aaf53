"""Describe kubelet's failed startup checks as findings, each with a location and a fix.

The Memory Manager's failures share one remedy. The *other* failures, such as those of the CPU
Manager or of swap, each have their own.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import groupby

from attrs import evolve

from memqos.base.wording import clause, sentence
from memqos.kubelet.feature_gates import effective_gates
from memqos.kubelet.gate_repairs import describe_gate_repairs
from memqos.kubelet.validation.memory_manager import total_flags, with_total_sources
from memqos.kubelet.validation.rejections import CPU_CHECKPOINT
from memqos.memory_manager.checkpoint.loader import LoadFailure
from memqos.memory_manager.policy.result import ValidationResult
from memqos.memory_manager.policy.state_comparison import Difference
from memqos.memory_manager.reasons import WRONG_TOTAL, ConfigRejection, Reason
from memqos.memory_manager.remediation.advisor import advise_failure
from memqos.memory_manager.remediation.changes import TOTAL, Changes
from memqos.memory_manager.remediation.node_access import NodeAccess
from memqos.memory_manager.remediation.remedy import Remedy
from memqos.memory_manager.remediation.steps import CORRECT_CONFIG
from memqos.memory_manager.reports.failures import MemoryFailure, cover_unseen_checkpoints
from memqos.memory_manager.reports.node_context import NodeContext
from memqos.memory_manager.startup.validate import ValidationInput
from memqos.reporting.advice import edited_fields
from memqos.reporting.findings import Finding
from memqos.reporting.rules import memory_manager as rules
from memqos.reporting.rules.kubelet import CONFIG_DIR_MISSING, FLAG_INVALID, GATE_INVALID


# memqos words these errors itself, unless it has read them in kubelet's log.
_PARAPHRASED_REASONS = (Reason.CONFIG_INVALID, Reason.OPTION_BAD_VALUE, Reason.OPTION_NEGATIVE)


def failure_findings(
    inputs: ValidationInput,
    result: ValidationResult,
    memory_failures: Sequence[MemoryFailure],
    node: NodeContext,
) -> list[Finding]:
    """Return the findings for the Memory Manager's failures, and then the others in `result`."""
    distinct = {}  # Successive starts of kubelet can fail with the same error.
    for failure in memory_failures:
        for finding in memory_findings(failure.result, failure.remedy, node):
            key = (finding.code, finding.message, finding.location)
            distinct[key] = _with_source_of_total(finding, failure.result, node.changes)
    findings = [*distinct.values(), *_other_findings(inputs, result, node)]
    return _with_gate_repair(findings, inputs, node.access)


def memory_findings(
    result: ValidationResult, remedy: Remedy, node: NodeContext
) -> Iterator[Finding]:
    """Yield the Memory Manager's findings for one start of kubelet, with the steps of `remedy`."""
    findings = result.memory_failures
    if result.is_undecodable:
        # kubelet cannot parse its settings. Each such error already has its location and fix.
        yield from findings
        return
    if result.order_dependent and not findings:
        # The check passes, but kubelet takes the pods in random order, and another order may fail.
        findings = (Finding(rule=rules.ORDER_DEPENDENT, message=result.detail),)
    for finding in findings:
        described = evolve(
            finding,
            message=_full_message(finding.message, result),
            evidence={"reason": result.reason},
        )
        located = _locate_finding(described, result, remedy, node)
        if finding.rule is CONFIG_DIR_MISSING:  # no setting or state file corrects it
            yield located
            continue
        # For an excess reservation, the message and the explanation are the same.
        yield node.with_remedy(located, remedy, explains=result.excess is None)


def _locate_finding(
    finding: Finding, result: ValidationResult, remedy: Remedy, node: NodeContext
) -> Finding:
    """Point a finding at its container, if any, and at either a setting or the checkpoint."""
    where = {key: str(value) for key, value in (result.where or {}).items()}
    pod = where.get("pod")  # The checkpoint has only its UID.
    if pod and pod in node.pod_names:
        pod = f"Pod/{node.pod_names[pod]}"
    finding = evolve(finding, pod=pod, container=where.get("container") or None)
    if not result.rejects_config:
        return evolve(finding, setting=None, location=node.state_location())
    first_corrected_field = next(iter(remedy.fields), None)
    return evolve(finding, setting=finding.setting or first_corrected_field, location=None)


def _full_message(message: str, result: ValidationResult) -> str:
    """Complete a message, which is a clause by memqos, a whole sentence, or kubelet's own text."""
    cause = result.cause
    if result.reason is Reason.TOTAL_DIFFERS:
        message += ", and kubelet with the Static policy starts only if the sizes match exactly"

    if result.memory_checks_pass or isinstance(cause, (Difference, LoadFailure)):
        return sentence(message)  # memqos describes the checkpoint in its own words.
    is_from_config_validation = result.excess or (
        isinstance(cause, ConfigRejection) and cause.findings
    )
    if is_from_config_validation:
        return message  # Every command prints these in the same words.
    if result.reason in _PARAPHRASED_REASONS and result.log_line is None:
        return sentence(message)
    return f"At startup, kubelet reports: {message}"


def _with_source_of_total(finding: Finding, result: ValidationResult, changes: Changes) -> Finding:
    """If ``reservedMemory`` does not add up to the reservations, name the flags that set them."""
    config = changes.config
    if config is None or result.reason not in WRONG_TOTAL:
        return finding
    only_reservations_changed = changes.names == [TOTAL]
    if only_reservations_changed and "reservedMemory" not in config.source.flag_fields:
        # The file with reservedMemory still matches the checkpoint, so point at a flag instead.
        flag_lines = (
            location for location in total_flags(config).values() if location and location.line
        )
        finding = evolve(finding, location=next(flag_lines, None))
    return evolve(finding, message=with_total_sources(finding.message, config))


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
        remedy = cover_unseen_checkpoints(inputs, advise_failure(inputs, failures[0]))
        # The only failure here that is not about a setting is a rejected CPU Manager checkpoint.
        location = None if failures[0].setting else node.state_location(CPU_CHECKPOINT)
        for failure in failures:
            finding = evolve(failure, message=sentence(failure.message), location=location)
            # The remedy's explanation would only repeat the message.
            yield node.with_remedy(finding, remedy, explains=False)


def _with_gate_repair(
    findings: list[Finding], inputs: ValidationInput, access: NodeAccess
) -> list[Finding]:
    """Name the entries to rename or remove in the fix of rejected feature gates.

    The edit shows only the gates that remain. Every finding that shares the edit gets the same
    words, so that a screen still prints their fix once.
    """
    # OpenShift keeps its gates in a FeatureGate object, and the steps for that already name them.
    steps_name_gates = "featureGates" in access.distribution.other_places
    if steps_name_gates or not any(finding.rule is GATE_INVALID for finding in findings):
        return findings
    gates = effective_gates(inputs.resolved.config, inputs.minor_version)
    repair = sentence(describe_gate_repairs(gates, inputs.minor_version))

    def with_repair(finding: Finding) -> Finding:
        advice = finding.advice
        if finding.rule is not GATE_INVALID and "featureGates" not in edited_fields(advice):
            return finding
        if advice.explanation == CORRECT_CONFIG:  # This generic sentence adds nothing.
            explanation = repair
        elif advice.undo:  # The advice opens with a choice: undo the change, or keep it.
            explanation = f"{advice.explanation} In either case, {clause(repair)}."
        else:
            explanation = f"{repair} {advice.explanation}"
        return evolve(finding, advice=evolve(advice, explanation=explanation))

    return [with_repair(finding) for finding in findings]
