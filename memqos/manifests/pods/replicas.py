"""Decide what a workload has now, so that advice never undoes the operator's fix.

A kill, an eviction or a stall happens to one pod, the *victim*, but the operator changes the
template of its workload. A pod list shows that template only through the pods made from it. The
newest pod alone proves nothing, because a rollout can get stuck or be rolled back.

A workload's *current* pods are its running and Pending pods, and its newest pod even if that has
ended. A pod that is being deleted is not current. A pod's *sizes* are all memory requests and
limits in its spec, even if an in-place resize to them is unfinished.
"""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Callable, Hashable, Iterable, Iterator, Sequence
from typing import NamedTuple

from attrs import evolve, frozen

from memqos.manifests.pods.owners import REPLICATING_KINDS, possible_owners, workload_name
from memqos.manifests.pods.pod import (
    NO_RESOURCES,
    ContainerRole,
    Pod,
    limit_bytes_of,
    limits_declared,
    owner_path,
)
from memqos.reporting.advice import FixState


class FixProgress(NamedTuple):
    """How far a fix has got in a workload, and the newest pod that shows this."""

    state: FixState
    pod: Pod


@frozen
class Replicas:
    """The pods of one victim's workload.

    Attributes:
        current: The current pods, newest first. One pod stands for all that are alike.
        victim_sizes_since: When the first listed pod with the victim's sizes was created. None if
            that is unknown, or if no current pod has those sizes.
        killed: The OOM-killed pods that are newer than the victim, newest first.
        killed_earlier: The other OOM-killed pods, if `victim_sizes_since` is known.
    """

    current: tuple[Pod, ...] = ()
    victim_sizes_since: float | None = None
    killed: tuple[Pod, ...] = ()
    killed_earlier: tuple[Pod, ...] = ()

    def progress(
        self, has_fix: Callable[[Pod], bool], container: str | None = None
    ) -> FixProgress | None:
        """Compare the workload with a container's fix. Return None if no current pod has it."""
        fixed = [pod for pod in self.current if has_fix(pod)]
        if not fixed:
            return None
        for pod in self.killed_with_sizes_of(fixed[0], container):
            if has_fix(pod):
                return FixProgress(FixState.KILLED_TOO, pod)
        # After kills at 256Mi and 512Mi, a pod that runs with 512Mi must not vouch for a Pending
        # one with 1Gi.
        too_small = {_sizes(pod) for pod in _killed_in(self.killed, container) if has_fix(pod)}
        fixed = [pod for pod in fixed if _sizes(pod) not in too_small]
        if len(fixed) == len(self.current):
            state = FixState.APPLIED if self.can_run else FixState.NOT_RUNNING
        elif all(map(self._predates_victim_sizes, fixed)):
            # The victim's smaller sizes came after the pods with the fix, so the operator has
            # probably lowered them. This is no rollout of the fix that only needs to finish.
            state = FixState.LOWERED
        else:
            state = FixState.PARTLY_APPLIED
        return FixProgress(state, fixed[0])

    def proven_before_victim(self, container: str | None) -> Iterator[Pod]:
        """Yield the working pods that predate the victim's sizes, unless their limit failed."""
        killed = _killed_in((*self.killed, *self.killed_earlier), container)
        reached = max((limit_bytes_of(pod, container) or 0 for pod in killed), default=0)
        for pod in self.current:
            is_older = pod.runs_or_succeeded and self._predates_victim_sizes(pod)
            if is_older and (limit_bytes_of(pod, container) or 0) > reached:
                yield pod

    def killed_with_sizes_of(self, fixed: Pod, container: str | None) -> Iterator[Pod]:
        """Yield the newer pods whose OOM kill shows that the sizes of `fixed` are no cure.

        Only a kill in `container` counts, or in any container if that is None. If it has a limit,
        that alone decides, because another request or a larger sidecar gives it no more memory.
        """
        limit = limit_bytes_of(fixed, container) or math.inf
        for pod in _killed_in(self.killed, container):
            if (limit_bytes_of(pod, container) or 0) >= limit or _sizes(pod) == _sizes(fixed):
                yield pod

    @property
    def can_run(self) -> bool:
        """Whether a current pod runs or has succeeded."""
        return any(pod.runs_or_succeeded for pod in self.current)

    @property
    def newest(self) -> Pod | None:
        """The current pod that most likely shows the template."""
        return next(iter(self.current), None)

    def with_newest_sizes(self, victim: Pod) -> Pod:
        """Return the victim as it would probably be created now."""
        newest = self.newest or victim
        return evolve(
            victim, containers=newest.containers, requests=newest.requests, limits=newest.limits
        )

    def _predates_victim_sizes(self, pod: Pod) -> bool:
        if pod.created is None or self.victim_sizes_since is None:
            return False
        return pod.created < self.victim_sizes_since


NO_REPLICAS = Replicas()


class Workloads:
    """The pods of a list, by workload. If a name is listed twice, the later pod counts."""

    def __init__(self, pods: Iterable[Pod]) -> None:
        # Nested, because a joined name for each pod of a cluster would take much more memory.
        self._by_namespace: dict[str, dict[str, Pod]] = defaultdict(dict)
        for pod in pods:
            self._by_namespace[pod.namespace][pod.name] = pod
        self._by_workload: dict[str, list[Pod]] = defaultdict(list)
        for by_name in self._by_namespace.values():
            for pod in by_name.values():
                self._by_workload[_workload_key(pod)].append(pod)
        self._histories: dict[str, _History] = {}

    def find(self, pod_name: str) -> str:
        """Return a key that the pod ``namespace/name`` shares with its replicas.

        If the pod is no longer listed, only its generated name ties it to a workload.
        """
        namespace, _, name = pod_name.partition("/")
        if pod := self._by_namespace[namespace].get(name):
            return _workload_key(pod)
        keys = [f"{owner.kind}/{namespace}/{owner.name}" for owner in possible_owners(name)]
        listed = [key for key in keys if key in self._by_workload]
        return listed[0] if len(listed) == 1 else workload_name(pod_name)

    def replicas_of(self, victim: Pod | None, pod_name: str | None = None) -> Replicas:
        """Look up the workload of a victim, by its ``namespace/name`` if its spec is unknown."""
        key = _workload_key(victim) if victim else self.find(pod_name or "")
        if key not in self._histories:  # A workload can have thousands of evicted pods.
            pods = self._by_workload.get(key, ())
            specs = [_with_sizes_of_spec(pod) for pod in pods]
            # During a resize, a pod has two sets of sizes: `pods` has those in force, and `specs`
            # those that the operator wants. The wanted sizes show a fix, but a kill says nothing
            # about them. The victim's sizes can match either set, so the oldest pod is looked up
            # in both.
            self._histories[key] = _History(
                _current_pods(specs), _oldest_by_sizes([*pods, *specs]), _killed_pods(pods)
            )
        current, oldest_by_sizes, killed = self._histories[key]
        # If the victim was deleted, the newest listed pod can be an earlier run of its CronJob. If
        # that run had a higher limit, it would look like a fix made after the kill. So drop the
        # pods that have ended and are older than the victim. Without its spec, only the names show
        # that.
        if victim is None:
            current = tuple(pod for pod in current if not _is_past_run(pod, pod_name or ""))
            killed = tuple(pod for pod in killed if not _is_past_run(pod, pod_name or ""))
            return Replicas(current, killed=killed)
        current = tuple(pod for pod in current if pod.active or _time(pod) >= _time(victim))
        killed_earlier = tuple(pod for pod in killed if _time(pod) <= _time(victim))
        killed = tuple(pod for pod in killed if _time(pod) > _time(victim))
        if _sizes(victim) not in map(_sizes, current):
            return Replicas(current, killed=killed)
        return Replicas(current, oldest_by_sizes[_sizes(victim)].created, killed, killed_earlier)


class _History(NamedTuple):
    current: tuple[Pod, ...]
    oldest_by_sizes: dict[Hashable, Pod]
    killed: tuple[Pod, ...]


class _Traits(NamedTuple):
    """Pods with the same traits are alike, so the newest one stands for the others."""

    sizes: Hashable
    heaps: Hashable
    is_active: bool
    runs_or_succeeded: bool
    is_dated: bool


def _with_sizes_of_spec(pod: Pod) -> Pod:
    """Return a pod with the sizes that were chosen for it. It keeps `resize` if it awaits them.

    While a resize from 256Mi to 2Gi is pending, a `Pod` has the 256Mi that is in force. Advice to
    double that would undo the resize. But 2Gi is no cure yet, because nothing runs with it.
    """
    spec = pod.resize
    if spec is None:
        return pod
    resized = evolve(pod, containers=spec.containers, requests=spec.requests, limits=spec.limits)
    if _sizes(resized) == _sizes(pod):  # For example, only the CPU is resized.
        return evolve(pod, resize=None)
    return evolve(resized, runs_or_succeeded=False)


def _killed_pods(pods: Sequence[Pod]) -> tuple[Pod, ...]:
    """Return the OOM-killed pods, newest first. The newest stands for all that are alike."""
    newest: dict[Hashable, Pod] = {}
    for pod in sorted((pod for pod in pods if pod.oom_killed), key=_newest_first):
        newest.setdefault((_sizes(pod), pod.oom_killed), pod)
    return tuple(newest.values())


def _killed_in(killed: Iterable[Pod], container: str | None) -> Iterator[Pod]:
    return (pod for pod in killed if not container or container in pod.oom_killed)


def _current_pods(pods: Sequence[Pod]) -> tuple[Pod, ...]:
    remaining = sorted((pod for pod in pods if not pod.is_being_deleted), key=_newest_first)
    newest_by_traits: dict[_Traits, Pod] = {}
    for pod in remaining:
        is_dated = pod.created is not None
        # Timestamps have whole seconds, so several pods can be the newest.
        is_newest = is_dated and pod.created == remaining[0].created
        if pod.active or is_newest:
            heaps = tuple(container.runtime_sizes for container in pod.containers)
            traits = _Traits(_sizes(pod), heaps, pod.active, pod.runs_or_succeeded, is_dated)
            newest_by_traits.setdefault(traits, pod)
    return tuple(newest_by_traits.values())


def _newest_first(pod: Pod) -> tuple[float, bool]:
    # With equal or missing timestamps, either pod of a rollout may be the newer one. A memory
    # limit that only one of them has may have been removed, so the pod without it comes first.
    return -_time(pod), limits_declared(pod)


def _oldest_by_sizes(pods: Sequence[Pod]) -> dict[Hashable, Pod]:
    oldest: dict[Hashable, Pod] = {}
    for pod in pods:
        sizes = _sizes(pod)
        if sizes not in oldest or _time(pod) < _time(oldest[sizes]):
            oldest[sizes] = pod
    return oldest


def _is_past_run(pod: Pod, victim_name: str) -> bool:
    """Return whether a CronJob's pod has ended, and was scheduled before the victim."""
    # The names of two runs first differ in their scheduled minute.
    is_earlier = f"{pod.namespace}/{pod.name}" < victim_name
    return pod.owner_kind == "CronJob" and is_earlier and not pod.active


def _workload_key(pod: Pod) -> str:
    return owner_path(pod) if pod.owner_kind in REPLICATING_KINDS else pod.path


def _time(pod: Pod) -> float:
    """Return when a pod was created, for sorting. A pod without a timestamp is the oldest."""
    return -math.inf if pod.created is None else pod.created


def _sizes(pod: Pod) -> Hashable:
    """Return an opaque key that is equal for pods with the same sizes."""
    containers = frozenset(
        (item.name, item.requests.memory, item.limits.memory)
        for item in pod.containers
        if item.role is not ContainerRole.EPHEMERAL  # It is not from the template.
    )
    return containers, (pod.requests or NO_RESOURCES).memory, (pod.limits or NO_RESOURCES).memory
