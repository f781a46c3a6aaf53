"""Find the container and the limit that the advice for an OOM event should edit.

That is not always the victim's container: at a pod's limit, the kernel can kill in any of them.
"""

from __future__ import annotations

from memqos.manifests.pods.pod import limit_bytes_of, qos_class
from memqos.memory_qos.reached_limit import ReachedLimit
from memqos.oom.killable import control_plane_limit
from memqos.triage.postmortem.causes.incident import Incident
from memqos.triage.postmortem.events import RUNC_PREFIX, KillCause


def reached_limit(incident: Incident) -> ReachedLimit:
    """Describe the victim's container and the limit that was reached."""
    event = incident.event
    container, unnamed = _container_to_resize(incident)
    manifest = incident.manifest or event.manifest
    return ReachedLimit(
        size_bytes=event.limit_bytes,
        is_pod_cgroup=incident.cause is KillCause.POD_LIMIT,
        pod=incident.pod_name,
        manifest=manifest,
        replicas=incident.replicas,
        qos=incident.qos or (qos_class(manifest) if manifest else None),
        container=container,
        unnamed=unnamed,
        # For a pod, this is None unless Talos generates the pod from a setting of its own.
        setting=control_plane_limit(manifest) if incident.pod else "the limit",
        node_bytes=incident.node.allocatable_bytes or incident.node.capacity_bytes,
        peak=incident.peak,
    )


def _container_to_resize(incident: Incident) -> tuple[str | None, str]:
    """Return the name of the container that used the memory, and words to use if it is unknown."""
    victim, consumers = incident.event.victim, incident.memory.consumers
    if incident.manifest and len(incident.manifest.containers) == 1:
        return incident.manifest.containers[0].name, "the container"
    if incident.cause is KillCause.POD_LIMIT and victim:
        if consumers and consumers[0] != incident.memory.victim:
            # Another process was larger, but the kernel logs only the victim's cgroup.
            return None, _container_of(consumers[0].name)
        if victim.name == "pause":  # The pod's sandbox has no limit that could be edited.
            return None, "the pod's containers"
    name = incident.container if incident.has_container_name else None
    description = _container_of(victim.name) if victim else "the container"
    return name, description


def _container_of(process: str) -> str:
    is_runtime = process.startswith(RUNC_PREFIX)
    return "the starting container" if is_runtime else f"the container that runs {process}"


def declared_limit(incident: Incident, container: str | None) -> int | None:
    """Return the bytes to which the latest spec limits a container, or else its pod, if any."""
    pod = incident.replicas.newest or incident.manifest or incident.event.manifest
    return limit_bytes_of(pod, container) if pod else None
