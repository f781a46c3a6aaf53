"""Make the fixes in a node's diagnosis agree with each other.

1. Memory outside the pods that caused a shortage is freed before its victims are changed.
2. One field of a workload gets one value.
3. While the node is short of memory, a request is raised only after memory has been freed.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import TYPE_CHECKING

from attrs import evolve

from memqos.manifests.pod import (
    Pod,
    to_bytes,
)
from memqos.memory_qos.audit.headroom import NodeMemory
from memqos.reporting.advice import Advice, fix
from memqos.reporting.findings import Finding, expand_findings
from memqos.reporting.rules import memory_qos as rules
from memqos.reporting.rules.postmortem import EVICTION
from memqos.triage.doctor.conflicts import resolve_conflicts
from memqos.triage.doctor.workloads import Workloads, advised_nanos


if TYPE_CHECKING:
    from memqos.triage.postmortem.causes.incident import Incident


ROLLOUT_NEEDS_ROOM = (
    "The rollout will need room for a new pod. Until you have freed memory, it can cause an "
    "eviction or an OOM kill."
)


def reconcile_fixes(
    findings: Sequence[Finding],
    memory: NodeMemory,
    recent_kills: Sequence[Incident],
    pods: Sequence[Pod],
) -> Iterator[Finding]:
    """Apply the three rules. Yield each finding and its symptoms, with only the advice changed."""
    is_short = any(item.rule == rules.EVICTION_HEADROOM for item in expand_findings(findings))
    outside = _free_outside_pods(memory, recent_kills, is_short=is_short)
    overruled = resolve_conflicts(
        findings, Workloads(pods, memory.allocatable_bytes), recent_kills
    )
    for main in findings:
        for finding in (main, *main.symptoms):
            advice = overruled.get(id(finding), finding.advice)
            if finding.rule is EVICTION and finding.evidence.get("pods"):
                advice = _include_running_pods(advice)
            is_victim = finding.evidence.get("recent_node_shortage")
            # The victim's memory is free only until its replacement has grown.
            size = to_bytes(sum(advised_nanos(finding).values()))
            will_be_short = is_victim and size > 0 and memory.lacks_room_for(size)
            if advice.raises_request and (is_short or will_be_short):
                advice = _begin_with(outside or _free_in_pods(memory), advice)
                advice = evolve(advice, side_effects=(ROLLOUT_NEEDS_ROOM, *advice.side_effects))
            elif outside and is_victim:
                advice = _begin_with(outside, advice)
            yield evolve(finding, advice=advice, symptoms=())


def _begin_with(remedy: Advice, advice: Advice) -> Advice:
    return evolve(
        advice,
        explanation=f"{remedy.explanation} {advice.explanation}",
        side_effects=tuple(dict.fromkeys((*remedy.side_effects, *advice.side_effects))),
    )


def _include_running_pods(advice: Advice) -> Advice:
    remedy = (
        "Also match the requests of the running pods named above to their normal usage, so that "
        "the scheduler counts that memory."
    )
    return evolve(advice, explanation=f"{advice.explanation} {remedy}", raises_request=True)


def _free_outside_pods(
    memory: NodeMemory, kills: Iterable[Incident], *, is_short: bool
) -> Advice | None:
    """Return the fix for the memory outside the pods, if its excess is larger than theirs."""
    if memory.daemons_bytes is None or memory.reserved_bytes is None:
        return None
    unreserved = memory.daemons_bytes - memory.reserved_bytes
    # An eviction ends a shortage for a while, so enough memory now does not clear the daemons.
    if not (is_short or memory.lacks_room_for(unreserved)):
        return None
    excess = dict(memory.pod_excess)
    for kill in kills:  # The cgroups no longer show what a victim used.
        if kill.pod or not kill.event.cgroup:
            name = kill.pod_name or f"pod{kill.pod}"
            excess[name] = max(excess.get(name, 0), kill.excess_bytes)
        elif kill.excess_bytes > memory.daemons_bytes:
            return None  # The cause was a daemon that is gone, and its kill has the fix.
    return memory.daemons_fix if unreserved > sum(excess.values()) else None


def _free_in_pods(memory: NodeMemory) -> Advice:
    remedy = "First free memory, because a higher request frees none."
    if memory.above_request:
        name, _, _ = memory.above_request[0]
        remedy += f" Reduce the usage of pod {name}, which is furthest above its request."
    return fix(remedy)
