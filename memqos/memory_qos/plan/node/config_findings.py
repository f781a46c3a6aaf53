"""Complete the findings about settings that kubelet rejects or ignores.

Validation knows only the configuration, so it advises removing such a setting. Someone who plans a
change usually wants the setting to work, and needs to know what the fix will do to the pods.
"""

from __future__ import annotations

from collections.abc import Sequence
from operator import attrgetter

from attrs import evolve

from memqos.errors import InputError
from memqos.kubelet.feature_gates import names_proposed_gate
from memqos.manifests.pods.pod import Pod
from memqos.memory_qos.config import MemoryQOSConfig, known_minor_version
from memqos.memory_qos.model import Plan
from memqos.memory_qos.plan.node.assumed_version import resolve_settings
from memqos.memory_qos.plan.node.checks import checked_plan
from memqos.memory_qos.plan.node.side_effects import new_findings_caution
from memqos.memory_qos.plan.node.what_if import keep_new_setting
from memqos.reporting.advice import KUBELET_CONFIGURATION, NODE, Edit
from memqos.reporting.findings import Finding
from memqos.reporting.rules import Rule
from memqos.reporting.rules import kubelet as kubelet_rules
from memqos.reporting.rules import memory_qos as rules


PLAN_AGAIN = (
    "This fix will change the cgroup values of pods, so preview them again before you roll it out."
)


def complete_config_finding(finding: Finding, plan: Plan, pods: Sequence[Pod]) -> Finding:
    """Choose a finding's fix, and then add its side effects. Other kinds of finding are unchanged.

    `pods` are those that `plan` was made with.
    """
    if finding.prevents_startup or finding.rule is rules.SETTING_IGNORED:
        finding = _prefer_working_setting(finding, plan)
    # These two problems hide the findings about Memory QoS, which appear once they are fixed.
    if finding.prevents_startup or finding.rule == rules.CGROUP_V1:
        new_rules = _rules_broken_after(finding.advice.edits, plan, pods)
        if new_rules:
            finding = _with_side_effect(finding, new_findings_caution(new_rules))
    if finding.prevents_startup:
        finding = _with_kubelet_version(finding, plan.config)
    return finding


def _prefer_working_setting(finding: Finding, plan: Plan) -> Finding:
    """Advise the upgrade or the feature gates that a new setting needs, instead of its removal."""
    if plan.node.cgroup_version != 2:  # Nothing makes Memory QoS work on cgroup v1.
        return finding
    advice = keep_new_setting(finding.advice, plan.config)
    if advice is finding.advice:
        return finding
    finding = evolve(finding, advice=advice)
    if finding.rule is rules.SETTING_IGNORED:
        # The pods are already planned, and simulating this fix would plan each of them again.
        return _with_side_effect(finding, PLAN_AGAIN)
    return finding


def _rules_broken_after(edits: Sequence[Edit], plan: Plan, pods: Sequence[Pod]) -> set[Rule]:
    """Plan the node again with the edits of a fix, and return the rules of the new findings."""
    if not edits:
        return set()
    config, node = plan.config.kubelet, plan.node
    version = None if plan.config.version_assumed else plan.config.minor_version
    for edit in edits:
        if edit.target == KUBELET_CONFIGURATION:
            config = config.with_fields(edit.fields)
        elif edit.target == NODE:  # an upgrade, such as {"kubelet": "1.37"}
            version = known_minor_version(edit.fields["kubelet"])
        else:  # The only other edit is the kernel parameter that selects cgroup v2.
            node = evolve(node, cgroup_version=2)
    try:
        settings = resolve_settings(config, version)
    except InputError:  # The fix enables Memory QoS on a version that memqos cannot model.
        return set()

    fixed = checked_plan(settings, node, pods, plan.driver, colocated=plan.colocated)
    problem_of = attrgetter("rule", "subject", "path", "setting")
    known = {problem_of(finding) for finding in plan.report.findings}
    return {finding.rule for finding in fixed.report.findings if problem_of(finding) not in known}


def _with_side_effect(finding: Finding, caution: str) -> Finding:
    advice = finding.advice
    return evolve(finding, advice=evolve(advice, side_effects=(*advice.side_effects, caution)))


def _with_kubelet_version(finding: Finding, settings: MemoryQOSConfig) -> Finding:
    """Say which kubelet rejects the configuration, because another version may accept it."""
    if finding.rule is kubelet_rules.CGROUP_V1_REFUSED:
        return finding  # That rule's own message has the version.
    if settings.is_undecodable and settings.kubelet.source.talos_settings is not None:
        return finding  # Talos rejects the settings before any kubelet sees them.
    if settings.version_assumed and names_proposed_gate(settings.kubelet):
        return finding  # The assumed release would exit on the gate of KEP-6232 instead.
    version = f"1.{settings.minor_version}{' (assumed)' if settings.version_assumed else ''}"
    message = f"kubelet {version} will not start. {finding.message}"
    return evolve(finding, message=message, short_message=finding.message)
