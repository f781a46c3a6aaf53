"""Plan a node's cgroups."""

from __future__ import annotations

from collections.abc import Sequence
from operator import attrgetter

from attrs import evolve

from memqos.base.qos import ALPHA_FACTOR
from memqos.base.versions import Feature, first_kubelet, unsupported_config
from memqos.errors import InputError
from memqos.kubelet.config import QOS_GATE, KubeletConfig, with_source
from memqos.kubelet.validation import misspellings
from memqos.manifests.node import NodeFacts
from memqos.manifests.pod import Pod
from memqos.memory_qos.config import MemoryQOSConfig, known_minor_version, source_notes
from memqos.memory_qos.model import Plan
from memqos.memory_qos.paths import Driver
from memqos.memory_qos.plan.assumed_version import resolve_settings
from memqos.memory_qos.plan.checks import checked_plan
from memqos.memory_qos.plan.side_effects import new_findings_caution
from memqos.memory_qos.plan.what_if import keep_new_setting
from memqos.placement.site import assume_driver, with_distribution
from memqos.reporting.advice import KUBELET_CONFIGURATION, NODE, MissingInput, SkippedCheck
from memqos.reporting.findings import Finding, Note, Report
from memqos.reporting.rules import kubelet as kubelet_rules
from memqos.reporting.rules import memory_qos as rules


#: Stands in for a configuration that was not supplied.
DEFAULT_CONFIG = with_source(KubeletConfig(), is_partial=True)
DEFAULTS_ASSUMED = Note(
    "this plan assumes kubelet's default configuration", MissingInput.KUBELET_CONFIG
)
HIGH_ESTIMATED = Note(
    "memory.high of containers without a limit is an estimate from the Node's allocatable "
    "memory. The real value is higher, because kubelet calculates memory.high without "
    "subtracting the eviction threshold and hugepages",
    MissingInput.KUBELET_CONFIG,
    is_essential=True,
)
PLAN_AGAIN = (
    "This fix will change the cgroup values of pods, so preview them again before you roll it out."
)
_GATE_ALONE = Note(
    f"on a kubelet before 1.{first_kubelet(Feature.MEMORY_QOS_BETA)}, the {QOS_GATE} feature "
    f"gate alone turns on throttling, because memoryThrottlingFactor defaults to {ALPHA_FACTOR}",
    MissingInput.KUBELET_VERSION,
    is_essential=True,
)


def draft_plan(
    config: KubeletConfig | None,
    node: NodeFacts,
    pods: Sequence[Pod],
    *,
    kubelet_version: int | None = None,
    driver: Driver | None = None,
    colocated: bool = False,
    has_manifests: bool = False,
) -> Plan:
    """Plan the admitted pods of a node. No fix is placed, and no finding is suppressed.

    If there are no pods, `has_manifests` tells whether the caller passed manifests.
    `plan_cgroups` describes the other arguments and the errors.
    """
    has_config = config is not None
    kubelet = config or DEFAULT_CONFIG
    requested_version = known_minor_version(kubelet_version)
    if node.system == "windows":
        raise InputError(f"node {node.name} runs Windows, which has no cgroups")
    minor_version = requested_version or node.minor_version or kubelet.source.minor_version
    if has_config and (problem := unsupported_config(minor_version)):
        raise InputError(problem)
    kubelet = with_distribution(kubelet, node.distribution, minor_version=minor_version)
    if driver:  # no other file can change it
        kubelet = with_source(kubelet, stated=kubelet.source.stated | {"cgroupDriver"})
    settings = resolve_settings(kubelet, minor_version)
    driver = Driver(driver or assume_driver(kubelet))
    plan = checked_plan(settings, node, pods, driver, colocated=colocated)
    if not (pods or has_manifests):
        plan = plan.escalate([rules.THROTTLED_WITHOUT_SWAP.code])
    if not pods and plan.kubelet_starts and plan.has_values:
        needs = MissingInput.VALID_WORKLOADS if has_manifests else MissingInput.PODS
        plan = evolve(
            plan, report=Report(skipped=[SkippedCheck("pod-values", needs)]) + plan.report
        )
    findings = tuple(
        _name_version(
            _preview_fix(_choose_fix(item, plan), plan, pods, colocated=colocated), settings
        )
        for item in (*plan.report.findings, *misspellings(kubelet, minor_version))
    )
    notes = (
        *settings.notes,
        *source_notes(settings.kubelet, None if requested_version else node.minor_version),
    )
    if not has_config:
        notes += (DEFAULTS_ASSUMED,)
    if _has_estimated_memory_high(plan):
        notes += (HIGH_ESTIMATED,)
    has_only_gate = kubelet.feature_gates.get(QOS_GATE) and settings.factor is None
    if settings.version_assumed and has_only_gate and node.cgroup_version == 2:
        notes += (_GATE_ALONE,)
    if requested_version is None and node.kubelet_version is not None:
        notes += (_version_note(node),)
    report = evolve(plan.report, findings=findings, notes=notes)
    return evolve(plan, pods=tuple(pods), version_assumed=settings.version_assumed, report=report)


def _has_estimated_memory_high(plan: Plan) -> bool:
    if not (plan.allocatable.is_estimate and plan.config.throttles):
        return False
    return any(
        "memory.high" in item.files and "memory.max" not in item.files for item in plan.cgroups
    )


def _version_note(node: NodeFacts) -> Note:
    if node.minor_version:
        return Note(f"the node reports kubelet {node.kubelet_version}", is_detail=True)
    message = f"cannot parse the node's kubelet version {node.kubelet_version}"
    return Note(message, MissingInput.KUBELET_VERSION)


def _name_version(finding: Finding, config: MemoryQOSConfig) -> Finding:
    """Say which kubelet rejects the configuration, because another version may accept it."""
    if not finding.prevents_startup or finding.rule is kubelet_rules.CGROUP_V1_REFUSED:
        return finding  # That rule's own message has the version.
    if config.is_undecodable and config.kubelet.source.talos_settings is not None:
        return finding  # Talos rejects the settings before any kubelet sees them.
    version = f"1.{config.minor_version}{' (assumed)' if config.version_assumed else ''}"
    message = f"kubelet {version} will not start. {finding.message}"
    return evolve(finding, message=message, short_message=finding.message)


def _choose_fix(finding: Finding, plan: Plan) -> Finding:
    """Prefer the fix that makes a rejected or ignored setting work, which needs cgroup v2."""
    is_ignored = finding.rule is rules.SETTING_IGNORED
    if not (is_ignored or finding.prevents_startup) or plan.node.cgroup_version != 2:
        return finding
    advice = keep_new_setting(finding.advice, plan.config)
    if is_ignored and advice is not finding.advice:  # A simulation would plan every pod twice.
        advice = evolve(advice, side_effects=(*advice.side_effects, PLAN_AGAIN))
    return evolve(finding, advice=advice)


def _preview_fix(finding: Finding, plan: Plan, pods: Sequence[Pod], *, colocated: bool) -> Finding:
    """Simulate a node-level fix, and list any new findings as its side effects."""
    if not finding.prevents_startup and finding.rule != rules.CGROUP_V1:
        return finding
    if not finding.advice.edits:
        return finding
    kubelet, node = plan.config.kubelet, plan.node
    version = None if plan.config.version_assumed else plan.config.minor_version
    for edit in finding.advice.edits:
        if edit.target == KUBELET_CONFIGURATION:
            kubelet = kubelet.with_fields(edit.fields)
        elif edit.target == NODE:
            version = known_minor_version(edit.fields["kubelet"])
        else:  # the only other fix is a kernel parameter
            node = evolve(node, cgroup_version=2)
    try:
        config = resolve_settings(kubelet, version)
    except InputError:  # the fix enables Memory QoS on an unsupported version
        return finding
    fixed = checked_plan(config, node, pods, plan.driver, colocated=colocated)
    problem = attrgetter("rule", "subject", "path", "setting")
    known = set(map(problem, plan.report.findings))
    new_rules = {item.rule for item in fixed.report.findings if problem(item) not in known}
    if not new_rules:
        return finding
    effects = (*finding.advice.side_effects, new_findings_caution(new_rules))
    return evolve(finding, advice=evolve(finding.advice, side_effects=effects))
