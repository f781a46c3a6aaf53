"""Diagnose an OOM kill from a Pod or an Event, without the kernel's report."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from attrs import evolve

from memqos.base.duration import describe_duration
from memqos.base.quantity import format_bytes
from memqos.base.wording import counted
from memqos.formats.timestamps import parse_timestamp
from memqos.manifests.pod import to_bytes
from memqos.memory_qos.sizing import only_if
from memqos.reporting.advice import Advice
from memqos.reporting.findings import Finding, Rule
from memqos.reporting.rules import postmortem as rules
from memqos.triage.postmortem.causes.incident import Incident, diagnosis
from memqos.triage.postmortem.causes.remedies.evidence import collect_log
from memqos.triage.postmortem.causes.remedies.files import recreate_pod
from memqos.triage.postmortem.causes.remedies.processes import fit_runtime, resize_victim
from memqos.triage.postmortem.causes.remedies.shortages import fit_pod_to_node
from memqos.triage.postmortem.events import Killer, Termination


# A runtime needs several MiB to start a container, so a limit above this leaves it ample room.
_AMPLE_RUNTIME_BYTES = 32 << 20
# Kills on one node that are at most this far apart probably have the same cause.
_SAME_SHORTAGE_SECONDS = 5


def diagnose_termination(incident: Incident) -> Finding | None:
    """Return the likely cause of a kill, or None if the object does not show the limits."""
    termination, limit = incident.event.termination, incident.event.limit_bytes
    if termination is None:
        return None
    advice: Advice | None
    if incident.is_limit_above_node:
        rule, advice = rules.OVERCOMMITTED, fit_pod_to_node(incident)
        evidence = "The node ran out of memory. The container's limit exceeds the node's size."
    elif incident.is_killed_from_outside and termination.has_limit is not False:
        advice = collect_log(incident)
        return diagnosis(rules.UNDETERMINED, rules.OUTSIDE_POD, advice, certain=False)
    elif incident.unlimited_victim:
        rule, advice = rules.OVERCOMMITTED, fit_pod_to_node(incident)
        evidence = (
            f"The node ran out of memory. Within {_SAME_SHORTAGE_SECONDS} seconds of this kill, a "
            f"container of {incident.unlimited_victim} that has no memory limit was OOMKilled too."
        )
    elif termination.is_during_start:
        rule, advice, evidence = _failed_start(incident)
    elif termination.has_limit:
        rule, advice = rules.PROCESS_MEMORY, resize_victim(incident)
        if termination.may_be_resized:
            advice = only_if("Check whether the limit was raised after the kill. If not", advice)
        evidence = (
            "The container or its pod reached its memory limit. The pod's status does not show "
            "what used the memory."
        )
    elif termination.has_limit is False:
        rule, advice = rules.OVERCOMMITTED, fit_pod_to_node(incident)
        evidence = (
            "The node ran out of memory. The container has no memory limit that it could have "
            "reached."
        )
    else:
        return None
    if limit:  # The pod may have been resized since the kill.
        size = format_bytes(limit) if limit >= 1024 else counted(limit, "byte")
        has_larger_replica = advice is not None and advice.fix_state is not None
        subject = "The limit in this pod" if has_larger_replica else "The current limit"
        evidence += f" {subject} is {size}."
    return diagnosis(rule, evidence, advice, certain=False)


def add_unlimited_victims(incidents: Sequence[Incident]) -> Iterator[Incident]:
    """Link each kill of a container with a limit to a simultaneous kill of one without a limit.

    A status says OOMKilled whether a container reached its limit or the node ran out of memory.
    Only the latter can kill a container that has neither its own limit nor a pod-level limit.
    """
    victims = {}  # by node and second
    for incident in incidents:
        status = incident.event.status or incident.event
        is_unlimited = status.termination and status.termination.has_limit is False
        if (
            is_unlimited
            and status.killer is Killer.KERNEL
            and status.node
            and (time := parse_timestamp(status.when))
        ):
            for offset in range(-_SAME_SHORTAGE_SECONDS, _SAME_SHORTAGE_SECONDS + 1):
                victims[status.node, int(time) + offset] = status.pod
    for incident in incidents:
        event = incident.event
        is_limited = event.termination and event.termination.has_limit
        if is_limited and (time := parse_timestamp(event.when)):
            yield evolve(incident, unlimited_victim=victims.get((event.node, int(time))))
        else:
            yield incident


def _failed_start(incident: Incident) -> tuple[Rule, Advice | None, str]:
    """Return the cause, the advice and the evidence for an OOM kill of the container runtime."""
    limit_bytes = incident.event.limit_bytes or _lowest_limit(incident)
    if limit_bytes is not None and limit_bytes > _AMPLE_RUNTIME_BYTES:
        evidence = (
            "Leftover shared memory, or files in /dev/shm or a memory-backed emptyDir, filled the "
            "pod's limit. They survive container restarts, and the runtime needs only a few MiB."
        )
        return rules.TMPFS, recreate_pod(incident), evidence
    evidence = "The memory limit was too low for the container runtime to start the container."
    if limit_bytes is None:
        evidence += (
            f" If the limit is above {format_bytes(_AMPLE_RUNTIME_BYTES)}, leftover shared "
            "memory is a more likely cause. Recreating the pod frees that memory."
        )
    return rules.LIMIT_BELOW_RUNTIME, fit_runtime(incident, limit_bytes), evidence


def _lowest_limit(incident: Incident) -> int | None:
    """Return the pod's lowest memory limit in bytes, for an event that names no container."""
    pod = incident.manifest
    if pod is None:
        return None
    limits = (pod.limits, *(container.limits for container in pod.containers))
    return min((to_bytes(item.memory) for item in limits if item and item.memory), default=None)


def describe_termination(
    subject: str, termination: Termination, end: str = "was OOMKilled"
) -> str:
    """Describe a container's end in complete sentences. `subject` names the container."""
    if termination.is_during_start:
        return f"The container runtime was OOM-killed while it was starting {subject}."
    if termination.lifetime_seconds is not None:
        end += f" after running for {describe_duration(termination.lifetime_seconds)}"
    text = f"{subject[:1].upper()}{subject[1:]} {end}."
    if termination.restarts:
        text += f" It has restarted {counted(termination.restarts, 'time')}."
    return text
