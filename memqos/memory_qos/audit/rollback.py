"""Find the values that remain after a rollback."""

from __future__ import annotations

from collections.abc import Iterator

from attrs import evolve

from memqos.memory_qos.audit.audited import PROTECTION, AuditedNode, audited_node
from memqos.memory_qos.audit.checks import _run_checks
from memqos.memory_qos.audit.expected import expect_config, expect_nothing
from memqos.memory_qos.audit.gaps import skipped_for_gaps
from memqos.memory_qos.audit.result import Audit, _containers
from memqos.memory_qos.audit.survey import _NO_CGROUPS, _report, _Survey
from memqos.memory_qos.audit.value_checks import LEFTOVERS, reset_advice
from memqos.memory_qos.audit.version_match import _VERSION_DEPENDENT, set_by_other_versions
from memqos.memory_qos.config import MemoryQOSConfig, resolve_config
from memqos.memory_qos.hierarchy import CgroupNames
from memqos.reporting.advice import fix
from memqos.reporting.findings import Finding, Note, Report, Severity, expand_findings
from memqos.reporting.rules import memory_qos as rules


_ROLLBACK_NEEDS = {"cgroup-values": (*PROTECTION, "memory.high")}
PREVIEW = Note(
    "the kubelet configuration still enables Memory QoS, so this is a preview of a rollback"
)


def _rollback_or_preview(survey: _Survey, config: MemoryQOSConfig) -> Audit:
    """Audit a rollback. If none seems to have happened, show what one would leave."""
    audit = _rollback(survey, config, is_preview=False)
    if config.is_on and not _may_have_stale_values(audit.report):
        return _rollback(survey, config, is_preview=True)
    return audit


def _may_have_stale_values(report: Report) -> bool:
    return _VERSION_DEPENDENT in report.skipped or any(
        item.rule in rules.STALE or item.prevents_startup
        for item in expand_findings(report.findings)
    )


def _turned_off(config: MemoryQOSConfig) -> MemoryQOSConfig:
    """Return the configuration with Memory QoS disabled, to preview a rollback."""
    kubelet = config.kubelet.with_fields(config.rollback_fields())
    return resolve_config(
        kubelet, minor_version=None if config.version_assumed else config.minor_version
    )


def _rollback(survey: _Survey, config: MemoryQOSConfig, *, is_preview: bool) -> Audit:
    """Find the values that a configuration no longer sets, or that a preview would leave."""
    tree, identities = survey.tree, survey.names.identities
    plan = survey.plan(_turned_off(config) if is_preview else config)
    if plan.has_values:
        cgroups = expect_config(tree, identities, plan, rollback=True)
    else:
        cgroups = expect_nothing(tree, identities, plan)
    audited = audited_node(tree, plan, cgroups, survey.pods, has_config=plan.has_values)
    findings = list(_rollback_findings(audited, survey.names, is_preview=is_preview))
    undecided = set_by_other_versions(plan.config)
    skipped = [_VERSION_DEPENDENT] if any(item.file in undecided for item in findings) else []
    report = _report(
        survey,
        plan,
        findings=[item for item in findings if item.file not in undecided],
        skipped=[*skipped, *skipped_for_gaps(_ROLLBACK_NEEDS, tree)],
        notes=_rollback_notes(config, has_config=survey.has_config, is_preview=is_preview),
    )
    if not (survey.kubepods or report.findings):
        report = evolve(report, skipped=()) + Report(unchecked=[_NO_CGROUPS])
    elif report.skipped:
        report += Report(unchecked=[Note("a rollback can be verified only if every check runs")])
    return Audit(
        config=config,
        report=report,
        protected=audited.protected,
        containers=tuple(_containers(audited)),
        is_preview=is_preview,
    )


def _rollback_findings(
    node: AuditedNode, names: CgroupNames, *, is_preview: bool
) -> Iterator[Finding]:
    """Report each stale value separately. A value that is in effect is an error."""
    for finding in _run_checks(node, names):
        is_value = finding.rule in rules.STALE
        if finding.cause != LEFTOVERS or not (is_value or finding.severity > Severity.INFO):
            continue
        message, path = finding.message, finding.path or "/"
        if is_preview:
            message = f"This problem would remain after a rollback: {message}"
        if not is_value:
            action = "After the rollback, clear" if is_preview else "Clear"
            advice = fix(f"{action} the old memory.min of the containers, or restart them.")
            children = node.children.get(path, ())  # Their values cause it, not the pod's own.
            path = next((item.path for item in children if item.sizes["memory.min"]), path)
        elif is_preview:
            advice = fix(
                "Change nothing yet. After the rollback, audit the node again to list the "
                "commands that clear the old values."
            )
        else:
            advice = reset_advice(finding, node)
        yield evolve(
            finding,
            severity=Severity.ERROR if finding.rule in rules.ACTIVE_STALE else finding.severity,
            message=message,
            advice=advice,
            cause=(path, finding.evidence["file"]),
        )


def _rollback_notes(
    config: MemoryQOSConfig, *, has_config: bool, is_preview: bool
) -> Iterator[Note]:
    if is_preview:
        yield PREVIEW
    elif config.is_on:
        yield Note(
            "the values that the kubelet configuration still sets are not listed", is_detail=True
        )
    elif not has_config:
        yield Note(
            "this result assumes that the MemoryQoS feature gate is off, which affects which old "
            "values a pod resize clears"
        )
