"""Combine explained OOM events into groups, so that a crash loop is reported once.

A group is reported with the findings of one of its events. Events can therefore share a group
only if they have the same workload and cause, and the same advice is right for all of them.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Hashable, Iterable, Iterator, Sequence
from typing import NamedTuple

from attrs import evolve

from memqos.base.quantity import MIB
from memqos.manifests.pods.owners import workload_name
from memqos.memory_qos.plan.sizes.pod_edits import intended_edit
from memqos.memory_qos.sizing import limit_changes
from memqos.reporting.findings import Evidence, Finding, Location
from memqos.reporting.resize import new_sizes
from memqos.reporting.rules.postmortem import PROCESS_MEMORY, TMPFS
from memqos.triage.postmortem.causes.eviction_rules import find_runaway
from memqos.triage.postmortem.causes.incident import uncertainty_label
from memqos.triage.postmortem.causes.leaks import Stage, as_possible_leak, find_rising_limits
from memqos.triage.postmortem.causes.remedies.victim_limit import reached_limit
from memqos.triage.postmortem.causes.talos_memory import (
    fired_on_node_pressure,
    suggests_unprotected_runtime,
    unrecorded_suspects,
)
from memqos.triage.postmortem.descriptions import describe_other_programs
from memqos.triage.postmortem.events import KillCause, Killer, KillOutcome
from memqos.triage.postmortem.explanations import KillExplanation, KillGroup
from memqos.triage.postmortem.summaries import summarize
from memqos.triage.postmortem.victim_names import is_named_by_kubernetes


class _WorkloadKey(NamedTuple):
    """What tells a victim from those of other workloads. Fields that do not matter are None."""

    label: str
    is_named_by_kubernetes: bool = False
    container: str | None = None
    limit_bytes: int | None = None
    pod_uid: str | None = None


class _GroupKey(NamedTuple):
    """What the events of a group have in common."""

    workload: _WorkloadKey
    killer: Killer
    trigger: KillCause
    cause_code: str
    advice_inputs: tuple[Hashable, ...]


class _EditedLimit(NamedTuple):
    workload: str
    field: str  # the path in the pod's spec, which names the container


def group_kills(
    explained: Sequence[KillExplanation], source: str
) -> tuple[tuple[KillExplanation, ...], tuple[KillGroup, ...]]:
    """Return the events with possible leaks marked, and their groups, most frequent first.

    `source` is the name of the log.
    """
    kills = list(explained)
    keys = [_group_key(kill) for kill in kills]
    # Kills at rising limits are one problem, so all join the group of the latest limit.
    for *earlier_stages, latest in _leak_histories(explained):
        key = _group_key(explained[max(latest.kills)])
        for stage in (*earlier_stages, latest):
            for index in stage.kills:
                keys[index] = key
        for index in latest.kills:
            kills[index] = _mark_as_leak(explained[index], earlier_stages[-1])

    by_key = defaultdict(list)
    for key, kill in zip(keys, kills, strict=True):
        by_key[key].append(kill)
    groups = [
        group_events(events, source)
        for similar in by_key.values()
        for events in _split_by_edit(similar)
    ]
    groups.sort(key=lambda group: group.count.number, reverse=True)
    return tuple(kills), tuple(groups)


def _leak_histories(kills: Sequence[KillExplanation]) -> Iterator[list[Stage]]:
    """Yield the kills, by limit, of each workload whose processes or tmpfs outgrew a new limit."""
    for rule in (PROCESS_MEMORY, TMPFS):
        candidates = [index for index, kill in enumerate(kills) if kill.diagnoses[0].rule is rule]
        yield from find_rising_limits(kills, candidates)


def _mark_as_leak(kill: KillExplanation, earlier: Stage) -> KillExplanation:
    main_cause, *others = kill.diagnoses
    return evolve(kill, diagnoses=(as_possible_leak(main_cause, kill, earlier), *others))


def _group_key(kill: KillExplanation) -> _GroupKey:
    # The limits of a single-container pod and its container are equal, and either can trigger.
    trigger = KillCause.POD_LIMIT if kill.cause is KillCause.CONTAINER_LIMIT else kill.cause
    return _GroupKey(
        workload=_workload_key(kill),
        killer=kill.event.killer,
        trigger=trigger,
        cause_code=kill.diagnoses[0].code,
        advice_inputs=_advice_inputs(kill),
    )


def _workload_key(kill: KillExplanation) -> _WorkloadKey:
    event = kill.event
    if is_named_by_kubernetes(kill):  # Each limit of a workload needs its own edit.
        own_limit = event.limit_bytes if kill.is_own_limit else None
        return _WorkloadKey(
            kill.workload,
            is_named_by_kubernetes=True,
            container=event.container,
            limit_bytes=own_limit,
        )
    if event.victim:
        # The label is a process name. The limit separates workloads that run the same program.
        return _WorkloadKey(kill.workload, limit_bytes=event.limit_bytes)
    return _WorkloadKey(kill.workload, pod_uid=kill.pod)


def _advice_inputs(kill: KillExplanation) -> tuple[Hashable, ...]:
    """Return the facts that choose the advice for an eviction or for Talos' record of a kill."""
    if eviction := kill.event.eviction:
        is_above_request = bool(eviction.containers)
        is_far_above_request = bool(find_runaway(eviction))
        return eviction.resource, eviction.reason, is_above_request, is_far_above_request
    if action := kill.event.action:
        return (
            action.largest_class,
            fired_on_node_pressure(action),
            suggests_unprotected_runtime(kill),
            kill.is_aftermath,
            unrecorded_suspects(kill),
        )
    return ()


def _split_by_edit(kills: Sequence[KillExplanation]) -> Iterable[list[KillExplanation]]:
    """Separate similar kills that need different edits, as two containers with equal limits do.

    The name of a container is soon lost after it restarts. A kill without an edit therefore joins
    the latest one that has an edit, preferably with the same pod and process.
    """
    edits = [_edited_limit(kill) for kill in kills]
    processes = [kill.event.victim.name if kill.event.victim else "" for kill in kills]
    latest_in_pod, latest_of_process, latest = {}, {}, None
    for kill, process, edit in zip(kills, processes, edits, strict=True):
        if edit:
            latest_in_pod[kill.pod, process] = edit
            latest_of_process[process] = edit
            latest = edit

    parts = defaultdict(list)
    for kill, process, edit in zip(kills, processes, edits, strict=True):
        likely = latest_in_pod.get((kill.pod, process)) or latest_of_process.get(process) or latest
        parts[edit or likely].append(kill)
    return parts.values()


def _edited_limit(kill: KillExplanation) -> _EditedLimit | None:
    """Return the limit that the fix for the main cause edits, or that a replica already has."""
    advice = kill.diagnoses[0].advice
    fields = list(new_sizes(advice.changes)) if intended_edit(advice) else []
    # If a replica already has the new limit, the advice can lack an edit. Use the fields that it
    # would have changed, so that the kills of two containers still stay apart.
    if advice.fix_state and not fields:
        fields = list(new_sizes(limit_changes(reached_limit(kill), size=MIB)))
    if not (kill.is_own_limit and kill.pod_name and fields):
        return None
    workload = kill.workload if is_named_by_kubernetes(kill) else workload_name(kill.pod_name)
    # The first field is enough to tell edits apart, because its path names the container, as in
    # containers[app].resources.limits.memory.
    return _EditedLimit(workload, field=fields[0].path)


def group_events(events: Iterable[KillExplanation], source: str) -> KillGroup:
    """Combine events that have the same workload and cause. `source` is the name of their log."""
    group = KillGroup(tuple(events))
    return evolve(group, findings=tuple(_group_findings(group, source)))


def _group_findings(group: KillGroup, source: str) -> Iterator[Finding]:
    """Report the causes of a group once, from the event that stands for it."""
    example = group.example
    pod = example.pod_name
    summary = summarize(group)
    evidence: Evidence = {
        "workload": example.workload,
        "count": group.count.number,
        "limit_bytes": example.event.limit_bytes,
    }
    if group.count.is_lower_bound:
        evidence["count_is_lower_bound"] = True
    if count := sum(item.event.outcome is not KillOutcome.KILLED for item in group.events):
        evidence["without_victim"] = count
    for finding in example.diagnoses:
        yield evolve(
            finding,
            message=_message(finding, group),
            summary=summary.text,
            named_in_summary=summary.workload,
            predicate=summary.predicate,
            pod=f"Pod/{pod}" if pod and "/" in pod else None,
            container=example.container,
            path=example.event.cgroup or example.event.limited_cgroup,
            location=Location(example.event.source or source, example.event.line),
            evidence={**finding.evidence, **evidence},
        )


def _message(finding: Finding, group: KillGroup) -> str:
    """Introduce a cause. Only the main cause starts with a description of the event."""
    kill = group.example
    label = uncertainty_label(finding, kill.event)
    if finding is not kill.diagnoses[0]:
        return f"{label or 'Another finding'} for the same OOM event: {finding.message}"
    others = describe_other_programs(kill.event, (item.event for item in group.events))
    cause = f"{label}: {finding.message}" if label else finding.message
    return " ".join(filter(None, (kill.message, others, cause)))
