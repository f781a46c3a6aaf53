"""Decide what has changed on a node since each kill, so that a fixed problem is no error.

A kill at a workload's own limit is compared with that limit today. A kill or eviction on a full
node is compared with the limit of its *culprit*, the container or service that filled the node.
A pod that is gone counts as a change, unless it is part of a *series*, in which each new pod is
killed in turn. A change of None means that the kill still stands as it was diagnosed.

The steps depend on each other in this order:

1. Find the series that still go on, and put the kills of each into one group.
2. Judge each kill alone, and then take back `POD_GONE` if its group shows that the kills go on.
3. Split each group, so that all kills of a part have the same change.
4. The caller passes each part to `with_applied_fix`, which compares it with the pod list.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence

from attrs import evolve

from memqos.cgroup.paths import find_pod
from memqos.manifests.pods.owners import workload_name
from memqos.reporting.advice import FixState
from memqos.reporting.rules.postmortem import PROTECTED_PAGE_CACHE
from memqos.triage.postmortem.analysis import OOMAnalysis
from memqos.triage.postmortem.causes.remedies.victim_limit import reached_limit
from memqos.triage.postmortem.changes import (
    CAUSE_GONE,
    POD_GONE,
    REQUEST_CHANGED,
    ChangeSinceKill,
    cause_limited,
    limit_identity,
    limit_raised,
    no_memory_min,
    recurring_kills,
)
from memqos.triage.postmortem.culprits import Culprit, find_culprits, stands_out
from memqos.triage.postmortem.current_node import CurrentNode
from memqos.triage.postmortem.descriptions import describe_event
from memqos.triage.postmortem.events import KillCause
from memqos.triage.postmortem.explanations import KillExplanation, KillGroup
from memqos.triage.postmortem.grouping import group_events
from memqos.triage.postmortem.series import (
    Series,
    SeriesKey,
    find_series,
    join_series,
    series_key,
    series_of,
)


_OWN_LIMITS = (KillCause.CONTAINER_LIMIT, KillCause.POD_LIMIT, KillCause.OTHER_LIMIT)


def split_by_change(
    analysis: OOMAnalysis,
    node: CurrentNode,
    age_of: Callable[[KillExplanation], float | None],
    recent_seconds: float,
) -> Iterator[tuple[KillGroup, ChangeSinceKill | None]]:
    """Split groups by what has changed, so that a fixed replica does not hide one that is not.

    `age_of` returns the seconds from a kill until the node was read, or None if unknown.
    A series is over after `recent_seconds` at the latest.
    """
    comparison = _Comparison(analysis.events, node, age_of, recent_seconds)
    for group in join_series(analysis.groups, comparison.series):
        parts = defaultdict(list)
        for kill, change in zip(group.events, comparison.judge(group), strict=True):
            workload = _workload_of_deleted_pod(kill, change)
            parts[change, workload].append(evolve(kill, workload=workload) if workload else kill)
        for (change, _), kills in parts.items():
            events = map(_without_unlisted_remark, kills) if change is POD_GONE else kills
            yield group_events(events, node.source), change


def _without_unlisted_remark(kill: KillExplanation) -> KillExplanation:
    """Do not say that the pod list lacks the pod, which `POD_GONE` would repeat."""
    return evolve(kill, message=describe_event(kill))


def with_applied_fix(group: KillGroup, change: ChangeSinceKill | None) -> ChangeSinceKill | None:
    """Return the change to report for a group, given the specs of its workload's current pods.

    A change of None or ``recurring`` leaves the kills an error. That is wrong once the killed pods
    have ended and all current pods of their workload have the advised size.
    """
    kill = group.example
    # A missing entry in the pod list does not prove that a pod has ended. Recurring kills do,
    # because they are reported only if a killed pod is gone from the node too.
    is_over = change.name == "recurring" if change else kill.has_pod_ended
    # Whether an eviction is over also depends on the node's memory, which `doctor` checks later.
    if kill.event.eviction or not (is_over and _is_fixed(group)):
        return change
    then = kill.event.limit_bytes
    now = min(map(reached_limit(kill).size_in, kill.replicas.current))
    if kill.is_own_limit and then and now > then:
        return limit_raised(kill, then, now)
    # The applied fix changed either a limit or a request. No higher limit is evident here.
    return REQUEST_CHANGED


def _is_fixed(group: KillGroup) -> bool:
    if any(kill.pod_exists and not kill.has_pod_ended for kill in group.events):
        return False
    # An earlier kill whose pod or container has lost its name cannot be compared with a spec.
    named = [kill for kill in group.events if kill.pod_name and kill.has_container_name]
    states = {kill.diagnoses[0].advice.fix_state for kill in (*named, group.example)}
    return states == {FixState.APPLIED}


class _Comparison:
    """Judges each kill, with what the whole log shows about its limit and its culprit."""

    def __init__(
        self,
        kills: Sequence[KillExplanation],
        node: CurrentNode,
        age_of: Callable[[KillExplanation], float | None],
        recent_seconds: float,
    ) -> None:
        self._node = node
        self._age_of = age_of
        self._culprits = find_culprits(kills, age_of)

        at_own_limit = self._oldest_first([kill for kill in kills if kill.cause in _OWN_LIMITS])
        self._last_kill_by_limit = {limit_identity(kill): kill for kill in at_own_limit}

        killed_culprits = self._culprits.own_kills()
        found = find_series([*at_own_limit, *killed_culprits], age_of, recent_seconds)
        # A workload that filled the node in pod after pod cannot do so again under a lower limit.
        ended = {series_key(kill) for kill in killed_culprits if self._ends_series(kill, found)}
        self.series = {key: series for key, series in found.items() if key not in ended}

    def judge(self, group: KillGroup) -> list[ChangeSinceKill | None]:
        """Return what has changed since each kill or eviction of a group, in its order."""
        changes = [self._change_since(kill) for kill in group.events]
        return _reconsider_gone_pods(group, changes, self.series)

    def _change_since(self, kill: KillExplanation) -> ChangeSinceKill | None:
        culprit = self._culprits.of(kill)
        if culprit and self._precedes_reading(kill):
            return self._change_of_culprit(kill, culprit)
        if kill.cause in _OWN_LIMITS:
            return self._change_of_limit(kill)
        return None

    def _change_of_limit(self, kill: KillExplanation) -> ChangeSinceKill | None:
        # Compare with the latest kill, because a higher limit is no cure if it was reached too.
        last_kill = self._last_kill_by_limit[limit_identity(kill)]
        if not self._precedes_reading(last_kill):
            return None
        if self._is_pod_gone(kill, kill.event.limited_cgroup or ""):
            return POD_GONE
        then, now = last_kill.event.limit_bytes, self._node.current_limit(kill)
        if then is not None and now is not None and now > then:
            return None if reached_limit(kill).killed_elsewhere else limit_raised(kill, then, now)
        if kill.diagnoses[0].rule is PROTECTED_PAGE_CACHE and self._node.has_no_memory_min(kill):
            return no_memory_min(kill)
        return None

    def _change_of_culprit(
        self, kill: KillExplanation, culprit: Culprit
    ) -> ChangeSinceKill | None:
        limit = self._node.limit_of_culprit(culprit)
        if limit < culprit.usage_bytes:
            return cause_limited(kill, culprit.label, limit)
        if kill.event.eviction:  # The remaining changes describe OOM kills.
            return None
        # The kernel logs only a victim's cgroup, so the pod of a surviving culprit is unknown.
        if culprit.kill is None or not self._is_pod_gone(culprit.kill, culprit.cgroup):
            return None
        if series := series_of(culprit.kill, self.series):
            # The culprit will be back, so nothing has changed for its other victims.
            return recurring_kills(kill, series) if kill is culprit.kill else None
        # The removal of one of several large pods is no change.
        return CAUSE_GONE if stands_out(culprit, kill) else None

    def _ends_series(self, kill: KillExplanation, found: Mapping[SeriesKey, Series]) -> bool:
        """Return whether this is the last pod of a series, and its workload has a limit now.

        The earlier pods may have no names by which to find their workload.
        """
        series, culprit = series_of(kill, found), self._culprits.of(kill)
        if series is None or culprit is None or series.last_pod != kill.pod:
            return False
        return (
            self._precedes_reading(kill)
            and self._node.limit_of_culprit(culprit) < culprit.usage_bytes
        )

    def _is_pod_gone(self, kill: KillExplanation, cgroup: str) -> bool:
        """Return whether a victim's cgroup is in a pod that is neither listed nor on the node."""
        pod = find_pod(cgroup)
        return pod is not None and kill.manifest is None and self._node.is_gone(pod.uid)

    def _precedes_reading(self, kill: KillExplanation) -> bool:
        """Return False for a kill after the snapshot, which cannot show what has changed since."""
        return self._node.is_live or (self._age_of(kill) or 0) >= 0

    def _oldest_first(self, kills: list[KillExplanation]) -> list[KillExplanation]:
        """Sort kills if all their ages are known. Rotated logs are often joined newest first."""
        if any(self._age_of(kill) is None for kill in kills):
            return kills
        return sorted(kills, key=lambda kill: self._age_of(kill) or 0, reverse=True)


def _reconsider_gone_pods(
    group: KillGroup, changes: list[ChangeSinceKill | None], all_series: Mapping[SeriesKey, Series]
) -> list[ChangeSinceKill | None]:
    """Withdraw `POD_GONE` from the changes of a group if its problem lives on in newer pods."""
    judged = list(zip(group.events, changes, strict=True))
    for kill, change in reversed(judged):
        if change is POD_GONE and (series := series_of(kill, all_series)):
            # The pod that still exists, and so has no change, is part of the series too.
            recurring = recurring_kills(kill, series)
            return [recurring if item in (None, POD_GONE) else item for item in changes]
    # `may_leak` marks a kill after the workload was already killed at a lower limit. While that
    # kill stands, the pods that are gone belong to the same possible leak, and are no sign of a
    # fix.
    may_still_leak = any(kill.may_leak and change is None for kill, change in judged)
    if may_still_leak:
        return [None if item is POD_GONE else item for item in changes]
    return changes


def _workload_of_deleted_pod(kill: KillExplanation, change: ChangeSinceKill | None) -> str:
    """Name the workload of a deleted pod that still has a log directory, or return ``""``.

    Such kills were grouped by their process name, which several workloads can share.
    """
    # On a full node (is_shared), the change describes the culprit. Only the pod list then tells
    # whether the victim's pod is gone.
    is_deleted = change is POD_GONE or (kill.is_shared and kill.is_unlisted)
    return workload_name(kill.pod_name or "") if is_deleted else ""
