"""Advice for a kill whose cause is unknown."""

from __future__ import annotations

from attrs import evolve

from memqos.reporting.advice import Advice, Command, ReservationChange, Step, fix
from memqos.triage.postmortem.causes.incident import Incident
from memqos.triage.postmortem.causes.remedies.processes import with_higher_limit_as_fallback
from memqos.triage.postmortem.causes.remedies.services import talos_reservation
from memqos.triage.postmortem.events import KillCause


COLLECT_STATISTICS = fix(
    "Collect /proc/meminfo and the cgroup's memory.stat while usage is high. "
    "Check for locked memory, or a memory.min that prevents reclaim."
)
COLLECT_LOG = Step(
    "Print the node's kernel log, which has the details unless kills were very frequent:",
    Command(("journalctl", "-k", "--no-pager"), needs_root=True),
)


def collect_log(incident: Incident) -> Advice:
    """Advise collecting the kernel's full report."""
    node = incident.event.node or "the node"
    explanation = f"Collect the unfiltered kernel log of {node}, and pass it to memqos."
    condition = f"{explanation} If you expect this much memory usage"
    if incident.cause in (KillCause.CONTAINER_LIMIT, KillCause.POD_LIMIT):
        return evolve(with_higher_limit_as_fallback(incident, condition), steps=(COLLECT_LOG,))
    if reservation := talos_reservation(incident.event.limited_cgroup or ""):
        explanation = f"{condition}, raise {reservation}, which sets this limit."
        return fix(explanation, COLLECT_LOG, setting=ReservationChange(reservation))
    return fix(explanation, COLLECT_LOG)
