"""Compare the measured memory usage of containers with their planned values.

A container can have one *reading* from its node, and the *peaks* of all pods of its workload. Both
are samples, which `usage_findings` judges and a `UsageTable` lists.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Final

from attrs import evolve

from memqos.base._util import group_by
from memqos.base.wording import counted
from memqos.manifests.pods.pod import ContainerRole, Pod, to_bytes, workload_object
from memqos.memory_qos.model import Plan, with_stall_severity
from memqos.memory_qos.plan.node.swap_checks import drop_hint
from memqos.memory_qos.plan.node.throttled import (
    Consumer,
    NodeSize,
    factor_for_high,
    high_under,
    memory_consumers,
    on_smaller_node,
    with_headroom,
)
from memqos.memory_qos.plan.node.values import plan_files
from memqos.memory_qos.plan.usage.findings import usage_findings
from memqos.memory_qos.plan.usage.go_limits import settle_go_limits
from memqos.memory_qos.plan.usage.measured import Measured
from memqos.memory_qos.plan.usage.missed_peaks import kill_finding, short_period_findings
from memqos.memory_qos.plan.usage.reading_preview import preview_readings
from memqos.memory_qos.plan.usage.readings import NodeUsage, Sample, Usage
from memqos.memory_qos.plan.usage.workload_peaks import WorkloadPeaks
from memqos.memory_qos.usage_table import (
    NeededFactors,
    PeakPeriod,
    UsageSource,
    UsageTable,
    WorkloadUsage,
)
from memqos.reporting.advice import fix
from memqos.reporting.findings import Finding, Note
from memqos.reporting.missing_inputs import MissingInput, SkippedCheck
from memqos.reporting.report import Report
from memqos.reporting.rules import Severity
from memqos.reporting.rules import memory_qos as rules


#: Limits in bytes, by `workload_object` and container. The container None is the whole pod.
type HighestLimits = Mapping[tuple[str, str | None], int]

ONE_READING: Final = Note(
    "the memory usage is one reading, not a peak", MissingInput.PEAKS, is_essential=True
)
NO_TMPFS: Final = Note(
    "the headroom does not count tmpfs and shared memory, which the Summary API does not report",
)

_NO_USAGE: Final = SkippedCheck(rules.WOULD_STALL.code, MissingInput.USAGE)
_NO_POD_PEAK: Final = SkippedCheck("pod-level-peak", MissingInput.POD_PEAKS)
_PEAKS_ON_CGROUP_V1: Final = Note("the peaks were not compared, because the node uses cgroup v1")
_FIXED_BY_DRAIN: Final = (
    rules.STALE_THROTTLING,
    rules.PROTECTION_DELAYED,
    rules.RUNNING_PODS_DO_NOT_FIT,
)
_TEMPORARY_ROLES: Final = (ContainerRole.INIT, ContainerRole.EPHEMERAL)
_JOB_KINDS: Final = ("Job", "CronJob")


def preview_usage(
    plan: Plan,
    usage: NodeUsage | None,
    *,
    peaks: WorkloadPeaks | None = None,
    idle: Sequence[Pod] = (),
    current: Plan | None = None,
    smallest_nodes: Mapping[str, NodeSize] | None = None,
    limits: HighestLimits | None = None,
) -> Plan:
    """Determine what a plan does to containers that use as much memory as they did.

    Args:
        plan: The plan, from `plan_cgroups` or `compare_plans`.
        usage: The result of `usage_from_cgroups` or `parse_summary`, for a node's running pods.
        peaks: The result of `match_peaks`. Without either, the check is skipped.
        idle: The `idle_pods` to check with the peaks. They take no room on the node.
        current: The plan that is in effect, if that is known. It needs its pods only for `usage`.
        smallest_nodes: The result of `find_smallest_nodes`, if the plan is for several nodes.
        limits: The `highest_limits` in the whole cluster. Defaults to those in the plan.

    Returns:
        The plan with `Plan.usage_table`, and with `Plan.usage` if a container has a reading. Its
        report has the `usage_findings`. The caller must call `finish_usage` for all its plans.
    """
    if not plan.has_values:
        return plan
    if plan.node.cgroup_version != 2:
        unchecked = [_PEAKS_ON_CGROUP_V1] if peaks else []
        return evolve(plan, report=plan.report + Report(unchecked=unchecked))
    # The stall warning advises a check of real usage, which now runs or is listed as skipped.
    plan = evolve(plan, report=evolve(plan.report, findings=map(drop_hint, plan.report.findings)))
    if peaks:  # They show which containers the warning applies to.
        plan = with_stall_severity(plan, Severity.INFO)
    if peaks is None and (usage is None or not plan.pods):
        skipped = [_NO_USAGE] if plan.config.throttles else []
        return evolve(plan, report=plan.report + Report(skipped=skipped))

    consumers: Iterable[Consumer] = (*memory_consumers(plan), *_idle_consumers(plan, idle))
    if nodes := smallest_nodes:
        consumers = (
            on_smaller_node(plan, item, nodes.get(item.pod.template_path)) for item in consumers
        )
    items = [_measure(plan, current, consumer, usage, peaks) for consumer in consumers]
    gaps = _peak_gaps(plan, items, peaks.scope.period) if peaks else _reading_gaps(plan, items)
    if peaks is None and not any(item.samples for item in items):
        return evolve(plan, report=plan.report + gaps)

    rows = [_row(plan, item) for item in items]
    table = UsageTable(
        by_pod=[(item.consumer.pod.path, row) for item, row in zip(items, rows, strict=True)],
        factors=frozenset([plan.config.factor or 1] if plan.config.throttles else []),
        peaks=peaks.scope if peaks else None,
    )
    notes = []
    if usage and not peaks:
        lacks_tmpfs = table.throttles and not usage.includes_tmpfs
        notes = [ONE_READING, NO_TMPFS] if lacks_tmpfs else [ONE_READING]
    findings = [
        *_findings(plan, items, rows, limits or highest_limits(plan.pods)),
        *(kill_finding(item.consumer, item.killed_pod) for item in items if item.killed_pod),
    ]
    report = plan.report + gaps + Report(findings=findings, notes=notes)
    if idle:  # The plan asks for pods if it has no others.
        report = evolve(
            report, skipped=(item for item in report.skipped if item.check != "pod-values")
        )
    report = evolve(report, findings=settle_go_limits(plan, items, report.findings))
    if any(finding.rule == rules.WOULD_STALL for finding in report.findings):
        report = evolve(report, findings=map(postpone_restarts, report.findings))
    preview = preview_readings(plan, current or plan, usage, items, table) if usage else None
    pods = (*plan.pods, *(evolve(pod, active=False) for pod in idle))
    return evolve(plan, pods=pods, usage=preview, usage_table=table, report=report)


def _idle_consumers(plan: Plan, idle: Sequence[Pod]) -> Iterator[Consumer]:
    """Yield the containers of some inactive pods, with the values that their next run will get."""
    if idle:
        next_run = plan_files(plan.config, plan.node, [evolve(pod, active=True) for pod in idle])
        inactive = tuple(evolve(pod, active=False) for pod in idle)
        yield from memory_consumers(evolve(next_run, pods=inactive))


def highest_limits(pods: Iterable[Pod]) -> HighestLimits:
    """Return the highest limit that each container has in any pod of its workload."""
    highest: dict[tuple[str, str | None], int] = {}
    for pod in pods:
        workload = workload_object(pod)
        limits = [(item.name, item.limits) for item in pod.containers]
        for name, sizes in ((None, pod.limits), *limits):
            if sizes and sizes.memory:
                key = workload, name
                highest[key] = max(highest.get(key, 0), to_bytes(sizes.memory))
    return highest


def postpone_restarts(finding: Finding) -> Finding:
    """Withhold the advice to recreate the pods, for a plan in which a container would stall."""
    if finding.rule not in _FIXED_BY_DRAIN:
        return finding
    advice = fix(
        "First fix the containers that would stall [would-stall], and preview the change again. "
        "Do not drain the node or recreate its pods with this configuration."
    )
    return evolve(finding, advice=advice)


def _measure(
    plan: Plan,
    current: Plan | None,
    consumer: Consumer,
    usage: NodeUsage | None,
    peaks: WorkloadPeaks | None,
) -> Measured:
    samples = []
    if reading := _reading(plan, consumer, usage):
        samples.append(Sample(reading, UsageSource.READING, consumer.pod.name))
    containers = [consumer.container] if consumer.container else consumer.pod.containers
    found = [
        item for each in containers if peaks and (item := peaks.find(consumer.pod, each.name))
    ]
    past = [sample for item in found for sample in item.deciding_samples(consumer.own_limit)]
    if consumer.container is None and _runs_several_containers(consumer.pod):
        # The peaks of a pod's containers need not coincide, so they cannot show its headroom. One
        # that alone passes the pod's memory.high or limit still shows that it has none.
        past = [
            item for item in past if item.usage.anon_bytes > (consumer.high or consumer.ceiling)
        ]
    return Measured(
        consumer,
        samples + past,
        has_ambiguous_peaks=any(item.is_ambiguous for item in found),
        current_high=high_under(current, consumer) if current else None,
        killed_pod=peaks.kills.get((consumer.pod.path, consumer.cgroup.container or ""))
        if peaks
        else None,
    )


def _reading(plan: Plan, consumer: Consumer, usage: NodeUsage | None) -> Usage | None:
    # Without a ceiling, memory.high is unknown. Keeping the reading would show the container as
    # not throttled, so it counts as unmeasured instead.
    if usage is None or (plan.config.throttles and not consumer.ceiling):
        return None
    return usage.readings.get(consumer.key)


def _findings(
    plan: Plan, items: Sequence[Measured], rows: Sequence[WorkloadUsage], limits: HighestLimits
) -> Iterator[Finding]:
    """Check the tightest containers first, because a screen may list only some of the findings."""
    pairs = [(row, item) for row, item in zip(rows, items, strict=True) if item.samples]
    pairs.sort(key=lambda pair: pair[0].tightness, reverse=True)
    for replicas in group_by(pairs, lambda pair: (pair[0].workload, pair[0].container)):
        row, _ = replicas[0]
        highest_limit = limits.get((row.workload, row.container), 0)
        yield from usage_findings(plan, [item for _, item in replicas], highest_limit)


# What was not checked


def _reading_gaps(plan: Plan, items: Iterable[Measured]) -> Report:
    unmeasured = sum(_may_be_throttled_now(item.consumer) for item in items if not item.samples)
    if not (unmeasured and plan.config.throttles):
        return Report()
    message = f"the usage of {counted(unmeasured, 'throttled container')} was not checked"
    incomplete = SkippedCheck(rules.WOULD_STALL.code, MissingInput.CONTAINER_USAGE)
    return Report(skipped=[incomplete], notes=[Note(message)])


def _may_be_throttled_now(consumer: Consumer) -> bool:
    has_ended = consumer.cgroup.container in dict(consumer.pod.ended_ids)
    if (has_ended and _is_temporary(consumer)) or consumer.pod.is_new_and_unbound:
        return False
    # Without a known ceiling, the plan lacks a memory.high that kubelet may well set.
    return "memory.high" in consumer.cgroup.files or not consumer.ceiling


def _is_temporary(consumer: Consumer) -> bool:
    return consumer.container is not None and consumer.container.role in _TEMPORARY_ROLES


def _runs_several_containers(pod: Pod) -> bool:
    return sum(container.role is not ContainerRole.INIT for container in pod.containers) > 1


def _peak_gaps(plan: Plan, items: Sequence[Measured], period: PeakPeriod) -> Report:
    """Report a short period, and the values that the peaks cannot be compared with."""
    skipped = []
    if any(
        pod.limits and pod.limits.memory and _runs_several_containers(pod) for pod in plan.pods
    ):
        skipped.append(_NO_POD_PEAK)
    if any(item.samples and "memory.high" in item.consumer.cgroup.unknown_files for item in items):
        skipped += [
            SkippedCheck(
                rules.WOULD_STALL.code, cause.needs, phrase="whether those containers would stall"
            )
            for cause in plan.report.skipped
            if cause.check == "memory-high-without-limit"
        ]
    return Report(findings=short_period_findings(period), skipped=skipped)


# The rows


def _row(plan: Plan, item: Measured) -> WorkloadUsage:
    consumer, pod = item.consumer, item.consumer.pod
    is_job = pod.kind in _JOB_KINDS or pod.owner_kind in _JOB_KINDS
    largest = item.largest if item.samples else None
    return WorkloadUsage(
        workload=workload_object(pod),
        container=consumer.cgroup.container,
        request_bytes=consumer.request,
        limit_bytes=consumer.limit,
        high_bytes=consumer.high,
        anon_bytes=largest.usage.anon_bytes if largest else None,
        working_set_bytes=item.working_set_bytes if largest else None,
        source=largest.source if largest else None,
        pod=largest.pod if largest else None,
        has_peak=item.has_peak,
        has_kernel_memory=bool(largest and largest.usage.unswappable_bytes),
        is_long_running=pod.active and not (is_job or _is_temporary(consumer)),
        needed=_needed_factors(plan, item) if largest else None,
    )


def _needed_factors(plan: Plan, item: Measured) -> NeededFactors | None:
    consumer = item.consumer
    if not _depends_on_factor(plan, consumer):
        return None
    return NeededFactors(
        factor_for_high(plan, consumer, with_headroom(item.largest.usage.anon_bytes)),
        factor_for_high(plan, consumer, item.working_set_bytes - consumer.swap),
    )


def _depends_on_factor(plan: Plan, consumer: Consumer) -> bool:
    """Return whether a container is throttled, or would be with some factor below 1.0."""
    if consumer.high or (plan.config.throttles and plan.config.factor != 1):
        return consumer.high is not None
    # With a pod-level limit, kubelet's version decides which cgroup gets memory.high.
    has_pod_limit = bool(consumer.pod.limits and consumer.pod.limits.memory)
    return consumer.request < consumer.ceiling and not has_pod_limit
