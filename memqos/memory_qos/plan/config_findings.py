"""Complete the findings about settings that kubelet rejects or ignores."""

from __future__ import annotations

from collections.abc import Sequence
from operator import attrgetter

from attrs import evolve

from memqos.errors import InputError
from memqos.manifests.pod import Pod
from memqos.memory_qos.config import MemoryQOSConfig, known_minor_version
from memqos.memory_qos.model import Plan
from memqos.memory_qos.plan.assumed_version import resolve_settings
from memqos.memory_qos.plan.checks import checked_plan
from memqos.memory_qos.plan.side_effects import new_findings_caution
from memqos.memory_qos.plan.what_if import keep_new_setting
from memqos.reporting.advice import KUBELET_CONFIGURATION, NODE
from memqos.reporting.findings import Finding
from memqos.reporting.rules import kubelet as kubelet_rules
from memqos.reporting.rules import memory_qos as rules


PLAN_AGAIN = (
    "This fix will change the cgroup values of pods, so preview them again before you roll it out."
)


def choose_fix(finding: Finding, plan: Plan) -> Finding:
    """Prefer the fix that makes a rejected or ignored setting work, which needs cgroup v2."""
    is_ignored = finding.rule is rules.SETTING_IGNORED
    if not (is_ignored or finding.prevents_startup) or plan.node.cgroup_version != 2:
        return finding
    advice = keep_new_setting(finding.advice, plan.config)
    if is_ignored and advice is not finding.advice:  # A simulation would plan every pod twice.
        advice = evolve(advice, side_effects=(*advice.side_effects, PLAN_AGAIN))
    return evolve(finding, advice=advice)


def preview_fix(finding: Finding, plan: Plan, pods: Sequence[Pod], *, colocated: bool) -> Finding:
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


def name_version(finding: Finding, config: MemoryQOSConfig) -> Finding:
    """Say which kubelet rejects the configuration, because another version may accept it."""
    if not finding.prevents_startup or finding.rule is kubelet_rules.CGROUP_V1_REFUSED:
        return finding  # That rule's own message has the version.
    if config.is_undecodable and config.kubelet.source.talos_settings is not None:
        return finding  # Talos rejects the settings before any kubelet sees them.
    version = f"1.{config.minor_version}{' (assumed)' if config.version_assumed else ''}"
    message = f"kubelet {version} will not start. {finding.message}"
    return evolve(finding, message=message, short_message=finding.message)
