"""Advice for pods after shared memory ran out."""

from __future__ import annotations

from attrs import evolve

from memqos.base.qos import QOSClass
from memqos.base.quantity import format_bytes
from memqos.manifests.pod import pod_request, to_bytes
from memqos.memory_qos.plan.pod_edits import edit_memory
from memqos.memory_qos.sizing import FEWER_PODS_FIT, raise_request
from memqos.reporting.advice import Advice, ReservationChange, command_step, fix
from memqos.triage.postmortem.causes.incident import Incident
from memqos.triage.postmortem.causes.remedies.victim_limit import declared_limit, reached_limit
from memqos.triage.postmortem.events import CONTAINER_ID, KillCause


# If the size of the node is unknown, only a limit above this is questioned.
_LARGE_LIMIT_BYTES = 8 << 30


def fit_pod_to_node(incident: Incident, usage_bytes: int | None = None) -> Advice:
    """Return advice for a pod that was killed because memory that it shares ran out.

    `usage_bytes` is the container's usage, if that can have been normal.
    """
    if incident.qos is not QOSClass.GUARANTEED:
        explanation = f"Set resources.requests.memory of {incident.subject} to its normal usage"
        limit = declared_limit(incident, incident.container)
        is_filled = usage_bytes and incident.node.is_filled_by(usage_bytes)
        peak = usage_bytes if is_filled else usage_above_request(incident)
        if limit is None:
            explanation += ", and set a memory limit that fits on the node"
        elif incident.is_limit_above_node or (
            peak and peak < limit and may_fill_node(incident, limit)
        ):
            usage_bytes = None  # A request of the peak would exceed the new limit.
            explanation += f", and {lower_limit_clause(incident, limit)}"
        return raise_request(reached_limit(incident), f"{explanation}.", usage_bytes)
    start = "The pod is Guaranteed, so it used no more than it requests."
    move = "pods that exceed their requests to other nodes."
    if incident.event.numa_nodes is not None:
        return fix(f"{start} Run fewer pinned workloads on those NUMA nodes.")
    if incident.cause is KillCause.PODS_LIMIT:
        return fix(f"{start} Move {move}")
    return fix(
        f"{start} Raise systemReserved, or move {move}",
        setting=ReservationChange("systemReserved"),
    )


def reduce_overcommitment(incident: Incident) -> Advice:
    """Return advice for memory that many processes used up together."""
    if incident.cause is not KillCause.PODS_LIMIT:
        advice = edit_memory(
            None,
            "If the processes are not in pods, run fewer or smaller ones, or add memory to the "
            "node. For pods, set resources.requests.memory to their real usage, and reserve "
            "memory for the host with systemReserved.",
            for_any_pod=True,
            raises_request=True,
        )
        return evolve(advice, setting=ReservationChange("systemReserved"))
    # A larger reservation would lower the limit that was reached.
    explanation = (
        "Raise resources.requests.memory of the pods that use more than they request, so that "
        "the scheduler places some pods on other nodes."
    )
    if usage := usage_above_request(incident):
        return raise_request(reached_limit(incident), explanation, usage)
    return edit_memory(
        None, explanation, for_any_pod=True, raises_request=True, side_effects=[FEWER_PODS_FIT]
    )


def free_numa_nodes(incident: Incident) -> Advice:
    """Return advice for the process that needed memory on full NUMA nodes, not for the victim."""
    if incident.pinned is None:
        remedy = (
            ", or widen the cpuset or memory policy of the process that invoked the OOM killer"
        )
    elif CONTAINER_ID.search(incident.event.cpuset or ""):  # kubelet owns a container's cpuset.
        remedy = (
            f" for {incident.pinned}. Pinned pods that share a NUMA node can fill it, and so can "
            "workloads that are not pinned. Limit the largest of them, or run them on another node"
        )
        if incident.node.capacity_bytes is None:  # Otherwise, doctor has just read the node.
            remedy += ". 'memqos doctor' reports any incorrect pinning"
    else:
        remedy = f", or widen the cpuset of {incident.pinned}"
    return fix(
        f"Free up memory on the full NUMA nodes{remedy}.",
        command_step("Show the free memory of each NUMA node:", "numastat", "-m"),
    )


def usage_above_request(incident: Incident) -> int | None:
    """Return the victim's anonymous memory in bytes, if that alone exceeded its pod's request."""
    pod, usage = incident.manifest, incident.victim_bytes
    return usage if pod and usage > to_bytes(pod_request(pod)) else None


def may_fill_node(incident: Incident, limit_bytes: int) -> bool:
    """Return whether a limit may let one container use most of the node."""
    return limit_bytes > (_node_bytes(incident) // 2 or _LARGE_LIMIT_BYTES)


def lower_limit_clause(incident: Incident, limit_bytes: int) -> str:
    """Return the clause that advises a lower limit, with a condition if the node is unknown."""
    end = "to fit on the node" if _node_bytes(incident) else "unless that fits on the node"
    return f"lower its {format_bytes(limit_bytes)} limit {end}"


def _node_bytes(incident: Incident) -> int:
    """Return the size of the memory that ran out, or 0 if it is unknown."""
    node = incident.node
    return node.allocatable_bytes or node.capacity_bytes or incident.memory.total_bytes or 0
