"""Say what happened in an event."""

from __future__ import annotations

from memqos.base.quantity import format_bytes
from memqos.triage.postmortem.causes.incident import Incident
from memqos.triage.postmortem.causes.status_rules import describe_termination
from memqos.triage.postmortem.causes.victim_choice import explain_victim_choice
from memqos.triage.postmortem.events import KillCause, Killer, KillOutcome


UNLISTED = " The pod is not in the pod list."


def describe_event(incident: Incident) -> str:
    """Return complete sentences about who acted, and on which victim."""
    event = incident.event
    if event.is_rejection:
        return "kubelet did not admit the pod."
    if event.killer is Killer.KUBELET:
        return "kubelet evicted the pod."
    if event.termination:
        return describe_termination(incident.subject, event.termination)
    if event.action and event.pod:
        return (
            f"The Talos OOM handler killed {incident.killed_cgroup}. This pod is the likely "
            "victim, because it is the only one on the node that exited with code 137 at that "
            "time."
        )
    if event.was_empty:
        return "The Talos OOM handler chose a cgroup that had no processes."
    if event.killer is not Killer.KERNEL:
        action = (
            f"killed {incident.subject}"
            if event.outcome is KillOutcome.KILLED
            else "was triggered"
        )
        return f"The {event.killer} OOM handler {action}."
    sentences = [_describe_trigger(incident)]
    if victim := event.victim:
        size = f" ({format_bytes(victim.rss_bytes)} RSS)" if victim.rss_bytes else ""
        sentences.append(f"The kernel killed process {victim.name}{size}.")
    elif event.outcome is KillOutcome.UNKNOWN:
        sentences.append("The log does not name a victim.")
    if choice := explain_victim_choice(incident):
        sentences.append(choice)
    return " ".join(sentences)


def _describe_trigger(incident: Incident) -> str:
    event = incident.event
    if incident.cause is KillCause.SYSRQ:
        return "The OOM killer was triggered manually with SysRq."
    if incident.cause is KillCause.NODE:
        if event.numa_nodes is None:
            return "The node ran out of memory."
        nodes = f"NUMA node {event.numa_nodes}" if event.numa_nodes else "A NUMA node"
        return f"{nodes} ran out of memory."
    if event.by_limit is None:
        return "Either the node or a cgroup ran out of memory."
    holders = {
        KillCause.CONTAINER_LIMIT: f"Container {incident.container}",
        KillCause.POD_LIMIT: "The pod",
        KillCause.NOT_LOGGED: "An unidentified cgroup",
    }
    holder = holders.get(incident.cause, f"Cgroup {event.limited_cgroup}")
    if combined := event.combined_limit_bytes:
        return f"{holder} reached its {format_bytes(combined)} limit of memory plus swap."
    limit = "memory" if event.limit_bytes is None else format_bytes(event.limit_bytes)
    return f"{holder} reached its {limit} limit."
