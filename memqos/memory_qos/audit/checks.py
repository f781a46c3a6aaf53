"""Run every check against one configuration."""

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
from memqos.memory_qos.audit.headroom.shortage import explain_shortage
from memqos.memory_qos.audit.node_checks import environment_findings
from memqos.memory_qos.audit.pinning import NUMAAssignments, check_pinning
from memqos.memory_qos.audit.protection_checks import protection_findings
from memqos.memory_qos.audit.result import Audit, _containers
from memqos.memory_qos.audit.survey import _NO_CGROUPS, _OTHER_PODS, _pod_notes, _report, _Survey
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
from memqos.memory_qos.plan.assumed_version import soften_uncertain_refusal
from memqos.memory_qos.plan.checks import skipped_for_allocatable
from memqos.memory_qos.plan.resize_checks import resize_findings
from memqos.reporting.advice import MissingInput, SkippedCheck
from memqos.reporting.findings import Finding, Note, Report, Severity
from memqos.reporting.rules import memory_qos as rules


# The files that each check needs from every cgroup.
_AUDIT_NEEDS = {
    rules.EVICTION_HEADROOM.code: ("memory.max", "memory.current", "memory.stat"),
    "cgroup-values": (*SIZES, "memory.oom.group"),
    "stalls": ("memory.pressure",),
    rules.THROTTLED.code: ("memory.current", "memory.high", "memory.stat"),
    rules.OOM_KILL.code: ("memory.events",),
}


def _audit(
    survey: _Survey,
    config: MemoryQOSConfig,
    assignments: NUMAAssignments | None,
    reset_files: Collection[str],
) -> Audit:
    """Run every check against a configuration. Advise resetting leftovers in `reset_files`."""
    tree, names, pods = survey.tree, survey.names, survey.pods
    plan = survey.plan(config)
    notes: list[str] = []
    # A kubelet cannot be running with a configuration that it rejects.
    is_comparable = survey.has_config and plan.has_values
    if not is_comparable:
        cgroups = expect_nothing(tree, names.identities, plan)
    elif survey.listed is None:
        cgroups = expect_config(tree, names.identities, plan, rollback=False)
    else:
        sandboxed = [pod for pod in pods if is_sandboxed(pod, names.identities)]
        cgroups = expect_plan(tree, names.identities, plan, pods, sandboxed)
        if not survey.has_foreign_list:
            notes += _pod_notes(survey.listed, pods, sandboxed, names.identities, survey.node)
    audited = audited_node(tree, plan, cgroups, pods, has_config=is_comparable)
    findings = [
        evolve(item, advice=reset_advice(item, audited))
        if item.cause == LEFTOVERS and item.rule in rules.STALE and item.file in reset_files
        else item
        for item in _run_checks(audited, names)
    ]
    memory, resources = check_headroom(audited, names)
    resources += check_pinning(audited, names, assignments)
    findings += resources.findings
    # A kill at an unknown time is the least useful warning, and the first one leads the report.
    findings.sort(key=lambda it: it.rule is rules.OOM_KILL and it.severity is Severity.WARNING)
    has_pods = survey.listed is not None
    report = _report(
        survey,
        soften_uncertain_refusal(plan, is_running=True),
        findings=explain_shortage(findings, memory, audited, names),
        skipped=[
            *_skipped_checks(audited, has_config=survey.has_config, has_pods=has_pods),
            *resources.skipped,
            *skipped_for_gaps(_AUDIT_NEEDS, tree),
        ],
        notes=map(Note, notes),
    )
    if survey.has_foreign_list:
        report += Report(unchecked=[_OTHER_PODS])
    if not (cgroups or report.findings):
        report = evolve(report, skipped=()) + Report(unchecked=[_NO_CGROUPS])
    return Audit(
        config=config,
        report=report,
        protected=audited.protected,
        containers=tuple(_containers(audited)),
        memory=memory,
    )


def _run_checks(node: AuditedNode, names: CgroupNames) -> Iterator[Finding]:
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


def _skipped_checks(
    node: AuditedNode, *, has_config: bool, has_pods: bool
) -> Iterator[SkippedCheck]:
    if not has_config:
        yield SkippedCheck("stale-values", MissingInput.KUBELET_CONFIG)
        yield SkippedCheck("pod-values", MissingInput.KUBELET_CONFIG)
    if not has_pods:
        yield SkippedCheck("pod-values", MissingInput.PODS)
    elif node.has_config and any(item.kind == "pod" and not item.pod for item in node.cgroups):
        yield SkippedCheck("unlisted-pod-values", MissingInput.CURRENT_PODS)
    if node.is_resizing:
        yield SkippedCheck("protection-totals", MissingInput.FINISHED_RESIZE)
        yield SkippedCheck("resizing-pod-values", MissingInput.FINISHED_RESIZE)
    elif node.plan.config.protects and has_departed_pod(node.pods.values(), node.cgroups):
        yield SkippedCheck("protection-totals", MissingInput.CURRENT_PODS)
    yield from skipped_for_allocatable(node.plan)
    has_high = any(cgroup.sizes["memory.high"] < MAX for cgroup in node.cgroups)
    if (node.plan.config.throttles or has_high) and node.plan.node.kernel_version is None:
        yield SkippedCheck("kernel-livelock", MissingInput.KERNEL_VERSION)
    if not any(cgroup.files.get("memory.pressure") for cgroup in node.tree.cgroups):
        yield SkippedCheck("stalls", MissingInput.PRESSURE)
    if not any(cgroup.files.get("memory.events") for cgroup in node.tree.cgroups):
        yield SkippedCheck(rules.OOM_KILL.code, MissingInput.MEMORY_STATISTICS)
    if has_unexplained_stall(node):
        yield SkippedCheck(rules.THROTTLED.code, MissingInput.CGROUP_FILES)
