"""Judge a container's usage by its planned memory.high and its limit, and give it one fix.

The kernel reclaims page cache above memory.high. It cannot reclaim anonymous memory without swap,
so it slows the container down instead. A reading and a peak are judged alike, and the worse
result counts.

Source: ``mem_cgroup_handle_over_high`` in the kernel's ``mm/memcontrol.c``.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from enum import IntEnum, auto
from typing import Final

from attrs import evolve

from memqos.base.quantity import format_bytes
from memqos.memory_qos.model import Plan
from memqos.memory_qos.plan.node.throttled import Consumer, with_headroom
from memqos.memory_qos.plan.usage.fixes import make_room, needed_limit
from memqos.memory_qos.plan.usage.measured import Measured, is_near
from memqos.memory_qos.plan.usage.readings import Sample
from memqos.memory_qos.usage_table import HEADROOM, UsageSource
from memqos.reporting.advice import (
    Advice,
    fix,
    no_action,
    with_remark,
)
from memqos.reporting.findings import Evidence, Finding
from memqos.reporting.rules import Rule, Severity
from memqos.reporting.rules import memory_qos as rules


_PASS_ONE_ENVIRONMENT: Final = fix(
    "Pass only the manifests of one environment, the one that the peaks are from."
)
_DEFINED_TWICE: Final = (
    "The input also defines this workload with other sizes, so the peak may not be from this "
    "definition."
)
_MAY_NEED_LESS: Final = (
    "If the container already runs well with this limit, instead save the peaks of a period that "
    "starts after the limit was lowered."
)


class _Risk(IntEnum):
    """What a sample shows, from the mildest to the worst."""

    NONE = auto()
    WORKING_SET_ABOVE_LIMIT = auto()
    NEAR_LIMIT = auto()
    NEAR_HIGH = auto()
    SWAPS = auto()
    STALLS_IF_SAME_DEFINITION = auto()
    ABOVE_LIMIT = auto()
    STALLS = auto()
    IS_STUCK = auto()


def usage_findings(
    plan: Plan, replicas: Sequence[Measured], highest_limit: int
) -> Iterator[Finding]:
    """Check one container in the pods of one workload, which all get the same new limit.

    In a rollout, the template can already have the `highest_limit` of those pods and of those on
    other nodes, so the fix must not lower that.
    """
    new_limit = None
    for item in replicas:
        if (item.consumer.own_limit or plan.node.page_size) < plan.node.page_size:
            continue  # Its unit is wrong, for which limit-below-page has the fix.
        risk, sample = _worst_risk(item)
        if risk is not _Risk.NONE:
            new_limit = new_limit or max(
                highest_limit, *(needed_limit(plan, each) for each in replicas)
            )
            yield _risk_finding(item, risk, sample, new_limit)
        if risk <= _Risk.SWAPS:
            yield from _cache_findings(item, has_other_finding=risk is not _Risk.NONE)


def _worst_risk(item: Measured) -> tuple[_Risk, Sample]:
    risks = ((_risk_of(item, sample), sample) for sample in item.samples)
    return max(risks, key=lambda pair: (pair[0], pair[1].usage.anon_bytes))


def _risk_of(item: Measured, sample: Sample) -> _Risk:
    high, limit = item.consumer.high, item.consumer.own_limit
    if sample.usage.stuck_percent:
        return _Risk.IS_STUCK
    anon = sample.usage.anon_bytes
    passes_high = high is not None and sample.usage.would_stall(high, item.consumer.swap)
    # A peak can be from a program that sizes itself by its limit. A reading is what runs now.
    if limit and anon > limit and not (passes_high and sample.source is UsageSource.READING):
        return _Risk.ABOVE_LIMIT
    if passes_high:
        return _Risk.STALLS_IF_SAME_DEFINITION if _is_ambiguous(item, sample) else _Risk.STALLS
    if high and with_headroom(anon) > high:
        return _Risk.SWAPS if anon > high else _Risk.NEAR_HIGH
    if limit and is_near(anon, limit):
        return _Risk.NEAR_LIMIT
    # With throttling, this working set also passes memory.high, and so has a finding.
    if limit and not high and sample.usage.working_set_bytes > limit:
        return _Risk.WORKING_SET_ABOVE_LIMIT
    return _Risk.NONE


def _is_ambiguous(item: Measured, sample: Sample) -> bool:
    return item.has_ambiguous_peaks and sample.source is UsageSource.PEAK


def _risk_finding(item: Measured, risk: _Risk, sample: Sample, new_limit: int) -> Finding:
    consumer = item.consumer
    is_in_doubt = risk in (_Risk.ABOVE_LIMIT, _Risk.STALLS_IF_SAME_DEFINITION)
    message = _risk_message(consumer, risk, sample)
    if _is_ambiguous(item, sample):
        message += f" {_DEFINED_TWICE}"
    if is_in_doubt and _is_ambiguous(item, sample):
        advice = _PASS_ONE_ENVIRONMENT
    elif risk is _Risk.ABOVE_LIMIT and sample.source is UsageSource.PEAK:
        advice = with_remark(make_room(item, new_limit), _MAY_NEED_LESS)
    else:
        advice = make_room(item, new_limit)

    rule = rules.NEAR_MEMORY_LIMIT
    if risk is _Risk.IS_STUCK:
        rule = rules.LIVELOCK_SUSPECTED
    elif risk in (_Risk.STALLS, _Risk.STALLS_IF_SAME_DEFINITION):
        rule = rules.WOULD_STALL
    elif risk in (_Risk.NEAR_HIGH, _Risk.SWAPS):
        rule = rules.NEAR_MEMORY_HIGH
    finding = _finding(rule, consumer, sample, message, advice)
    if finding.is_from_peak and any(_risk_of(item, each) is risk for each in item.readings):
        finding = evolve(finding, is_from_peak=False)
    if risk is _Risk.STALLS_IF_SAME_DEFINITION:
        return _left_open(finding, "might stall at its planned memory.high")
    if risk is _Risk.ABOVE_LIMIT:
        return _left_open(finding, "has used more than its memory limit")
    return finding


def _left_open(finding: Finding, predicate: str) -> Finding:
    return evolve(
        finding,
        severity=Severity.WARNING,
        leaves_open=True,
        summary=f"a container {predicate}",
        predicate=predicate,
    )


def _risk_message(consumer: Consumer, risk: _Risk, sample: Sample) -> str:
    used, high, limit = sample.usage.anon_bytes, consumer.high or 0, consumer.own_limit or 0
    kind = "Unreclaimable" if sample.usage.unswappable_bytes else "Anonymous"
    anon = f"{kind} memory ({_size_and_origin(used, sample)})"
    planned = _planned_high(consumer)
    match risk:
        case _Risk.IS_STUCK:
            return (
                f"In pod {sample.pod}, the container has waited for memory for "
                f"{sample.usage.stuck_percent:.0f}% of the last 10 seconds. The kernel cannot "
                f"reclaim {format_bytes(used)}, which exceeds memory.high ({format_bytes(high)}), "
                "so the stall can last without an OOM kill."
            )
        case _Risk.STALLS | _Risk.STALLS_IF_SAME_DEFINITION:
            swappable = sample.usage.swappable_bytes(consumer.swap)
            swap = f"only {format_bytes(swappable)} can" if swappable else "it cannot"
            return f"{anon} exceeds {planned}, and {swap} be swapped. The container would stall."
        case _Risk.SWAPS:
            return f"{anon} exceeds {planned}, so the container would swap."
        case _Risk.NEAR_HIGH:
            return (
                f"{anon} is only {format_bytes(high - used)} below {planned}. If it grows past "
                "that value, the container will stall or swap."
            )
        case _Risk.ABOVE_LIMIT:
            return (
                f"{anon} exceeds the limit ({format_bytes(limit)}). The container can be "
                "OOM-killed, unless it uses less under a lower limit, as a JVM can."
            )
        case _Risk.NEAR_LIMIT:
            return (
                f"{anon} is within {HEADROOM:.0%} of the limit ({format_bytes(limit)}). If it "
                "reaches the limit, the container can be OOM-killed."
            )
        case _:
            return (
                f"The working set ({_size_and_origin(sample.usage.working_set_bytes, sample)}) "
                f"exceeds the limit ({format_bytes(limit)}). If it is mostly tmpfs or shared "
                "memory instead of page cache, the container can be OOM-killed."
            )


def _planned_high(consumer: Consumer) -> str:
    place = f" on node {consumer.node}" if consumer.node else ""
    return f"the planned memory.high ({format_bytes(consumer.high or 0)}{place})"


def _size_and_origin(size: int, sample: Sample) -> str:
    origin = "at its peak in" if sample.source is UsageSource.PEAK else "in one reading of"
    return f"{format_bytes(size)} {origin} pod {sample.pod}"


def _finding(
    rule: Rule, consumer: Consumer, sample: Sample, message: str, advice: Advice
) -> Finding:
    evidence = Evidence(anon_bytes=sample.usage.anon_bytes)
    if consumer.high:
        evidence["high_bytes"] = consumer.high
    if consumer.own_limit:
        evidence["limit_bytes"] = consumer.own_limit
    return Finding(
        rule=rule,
        message=message,
        pod=consumer.pod.path,
        container=consumer.cgroup.container,
        evidence=evidence,
        is_from_peak=sample.source is UsageSource.PEAK,
        advice=advice,
    )


def _cache_findings(item: Measured, *, has_other_finding: bool) -> Iterator[Finding]:
    """Report a container that passes memory.high only with memory that is not anonymous."""
    consumer = item.consumer
    if consumer.high is None:
        return
    planned = _planned_high(consumer)
    sample = max(item.samples, key=lambda sample: sample.usage.working_set_bytes)
    if sample.usage.working_set_bytes > consumer.high + consumer.swap:
        message = (
            f"The working set ({_size_and_origin(sample.usage.working_set_bytes, sample)}) "
            f"exceeds {planned}. Of that, {format_bytes(sample.usage.possible_tmpfs_bytes)} can "
            "be page cache, but also tmpfs, shared or kernel memory, with which the container "
            "would stall."
        )
        rule = rules.CACHE_ABOVE_HIGH  # `finish_usage` adapts its fix to the containers.
        finding = _finding(rule, consumer, sample, message, rule.advice)
        yield evolve(
            _left_open(finding, "would stall if its cache is tmpfs"),
            summary="memqos cannot tell whether a container would stall",
        )
        return
    sample = max(item.samples, key=lambda sample: sample.usage.total_bytes)
    if sample.usage.total_bytes > consumer.high and not has_other_finding:
        usage = _size_and_origin(sample.usage.total_bytes, sample)
        message = f"Usage ({usage}) exceeds {planned} only with reclaimable cache."
        advice = no_action(f"The kernel reclaims it. {rules.HOT_FILES_CAN_STALL}")
        yield _finding(rules.CACHE_ABOVE_HIGH, consumer, sample, message, advice)
