"""Group events by workload and cause."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Hashable, Iterable, Iterator, Sequence

from attrs import evolve

from memqos.manifests.owners import workload_name
from memqos.reporting.findings import Finding, Location
from memqos.reporting.rules.postmortem import PROCESS_MEMORY, TMPFS
from memqos.triage.postmortem.causes.incident import uncertainty_label
from memqos.triage.postmortem.causes.leaks import (
    KillsAtLimit,
    as_possible_leak,
    find_rising_limits,
)
from memqos.triage.postmortem.causes.talos_memory import (
    fired_on_node_pressure,
    suggests_unprotected_runtime,
)
from memqos.triage.postmortem.causes.userspace_rules import find_runaway
from memqos.triage.postmortem.events import KillCause
from memqos.triage.postmortem.explanations import KillExplanation, KillGroup
from memqos.triage.postmortem.summaries import summarize
from memqos.triage.postmortem.victim_names import is_named_by_kubernetes


def with_group_keys(kills: Sequence[KillExplanation]) -> list[tuple[Hashable, KillExplanation]]:
    """Give each kill the key of its group. Kills at rising limits are one possible leak."""
    keyed = [(_group_key(kill), kill) for kill in kills]
    histories: list[list[KillsAtLimit]] = []
    for rule in (PROCESS_MEMORY, TMPFS):
        candidates = [index for index, kill in enumerate(kills) if kill.diagnoses[0].rule is rule]
        histories += find_rising_limits(kills, candidates)
    for *earlier, latest in histories:
        key = _group_key(kills[max(latest.kills)])
        for stage in earlier:
            for index in stage.kills:
                keyed[index] = key, kills[index]
        for index in latest.kills:
            cause, *others = kills[index].diagnoses
            cause = as_possible_leak(cause, kills[index], earlier[-1])
            keyed[index] = key, evolve(kills[index], diagnoses=(cause, *others))
    return keyed


def _group_key(kill: KillExplanation) -> Hashable:
    event = kill.event
    # Without pod names, the limit separates workloads that run the same program.
    identity: Hashable = event.limit_bytes
    if is_named_by_kubernetes(kill):  # Each limit of a workload needs its own edit.
        identity = event.container, event.limit_bytes if kill.is_own_limit else None
    elif event.victim is None:
        identity = kill.pod
    # The limits of a single-container pod and its container are equal, and either can trigger.
    trigger = KillCause.POD_LIMIT if kill.cause is KillCause.CONTAINER_LIMIT else kill.cause
    eviction = event.eviction
    # The advice differs for a pod within its request, above it, and far above it.
    reason = eviction and (
        eviction.resource,
        eviction.reason,
        bool(eviction.containers),
        bool(find_runaway(eviction)),
    )
    holder = event.action and (
        event.action.largest_class,
        fired_on_node_pressure(event.action),
        suggests_unprotected_runtime(kill),
        kill.is_aftermath,
    )
    return kill.workload, identity, event.killer, trigger, reason, holder, kill.diagnoses[0].code


def split_by_edit(kills: Sequence[KillExplanation]) -> Iterable[list[KillExplanation]]:
    """Separate similar kills that need different edits, as two containers with equal limits do.

    The name of a container is soon lost after it restarts. A kill without an edit therefore joins
    the latest one that has an edit, preferably with the same pod and process.
    """

    def traits(kill: KillExplanation) -> tuple[Hashable, ...]:
        process = kill.event.victim.name if kill.event.victim else ""
        return (kill.pod, process), process, None

    limits = list(map(_edited_limit, kills))
    latest = {
        trait: limit for kill, limit in zip(kills, limits) if limit for trait in traits(kill)
    }
    parts: dict[Hashable, list[KillExplanation]] = defaultdict(list)
    for kill, limit in zip(kills, limits):
        likely = (latest[trait] for trait in traits(kill) if trait in latest)
        parts[limit or next(likely, None)].append(kill)
    return parts.values()


def _edited_limit(kill: KillExplanation) -> tuple[str, str] | None:
    """Return the workload and the field of the limit that the advice edits, if it has an edit."""
    edits = kill.diagnoses[0].advice.edits
    if not (kill.is_own_limit and kill.pod_name and edits):
        return None
    workload = kill.workload if is_named_by_kubernetes(kill) else workload_name(kill.pod_name)
    return workload, next(iter(edits[0].fields))


def group_events(events: Iterable[KillExplanation], source: str) -> KillGroup:
    """Combine events that have the same workload and cause. `source` is the name of their log."""
    group = KillGroup(tuple(events))
    return evolve(group, findings=tuple(_group_findings(group, source)))


def _group_findings(group: KillGroup, source: str) -> Iterator[Finding]:
    """Report the causes of a group once, from its most complete event."""
    example = group.example
    pod = example.pod_name
    summary, predicate = summarize(group)
    for finding in example.diagnoses:
        label = uncertainty_label(finding, example.event)
        cause = f"{label}: {finding.message}" if label else finding.message
        if finding is example.diagnoses[0]:
            message = f"{example.message} {cause}"
        else:  # The first finding describes the event.
            message = f"{label or 'Another finding'} for the same OOM event: {finding.message}"
        yield evolve(
            finding,
            message=message,
            summary=summary,
            predicate=predicate,
            pod=f"Pod/{pod}" if pod and "/" in pod else None,
            container=example.container,
            path=example.event.cgroup or example.event.limited_cgroup,
            location=Location(example.event.source or source, example.event.line),
            evidence={
                **finding.evidence,
                "workload": example.workload,
                "count": group.count,
                "limit_bytes": example.event.limit_bytes,
            },
        )
