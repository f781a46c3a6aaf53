"""Find the cgroup values that remain after a *rollback*, which turns off some of Memory QoS.

kubelet does not clear every value that it no longer sets, so these *leftovers* can keep throttling
or protecting a container. If Memory QoS is still on and nothing is left over, the audit becomes a
*preview* of what turning it off would leave.
"""

from __future__ import annotations

from collections.abc import Iterator

from attrs import evolve

from memqos.cgroup.paths import container_scope
from memqos.memory_qos.audit.audited import PROTECTION, AuditedNode, audited_node
from memqos.memory_qos.audit.checks import cgroup_findings
from memqos.memory_qos.audit.expected import expect_config, expect_nothing
from memqos.memory_qos.audit.gaps import skipped_for_gaps
from memqos.memory_qos.audit.result import Audit, audited_containers
from memqos.memory_qos.audit.survey import Survey, as_nothing_to_audit, build_report
from memqos.memory_qos.audit.value_checks import LEFTOVERS, reset_advice
from memqos.memory_qos.audit.version_match import VERSION_DEPENDENT, set_by_other_versions
from memqos.memory_qos.config import MemoryQOSConfig, resolve_config
from memqos.memory_qos.hierarchy import CgroupNames
from memqos.memory_qos.model import Plan
from memqos.reporting.advice import fix
from memqos.reporting.findings import Finding, Note, expand_findings
from memqos.reporting.report import Report
from memqos.reporting.rules import Severity
from memqos.reporting.rules import memory_qos as rules


# The files that the check needs from every cgroup.
_ROLLBACK_NEEDS = {"cgroup-values": (*PROTECTION, "memory.high")}
PREVIEW = Note(
    "the kubelet configuration still enables Memory QoS, so this is a preview of a rollback"
)


def audit_rollback(survey: Survey, config: MemoryQOSConfig) -> Audit:
    """Audit a rollback. If none seems to have happened, show what one would leave."""
    audit = _find_leftovers(survey, config, is_preview=False)
    if config.is_on and not _may_have_leftovers(audit.report):
        return _find_leftovers(survey, config, is_preview=True)
    return audit


def _may_have_leftovers(report: Report) -> bool:
    if VERSION_DEPENDENT in report.skipped:
        return True
    # A configuration that kubelet rejects does not show which values are left over.
    findings = expand_findings(report.findings)
    return any(finding.rule in rules.STALE or finding.prevents_startup for finding in findings)


def _find_leftovers(survey: Survey, config: MemoryQOSConfig, *, is_preview: bool) -> Audit:
    plan = survey.plan(_turned_off(config) if is_preview else config)
    node = _pair_with_expected_values(survey, plan)

    # If the kubelet version is unknown, a value that another version sets may be correct.
    undecided_files = set_by_other_versions(plan.config)
    candidates = list(_leftover_findings(node, survey.names, is_preview=is_preview))
    findings = [finding for finding in candidates if finding.file not in undecided_files]
    skipped = [VERSION_DEPENDENT] if len(findings) < len(candidates) else []
    skipped += skipped_for_gaps(_ROLLBACK_NEEDS, survey.tree)

    notes = [PREVIEW] if is_preview else _notes_on_config(survey, config)
    report = build_report(survey, plan, findings=findings, skipped=skipped, notes=notes)
    if not survey.kubepods and not report.findings:
        report = as_nothing_to_audit(report)
    elif report.skipped:
        report += Report(unchecked=[Note("a rollback can be verified only if every check runs")])
    return Audit(
        config=config,
        report=report,
        protected=node.protected,
        containers=tuple(audited_containers(node)),
        is_preview=is_preview,
    )


def _turned_off(config: MemoryQOSConfig) -> MemoryQOSConfig:
    """Return the configuration with Memory QoS disabled, to preview a rollback."""
    kubelet = config.kubelet.with_fields(config.rollback_fields())
    return resolve_config(
        kubelet, minor_version=None if config.version_assumed else config.minor_version
    )


def _pair_with_expected_values(survey: Survey, plan: Plan) -> AuditedNode:
    tree, identities = survey.tree, survey.names.identities
    if plan.has_values:
        cgroups = expect_config(tree, identities, plan, rollback=True)
    else:
        cgroups = expect_nothing(tree, identities)
    return audited_node(tree, plan, cgroups, survey.node_pods, has_usable_config=plan.has_values)


def _leftover_findings(
    node: AuditedNode, names: CgroupNames, *, is_preview: bool
) -> Iterator[Finding]:
    """Run the ordinary checks, and keep what leftovers cause.

    A report merges the findings that have the same `cause`, and the ordinary checks give one cause
    to all leftovers. Here, each file becomes a cause of its own, so that it gets its own command.
    """
    for finding in cgroup_findings(node, names):
        if finding.cause != LEFTOVERS:
            continue
        if finding.rule in rules.STALE:
            problem = _leftover_value(finding, node, is_preview=is_preview)
        elif finding.severity > Severity.INFO:  # The only other rule is `rules.MIN_EQUALS_MAX`.
            problem = _limit_filled_by_leftovers(finding, node, is_preview=is_preview)
        else:
            continue
        if is_preview:
            message = f"This problem would remain after a rollback: {problem.message}"
            problem = evolve(problem, message=message)
        yield problem


def _leftover_value(finding: Finding, node: AuditedNode, *, is_preview: bool) -> Finding:
    """Report one value. It is an error if it still throttles or protects."""
    if is_preview:
        advice = fix(
            "Change nothing yet. After the rollback, audit the node again to list the commands "
            "that clear the old values."
        )
    else:
        advice = reset_advice(finding, node)
    return evolve(
        finding,
        severity=Severity.ERROR if finding.rule in rules.ACTIVE_STALE else finding.severity,
        advice=advice,
        cause=(finding.path or "/", finding.evidence["file"]),
    )


def _limit_filled_by_leftovers(
    finding: Finding, node: AuditedNode, *, is_preview: bool
) -> Finding:
    """Report a pod whose page cache cannot be reclaimed at its limit, due to an old memory.min."""
    # The values of its containers cause this, so the finding merges with that of the first one.
    pod_path = finding.path or "/"
    containers = node.children.get(pod_path, ())
    path = next((item.path for item in containers if item.sizes["memory.min"]), pod_path)
    action = "After the rollback, clear" if is_preview else "Clear"
    advice = fix(f"{action} the old memory.min of the containers, or restart them.")
    return evolve(finding, advice=advice, cause=(container_scope(path), finding.evidence["file"]))


def _notes_on_config(survey: Survey, config: MemoryQOSConfig) -> Iterator[Note]:
    if config.is_on:
        yield Note(
            "the values that the kubelet configuration still sets are not listed", is_detail=True
        )
    elif not survey.is_config_given:
        yield Note(
            "this result assumes that the MemoryQoS feature gate is off, which affects which old "
            "values a pod resize clears"
        )
