"""Look up in a node's current cgroups what has become of a victim and its limit.

A container gets a new cgroup at each restart and has none in between, so a missing cgroup proves
nothing. Each answer claims a change only if the files show it. `MAX` stands for no limit.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence

from memqos.cgroup.paths import find_pod, is_kubepods
from memqos.cgroup.tree import CgroupFiles, CgroupTree
from memqos.cgroup.values import MAX, parse_size
from memqos.manifests.pods.owners import workload_name
from memqos.manifests.pods.pod import Pod, limit_bytes_of
from memqos.triage.postmortem.culprits import Culprit
from memqos.triage.postmortem.events import KillCause
from memqos.triage.postmortem.explanations import KillExplanation
from memqos.triage.postmortem.victim_names import container_name


# The cgroups of a pod, by their path below the pod's own cgroup.
type _PodCgroups = Mapping[str, CgroupFiles]
_POD_ITSELF = ""


class CurrentNode:
    """A node's cgroups and pods, indexed for the comparison with its kills.

    Args:
        tree: The cgroups.
        source: The name of the kernel log.
        logged_pods: The pod UIDs in /var/log/pods, or None if it was not read.
        container_names: The names in /var/log/containers, by container ID.
        listed_pods: The UIDs of the node's pods in the pod list.
        specs: Those pods, whose container IDs name their cgroups.
        is_live: False for a snapshot or a mounted node with a separate log, which can be newer.
    """

    def __init__(
        self,
        tree: CgroupTree,
        source: str,
        logged_pods: Collection[str] | None,
        container_names: Mapping[str, str],
        *,
        listed_pods: Collection[str] = (),
        specs: Sequence[Pod] = (),
        is_live: bool,
    ) -> None:
        self.source = source
        self.is_live = is_live
        self._container_names = container_names
        self._specs = {pod.uid: pod for pod in specs}
        # The paths of a subtree are not those in the kernel log.
        self._cgroups = {} if tree.is_subtree else {item.path: item for item in tree.cgroups}
        self._pods: dict[str, dict[str, CgroupFiles]] = {}  # by UID
        for path, cgroup in self._cgroups.items():
            if pod := find_pod(path):
                self._pods.setdefault(pod.uid, {})[pod.child] = cgroup
        self._existing_pods = self._choose_pod_list(listed_pods, logged_pods)

    def _choose_pod_list(
        self, listed_pods: Collection[str], logged_pods: Collection[str] | None
    ) -> Collection[str] | None:
        """Return the best list of the pods that exist, or None if none can be said to be gone."""
        if not any(is_kubepods(path) for path in self._cgroups):
            return None
        # A deleted pod's log directory remains for a while, so the pod list is better evidence.
        # But only the pods that run containers can show that the list is complete.
        running = {uid for uid, cgroups in self._pods.items() if cgroups.keys() != {_POD_ITSELF}}
        if running and running.issubset(listed_pods):
            return listed_pods
        return logged_pods

    def is_gone(self, uid: str) -> bool:
        """Return whether a pod is known to have left the node."""
        if self._existing_pods is None:
            return False
        return uid not in self._existing_pods and uid not in self._pods

    def current_limit(self, kill: KillExplanation) -> int | None:
        """Return the current bytes of the limit that a kill reached, or None if unknown."""
        cgroups = [self._cgroups.get(kill.event.limited_cgroup or "")]
        if kill.cause is KillCause.CONTAINER_LIMIT:  # The container may have restarted.
            cgroups += self._container_cgroups(self._pod_of(kill), kill.container, kill.manifest)
        return _lowest_limit(cgroups)

    def has_no_memory_min(self, kill: KillExplanation) -> bool:
        """Return whether memory.min is known to be 0 throughout the victim's pod."""
        in_pod = self._pod_of(kill)
        # Only a running container shows the value. Without one, rely on the audit, which omits a
        # pod from min_equals_max if its next container will get memory.min.
        is_audited = kill.event.limited_cgroup in kill.min_equals_max
        if not (_runs_limited_container(in_pod) or is_audited):
            return False
        sizes = {child: cgroup.value("memory.min", parse_size) for child, cgroup in in_pod.items()}
        # Below a container, the memory controller may be off, so the file need not exist there.
        required = [_POD_ITSELF, *(child for child in in_pod if "/" not in child)]
        is_read = all(sizes.get(child) is not None for child in required)
        return is_read and not any(sizes.values())

    def limit_of_culprit(self, culprit: Culprit) -> int:
        """Return how many bytes what once filled the node can use now, or MAX if unknown."""
        if culprit.kill and culprit.kill.pod:  # Any one replica could fill the node again.
            return max(self._replica_limits(culprit.kill, culprit.container), default=MAX)
        # A service that was killed at its new limit has no cgroup until its next start, but the
        # report of that kill shows the limit.
        limit = _lowest_limit([self._cgroups.get(culprit.cgroup)])
        return limit or culprit.later_limit_bytes or MAX

    def _replica_limits(self, kill: KillExplanation, container: str | None) -> Iterator[int]:
        """Yield a container's limit in each current pod of a workload, or MAX if none is known."""
        pod = kill.manifest
        if kill.has_pod_ended:  # Its replicas can be on other nodes, so read their specs.
            for replica in kill.replicas.current:
                # The limit of an unfinished resize is not in force yet.
                yield MAX if replica.resize else (limit_bytes_of(replica, container) or MAX)
        if pod and not pod.active and not kill.replicas.current:  # Nothing shows a change.
            yield limit_bytes_of(pod, container) or MAX
        workload = workload_name(kill.pod_name or kill.pod or "")
        for uid, in_pod in self._pods.items():
            if pod and pod.is_being_deleted and uid == pod.uid:
                continue  # kubelet restarts no container in a pod that is being deleted.
            if workload_name(kill.node.pod_names.get(uid, uid)) == workload:
                cgroups = self._container_cgroups(in_pod, container, self._specs.get(uid))
                yield _lowest_limit([in_pod.get(_POD_ITSELF), *cgroups]) or MAX

    def _pod_of(self, kill: KillExplanation) -> _PodCgroups:
        pod = find_pod(kill.event.limited_cgroup or "")
        return self._pods.get(pod.uid, {}) if pod else {}

    def _container_cgroups(
        self, in_pod: _PodCgroups, name: str | None, manifest: Pod | None
    ) -> list[CgroupFiles]:
        """Return the cgroups that the runtime made for the container with this name."""
        cgroups = []
        for child, cgroup in in_pod.items():
            is_monitor = "conmon" in child  # CRI-O's monitor has the ID of its container.
            pod = find_pod(cgroup.path)
            if is_monitor or (pod and pod.is_nested):
                continue
            if container_name(child, manifest, self._container_names) == name:
                cgroups.append(cgroup)
        return cgroups


def _runs_limited_container(in_pod: _PodCgroups) -> bool:
    """Return False between the restarts of a crash loop, when only the unlimited sandbox runs."""
    limits = (_limit_of(cgroup) for child, cgroup in in_pod.items() if child != _POD_ITSELF)
    return any(limit and limit < MAX for limit in limits)


def _lowest_limit(cgroups: Sequence[CgroupFiles | None]) -> int | None:
    """Return the lowest memory.max of the cgroups that exist, or None if any is unknown."""
    limits = [_limit_of(cgroup) for cgroup in cgroups if cgroup]
    known = [limit for limit in limits if limit is not None]
    return min(known, default=None) if known == limits else None


def _limit_of(cgroup: CgroupFiles) -> int | None:
    """Return memory.max, or None if unknown. An unused cgroup may get a limit when it starts."""
    limit = cgroup.value("memory.max", parse_size)
    is_unused = "populated 0" in cgroup.files.get("cgroup.events", "")
    return None if is_unused and limit == MAX else limit
