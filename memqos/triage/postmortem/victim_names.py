"""Name the workload and the container of a victim."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping

from attrs import evolve

from memqos.manifests.owners import workload_name
from memqos.manifests.pod import Pod
from memqos.triage.postmortem.causes.incident import Incident
from memqos.triage.postmortem.events import CONTAINER_ID, KillOutcome
from memqos.triage.postmortem.explanations import KillExplanation


_SHORT_ID_LENGTH = 12
_SHORT_UID_LENGTH = 8


def workload_label(incident: Incident) -> str:
    """Return the most specific name for the victim's workload that the input allows."""
    event = incident.event
    if incident.pod and is_named_by_kubernetes(incident):
        return incident.owner or workload_name(incident.pod)
    if event.victim:
        return event.victim.name
    if incident.pod:
        return f"pod {incident.pod[:_SHORT_UID_LENGTH]}"
    unnamed = "unknown process" if event.outcome is KillOutcome.KILLED else "<none>"
    return event.cgroup or event.limited_cgroup or ",".join(event.programs) or unnamed


def is_named_by_kubernetes(incident: Incident) -> bool:
    """Return whether the event or the pod list names the pod. /var/log/pods does not count."""
    return incident.manifest is not None or incident.event.pod is not None


def with_distinct_names(kills: list[KillExplanation]) -> list[KillExplanation]:
    """Name a pod by its whole UID if the start of that UID would also name another pod."""
    uids = {kill.pod for kill in kills if kill.pod}
    counts = Counter(f"pod {uid[:_SHORT_UID_LENGTH]}" for uid in uids)
    return [
        evolve(it, workload=f"pod {it.pod}") if counts[it.workload] > 1 else it for it in kills
    ]


def container_name(child_cgroup: str, pod: Pod | None, names: Mapping[str, str]) -> str:
    """Name the container of a path below a pod's cgroup, or else return its short ID."""
    match = CONTAINER_ID.search(child_cgroup)
    identifier = match[0] if match else child_cgroup.removesuffix(".scope").rpartition("-")[2]
    for name, known_id in (*pod.container_ids, *pod.ended_ids) if pod else ():
        if known_id == identifier:
            return name
    return names.get(identifier, identifier[:_SHORT_ID_LENGTH])


def describe_cpuset(name: str, pods: Iterable[Pod]) -> str:
    """Name the container of a cgroup, whose path the kernel does not log for a cpuset."""
    identifier = CONTAINER_ID.search(name)
    if identifier is None:
        return f"cgroup {name}"
    for pod in pods:
        for container, known_id in (*pod.container_ids, *pod.ended_ids):
            if known_id == identifier[0]:
                return f"container {container} in pod {pod.namespace}/{pod.name}"
    return f"container {identifier[0][:_SHORT_ID_LENGTH]}"
