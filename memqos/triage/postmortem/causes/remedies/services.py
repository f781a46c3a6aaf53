"""Advice for a victim outside the pods."""

from __future__ import annotations

from attrs import evolve

from memqos.base.quantity import format_bytes
from memqos.memory_qos.advice import change_unit
from memqos.memory_qos.sizing import (
    NODE_SERVICE,
    ReachedLimit,
    double_limit,
    limit_daemon,
    only_if,
)
from memqos.reporting.advice import Advice, ReservationChange, fix
from memqos.triage.postmortem.causes.incident import Incident
from memqos.triage.postmortem.events import CONTAINER_ID


# The cgroups that kubelet limits on Talos if it enforces a reservation.
_TALOS_RESERVATIONS = {"podruntime": "kubeReserved", "system": "systemReserved"}
# Usage exceeds a limit by this factor only if the limit was lowered.
_LOWERED_LIMIT_RATIO = 1.1


def fit_service_to_node(incident: Incident) -> Advice:
    """Return advice for a victim outside the pods that used up the node's memory."""
    event, subject = incident.event, incident.subject
    for name in (event.victim.name if event.victim else "", event.cgroup.rpartition("/")[2]):
        if NODE_SERVICE.fullmatch(name):
            return node_service_advice(name)
    start = f"Reduce the memory usage of {subject}"
    name = talos_reservation(event.cgroup) or "systemReserved"
    on_talos = fix(f"{start}, add memory, or raise {name}.", setting=ReservationChange(name))
    advice = fix(f"{start}, or cap it with {_limit_setting(subject)}.")
    return evolve(_with_unit_cautions(advice, subject), on_talos=on_talos)


def node_service_advice(name: str) -> Advice:
    """Return advice for a node service that used up the node's memory."""
    return fix(
        f"Check {name} for a memory leak. If its usage is normal, add memory or raise "
        "kubeReserved.",
        setting=ReservationChange("kubeReserved"),
    )


def raise_service_limit(incident: Incident) -> Advice:
    """Return advice for a cgroup outside the pods that reached its own limit."""
    event = incident.event
    cgroup = event.limited_cgroup or ""
    if reservation := talos_reservation(cgroup):
        return fix(
            f"The limit of {cgroup} comes from {reservation}, which kubelet enforces. Raise "
            f"{reservation} above the peak usage.",
            setting=ReservationChange(reservation),
        )
    name = cgroup.rpartition("/")[2]
    if NODE_SERVICE.fullmatch(name):
        advice = fix(
            f"Remove the limit of {name}, because every pod on the node depends on this service. "
            "Reserve its memory with kubeReserved instead.",
            setting=ReservationChange("kubeReserved"),
        )
        return change_unit(advice, "MemoryMax=infinity", cgroup)
    size, usage = event.combined_limit_bytes or event.limit_bytes, event.usage_bytes
    earlier_usage = ""
    if size and usage and usage > size * _LOWERED_LIMIT_RATIO:
        earlier_usage = f", which already used {format_bytes(usage)} when it got this limit"
    if incident.is_blamed:
        return fix(
            f"Look for a memory leak in {incident.subject}{earlier_usage}. Keep the limit, "
            "because the same program also used up memory that other processes need. If the kill "
            "stopped the program, start it again."
        )
    setting = _limit_setting(cgroup)
    if event.combined_limit_bytes:
        setting = "memory.memsw.limit_in_bytes (--memory-swap of docker or podman)"
    if earlier_usage:
        advice = fix(
            f"Look for a memory leak in {name}{earlier_usage}. If that usage is normal, set "
            f"{setting} above it."
        )
    else:
        limit = ReachedLimit(
            size_bytes=size,
            setting=setting,
            node_bytes=incident.node.capacity_bytes,
        )
        advice = double_limit(limit)
        if name.endswith(".service"):  # Nothing records what it used before it got the limit.
            advice = only_if(
                "If you set this limit to contain a leak, keep it, and start the service again if "
                "the kill stopped it. Otherwise",
                advice,
            )
    return _with_unit_cautions(advice, cgroup)


def talos_reservation(cgroup: str) -> str | None:
    """Return the kubelet setting that reserves memory for a cgroup of Talos, if any."""
    return _TALOS_RESERVATIONS.get(cgroup.removeprefix("/").partition("/")[0])


def _limit_setting(cgroup: str) -> str:
    """Return the name of the setting that controls the memory limit of a non-pod cgroup."""
    name = cgroup.removesuffix("/container").rpartition("/")[2]
    if cgroup.startswith("/lxc"):
        return "lxc.cgroup2.memory.max"
    if CONTAINER_ID.search(name):
        return "--memory of docker or podman"
    if name.endswith(".slice"):
        return "kubeReserved or systemReserved if kubelet enforces them, or else MemoryMax="
    if name.endswith((".service", ".scope")):
        return "MemoryMax= for its systemd unit"
    return "memory.max of its cgroup"


def _with_unit_cautions(advice: Advice, cgroup: str) -> Advice:
    """Complete advice that changes the `_limit_setting` of a cgroup, if it is a systemd unit."""
    if not _is_unit(cgroup):
        return advice
    if cgroup.endswith(".slice"):
        advice = evolve(advice, setting=ReservationChange("systemReserved"))
    return limit_daemon(advice)


def _is_unit(cgroup: str) -> bool:
    is_container = cgroup.startswith("/lxc") or CONTAINER_ID.search(cgroup.rpartition("/")[2])
    return not is_container and cgroup.endswith((".slice", ".service", ".scope"))
