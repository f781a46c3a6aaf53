"""Advice for an OOM kill whose cause the input does not show: what to collect next."""

from __future__ import annotations

from attrs import evolve

from memqos.reporting.advice import Advice, Command, ReservationChange, Step, fix
from memqos.triage.postmortem.causes.incident import Incident
from memqos.triage.postmortem.causes.remedies.processes import with_higher_limit_as_fallback
from memqos.triage.postmortem.causes.remedies.services import talos_reservation
from memqos.triage.postmortem.events import KillCause


FIND_FAILED_ALLOCATION = fix(
    "Find the process that invoked the OOM killer, in the first line of the kernel's report. If "
    "that line has gfp_mask=0x0, check whether its cgroup reached a memory limit, and update the "
    "kernel. Otherwise, look in the report for a zone with little free memory."
)
COLLECT_STATISTICS = fix(
    "Collect /proc/meminfo and the cgroup's memory.stat while usage is high. "
    "Check for locked memory, or a memory.min that prevents reclaim."
)
COLLECT_LOG = Step(
    "Print the node's kernel log, which has the details unless kills were very frequent:",
    Command(("journalctl", "-k", "--no-pager"), needs_root=True),
)


def collect_log(incident: Incident) -> Advice:
    """Advise collecting the kernel's full report, or raising the limit if the usage is normal."""
    node = incident.event.node or "the node"
    collect = f"Collect the unfiltered kernel log of {node}, and pass it to memqos."
    if_normal = "If you expect this much memory usage"
    if incident.cause in (KillCause.CONTAINER_LIMIT, KillCause.POD_LIMIT):
        advice = with_higher_limit_as_fallback(incident, collect, condition=if_normal)
        return evolve(advice, steps=(COLLECT_LOG,))
    if reservation := talos_reservation(incident.event.limited_cgroup or ""):
        explanation = f"{collect} {if_normal}, raise {reservation}, which sets this limit."
        return fix(explanation, COLLECT_LOG, setting=ReservationChange(reservation))
    return fix(collect, COLLECT_LOG)
