"""Allow for a kubelet version that is only assumed."""

from __future__ import annotations

from collections.abc import Iterator

from attrs import evolve

from memqos.base.versions import OLDER_KUBELETS
from memqos.kubelet.config import KubeletConfig
from memqos.kubelet.feature_gates import versions_to_try
from memqos.kubelet.validation import assume_version, validate_config
from memqos.kubelet.validation.rejections import uncertain_refusal
from memqos.memory_qos.config import MemoryQOSConfig, resolve_config
from memqos.memory_qos.model import Plan
from memqos.memory_qos.plan.checks import validate_and_calculate
from memqos.reporting.advice import MissingInput, SkippedCheck
from memqos.reporting.findings import Report


def resolve_settings(kubelet: KubeletConfig, minor_version: int | None) -> MemoryQOSConfig:
    """Resolve a configuration. Errors that only the assumed version has become unchecked."""
    settings = resolve_config(kubelet, minor_version=minor_version)
    if not (settings.version_assumed and settings.errors):
        return settings
    newer = resolve_config(kubelet, minor_version=None, assumed_version=assume_version(kubelet))
    if newer.minor_version == settings.minor_version:
        return settings
    uncertainty = uncertain_refusal(settings.errors, newer.minor_version, newer.errors)
    return evolve(newer, validation=newer.validation + Report(unchecked=[uncertainty]))


def soften_uncertain_refusal(plan: Plan, *, is_running: bool = False) -> Plan:
    """Make the startup errors of a node UNKNOWN if they hold only for its assumed version."""
    if plan.kubelet_starts or not plan.config.version_assumed:
        return plan
    others = _other_versions(plan, is_running=is_running)
    other = next((item for item in others if item.kubelet_starts), None)
    if other is None:
        return plan
    refusals = [finding for finding in plan.report.findings if finding.prevents_startup]
    report = evolve(
        plan.report.select(lambda finding: not finding.prevents_startup),
        skipped=[SkippedCheck("cgroup-values", MissingInput.KUBELET_VERSION)],
    )
    uncertainty = uncertain_refusal(refusals, other.config.minor_version)
    return evolve(plan, report=report + Report(unchecked=[uncertainty]))


def depends_on_version(plan: Plan) -> bool:
    """Return whether the version is assumed, and another one starts or treats pods differently."""

    def outcome(item: Plan) -> tuple[bool, ...]:
        return (item.config.throttles, item.config.protects) if item.kubelet_starts else ()

    if not plan.version_assumed:
        return False
    kubelet = plan.config.kubelet
    if plan.config.errors and not all(
        validate_config(kubelet, minor).findings for minor in OLDER_KUBELETS
    ):
        return True
    return any(outcome(other) != outcome(plan) for other in _other_versions(plan))


def _other_versions(plan: Plan, *, is_running: bool = False) -> Iterator[Plan]:
    """Plan the node without pods, for each of the other supported kubelet versions."""
    for minor_version in versions_to_try(plan.config.kubelet):
        config = resolve_config(plan.config.kubelet, minor_version=minor_version)
        yield validate_and_calculate(config, plan.node, (), plan.driver, is_running=is_running)
