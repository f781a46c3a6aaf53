"""Name the workload and the container of a victim, as well as the input allows.

The kernel logs only a cgroup path, with the pod's UID and the container's ID. Names come from the
pod list or from the node's log directories. Without them, a process name or a short ID must do.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping

from attrs import evolve

from memqos.cgroup.paths import CRUN_CHILD
from memqos.manifests.pods.owners import workload_name
from memqos.manifests.pods.pod import Pod
from memqos.triage.postmortem.causes.incident import Incident
from memqos.triage.postmortem.events import CONTAINER_ID, KillOutcome
from memqos.triage.postmortem.explanations import KillExplanation


_SHORT_ID_LENGTH = 12
_SHORT_UID_LENGTH = 8


def workload_label(incident: Incident) -> str:
    """Return the most specific name for the victim's workload."""
    event = incident.event
    if incident.pod and is_named_by_kubernetes(incident):
        return incident.owner or workload_name(incident.pod)
    if event.victim:
        return event.victim.name
    if incident.pod:
        return _short_pod_label(incident.pod)
    if label := event.cgroup or event.limited_cgroup or ",".join(event.programs):
        return label
    return "unknown process" if event.outcome is KillOutcome.KILLED else "<none>"


def is_named_by_kubernetes(incident: Incident) -> bool:
    """Return whether the event or the pod list names the pod. /var/log/pods does not count."""
    return incident.manifest is not None or incident.event.pod is not None


def with_distinct_names(kills: list[KillExplanation]) -> list[KillExplanation]:
    """Name a pod by its whole UID if the start of that UID would also name another pod."""
    uids = {kill.pod for kill in kills if kill.pod}
    pods_per_label = Counter(_short_pod_label(uid) for uid in uids)
    return [
        evolve(kill, workload=f"pod {kill.pod}") if pods_per_label[kill.workload] > 1 else kill
        for kill in kills
    ]


def _short_pod_label(uid: str) -> str:
    return f"pod {uid[:_SHORT_UID_LENGTH]}"


def container_name(child_cgroup: str, pod: Pod | None, names_by_id: Mapping[str, str]) -> str:
    """Name the container of a path below a pod's cgroup, or else return its short ID."""
    identifier = _container_id(child_cgroup)
    if pod and (name := _name_in_status(pod, identifier)) is not None:
        return name
    return names_by_id.get(identifier, identifier[:_SHORT_ID_LENGTH])


def short_container_id(child_cgroup: str) -> str:
    """Return the start of the container ID in a path below a pod's cgroup."""
    return _container_id(child_cgroup)[:_SHORT_ID_LENGTH]


def describe_cpuset(name: str, pods: Iterable[Pod]) -> str:
    """Say whose cpuset this is. The kernel logs only the last part of its path, without a pod."""
    if name == CRUN_CHILD:
        return "the container that invoked the OOM killer"
    match = CONTAINER_ID.search(name)
    if match is None:
        return f"cgroup {name}"
    for pod in pods:
        if (container := _name_in_status(pod, match[0])) is not None:
            return f"container {container} in pod {pod.namespace}/{pod.name}"
    return f"container {short_container_id(name)}"


def _container_id(child_cgroup: str) -> str:
    """Return the ID in ``ID`` or ``cri-containerd-ID.scope``, even if it is not a whole one."""
    if match := CONTAINER_ID.search(child_cgroup):
        return match[0]
    return child_cgroup.removesuffix(".scope").rpartition("-")[2]


def _name_in_status(pod: Pod, container_id: str) -> str | None:
    for name, known_id in (*pod.container_ids, *pod.ended_ids):
        if known_id == container_id:
            return name
    return None
