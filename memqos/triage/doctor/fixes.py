"""Make the fixes in a node's diagnosis agree with each other.

1. Memory outside the pods that caused a shortage is freed before its victims are changed.
2. One field of a workload gets one value.
3. While the node is short of memory, a request is raised only after memory has been freed.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING

from attrs import evolve

from memqos.base.quantity import parse_exact_quantity
from memqos.manifests.owners import workload_name
from memqos.manifests.pod import (
    Pod,
    limit_bytes_of,
    pod_request,
    to_bytes,
    workload_of,
    workloads_by_pod,
)
from memqos.memory_qos.audit.headroom import NodeMemory
from memqos.memory_qos.plan.pod_edits import memory_field
from memqos.reporting.advice import Advice, fix
from memqos.reporting.findings import Finding, Severity, expand_findings
from memqos.reporting.rules import memory_qos as rules
from memqos.reporting.rules.memory_manager import STAYS_DOWN
from memqos.reporting.rules.postmortem import EVICTION


if TYPE_CHECKING:
    from memqos.triage.postmortem.causes.incident import Incident


ROLLOUT_NEEDS_ROOM = (
    "The rollout will need room for a new pod. Until you have freed memory, it can cause an "
    "eviction or an OOM kill."
)
_SHORTAGES = (
    rules.THROTTLED,
    rules.PRESSURE,
    rules.EVICTION_HEADROOM,
    rules.NO_EVICTION_THRESHOLD,
)
_RISKS = (rules.MIN_EQUALS_MAX, rules.RESERVATION_EXCEEDED, STAYS_DOWN)


def urgency(finding: Finding) -> tuple[Severity, bool, bool, bool]:
    """Rank by severity. Warnings rank as shortages, other events, undated kills and mere risks."""
    is_warning = finding.severity is Severity.WARNING
    is_undated = finding.rule is rules.OOM_KILL or finding.evidence.get("age_seconds", 0) is None
    return (
        finding.severity,
        is_warning and finding.rule in _SHORTAGES,
        not (is_warning and finding.rule in _RISKS),
        not (is_warning and is_undated),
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
    overruled = _overruled_fixes(findings, Workloads(pods, memory.allocatable_bytes), recent_kills)
    for main in findings:
        for finding in (main, *main.symptoms):
            advice = overruled.get(id(finding), finding.advice)
            if finding.rule is EVICTION and finding.evidence.get("pods"):
                advice = _include_running_pods(advice)
            is_victim = finding.evidence.get("recent_node_shortage")
            # The victim's memory is free only until its replacement has grown.
            size = to_bytes(sum(_sizes(finding).values()))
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


class Workloads:
    """The workloads in a pod list, on a node whose pods can use `allocatable_bytes`."""

    def __init__(self, pods: Sequence[Pod], allocatable_bytes: int | None) -> None:
        self._pods = {pod.path: pod for pod in pods}
        self._allocatable_bytes = allocatable_bytes
        self._by_pod = workloads_by_pod(pods)
        self._by_name = {
            f"Pod/{pod.namespace}/{pod.owner}": workload_of(pod) for pod in pods if pod.owner
        }

    def find(self, pod: str) -> str:
        """Return the workload of a finding's pod, which may no longer be listed."""
        name = workload_name(pod)
        return self._by_pod.get(pod) or self._by_name.get(name, name)

    def is_applied(self, finding: Finding) -> bool:
        """Return whether every current pod of a workload follows a fix that raises its request."""
        if not (finding.pod and finding.advice.raises_request):
            return False
        sizes = _sizes(finding)
        evicted = self._pods.get(finding.pod) if finding.rule is EVICTION else None
        if sizes:
            results = [_requests_at_least(pod, sizes) for pod in self._current_pods(finding.pod)]
        elif evicted:
            container = finding.advice.container or finding.container
            results = [
                self._is_resized(pod, evicted, container)
                for pod in self._current_pods(finding.pod)
            ]
        else:
            return False
        return bool(results) and all(results)

    def _current_pods(self, pod_path: str) -> Iterator[Pod]:
        """Yield the pods of the same workload that have not ended and are not terminating."""
        workload = self.find(pod_path)
        for path, pod in self._pods.items():
            if self._by_pod[path] == workload and pod.active and not pod.is_being_deleted:
                yield pod

    def _is_resized(self, pod: Pod, evicted: Pod, container: str | None) -> bool:
        """Return whether a pod requests more than an evicted one, and its limit fits the node."""
        limit = limit_bytes_of(pod, container)
        if limit is None or self._allocatable_bytes is None:
            return False
        requests_more = _request(pod, container) > _request(evicted, container)
        return requests_more and limit <= self._allocatable_bytes


def _requests_at_least(pod: Pod, sizes: Mapping[str, int]) -> bool:
    requests = {memory_field(item): item.requests.memory or 0 for item in pod.containers}
    return all(requests.get(field, 0) >= size for field, size in sizes.items())


def _request(pod: Pod, container: str | None) -> int:
    """Return the memory request of a container, or else of its pod, in 10^-9 bytes."""
    has_pod_level_request = pod.requests is not None and pod.requests.memory
    if container is None or has_pod_level_request:
        return pod_request(pod)
    return sum(item.requests.memory or 0 for item in pod.containers if item.name == container)


def _overruled_fixes(
    findings: Sequence[Finding], workloads: Workloads, kills: Iterable[Incident]
) -> dict[int, Advice]:
    """Return new advice for each fix that is outdated or loses a field, by the finding's id."""
    outgrown = {
        (workload_name(f"Pod/{kill.pod_name}"), kill.event.limit_bytes)
        for kill in kills
        if kill.peak
    }
    symptoms = [symptom for finding in findings for symptom in finding.symptoms]
    kept: dict[str, list[Finding]] = {}
    overruled = {}
    # A screen hides the edit of a symptom, which therefore must not replace a visible one.
    for finding in (*_by_precedence(findings), *_by_precedence(symptoms)):
        if finding.pod is None:
            continue
        name = workload_name(finding.pod)
        rivals = kept.setdefault(workloads.find(finding.pod), [])
        if workloads.is_applied(finding):
            overruled[id(finding)] = fix(
                "Check whether the problem continues, because the workload's current pods already "
                "have a higher request."
            )
        elif (
            finding.rule in _SHORTAGES and (name, finding.evidence.get("limit_bytes")) in outgrown
        ):
            overruled[id(finding)] = fix(
                "Apply the fix for this workload's OOM kill at the same limit."
            )
        elif winner := next((item for item in rivals if _contradicts(finding, item)), None):
            outlook = "Then run memqos again."
            if finding.rule == rules.MIN_EQUALS_MAX and _sets_request_to_limit(winner):
                outlook = "This warning will remain until you set the request below the new limit."
            overruled[id(finding)] = evolve(
                fix(
                    f"Apply the other fix for this workload [{winner.code}], which changes the "
                    f"same field. {outlook}"
                ),
                alternative=finding.advice.alternative,
            )
        elif _sizes(finding) not in map(_sizes, rivals):
            rivals.append(finding)
    return overruled


def _by_precedence(findings: Iterable[Finding]) -> list[Finding]:
    return sorted(
        findings,
        key=lambda item: (urgency(item), sorted(_sizes(item).values(), reverse=True)),
        reverse=True,
    )


def _contradicts(finding: Finding, other: Finding) -> bool:
    """Return whether the fixes of two findings need different sizes for one request or limit."""
    if finding.rule == rules.MIN_EQUALS_MAX and not finding.advice.edits:
        # Without the pod's spec, this fix lowers the request in words.
        return other.advice.raises_request and bool(other.advice.edits)
    sizes = _sizes(other)
    return any(sizes.get(field, size) != size for field, size in _sizes(finding).items())


def _sets_request_to_limit(finding: Finding) -> bool:
    sizes = _sizes(finding)
    limits = (field for field in sizes if ".limits." in field)
    return any(
        sizes.get(field.replace(".limits.", ".requests.")) == sizes[field] for field in limits
    )


def _sizes(finding: Finding) -> dict[str, int]:
    """Return the requests and limits that a fix gives to the finding's pod, by field."""
    return {
        field: parse_exact_quantity(str(value)).nanos
        for edit in finding.advice.edits
        if edit.target == finding.pod
        for field, value in edit.fields.items()
    }
