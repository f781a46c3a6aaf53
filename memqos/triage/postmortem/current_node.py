"""Compare each kill and eviction with the node as it is now."""

from __future__ import annotations

from collections.abc import Callable, Collection, Hashable, Iterator, Mapping, Sequence

from attrs import evolve

from memqos.cgroup.paths import find_pod, is_kubepods
from memqos.cgroup.tree import CgroupFiles, CgroupTree
from memqos.cgroup.values import MAX, parse_size
from memqos.manifests.owners import workload_name
from memqos.manifests.pod import Pod
from memqos.reporting.rules.postmortem import PROTECTED_PAGE_CACHE
from memqos.triage.postmortem.analysis import OOMAnalysis
from memqos.triage.postmortem.causes.remedies.victim_limit import declared_limit
from memqos.triage.postmortem.changes import (
    CAUSE_GONE,
    POD_GONE,
    ChangeSinceKill,
    cause_limited,
    limit_identity,
    limit_raised,
    no_memory_min,
    recurring_kills,
)
from memqos.triage.postmortem.culprits import Culprit, find_culprits, stands_out
from memqos.triage.postmortem.events import KillCause
from memqos.triage.postmortem.explanations import KillExplanation, KillGroup
from memqos.triage.postmortem.grouping import group_events
from memqos.triage.postmortem.series import Series, find_series, series_key
from memqos.triage.postmortem.victim_names import container_name


_OWN_LIMITS = (KillCause.CONTAINER_LIMIT, KillCause.POD_LIMIT, KillCause.OTHER_LIMIT)


class CurrentNode:
    """A node's cgroups and pods, indexed for the comparison with its kills.

    Args:
        tree: The cgroups.
        source: The name of the kernel log.
        logged_pods: The pod UIDs in /var/log/pods, or None if it was not read.
        container_names: The names in /var/log/containers, by container ID.
        listed_pods: The UIDs of the node's pods in the pod list.
        is_live: Whether the cgroups are those of the running node, not of a snapshot.
    """

    def __init__(
        self,
        tree: CgroupTree,
        source: str,
        logged_pods: Collection[str] | None,
        container_names: Mapping[str, str],
        *,
        listed_pods: Collection[str] = (),
        is_live: bool,
    ) -> None:
        # The paths of a subtree are not those in the kernel log.
        self._cgroups = {} if tree.is_subtree else {item.path: item for item in tree.cgroups}
        self._pods: dict[str, dict[str, CgroupFiles]] = {}
        for path, cgroup in self._cgroups.items():
            if pod := find_pod(path):
                self._pods.setdefault(pod.uid, {})[pod.child] = cgroup
        # A deleted pod's log directory remains for a while, so a complete list is better evidence.
        # Without any container in the cgroups, nothing shows that the list is complete.
        running = {uid for uid, children in self._pods.items() if any(children)}
        known = listed_pods if running and running.issubset(listed_pods) else logged_pods
        self._known_pods = known if any(map(is_kubepods, self._cgroups)) else None
        self._source = source
        self._container_names = container_names
        self._is_live = is_live

    def split(
        self,
        analysis: OOMAnalysis,
        age_of: Callable[[KillExplanation], float | None],
        recent_seconds: float,
    ) -> Iterator[tuple[KillGroup, ChangeSinceKill | None]]:
        """Split groups by what has changed. A fixed replica must not hide one that is not.

        `age_of` returns the seconds from a kill until the node was read, or None if unknown.
        A series of killed pods is over after `recent_seconds` at the latest.
        """

        def is_past(kill: KillExplanation) -> bool:
            # A snapshot cannot show what has changed since a later kill.
            return self._is_live or (age_of(kill) or 0) >= 0

        at_limit = [kill for kill in analysis.events if kill.cause in _OWN_LIMITS]
        if None not in map(age_of, at_limit):  # Rotated logs are often joined newest first.
            at_limit.sort(key=lambda kill: -(age_of(kill) or 0))
        last_kills = {limit_identity(kill): kill for kill in at_limit}
        last_limits = {
            holder: kill.event.limit_bytes for holder, kill in last_kills.items() if is_past(kill)
        }
        culprits = find_culprits(analysis.events, age_of)
        runaways = [
            item.kill for key, item in culprits.items() if item.kill and id(item.kill) == key
        ]
        series = find_series([*at_limit, *runaways], age_of, recent_seconds)
        for kill in runaways:  # A limit ends a series, whose earlier pods may have no names.
            culprit, ongoing = culprits[id(kill)], series.get(series_key(kill))
            is_last = ongoing and ongoing.last_pod == kill.pod and is_past(kill)
            if is_last and self._limit_of_culprit(culprit)[1] < culprit.usage_bytes:
                del series[series_key(kill)]
        for group in _join_series(analysis.groups, series):
            changes = [
                self._change_of_culprit(kill, culprits[id(kill)], series)
                if id(kill) in culprits and is_past(kill)
                else self._change_since(kill, last_limits)
                for kill in group.events
            ]
            parts: dict[tuple[ChangeSinceKill | None, str], list[KillExplanation]] = {}
            for kill, change in zip(group.events, _with_recurrence(group, changes, series)):
                is_named_by_logs = change is POD_GONE or (kill.is_shared and kill.is_unlisted)
                name = workload_name(kill.pod_name or "") if is_named_by_logs else ""
                named = evolve(kill, workload=name) if name else kill
                parts.setdefault((change, name), []).append(named)
            for (change, _), kills in parts.items():
                yield group_events(kills, self._source), change

    def _change_since(
        self, kill: KillExplanation, last_limits: Mapping[str, int | None]
    ) -> ChangeSinceKill | None:
        """Return the first change that applies to one of the kills, or None."""
        if kill.cause not in _OWN_LIMITS or limit_identity(kill) not in last_limits:
            return None
        pod = find_pod(kill.event.limited_cgroup or "")
        if pod and kill.manifest is None and self._is_gone(pod.uid):
            return POD_GONE
        in_pod = self._pods.get(pod.uid, {}) if pod else {}
        then, now = last_limits[limit_identity(kill)], self._current_limit(kill, in_pod)
        if then is not None and now is not None and now > then:
            return limit_raised(kill, then, now)
        is_cache = kill.diagnoses[0].rule is PROTECTED_PAGE_CACHE
        return no_memory_min(kill) if is_cache and _has_no_memory_min(kill, in_pod) else None

    def _change_of_culprit(
        self, kill: KillExplanation, culprit: Culprit, series: Mapping[Hashable, Series]
    ) -> ChangeSinceKill | None:
        """Return whether what filled the node now has a lower limit, is gone, or keeps coming."""
        own, pod = culprit.kill, find_pod(culprit.cgroup)
        holder, limit = self._limit_of_culprit(culprit)
        if limit < culprit.usage_bytes:
            return cause_limited(kill, holder, limit)
        if kill.event.eviction or not (own and pod) or own.manifest or not self._is_gone(pod.uid):
            return None
        if ongoing := series.get(series_key(own)):
            return recurring_kills(kill, ongoing) if kill is own else None
        return CAUSE_GONE if stands_out(culprit, kill) else None

    def _limit_of_culprit(self, culprit: Culprit) -> tuple[str, int]:
        """Return the name of a culprit's workload or service, and its current limit or MAX."""
        own = culprit.kill
        if own and own.pod:
            holder = f"workload {own.owner or workload_name(own.pod_name or own.pod)}"
            return holder, max(self._replica_limits(own, culprit.container), default=MAX)
        # A service has no cgroup from a kill at its new limit until its next start.
        limit = _lowest_limit([self._cgroups.get(culprit.cgroup)]) or culprit.later_limit_bytes
        return culprit.cgroup, limit or MAX

    def _replica_limits(self, kill: KillExplanation, container: str | None) -> Iterator[int]:
        """Yield a container's limit in each current pod of a workload, or MAX if none is known."""
        if kill.manifest and not kill.manifest.active:  # Its replacement can be on another node.
            yield declared_limit(kill, container) or MAX
        workload = workload_name(kill.pod_name or kill.pod or "")
        # kubelet restarts no container in a pod that is being deleted.
        deleted = kill.manifest.uid if kill.manifest and kill.manifest.is_being_deleted else None
        for uid, in_pod in self._pods.items():
            if uid != deleted and workload_name(kill.node.pod_names.get(uid, uid)) == workload:
                cgroups = self._container_cgroups(
                    in_pod, container, kill.replacement or kill.manifest
                )
                yield _lowest_limit([in_pod.get(""), *cgroups]) or MAX

    def _is_gone(self, uid: str) -> bool:
        return not (self._known_pods is None or uid in self._known_pods or uid in self._pods)

    def _current_limit(
        self, kill: KillExplanation, in_pod: Mapping[str, CgroupFiles]
    ) -> int | None:
        """Return the lowest memory.max of what reached its limit, or None if it is unknown."""
        cgroups = [self._cgroups.get(kill.event.limited_cgroup or "")]
        if kill.cause is KillCause.CONTAINER_LIMIT:  # Each restart creates another cgroup.
            cgroups += self._container_cgroups(in_pod, kill.container, kill.manifest)
        return _lowest_limit(cgroups)

    def _container_cgroups(
        self, in_pod: Mapping[str, CgroupFiles], name: str | None, manifest: Pod | None
    ) -> list[CgroupFiles]:
        return [
            cgroup
            for child, cgroup in in_pod.items()
            if "conmon" not in child  # CRI-O's monitor has the ID of its container.
            and "/" not in child.removesuffix("/container")
            and container_name(child, manifest, self._container_names) == name
        ]


def _lowest_limit(cgroups: Sequence[CgroupFiles | None]) -> int | None:
    """Return the lowest memory.max of the cgroups that exist, or None if any is unknown."""
    limits = [_limit_of(cgroup) for cgroup in cgroups if cgroup]
    known = [limit for limit in limits if limit is not None]
    return min(known, default=None) if known == limits else None


def _join_series(
    groups: Sequence[KillGroup], series: Mapping[Hashable, Series]
) -> list[KillGroup]:
    """Move the unlisted pods of each series into the group of its last pod, if that is listed."""
    last_groups = {
        (series_key(kill), kill.diagnoses[0].code): index
        for index, group in enumerate(groups)
        for kill in group.events
        if (ongoing := series.get(series_key(kill)))
        and kill.manifest
        and kill.pod == ongoing.last_pod
    }
    joined: dict[int, tuple[KillExplanation, ...]] = {}
    for index, group in enumerate(groups):
        kill = group.example
        key = series_key(kill), kill.diagnoses[0].code
        if kill.manifest is None and key in last_groups:
            joined[last_groups[key]] = group.events + joined.get(last_groups[key], ())
        else:
            joined[index] = joined.get(index, ()) + group.events
    return [KillGroup(events) for events in joined.values()]


def _with_recurrence(
    group: KillGroup, changes: list[ChangeSinceKill | None], series: Mapping[Hashable, Series]
) -> list[ChangeSinceKill | None]:
    """Replace "pod gone" if the kills recur in new pods, or drop it if a leak may continue."""
    kills = list(zip(group.events, changes))
    for kill, change in reversed(kills):
        if change is POD_GONE and (ongoing := series.get(series_key(kill))):
            recurring = recurring_kills(kill, ongoing)
            return [recurring if item in (None, POD_GONE) else item for item in changes]
    if any(kill.may_leak and change is None for kill, change in kills):
        return [None if item is POD_GONE else item for item in changes]
    return changes


def _limit_of(cgroup: CgroupFiles) -> int | None:
    """Return memory.max, or None if unknown. An unused cgroup may get a limit when it starts."""
    limit = cgroup.value("memory.max", parse_size)
    is_unused = "populated 0" in cgroup.files.get("cgroup.events", "")
    return None if is_unused and limit == MAX else limit


def _has_no_memory_min(kill: KillExplanation, in_pod: Mapping[str, CgroupFiles]) -> bool:
    # Only the sandbox, which has no limit, remains between the restarts of a crash loop.
    has_container = any((_limit_of(in_pod[child]) or MAX) < MAX for child in in_pod if child)
    if not has_container and kill.event.limited_cgroup not in kill.min_equals_max:
        return False  # The next container may get memory.min.
    sizes = {child: cgroup.value("memory.min", parse_size) for child, cgroup in in_pod.items()}
    # Below a container, the memory controller may be off.
    is_read = all(size is not None for child, size in sizes.items() if "/" not in child)
    return "" in sizes and is_read and not any(sizes.values())
