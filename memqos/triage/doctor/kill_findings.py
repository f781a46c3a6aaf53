"""Bring the findings about kills up to date."""

from __future__ import annotations

import math
from collections.abc import Iterable, Iterator
from functools import partial
from typing import TYPE_CHECKING

from attrs import evolve

from memqos.base.wording import counted
from memqos.memory_qos.audit.headroom import missing_threshold
from memqos.reporting.findings import Finding
from memqos.reporting.rules import memory_qos as rules
from memqos.triage.doctor.areas import as_warning, findings_of
from memqos.triage.doctor.kill_times import RECENT_SECONDS, is_recent, kill_age
from memqos.triage.doctor.memory_min import without_outdated_advice


if TYPE_CHECKING:  # A healthy node needs few of these.
    from memqos.memory_qos.audit.auditor import Audit
    from memqos.triage.postmortem.analysis import OOMAnalysis
    from memqos.triage.postmortem.changes import ChangeSinceKill
    from memqos.triage.postmortem.current_node import CurrentNode
    from memqos.triage.postmortem.explanations import KillExplanation, KillGroup


def kill_findings(
    analysis: OOMAnalysis,
    audit: Audit | None,
    node: CurrentNode | None,
    now: float | None,
    uptime: float | None,
) -> Iterator[Finding]:
    """Yield the causes of the kills, latest first. Those with the same pod and cause merge."""
    age_of = partial(kill_age, now=now, uptime=uptime)
    groups = (
        node.split(analysis, age_of, RECENT_SECONDS)
        if node
        else [(item, None) for item in analysis.groups]
    )
    ages = [(_smallest_age(map(age_of, group.events)), group, change) for group, change in groups]
    has_named_pods = False
    for age, group, change in sorted(ages, key=lambda it: math.inf if it[0] is None else it[0]):
        kill = group.example
        main, *others = (
            evolve(item, cause=(kill.pod, item.code) if kill.pod else None)
            for item in group.findings
        )
        if kill.is_node_shortage and is_recent(age):
            main = evolve(main, evidence={**main.evidence, "recent_node_shortage": True})
        for finding in (_with_cause_from_cgroups(main, kill, audit), *others):
            dated = _with_age(without_outdated_advice(finding, kill, audit), age, group, change)
            if kill.is_node_shortage and kill.event.eviction and not (change or has_named_pods):
                dated, has_named_pods = _with_pods_above_request(dated, kill), True
            dated = change.apply(dated) if change else dated
            # The main finding says when the event happened, and what has changed since.
            yield evolve(dated, message=finding.message) if finding in others else dated
    recent = [group.example for age, group, _ in ages if is_recent(age)]
    for finding in analysis.node_findings:  # These have no time of their own.
        yield finding if recent else as_warning(finding)
    if audit is not None:
        yield from _check_threshold(recent, audit)


def _with_cause_from_cgroups(
    finding: Finding, kill: KillExplanation, audit: Audit | None
) -> Finding:
    """Complete the cause of a kill with what the audit knows about the limit that was reached."""
    limited = kill.event.limited_cgroup
    for counter in findings_of(audit, rules.OOM_KILL) if limited else ():
        if counter.evidence.get("ancestor") == limited:
            return evolve(
                finding,
                summary=counter.summary,
                predicate=counter.predicate,
                advice=counter.advice,
                cause=counter.cause,
            )
    return finding


def _with_age(
    finding: Finding, age: float | None, group: KillGroup, change: ChangeSinceKill | None
) -> Finding:
    count = group.count
    is_counted = change and change.name == "recurring"  # Its sentence counts the pods.
    pods = f" in {len(group.pods)} pods" if len(group.pods) > 1 and not is_counted else ""
    repeats = "" if count == 1 else f" {count} times{pods}, most recently"
    if age is None:
        when = "at an unknown time"
    elif age <= RECENT_SECONDS:
        when = (
            f"{counted(int(age // 60), 'minute')} ago" if age >= 60 else "less than a minute ago"
        )
    else:
        when = f"{counted(int(age // 3600), 'hour')} ago"
    return evolve(
        finding if is_recent(age) else as_warning(finding),
        message=f"{finding.message} This happened{repeats} {when}.",
        evidence={**finding.evidence, "age_seconds": age and round(age)},
    )


def _with_pods_above_request(eviction: Finding, kill: KillExplanation) -> Finding:
    """Add the running pods that share the blame. kubelet's message names only its victim."""
    if not kill.node.above_request:
        return eviction
    return evolve(
        eviction,
        message=f"{eviction.message} {kill.node.describe_above_request()}",
        evidence={**eviction.evidence, "pods": [name for name, _, _ in kill.node.above_request]},
    )


def _check_threshold(kills: Iterable[KillExplanation], audit: Audit) -> Iterator[Finding]:
    """Report a missing eviction threshold if a kill ended the shortage before the audit ran."""
    kill = next((item for item in kills if item.is_shared and item.event.numa_nodes is None), None)
    is_reported = findings_of(audit, rules.NO_EVICTION_THRESHOLD)
    if kill and audit.memory.eviction_threshold_bytes == 0 and not is_reported:
        yield missing_threshold(audit.memory, audit.config.kubelet)


def _smallest_age(ages: Iterable[float | None]) -> float | None:
    return min((max(0.0, age) for age in ages if age is not None), default=None)
