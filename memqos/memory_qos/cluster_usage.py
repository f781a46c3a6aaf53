"""Check the usage on each node of a cluster, and find the containers that are stalled now.

One reading says little about a container's headroom, and healthy page cache fills any bound. So
under the settings that are in effect, a reading matters only if the container waits for memory,
or holds more above memory.high than the kernel has reclaimed.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple

from attrs import evolve

from memqos.base._util import group_by
from memqos.base.quantity import MIB, format_bytes
from memqos.manifests.pods.idle import idle_pods
from memqos.manifests.pods.pod import Pod, workload_object
from memqos.memory_qos.livelock import PRESSURE_LIVELOCK, stuck_percent
from memqos.memory_qos.model import Plan
from memqos.memory_qos.plan.node.swap_checks import HARMLESS_OVERAGE
from memqos.memory_qos.plan.node.throttled import Consumer, memory_consumers
from memqos.memory_qos.plan.usage.checks import HighestLimits, highest_limits, preview_usage
from memqos.memory_qos.plan.usage.peaks import Peaks
from memqos.memory_qos.plan.usage.readings import NO_WAITING, NodeUsage, Usage, Waiting
from memqos.memory_qos.plan.usage.workload_peaks import WorkloadPeaks, match_peaks
from memqos.memory_qos.reached_limit import ReachedLimit
from memqos.memory_qos.sizing import double_limit, unless_streaming
from memqos.memory_qos.usage_table import HEADROOM
from memqos.reporting.advice import fix
from memqos.reporting.findings import Finding
from memqos.reporting.report import Report
from memqos.reporting.rules import memory_qos as rules


_HIGH_IS_CALCULATED: Final = (
    "memqos calculates memory.high from the node's settings, and an older container can have "
    "another."
)


class AllNodes(NamedTuple):
    """What the check of one node's usage must know about the pods of all nodes."""

    peaks: WorkloadPeaks | None
    limits: HighestLimits
    idle: Mapping[str | None, Sequence[Pod]]  # by node

    def check_usage(self, plan: Plan, usage: NodeUsage | None, current: Plan) -> Plan:
        """Call `preview_usage` for one node."""
        idle = self.idle.get(plan.node.name, ())
        return preview_usage(
            plan, usage, peaks=self.peaks, idle=idle, current=current, limits=self.limits
        )


def survey_pods(pods: Sequence[Pod], peaks: Peaks | None, *, has_usage: bool) -> AllNodes:
    """Match the peaks with the pods of all nodes, including the finished ones."""
    active = [pod for pod in pods if pod.active]
    if peaks is None:
        return AllNodes(None, highest_limits(active) if has_usage else {}, {})
    idle = idle_pods(pods)
    by_node = {group[0].node: group for group in group_by(idle, lambda pod: pod.node)}
    return AllNodes(match_peaks(peaks, [*active, *idle], pods), highest_limits(active), by_node)


def check_stalls(plan: Plan, usage: NodeUsage, shared: AllNodes) -> Plan:
    """Check a reading of the Summary API and any peaks under the plan that is in effect."""
    above_high, warnings = {}, []
    for consumer in memory_consumers(plan):
        reading = usage.readings.get(consumer.key)
        if reading is None:
            continue
        waiting = usage.waiting.get(consumer.key, NO_WAITING)
        unreclaimed = _unreclaimed_bytes(consumer, reading)
        stuck = stuck_percent(waiting.avg10, unreclaimed, consumer.high)
        if stuck > PRESSURE_LIVELOCK:
            above_high[consumer.key] = reading.as_stuck(unreclaimed, stuck)
        elif consumer.high and reading.anon_bytes > consumer.high:
            above_high[consumer.key] = reading
        elif min(waiting) > PRESSURE_LIVELOCK:
            if consumer.container:  # The pressure of a pod only repeats that of its containers.
                warnings.append(_pressure_finding(plan, consumer, reading, waiting, shared.limits))
        elif consumer.high and unreclaimed > consumer.high and not usage.measures_pressure:
            above_high[consumer.key] = reading

    if above_high or shared.peaks:
        checked = shared.check_usage(plan, evolve(usage, readings=above_high), plan)
        # Without peaks, a table or a factor would be for only those few containers.
        plan = checked if shared.peaks else plan
        findings = map(_with_caveat, checked.report.findings)
        plan = evolve(plan, report=evolve(plan.report, findings=findings))
    # The memory.high of a pod already explains why its containers wait.
    explained = {pod.path for pod in plan.pods if (pod.uid, None) in above_high}
    unexplained = (finding for finding in warnings if finding.pod not in explained)
    return evolve(plan, report=plan.report + Report(findings=unexplained))


def _unreclaimed_bytes(consumer: Consumer, reading: Usage) -> int:
    """Return the working set if it has stayed clearly above memory.high, or else the heap."""
    # Page cache can fill the limit only if the container started before throttling was turned on.
    # Real stalls were 1.1 to 2Mi below their limit, and page cache was within 0.5Mi of it.
    fills_limit = consumer.limit is not None and reading.total_bytes + MIB >= consumer.limit
    if consumer.high is None or fills_limit:
        return reading.anon_bytes
    is_clearly_above = reading.working_set_bytes > consumer.high * (1 + HARMLESS_OVERAGE)
    return reading.working_set_bytes if is_clearly_above else reading.anon_bytes


def _with_caveat(finding: Finding) -> Finding:
    if finding.rule in rules.LIMIT_RULES and not finding.is_from_peak:
        return evolve(finding, message=f"{finding.message} {_HIGH_IS_CALCULATED}")
    return finding


def _pressure_finding(
    plan: Plan, consumer: Consumer, reading: Usage, waiting: Waiting, limits: HighestLimits
) -> Finding:
    """Report a container that has waited. The averages outlast a stall, so it may be over."""
    finding = Finding(
        rule=rules.PRESSURE,
        pod=consumer.pod.path,
        container=consumer.cgroup.container,
        summary="a container has waited for memory",
        predicate="has waited for memory",
        message=f"In pod {consumer.pod.name}, the container has waited for memory for "
        f"{waiting.avg60:.0f}% of the last minute.",
        advice=fix(
            f"If it keeps waiting, run 'memqos doctor' on node {plan.node.name}. The node may be "
            "low on memory, or the container may have the memory.high of earlier settings."
        ),
    )
    bound = _nearest_bound(consumer, reading.total_bytes)
    if bound is None:
        return finding

    name = "its limit" if bound == consumer.limit else "its calculated memory.high"
    usage = f"It uses {format_bytes(reading.total_bytes)}, and {name} is {format_bytes(bound)}."
    finding = evolve(finding, message=f"{finding.message} {usage}")
    if consumer.limit is None:
        return finding
    pod, container = consumer.pod, consumer.cgroup.container
    reached = ReachedLimit(
        size_bytes=max(consumer.limit, limits.get((workload_object(pod), container), 0)),
        pod=f"{pod.namespace}/{pod.name}",
        manifest=pod,
        qos=consumer.cgroup.qos,
        container=container,
        node_bytes=plan.allocatable.status,
    )
    return evolve(finding, advice=unless_streaming(double_limit(reached)))


def _nearest_bound(consumer: Consumer, usage: int) -> int | None:
    """Return the memory.high or the limit that a container's usage is near, if any."""
    bounds = [size for size in (consumer.high, consumer.limit) if size]
    near = [size for size in bounds if abs(usage - size) <= size * HEADROOM]
    return min(near, key=lambda size: abs(usage - size), default=None)
