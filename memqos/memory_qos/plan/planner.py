"""Plan a node's cgroups."""

from __future__ import annotations

from collections.abc import Sequence

from attrs import evolve

from memqos.base.qos import ALPHA_FACTOR
from memqos.base.versions import Feature, first_kubelet, unsupported_config
from memqos.errors import InputError
from memqos.kubelet.config import QOS_GATE, KubeletConfig, with_source
from memqos.kubelet.validation import misspellings
from memqos.manifests.node import NodeFacts
from memqos.manifests.pod import Pod
from memqos.memory_qos.config import known_minor_version, source_notes
from memqos.memory_qos.model import Plan
from memqos.memory_qos.paths import Driver
from memqos.memory_qos.plan.assumed_version import resolve_settings
from memqos.memory_qos.plan.checks import checked_plan
from memqos.memory_qos.plan.config_findings import choose_fix, name_version, preview_fix
from memqos.placement.site import assume_driver, with_distribution
from memqos.reporting.advice import MissingInput, SkippedCheck
from memqos.reporting.findings import Note, Report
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
        name_version(
            preview_fix(choose_fix(item, plan), plan, pods, colocated=colocated), settings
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
