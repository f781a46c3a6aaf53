"""Take the limit of a kill from the pod list, if the kernel's report lacks it.

``dmesg | grep -i oom`` keeps the lines that name the full cgroup and the victim, but not the one
with the limit. The kill in that log replaces the same kill in the pod's status, so without this
step, the log and the pod list together would say less than the pod list alone.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from attrs import evolve

from memqos.manifests.pods.pod import limit_bytes_of
from memqos.triage.postmortem.causes.accounting import account_memory
from memqos.triage.postmortem.causes.incident import Incident
from memqos.triage.postmortem.events import KillCause, Termination


def add_listed_limits(incidents: Sequence[Incident]) -> Iterator[Incident]:
    """Complete the logged kills of each pod whose status reports a kill too."""
    # A status has only the last kills of a crash loop, but the earlier ones had the same limit.
    terminations: dict[str | None, Termination] = {}
    for incident in incidents:
        status = incident.event.status or incident.event
        if status.termination:
            terminations[incident.pod] = status.termination

    for incident in incidents:
        own_status = incident.event.status
        termination = (own_status and own_status.termination) or terminations.get(incident.pod)
        if termination and not incident.event.termination:
            yield _with_listed_limit(evolve(incident, listed_kill=termination))
        else:
            yield incident


def _with_listed_limit(incident: Incident) -> Incident:
    limit_bytes = _listed_limit(incident)
    if incident.event.limit_bytes is not None or limit_bytes is None:
        return incident
    event = evolve(incident.event, limit_bytes=limit_bytes)
    # If the log does not name the full cgroup, that can have been the one of all pods.
    memory = account_memory(event) if incident.is_own_limit else incident.memory
    return evolve(incident, event=event, memory=memory, is_limit_listed=True)


def _listed_limit(incident: Incident) -> int | None:
    """Return the bytes to which the pod list limits the full pod, or the victim's container."""
    if incident.manifest is None:
        return None
    if incident.cause is KillCause.POD_LIMIT:
        return limit_bytes_of(incident.manifest, None)
    may_be_container = incident.cause in (KillCause.CONTAINER_LIMIT, KillCause.NOT_LOGGED)
    if may_be_container and incident.has_container_name:
        return limit_bytes_of(incident.manifest, incident.container)
    return None
