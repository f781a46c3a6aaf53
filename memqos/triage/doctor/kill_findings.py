"""Bring the findings about past kills and evictions up to date with the node's current state.

The analysis of a log treats every kill as an error. On a node, a kill is only a warning if it is
old, or if a *change* such as a raised limit has followed it. Similar kills form a *group*, which
has one finding for its main cause, and one for each further cause.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING, NamedTuple

from attrs import evolve

from memqos.base.wording import counted
from memqos.memory_qos.audit.headroom.shortage import missing_threshold
from memqos.reporting.findings import Finding
from memqos.reporting.rules import memory_qos as rules
from memqos.triage.doctor.areas import as_warning, findings_of
from memqos.triage.doctor.kill_times import RECENT_SECONDS, ReadTime, is_recent
from memqos.triage.doctor.memory_min import without_outdated_advice


if TYPE_CHECKING:  # Importing these at run time would slow the check of a healthy node.
    from memqos.memory_qos.audit.result import Audit
    from memqos.triage.doctor.possible_kills import NodeLog
    from memqos.triage.postmortem.analysis import OOMAnalysis
    from memqos.triage.postmortem.changes import ChangeSinceKill
    from memqos.triage.postmortem.current_node import CurrentNode
    from memqos.triage.postmortem.explanations import KillExplanation, KillGroup


class _DatedGroup(NamedTuple):
    """Similar kills, after all of which the same thing has changed."""

    kills: KillGroup
    change: ChangeSinceKill | None
    age: float | None  # the seconds since the latest kill; None if no kill has a usable time


def kill_findings(
    analysis: OOMAnalysis,
    audit: Audit | None,
    node: CurrentNode | None,
    read_time: ReadTime,
    node_log: NodeLog | None,
) -> Iterator[Finding]:
    """Yield the causes of the kills, latest first, and then the findings about the whole node.

    `audit` and `node` are None if the cgroups were not read.
    """
    groups = _date_groups(analysis, node, read_time)
    # The running pods are the same for every eviction, so only the latest one names them.
    latest_eviction = next(filter(_is_unresolved_eviction, groups), None)
    for group in groups:
        main, *further = group.kills.findings
        main = _update_main_cause(main, group, audit, names_running_pods=group is latest_eviction)
        yield _leave_open_if_undated(main, group, node_log, read_time) if node_log else main
        for finding in further:
            yield _update_further_cause(finding, group, audit)

    recent_kills = [group.kills.example for group in groups if is_recent(group.age)]
    for finding in analysis.node_findings:
        # These have no time of their own, so they are errors only next to a recent kill.
        yield finding if recent_kills else as_warning(finding)
    if audit is not None and _has_unreported_missing_threshold(recent_kills, audit):
        yield missing_threshold(audit.memory, audit.config.kubelet)


def _date_groups(
    analysis: OOMAnalysis, node: CurrentNode | None, read_time: ReadTime
) -> list[_DatedGroup]:
    """Split the groups by what has changed. Return the latest first, and undated ones last."""
    from memqos.triage.postmortem import comparison  # noqa: PLC0415 - slow to import

    with_changes: Iterable[tuple[KillGroup, ChangeSinceKill | None]]
    if node is None:
        with_changes = [(kills, None) for kills in analysis.groups]
    else:
        with_changes = comparison.split_by_change(analysis, node, read_time.age_of, RECENT_SECONDS)
    groups = []
    for kills, change_on_node in with_changes:
        change = comparison.with_applied_fix(kills, change_on_node)
        # A kill after the node's snapshot has a negative age, and counts as just now.
        ages = [max(0.0, age) for age in map(read_time.age_of, kills.events) if age is not None]
        groups.append(_DatedGroup(kills, change, min(ages, default=None)))
    return sorted(groups, key=lambda group: math.inf if group.age is None else group.age)


def _is_unresolved_eviction(group: _DatedGroup) -> bool:
    """Return whether kubelet evicted pods from a full node, and nothing has changed since."""
    kill = group.kills.example
    return kill.is_node_shortage and bool(kill.event.eviction) and group.change is None


def _has_unreported_missing_threshold(kills: Iterable[KillExplanation], audit: Audit) -> bool:
    """Return whether the kernel had to kill because kubelet has no eviction threshold.

    The audit reports that only while memory is short, and a kill can have ended the shortage.
    """
    # A kill is shared if the node, or the cgroup of all pods, ran out of memory.
    # The threshold applies to the whole node, so it does not help if only a NUMA node is full.
    was_node_full = any(
        kill.is_shared and kill.event.numa_nodes is None and not kill.had_most_memory_free
        for kill in kills
    )
    is_reported = findings_of(audit, rules.NO_EVICTION_THRESHOLD)
    return was_node_full and audit.memory.eviction_threshold_bytes == 0 and not is_reported


def _update_main_cause(
    finding: Finding, group: _DatedGroup, audit: Audit | None, *, names_running_pods: bool
) -> Finding:
    """Update the finding that also says when the kills happened, and what has changed since.

    The advice of a later step replaces that of an earlier one, so the change comes last.
    """
    kill = group.kills.example
    finding = _with_merge_key(finding, kill)
    finding = _with_enforced_reservation(finding, kill, audit)
    finding = without_outdated_advice(finding, kill, audit)
    if kill.is_node_shortage and is_recent(group.age):
        finding = evolve(finding, evidence={**finding.evidence, "recent_node_shortage": True})
    finding = _with_age(finding, group.age)

    finding = evolve(finding, message=f"{finding.message} {_describe_occurrences(group)}")
    if names_running_pods:
        finding = _with_pods_above_request(finding, kill)
    return group.change.apply(finding) if group.change else finding


def _leave_open_if_undated(
    finding: Finding, group: _DatedGroup, node_log: NodeLog, read_time: ReadTime
) -> Finding:
    """Leave the result open if a kill may be recent, and would then be an error."""
    if is_recent(group.age) or (group.change and not group.change.may_hide_series(group.kills)):
        return finding
    for kill in reversed(group.kills.events):
        if step := node_log.step_to_date(kill, read_time):
            question = f"To find out whether this happened within the last hour, {step}."
            return evolve(finding, message=f"{finding.message} {question}", leaves_open=True)
    return finding


def _update_further_cause(finding: Finding, group: _DatedGroup, audit: Audit | None) -> Finding:
    """Update a finding but keep its message, which must not repeat that of the main cause."""
    kill = group.kills.example
    finding = _with_merge_key(finding, kill)
    finding = without_outdated_advice(finding, kill, audit)
    finding = _with_age(finding, group.age)
    if group.change:
        return evolve(group.change.apply(finding), message=finding.message)
    return finding


def _with_merge_key(finding: Finding, kill: KillExplanation) -> Finding:
    """Set `Finding.cause`, so that a report merges the findings with the same pod and cause."""
    cause = str(finding.code)
    if eviction := kill.event.eviction:
        # Evictions share a code, but a full emptyDir and a lack of memory need different fixes.
        cause += f" {eviction.reason or eviction.resource}"
    return evolve(finding, cause=(kill.pod, cause) if kill.pod else None)


def _with_enforced_reservation(
    finding: Finding, kill: KillExplanation, audit: Audit | None
) -> Finding:
    """Take over the audit's explanation of a kill at a limit that kubelet put on the daemons.

    The log shows only that a cgroup such as system.slice was full. The audit, which sees the same
    kill in a counter, knows that the limit of this ancestor comes from ``enforceNodeAllocatable``.
    """
    full_cgroup = kill.event.limited_cgroup
    if not full_cgroup:
        return finding
    for counter in findings_of(audit, rules.OOM_KILL):
        if counter.evidence.get("ancestor") == full_cgroup:
            return evolve(
                finding,
                summary=counter.summary,
                named_in_summary=counter.named_in_summary,
                predicate=counter.predicate,
                advice=counter.advice,
                cause=counter.cause,
            )
    return finding


def _with_age(finding: Finding, age: float | None) -> Finding:
    """Record the age of a kill, and make an old or undated one a warning."""
    if not is_recent(age):
        finding = as_warning(finding)
    age_seconds = round(age) if age else age
    return evolve(finding, evidence={**finding.evidence, "age_seconds": age_seconds})


def _with_pods_above_request(eviction: Finding, kill: KillExplanation) -> Finding:
    """Add the running pods that share the blame. kubelet's message names only its victim."""
    if not kill.node.above_request:
        return eviction
    return evolve(
        eviction,
        message=f"{eviction.message} {kill.node.describe_above_request()}",
        evidence={**eviction.evidence, "pods": [name for name, _, _ in kill.node.above_request]},
    )


def _describe_occurrences(group: _DatedGroup) -> str:
    kills, when = group.kills, _describe_age(group.age)
    if is_recent(group.age) and kills.events[-1].event.period:
        when = "within the last hour"
    if not (times := kills.count.times()):
        return f"This happened {when}."
    # For kills that recur in new pods, the sentence about the change already counts the pods.
    is_recurring = group.change is not None and group.change.name == "recurring"
    in_pods = f" in {len(kills.pods)} pods" if len(kills.pods) > 1 and not is_recurring else ""
    return f"This happened {times}{in_pods}, most recently {when}."


def _describe_age(seconds: float | None) -> str:
    if seconds is None:
        return "at an unknown time"
    if seconds < 60:
        return "less than a minute ago"
    if is_recent(seconds):
        return f"{counted(int(seconds // 60), 'minute')} ago"
    return f"{counted(int(seconds // 3600), 'hour')} ago"
