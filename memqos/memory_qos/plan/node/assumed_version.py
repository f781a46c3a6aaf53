"""Avoid a false result when no input names the kubelet version, so that memqos has assumed one.

Versions differ in the feature gates and policies that they accept. If the assumed kubelet refuses
to start but another version would, memqos cannot tell whether the configuration is wrong. The
refusal then goes into `Report.unchecked`, which makes the result UNKNOWN instead of FAIL.
"""

from __future__ import annotations

from collections.abc import Iterator

from attrs import evolve

from memqos.base.versions import OLDER_KUBELETS
from memqos.kubelet.config import KubeletConfig
from memqos.kubelet.feature_gates import versions_to_try
from memqos.kubelet.validation import assume_version, uncertain_refusal, validate_config
from memqos.memory_qos.config import MemoryQOSConfig, resolve_config
from memqos.memory_qos.model import Plan
from memqos.memory_qos.plan.node.checks import validate_and_calculate
from memqos.reporting.missing_inputs import MissingInput, SkippedCheck
from memqos.reporting.report import Report


def resolve_settings(config: KubeletConfig, minor_version: int | None) -> MemoryQOSConfig:
    """Apply the defaults and validation of a kubelet version, or of an assumed one if it is None.

    That is the default version, unless the configuration has settings that need a newer one.
    """
    settings = resolve_config(config, minor_version=minor_version)
    if not (settings.version_assumed and settings.errors):
        return settings
    newer = resolve_config(config, minor_version=None, assumed_version=assume_version(config))
    if newer.minor_version == settings.minor_version:
        return settings  # A newer version would not help.
    # Errors of the newer version remain findings. Those that only the default has are uncertain.
    uncertainty = uncertain_refusal(settings.errors, newer.minor_version, newer.errors)
    return evolve(newer, validation=newer.validation + Report(unchecked=[uncertainty]))


def soften_uncertain_refusal(plan: Plan, *, is_running: bool = False) -> Plan:
    """Make the startup errors of a node UNKNOWN if they hold only for its assumed version.

    This is for a node that exists, whose kubelet can be older or newer than the assumed one.
    """
    if plan.kubelet_starts or not plan.config.version_assumed:
        return plan
    other_plans = _plan_other_versions(plan, is_running=is_running)
    accepting = next((other for other in other_plans if other.kubelet_starts), None)
    if accepting is None:
        return plan
    refusals = [finding for finding in plan.report.findings if finding.prevents_startup]
    report = evolve(
        plan.report.select(lambda finding: not finding.prevents_startup),
        # The values now wait for the version, and no longer for a valid configuration.
        skipped=[SkippedCheck("cgroup-values", MissingInput.KUBELET_VERSION)],
    )
    uncertainty = uncertain_refusal(refusals, accepting.config.minor_version)
    return evolve(plan, report=report + Report(unchecked=[uncertainty]))


def depends_on_version(plan: Plan) -> bool:
    """Return whether the version is assumed, and another one starts or treats pods differently."""
    if not plan.version_assumed:
        return False
    if plan.config.errors and _is_valid_for_old_kubelet(plan.config.kubelet):
        return True
    return any(_outcome(other) != _outcome(plan) for other in _plan_other_versions(plan))


def _is_valid_for_old_kubelet(config: KubeletConfig) -> bool:
    """Return whether a version from before those that memqos is verified against accepts it."""
    return any(not validate_config(config, version).findings for version in OLDER_KUBELETS)


def _outcome(plan: Plan) -> tuple[bool, bool] | None:
    """Return whether kubelet throttles and whether it protects, or None if it does not start."""
    return (plan.config.throttles, plan.config.protects) if plan.kubelet_starts else None


def _plan_other_versions(plan: Plan, *, is_running: bool = False) -> Iterator[Plan]:
    """Plan the node without pods, for each of the other supported kubelet versions."""
    config = plan.config.kubelet
    for minor_version in versions_to_try(config):
        settings = resolve_config(config, minor_version=minor_version)
        yield validate_and_calculate(settings, plan.node, (), plan.driver, is_running=is_running)
