"""Compare the current plan with a proposed one."""

from __future__ import annotations

from attrs import evolve

from memqos.base.versions import Feature, kubelet_has
from memqos.kubelet.feature_gates import unchecked_upgrade
from memqos.kubelet.validation import misspellings
from memqos.manifests.node import NodeFacts
from memqos.memory_qos.config import MemoryQOSConfig
from memqos.memory_qos.model import Plan, with_stall_severity
from memqos.memory_qos.plan.diff import (
    behavior_change,
    change_findings,
    changes_between,
    tightens_throttling,
)
from memqos.memory_qos.plan.node_checks import swap_rejection
from memqos.memory_qos.plan.planner import HIGH_ESTIMATED
from memqos.reporting.advice import MissingInput, SkippedCheck
from memqos.reporting.findings import Note, Report, Severity
from memqos.reporting.rules import kubelet as kubelet_rules
from memqos.reporting.rules.kubelet import SWAP_REFUSED


def compare_plans(current: Plan, proposed: Plan) -> Plan:
    """Determine which values change, and when, if a running node switches to a new plan.

    Source: kubelet's cm package, and ``doPodResizeAction`` in its kuberuntime package.

    Args:
        current: The plan under which the running pods were started.
        proposed: The plan for the same pods with a new configuration or kubelet version.

    Returns:
        The proposed plan with `behavior` and `changes` set, and with findings about stale values
        added. Both are None unless both plans have values; see `Plan.has_values`. If only the
        proposed plan has a known kubelet version, nothing is compared and the result is never OK.
    """
    old, new = current.config, proposed.config
    has_values = current.has_values and proposed.has_values
    changes = changes_between(current, proposed) if has_values else ()
    is_tighter = tightens_throttling(current, proposed, changes)
    proposed = with_stall_severity(proposed, Severity.WARNING if is_tighter else Severity.INFO)
    is_same_assumption = proposed.version_assumed and old.minor_version == new.minor_version
    if current.version_assumed and not is_same_assumption:
        message = "nothing was compared, because the current kubelet version is unknown"
        unknown = Report(unchecked=[Note(message, MissingInput.KUBELET_VERSION)])
        return evolve(proposed, report=proposed.report + unknown)
    gates = unchecked_upgrade(new.kubelet, old.minor_version, new.minor_version)
    replaced = (
        Note(f"with the current configuration, {finding.message}")
        for finding in misspellings(old.kubelet)
        if finding.setting not in new.kubelet.source.misspelled_fields
    )
    notes = (note for note in current.report.notes if note != HIGH_ESTIMATED)
    report = Report(notes=(*notes, *replaced), unchecked=gates) + proposed.report
    if not old.is_modeled:
        report += Report(unchecked=current.report.unchecked)
    if not current.has_values:
        errors = (
            evolve(
                finding,
                message=f"With the current configuration, {finding.message}",
                short_message=None,
                evidence={**finding.evidence, "config": "current"},
            )
            for finding in current.report.findings
            if finding.rule is not kubelet_rules.UNKNOWN_KUBELET_FIELD
        )
        return evolve(proposed, report=evolve(report, findings=(*errors, *report.findings)))
    if not proposed.has_values:
        summary = "kubelet would not start after the proposed change"
        rejections = tuple(
            evolve(item, summary=summary, predicate=None) if item.prevents_startup else item
            for item in report.findings
        )
        return evolve(proposed, report=evolve(report, findings=rejections))
    if not current.config.kubelet.fail_swap_on:
        # The current configuration explains why kubelet runs with swap, so no flag is implied.
        others = report.select(lambda finding: finding.rule != kubelet_rules.SWAP_REFUSED)
        report = Report(findings=swap_rejection(proposed, may_have_flag=False)) + others
        if proposed.config.kubelet.fail_swap_on and proposed.node.swap_bytes is None:
            report += Report(skipped=[SkippedCheck(SWAP_REFUSED.code, MissingInput.SWAP_CAPACITY)])
    report += _unchecked_cgroup_version(old, new, proposed.node)
    report = Report(findings=change_findings(current, proposed, changes)) + report
    return evolve(
        proposed, changes=changes, behavior=behavior_change(current, proposed), report=report
    )


def _unchecked_cgroup_version(
    old: MemoryQOSConfig, new: MemoryQOSConfig, node: NodeFacts
) -> Report:
    """Report that an upgrade may stop kubelet, because ``failCgroupV1`` gets a new default."""
    feature = Feature.FAIL_CGROUP_V1
    if kubelet_has(old.minor_version, feature) or not kubelet_has(new.minor_version, feature):
        return Report()
    if new.kubelet.fail_cgroup_v1 is False and not new.kubelet.source.shows_defaults:
        return Report()
    if node.cgroup_version == 1:
        message = (
            f"kubelet 1.{new.minor_version} refuses cgroup v1 unless failCgroupV1 is set to "
            "false, and configz shows false even if the field is not set. Pass kubelet's "
            "configuration file instead"
        )
        return Report(unchecked=[Note(message)])
    skipped = SkippedCheck(kubelet_rules.CGROUP_V1_REFUSED.code, MissingInput.CGROUP_VERSION)
    return Report() if node.knows_cgroup_version else Report(skipped=[skipped])
