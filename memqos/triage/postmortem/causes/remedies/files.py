"""Advice for an OOM kill in which files used the memory: tmpfs, shared memory or page cache.

Killing a process does not free such memory. Files in a pod's tmpfs stay until the pod is
recreated. Page cache stays while it is dirty, or while memory.min protects it.
"""

from __future__ import annotations

from attrs import evolve

from memqos.base.qos import ADVISED_RATIO
from memqos.manifests.pods.pod import pod_limit, pod_request
from memqos.memory_qos.advice import unit_changes
from memqos.memory_qos.plan.sizes.pod_edits import (
    raise_some_limit,
    resize,
    rollout_past,
    scale_requests,
)
from memqos.memory_qos.rollout import unless_request_is_lowered
from memqos.memory_qos.sizing import double_limit
from memqos.reporting.advice import Advice, command_step, fix, only_if, with_changes
from memqos.reporting.resize import LOWER_REQUEST, SET_MEMORY_MAX
from memqos.triage.postmortem.causes.incident import Incident
from memqos.triage.postmortem.causes.remedies.processes import (
    resize_victim,
    with_higher_limit_as_fallback,
)
from memqos.triage.postmortem.causes.remedies.victim_limit import reached_limit
from memqos.triage.postmortem.events import KillCause


# Ordinary writes can fill a limit below this size before the disk catches up.
_SMALL_LIMIT_BYTES = 1 << 30
_TMPFS_CAUTION = (
    "Recreating the pod will delete these files. If you set sizeLimit, writes beyond that size "
    "will fail."
)
SHRINK_HOST_TMPFS = fix(
    "If a database uses this memory, shrink its shared buffers. Otherwise, delete the files in "
    "tmpfs, and limit its size with the size= mount option, or with sizeLimit for an emptyDir.",
    command_step("Find the full tmpfs:", "df", "-h", "-t", "tmpfs", needs_root=True),
    command_step("Check System V shared memory:", "ipcs", "-m", needs_root=True),
)


def fit_tmpfs(incident: Incident) -> Advice:
    """Return advice for a pod whose files in tmpfs filled its limit."""
    # At the pod's own limit, `resize_victim` may advise a smaller heap, but files used the memory.
    advice = (
        double_limit(reached_limit(incident)) if incident.is_own_limit else resize_victim(incident)
    )
    return evolve(
        advice,
        explanation=f"{advice.explanation} Alternatively, store less in emptyDir "
        "volumes, /dev/shm, or a database's shared buffers, and then recreate the pod. If the "
        "files keep growing, set the emptyDir's sizeLimit below the memory limit.",
        side_effects=(*advice.side_effects, _TMPFS_CAUTION),
    )


def stop_tmpfs_growth(incident: Incident) -> Advice:
    """Return advice for a pod whose files in tmpfs also filled a higher limit."""
    return with_higher_limit_as_fallback(
        incident,
        "Make the program remove its old files from emptyDir volumes and /dev/shm, and keep the "
        "emptyDir's sizeLimit below the memory limit. Then recreate the pod.",
        condition="If the program needs all of these files",
        cautions=[_TMPFS_CAUTION],
    )


def recreate_pod(incident: Incident) -> Advice:
    """Return advice for a container that leftover shared memory keeps from starting."""
    return with_higher_limit_as_fallback(
        incident,
        "Unless the container has since started, recreate the pod to free its shared memory. If "
        "the new pod fills up too, make the program remove its old files and shared memory "
        "segments.",
        condition="If it needs them",
        cautions=["Recreating the pod will delete the files in its emptyDir volumes."],
    )


def shrink_shared_memory(incident: Incident, name: str) -> Advice:
    """Return advice for a process that maps nearly all shared memory."""
    reduce = (
        f"Reduce the shared memory of {name}, such as the RAM of a virtual machine or the shared "
        "buffers of a database"
    )
    if incident.is_own_limit:
        return only_if(f"{reduce}. Alternatively", double_limit(reached_limit(incident)))
    if incident.is_shared:
        return fix(f"{reduce}, or add memory.")
    if incident.cause is KillCause.OTHER_LIMIT:
        changes = unit_changes(incident.event.limited_cgroup or "", SET_MEMORY_MAX)
        return fix(f"{reduce}, or raise the limit.", changes=changes)
    return fix(f"{reduce}, or raise the limit.", changes=[raise_some_limit(incident.manifest)])


def lower_request(incident: Incident) -> Advice:
    """Return advice for page cache that memory.min probably protected."""
    limit = reached_limit(incident)
    explanation = (
        "If Memory QoS is on and the pod's memory request equals its limit, lower the request "
        f"(resources.requests.memory) to {ADVISED_RATIO:.0%} of the limit. Otherwise, raise the "
        "limit."
    )
    pod = limit.manifest
    if limit.target and pod and 0 < pod_request(pod) == pod_limit(pod):
        advice = scale_requests(limit.replicas.with_newest_sizes(pod), explanation, ADVISED_RATIO)
    else:
        advice = resize(limit.target, explanation, LOWER_REQUEST)
    effect = (
        "A lower request will allow the kernel to throttle the pod. A Guaranteed pod will become "
        "Burstable and lose its CPU and NUMA pinning."
    )
    advice = with_changes(
        evolve(advice, side_effects=(effect,)), raise_some_limit(pod), *rollout_past(pod)
    )
    return unless_request_is_lowered(advice, pod, limit.replicas, limit.container)


def reduce_dirty_pages(incident: Incident) -> Advice:
    """Return advice for memory that was full of data on its way to the disk."""
    event = incident.event
    flush = (
        "Make sure that the process that writes the files calls fsync regularly or uses direct "
        "I/O."
    )
    if not event.is_cgroup_v2:
        flush += (
            " If the node uses cgroup v1, migrate to cgroup v2, which throttles writers per "
            "cgroup."
        )
    if incident.is_own_limit and event.limit_bytes and event.limit_bytes < _SMALL_LIMIT_BYTES:
        advice = double_limit(reached_limit(incident))
        alternative = only_if("Alternatively", fix(flush))
        return evolve(advice, explanation=f"{advice.explanation} {alternative.explanation}")
    return fix(
        f"{flush} Alternatively, lower vm.dirty_bytes.",
        side_effects=[
            "Writes will slow down, and a lower vm.dirty_bytes will affect the whole node."
        ],
    )
