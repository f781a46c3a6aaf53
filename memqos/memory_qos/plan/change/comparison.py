"""Preview a new kubelet configuration or version on a node whose pods keep running.

The *current* plan is what the node does now, and the *proposed* plan is what it would do after the
change. The result is about the proposal. It mentions the current configuration only where that
prevents the comparison or affects its meaning.
"""

from __future__ import annotations

from collections.abc import Iterator

from attrs import evolve

from memqos.base.versions import Feature, kubelet_has
from memqos.kubelet.config import KubeletConfig
from memqos.kubelet.feature_gates import unchecked_upgrade
from memqos.kubelet.validation import misspellings
from memqos.manifests.node import NodeFacts
from memqos.memory_qos.config import MemoryQOSConfig
from memqos.memory_qos.model import Plan, with_stall_severity
from memqos.memory_qos.plan.change.diff import (
    behavior_change,
    change_findings,
    changes_between,
    tightens_throttling,
)
from memqos.memory_qos.plan.node.node_checks import swap_rejection
from memqos.memory_qos.plan.node.planner import HIGH_ESTIMATED
from memqos.reporting.advice import fix
from memqos.reporting.findings import Finding, Note
from memqos.reporting.missing_inputs import MissingInput, SkippedCheck
from memqos.reporting.report import Report
from memqos.reporting.rules import Severity
from memqos.reporting.rules import kubelet as kubelet_rules
from memqos.reporting.rules.manifests import NOT_CHECKED


#: A preview reads no checkpoint, so it reports this for a change that kubelet compares with one.
SKIPPED_CHECKPOINTS = SkippedCheck(
    "memory-manager-state",
    MissingInput.CHECKPOINT,
    phrase="whether kubelet will still start with the Memory Manager checkpoints of existing "
    "nodes",
)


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
    has_values = current.has_values and proposed.has_values
    changes = changes_between(current, proposed) if has_values else ()
    # The risk of stalls is a warning only if this change adds to it.
    is_tighter = tightens_throttling(current, proposed, changes)
    proposed = with_stall_severity(proposed, Severity.WARNING if is_tighter else Severity.INFO)

    if _lacks_current_version(current, proposed):
        message = "nothing was compared, because the current kubelet version is unknown"
        unknown = Report(unchecked=[Note(message, MissingInput.KUBELET_VERSION)])
        return evolve(proposed, report=proposed.report + unknown)

    report = _report_with_assumptions(current, proposed)
    if not proposed.has_values:
        if current.has_values:
            findings = tuple(map(_blame_on_change, report.findings))
        else:
            findings = (*_errors_of_current_config(current), *report.findings)
        return evolve(proposed, report=evolve(report, findings=findings))

    report += _unchecked_checkpoints(current.config.kubelet, proposed.config.kubelet)
    if not current.has_values:
        # The proposal is valid, so the errors that it corrects must not fail it.
        return evolve(proposed, report=report + Report(notes=_correction_notes(current)))

    report = _recheck_swap_refusal(report, current, proposed)
    report += _unchecked_cgroup_version(current.config, proposed.config, proposed.node)
    return evolve(
        proposed,
        changes=changes,
        behavior=behavior_change(current, proposed),
        report=Report(findings=change_findings(current, proposed, changes)) + report,
    )


def _lacks_current_version(current: Plan, proposed: Plan) -> bool:
    """Return whether the change may be an upgrade, but from an unknown version."""
    is_same_version = current.config.minor_version == proposed.config.minor_version
    is_same_assumption = proposed.version_assumed and is_same_version
    return current.version_assumed and not is_same_assumption


def _report_with_assumptions(current: Plan, proposed: Plan) -> Report:
    """Add to the proposal's report what is assumed or unknown about the node before the change."""
    old, new = current.config, proposed.config
    # That note is about the values that are shown, which are those of the proposed plan.
    notes = [note for note in current.report.notes if note != HIGH_ESTIMATED]
    # A misspelled field that the proposal keeps is a finding of the proposed plan. One that it
    # corrects or removes is only a note.
    notes += [
        Note(f"with the current configuration, {finding.message}")
        for finding in misspellings(old.kubelet)
        if finding.setting not in new.kubelet.source.misspelled_fields
    ]
    unverified_gates = unchecked_upgrade(new.kubelet, old.minor_version, new.minor_version)
    report = Report(notes=notes, unchecked=unverified_gates) + proposed.report
    if not old.is_modeled:  # A change from a policy that memqos does not know must not be OK.
        report += Report(unchecked=current.report.unchecked)
    return report


def _errors_of_current_config(current: Plan) -> Iterator[Finding]:
    """Yield why kubelet rejects the current configuration, so that the proposal is not blamed."""
    for finding in current.report.findings:
        if finding.rule is kubelet_rules.UNKNOWN_KUBELET_FIELD:
            continue  # `_report_with_assumptions` covers the misspelled fields.
        if finding.rule is kubelet_rules.RESERVATION_IN_MILLIBYTES:
            continue  # kubelet accepts it.
        yield evolve(
            finding,
            message=f"With the current configuration, {finding.message}",
            short_message=None,
            evidence={**finding.evidence, "config": "current"},
        )


def _correction_notes(current: Plan) -> Iterator[Note]:
    for finding in current.report.findings:
        if finding.prevents_startup:
            yield Note(
                "only the proposed configuration was checked, and nothing was compared, because "
                f"kubelet rejects the current one: {finding.message.removesuffix('.')}",
                is_essential=True,
            )


def _blame_on_change(finding: Finding) -> Finding:
    """Make the headline of a startup error say that it is the proposal that kubelet rejects."""
    if not finding.prevents_startup:
        return finding
    summary = "kubelet would not start after the proposed change"
    # A headline could use the old predicate in place of the summary.
    return evolve(finding, summary=summary, predicate=None)


def _recheck_swap_refusal(report: Report, current: Plan, proposed: Plan) -> Report:
    """Make it an error if a change turns on ``failSwapOn`` for a node that has swap.

    A plan by itself only warns, because a node that runs with swap may have the flag
    ``--fail-swap-on=false``. If the current configuration allows swap, nothing suggests that flag.
    """
    if current.config.kubelet.fail_swap_on:
        return report
    rule = kubelet_rules.SWAP_REFUSED
    others = report.select(lambda finding: finding.rule != rule)
    report = Report(findings=swap_rejection(proposed, may_have_flag=False)) + others
    if proposed.config.kubelet.fail_swap_on and proposed.node.swap_bytes is None:
        report += Report(skipped=[SkippedCheck(rule.code, MissingInput.SWAP_CAPACITY)])
    return report


def _unchecked_cgroup_version(
    old: MemoryQOSConfig, new: MemoryQOSConfig, node: NodeFacts
) -> Report:
    """Report that an upgrade may stop kubelet, because ``failCgroupV1`` gets a new default."""
    feature = Feature.FAIL_CGROUP_V1
    if kubelet_has(old.minor_version, feature) or not kubelet_has(new.minor_version, feature):
        return Report()
    # kubelet's /configz endpoint also shows the old default, so false there proves no opt-out.
    has_opted_out = new.kubelet.fail_cgroup_v1 is False and not new.kubelet.source.shows_defaults
    if has_opted_out:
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


def _unchecked_checkpoints(old: KubeletConfig, new: KubeletConfig) -> Report:
    """Leave the result open if a change can conflict with the checkpoints of existing nodes."""
    setting = _changed_checkpoint_setting(old, new)
    if setting is None:
        return Report()
    finding = Finding(
        rule=NOT_CHECKED,
        message=f"kubelet does not start if {setting} differs from its Memory Manager checkpoint, "
        "and a preview does not read the checkpoints of existing nodes.",
        summary=f"the change of {setting} can stop kubelet on existing nodes",
        advice=fix(
            "Check the proposed configuration against the checkpoint of each node, and plan the "
            "steps that this check prints. The preview itself stays open unless you accept it."
        ),
        setting=setting,
        evidence={"reason": "checkpoint-changes"},
    )
    return Report(findings=[finding], skipped=[SKIPPED_CHECKPOINTS])


def _changed_checkpoint_setting(old: KubeletConfig, new: KubeletConfig) -> str | None:
    """Return the first changed setting that kubelet compares with its checkpoint at startup."""
    if old.memory_manager_policy != new.memory_manager_policy:
        return "memoryManagerPolicy"
    # Adding the None policy to a drop-in, or removing it, matters if another file has Static.
    both_are_partial = old.source.is_overlay and new.source.is_overlay
    if both_are_partial and _inherits_policy(old) != _inherits_policy(new):
        return "memoryManagerPolicy"
    if _checkpointed_reservations(old) != _checkpointed_reservations(new):
        return "reservedMemory"
    return None


def _inherits_policy(config: KubeletConfig) -> bool:
    return config.source.is_overlay and config.source.is_unset("memoryManagerPolicy")


def _checkpointed_reservations(config: KubeletConfig) -> dict[tuple[int, str], int]:
    """Return the bytes that a checkpoint records as reserved, by NUMA node and resource."""
    if config.memory_manager_policy != "Static" and not _inherits_policy(config):
        return {}  # The None policy ignores reservedMemory.
    return {
        (entry.numa_node, resource): quantity.value
        for entry in config.reserved_memory
        for resource, quantity in entry.limits.items()
    }
