"""Describe kubelet's failed startup checks as findings, each with a location and a fix.

The Memory Manager's failures share one remedy. The *other* failures, such as those of the CPU
Manager or of swap, each have their own.
"""

from __future__ import annotations

from collections.abc import Iterator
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
from memqos.memory_manager.reports.failures import cover_unseen_checkpoints
from memqos.memory_manager.reports.node_context import NodeContext
from memqos.memory_manager.startup.validate import ValidationInput
from memqos.reporting.advice import edited_fields
from memqos.reporting.findings import Finding
from memqos.reporting.rules import memory_manager as rules
from memqos.reporting.rules.kubelet import CONFIG_DIR_MISSING, FLAG_INVALID, GATE_INVALID


def memory_findings(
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
        # For an excess reservation, the message and the explanation are the same.
        yield node.with_remedy(located, remedy, explains=result.excess is None)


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


def with_sources(finding: Finding, result: ValidationResult, changes: Changes) -> Finding:
    """Say where a wrong total comes from."""
    config = changes.config
    if config is None or result.reason not in WRONG_TOTAL:
        return finding
    if changes.names == [TOTAL] and "reservedMemory" not in config.source.flag_fields:
        # The file with reservedMemory still matches the checkpoint, so point at a flag instead.
        lines = (at for at in total_flags(config).values() if at and at.line)
        finding = evolve(finding, location=next(lines, None))
    return evolve(finding, message=with_total_sources(finding.message, config))


def other_findings(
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
        location = None if failures[0].setting else node.state_location(CPU_CHECKPOINT)
        for failure in failures:
            finding = evolve(failure, message=sentence(failure.message), location=location)
            yield node.with_remedy(finding, remedy, explains=False)  # it quotes the failure


def with_gate_repair(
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
