"""Run every check of an audit against one kubelet configuration and version.

The configuration, the pod list and most cgroup files are optional. The checks use what there is,
and the report lists each one that was *skipped*, together with the input that it needs.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator

from attrs import evolve

from memqos.cgroup.values import MAX
from memqos.memory_qos.audit.audited import SIZES, AuditedNode, audited_node
from memqos.memory_qos.audit.expected import (
    expect_config,
    expect_nothing,
    expect_plan,
    has_departed_pod,
    is_sandboxed,
)
from memqos.memory_qos.audit.gaps import skipped_for_gaps
from memqos.memory_qos.audit.headroom.checks import check_headroom
from memqos.memory_qos.audit.headroom.node_memory import measure_node
from memqos.memory_qos.audit.headroom.shortage import explain_shortage
from memqos.memory_qos.audit.node_checks import environment_findings
from memqos.memory_qos.audit.pinning import NUMAAssignments, check_pinning
from memqos.memory_qos.audit.protection_checks import protection_findings
from memqos.memory_qos.audit.result import Audit, audited_containers
from memqos.memory_qos.audit.survey import (
    OTHER_PODS,
    Survey,
    as_nothing_to_audit,
    build_report,
    skipped_pod_notes,
)
from memqos.memory_qos.audit.throttling_checks import has_unexplained_stall
from memqos.memory_qos.audit.usage_checks import usage_findings
from memqos.memory_qos.audit.value_checks import (
    LEFTOVERS,
    oom_group_findings,
    reset_advice,
    value_findings,
)
from memqos.memory_qos.config import MemoryQOSConfig
from memqos.memory_qos.hierarchy import CgroupNames
from memqos.memory_qos.model import Plan
from memqos.memory_qos.plan.node.assumed_version import soften_uncertain_refusal
from memqos.memory_qos.plan.node.checks import skipped_for_allocatable
from memqos.memory_qos.plan.node.resize_checks import resize_findings
from memqos.reporting.findings import Finding, Note
from memqos.reporting.missing_inputs import MissingInput, SkippedCheck
from memqos.reporting.report import Report
from memqos.reporting.rules import Severity
from memqos.reporting.rules import memory_qos as rules


# The files that each check needs from every cgroup.
_AUDIT_NEEDS = {
    rules.EVICTION_HEADROOM.code: ("memory.max", "memory.current", "memory.stat"),
    "cgroup-values": (*SIZES, "memory.oom.group"),
    "stalls": ("memory.pressure",),
    rules.THROTTLED.code: ("memory.current", "memory.high", "memory.stat"),
    rules.OOM_KILL.code: ("memory.events",),
}


def audit_with_config(
    survey: Survey,
    config: MemoryQOSConfig,
    *,
    assignments: NUMAAssignments | None,
    reset_files: Collection[str],
) -> Audit:
    """Audit a node. Old values in `reset_files` also get the commands that clear them."""
    plan = survey.plan(config)
    node, pod_notes = _pair_with_expected_values(survey, plan)
    findings = [
        _with_reset_command(finding, node, reset_files)
        for finding in cgroup_findings(node, survey.names)
    ]
    measured = measure_node(node, survey.names)
    node_report = check_headroom(measured) + check_pinning(node, survey.names, assignments)
    findings += node_report.findings
    # The first warning leads the report, so the least useful ones go to the end.
    findings.sort(key=_is_kill_at_unknown_time)

    report = build_report(
        survey,
        # If only the assumed kubelet version rejects the configuration, that is no failure.
        soften_uncertain_refusal(plan, is_running=True),
        findings=explain_shortage(findings, measured, survey.names),
        skipped=[
            *_skipped_comparisons(survey, node),
            *_skipped_kernel_checks(node),
            *node_report.skipped,
            *skipped_for_gaps(_AUDIT_NEEDS, survey.tree),
        ],
        notes=pod_notes,
    )
    if survey.has_foreign_list:
        report += Report(unchecked=[OTHER_PODS])
    if not node.cgroups and not report.findings:
        report = as_nothing_to_audit(report)
    return Audit(
        config=config,
        report=report,
        protected=node.protected,
        containers=tuple(audited_containers(node)),
        memory=measured.memory,
    )


def _pair_with_expected_values(survey: Survey, plan: Plan) -> tuple[AuditedNode, list[Note]]:
    """Expect as much as the inputs allow. The notes say which pods were left out."""
    tree, identities, pods = survey.tree, survey.names.identities, survey.node_pods
    # A kubelet cannot be running with a configuration that it rejects.
    has_usable_config = survey.is_config_given and plan.has_values
    notes = []
    if not has_usable_config:
        cgroups = expect_nothing(tree, identities)
    elif survey.pod_list is None:
        cgroups = expect_config(tree, identities, plan, rollback=False)
    else:
        sandboxed = [pod for pod in pods if is_sandboxed(pod, identities)]
        cgroups = expect_plan(tree, identities, plan, pods, sandboxed)
        notes = skipped_pod_notes(survey, sandboxed)
    node = audited_node(
        tree,
        plan,
        cgroups,
        pods,
        has_usable_config=has_usable_config,
        pod_list=survey.pod_list or (),
    )
    return node, notes


def cgroup_findings(node: AuditedNode, names: CgroupNames) -> Iterator[Finding]:
    """Check each cgroup's values and usage. Findings about the whole node come first."""
    findings: list[Finding] = []
    for cgroup in node.cgroups:
        findings += value_findings(cgroup, node)
        if cgroup.actual is not None:
            findings += protection_findings(cgroup, node)
        if cgroup.kind == "pod" and cgroup.pod is not None:
            resizes = resize_findings(node.pods[cgroup.pod])
            findings += (evolve(item, path=cgroup.path) for item in resizes)
    findings += oom_group_findings(node)
    findings += usage_findings(node, names)
    yield from environment_findings(node, findings)
    yield from findings


def _with_reset_command(
    finding: Finding, node: AuditedNode, reset_files: Collection[str]
) -> Finding:
    is_leftover_value = finding.cause == LEFTOVERS and finding.rule in rules.STALE
    if is_leftover_value and finding.file in reset_files:
        return evolve(finding, advice=reset_advice(finding, node))
    return finding


def _is_kill_at_unknown_time(finding: Finding) -> bool:
    # `kill_findings` only warns, because a single reading of a counter does not date a kill.
    return finding.rule is rules.OOM_KILL and finding.severity is Severity.WARNING


def _skipped_comparisons(survey: Survey, node: AuditedNode) -> Iterator[SkippedCheck]:
    """Yield the checks whose expected values are unknown."""
    if not survey.is_config_given:
        yield SkippedCheck("stale-values", MissingInput.KUBELET_CONFIG)
        yield SkippedCheck("pod-values", MissingInput.KUBELET_CONFIG)
    if survey.pod_list is None:
        yield SkippedCheck("pod-values", MissingInput.PODS)
    elif node.has_usable_config and any(
        item.kind == "pod" and not item.pod for item in node.cgroups
    ):
        yield SkippedCheck("unlisted-pod-values", MissingInput.CURRENT_PODS)
    if node.is_resizing:
        yield SkippedCheck("protection-totals", MissingInput.FINISHED_RESIZE)
        yield SkippedCheck("resizing-pod-values", MissingInput.FINISHED_RESIZE)
    elif node.plan.config.protects and has_departed_pod(node.pods.values(), node.cgroups):
        yield SkippedCheck("protection-totals", MissingInput.CURRENT_PODS)
    yield from skipped_for_allocatable(node.plan)


def _skipped_kernel_checks(node: AuditedNode) -> Iterator[SkippedCheck]:
    """Yield the checks that lack the kernel's version or its statistics."""
    has_high = any(cgroup.sizes["memory.high"] < MAX for cgroup in node.cgroups)
    if (node.plan.config.throttles or has_high) and node.plan.node.kernel_version is None:
        yield SkippedCheck("kernel-livelock", MissingInput.KERNEL_VERSION)
    if not any(cgroup.files.get("memory.pressure") for cgroup in node.tree.cgroups):
        yield SkippedCheck("stalls", MissingInput.PRESSURE)
    if not any(cgroup.files.get("memory.events") for cgroup in node.tree.cgroups):
        yield SkippedCheck(rules.OOM_KILL.code, MissingInput.MEMORY_STATISTICS)
    if has_unexplained_stall(node):
        yield SkippedCheck(rules.THROTTLED.code, MissingInput.CGROUP_FILES)
