"""Plan a node's cgroups, and compare two plans."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from operator import attrgetter

from attrs import evolve

from memqos.base.qos import ALPHA_FACTOR
from memqos.base.versions import (
    OLDER_KUBELETS,
    Feature,
    first_kubelet,
    kubelet_has,
    unsupported_config,
)
from memqos.errors import InputError
from memqos.kubelet.config import QOS_GATE, KubeletConfig, with_source
from memqos.kubelet.feature_gates import unchecked_upgrade, versions_to_try
from memqos.kubelet.validation import assume_version, misspellings, validate_config
from memqos.kubelet.validation.memory_manager import static_policy_uncertainty
from memqos.kubelet.validation.rejections import uncertain_refusal
from memqos.manifests.node import NodeFacts
from memqos.manifests.pod import Pod
from memqos.manifests.workload import accepting_annotation
from memqos.memory_qos.config import (
    MemoryQOSConfig,
    known_minor_version,
    resolve_config,
    source_notes,
)
from memqos.memory_qos.model import Plan, PlannedCgroup, with_stall_severity
from memqos.memory_qos.paths import Driver
from memqos.memory_qos.plan.diff import (
    behavior_change,
    change_findings,
    changes_between,
    tightens_throttling,
)
from memqos.memory_qos.plan.node_checks import node_findings, startup_errors, swap_rejection
from memqos.memory_qos.plan.pod_checks import pod_findings
from memqos.memory_qos.plan.side_effects import (
    SideEffectCache,
    new_findings_caution,
    with_side_effects,
)
from memqos.memory_qos.plan.values import counts_on_node, plan_files
from memqos.memory_qos.plan.what_if import keep_new_setting
from memqos.placement.site import assume_driver, with_distribution
from memqos.reporting.advice import (
    KUBELET_CONFIGURATION,
    NODE,
    Advice,
    AdviceType,
    MissingInput,
    SkippedCheck,
)
from memqos.reporting.findings import Finding, Note, Report, Severity
from memqos.reporting.rules import kubelet as kubelet_rules
from memqos.reporting.rules import memory_qos as rules
from memqos.reporting.rules.kubelet import SWAP_REFUSED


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
    settings = _resolve_settings(kubelet, minor_version)
    driver = Driver(driver or assume_driver(kubelet))
    plan = _checked_plan(settings, node, pods, driver, colocated=colocated)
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


def _resolve_settings(kubelet: KubeletConfig, minor_version: int | None) -> MemoryQOSConfig:
    """Resolve a configuration. Errors that only the assumed version has become unchecked."""
    settings = resolve_config(kubelet, minor_version=minor_version)
    if not (settings.version_assumed and settings.errors):
        return settings
    newer = resolve_config(kubelet, minor_version=None, assumed_version=assume_version(kubelet))
    if newer.minor_version == settings.minor_version:
        return settings
    uncertainty = uncertain_refusal(settings.errors, newer.minor_version, newer.errors)
    return evolve(newer, validation=newer.validation + Report(unchecked=[uncertainty]))


def _version_note(node: NodeFacts) -> Note:
    if node.minor_version:
        return Note(f"the node reports kubelet {node.kubelet_version}", is_detail=True)
    message = f"cannot parse the node's kubelet version {node.kubelet_version}"
    return Note(message, MissingInput.KUBELET_VERSION)


def _checked_plan(
    config: MemoryQOSConfig,
    node: NodeFacts,
    pods: Sequence[Pod],
    driver: Driver,
    *,
    colocated: bool,
) -> Plan:
    plan = validate_and_calculate(config, node, pods, driver)
    if not plan.has_values:
        return plan
    findings = (*node_findings(plan, pods, colocated=colocated), *_check_pods(plan, pods))
    skipped = _skipped_checks(plan, pods, colocated=colocated)
    hugepages = dict(node.hugepages_by_size or ()) or None
    error = static_policy_uncertainty(config.kubelet, node.capacity_bytes, hugepages)
    unchecked = [Note.from_error(error)] if error else []
    report = Report(findings=findings, skipped=skipped, unchecked=unchecked)
    return evolve(plan, report=plan.report + report)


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
        config = _resolve_settings(kubelet, version)
    except InputError:  # the fix enables Memory QoS on an unsupported version
        return finding
    fixed = _checked_plan(config, node, pods, plan.driver, colocated=colocated)
    problem = attrgetter("rule", "subject", "path", "setting")
    known = set(map(problem, plan.report.findings))
    new_rules = {item.rule for item in fixed.report.findings if problem(item) not in known}
    if not new_rules:
        return finding
    effects = (*finding.advice.side_effects, new_findings_caution(new_rules))
    return evolve(finding, advice=evolve(finding.advice, side_effects=effects))


def validate_and_calculate(
    config: MemoryQOSConfig,
    node: NodeFacts,
    pods: Iterable[Pod],
    driver: Driver,
    *,
    is_running: bool = False,
) -> Plan:
    """Validate the kubelet configuration, and return a plan with the cgroup values.

    If validation fails, the plan contains only kubelet's startup errors.
    """
    # A rejected value, such as an infinite factor, must not reach the formulas for pods.
    empty = plan_files(config, node, (), driver)
    startup = startup_errors(empty, is_running=is_running)
    if startup.findings:
        skipped = SkippedCheck("cgroup-values", MissingInput.VALID_KUBELET_CONFIG)
        return evolve(empty, cgroups=(), report=startup + Report(skipped=[skipped]))
    if not config.is_modeled:
        return evolve(empty, cgroups=(), report=startup)
    return evolve(plan_files(config, node, pods, driver), report=startup)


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


def tolerate_misspellings(plan: Plan) -> Plan:
    """Make the misspelled fields warnings, for the configuration that a node already has."""
    others = plan.report.select(lambda item: item.rule is not kubelet_rules.UNKNOWN_KUBELET_FIELD)
    warnings = Report(findings=misspellings(plan.config.kubelet, is_node=True))
    return evolve(plan, report=others + warnings)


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


def _check_pods(plan: Plan, pods: Sequence[Pod]) -> Iterator[Finding]:
    """Check each pod. If a workload has several replicas, check only the first."""
    cgroups: dict[str | None, list[PlannedCgroup]] = {}
    for cgroup in plan.cgroups:
        cgroups.setdefault(cgroup.pod, []).append(cgroup)
    templates = set()
    cache: SideEffectCache = {}
    for pod in pods:
        name, _, replica = pod.name.partition("#")
        template = (pod.kind, pod.namespace, name, pod.definition, pod.containers)
        if replica and template in templates:
            continue
        templates.add(template)
        for finding in pod_findings(plan, pod, cgroups[pod.path]):
            yield evolve(finding, advice=_complete_advice(finding, plan, pod, cache))


def _complete_advice(finding: Finding, plan: Plan, pod: Pod, cache: SideEffectCache) -> Advice:
    """Add the side effects of the fix, and the annotation that accepts the finding instead."""
    advice = with_side_effects(finding.advice, plan, pod, cache)
    if advice.type is AdviceType.NO_ACTION:
        return advice
    return evolve(advice, annotation=accepting_annotation(finding.code))


def _skipped_checks(plan: Plan, pods: Sequence[Pod], *, colocated: bool) -> Iterator[SkippedCheck]:
    config, node = plan.config, plan.node
    if node.is_assumed:
        yield SkippedCheck("other-nodes", MissingInput.NODE_NAME)
    if config.kubelet.source.is_partial:
        yield SkippedCheck("kubelet-startup", MissingInput.KUBELET_CONFIG)
    yield from skipped_for_allocatable(plan)
    if config.throttles and node.kernel_version is None:
        yield SkippedCheck("kernel-livelock", MissingInput.KERNEL_VERSION)
    yield from _skipped_swap_checks(config, node)
    if config.kubelet.memory_manager_policy == "Static":
        yield SkippedCheck("reservation-fits-machine", MissingInput.NUMA_TOPOLOGY)
        if config.kubelet.has_relative_threshold and node.capacity_bytes is None:
            yield SkippedCheck("reserved-memory-total", MissingInput.NODE_CAPACITY)
    has_unbound_pods = any(
        not pod.node and pod.kind != "DaemonSet" and counts_on_node(pod, node) for pod in pods
    )
    if config.protects and has_unbound_pods and not colocated:
        yield SkippedCheck("node-totals", MissingInput.POD_PLACEMENT)


def skipped_for_allocatable(plan: Plan) -> Iterator[SkippedCheck]:
    """Yield the checks that are skipped if node allocatable memory is unknown."""
    if plan.allocatable.absolute is not None:
        return
    has_capacity = plan.node.capacity_bytes is not None
    needs = MissingInput.RESERVATIONS if has_capacity else MissingInput.NODE_CAPACITY
    yield SkippedCheck("node-allocatable", needs)
    if plan.config.throttles:
        yield SkippedCheck("memory-high-without-limit", needs)


def _skipped_swap_checks(config: MemoryQOSConfig, node: NodeFacts) -> Iterator[SkippedCheck]:
    kubelet = config.kubelet
    if node.swap_bytes and kubelet.fail_swap_on and kubelet.source.is_partial:
        yield SkippedCheck(SWAP_REFUSED.code, MissingInput.KUBELET_CONFIG)
    if node.swap_bytes is not None or not config.allows_swap:
        return
    if kubelet.fail_swap_on:
        yield SkippedCheck(SWAP_REFUSED.code, MissingInput.SWAP_CAPACITY)
        return
    yield SkippedCheck("swap-limits", MissingInput.SWAP_CAPACITY)
    if config.throttles:
        yield SkippedCheck("throttled-without-swap", MissingInput.SWAP_CAPACITY)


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
