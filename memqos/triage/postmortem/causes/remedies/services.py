"""Advice for a victim outside the pods, such as a systemd service or a Docker container.

Its cgroup path shows which setting limits it. A *node service*, such as kubelet or the container
runtime, gets a reservation instead of a limit, because every pod depends on it.
"""

from __future__ import annotations

import posixpath

from attrs import evolve

from memqos.base.quantity import format_bytes
from memqos.cgroup.paths import CRUN_CHILD
from memqos.memory_qos.advice import unit_changes
from memqos.memory_qos.reached_limit import ReachedLimit
from memqos.memory_qos.sizing import NODE_SERVICE, double_limit
from memqos.reporting.advice import Advice, ReservationChange, fix, only_if, with_changes
from memqos.reporting.resize import REMOVE_MEMORY_MAX, SET_MEMORY_MAX
from memqos.triage.postmortem.causes.incident import Incident
from memqos.triage.postmortem.events import CONTAINER_ID, OOMEvent


# The cgroups that kubelet limits on Talos if it enforces a reservation.
_TALOS_RESERVATIONS = {"podruntime": "kubeReserved", "system": "systemReserved"}
# Usage exceeds a limit by this factor only if the limit was lowered.
_LOWERED_LIMIT_RATIO = 1.1


def fit_service_to_node(incident: Incident) -> Advice:
    """Return advice for a victim outside the pods that used up the node's memory."""
    event = incident.event
    process_name = event.victim.name if event.victim else ""
    for name in (process_name, posixpath.basename(event.cgroup)):
        if NODE_SERVICE.fullmatch(name):
            return node_service_advice(name)

    subject = incident.subject  # Outside a pod, this is the cgroup's path if the log has it.
    advice = fix(
        f"Reduce the memory usage of {subject}, or cap it with {_limit_setting(subject)}."
    )
    reservation = talos_reservation(event.cgroup) or "systemReserved"
    on_talos = fix(
        f"Reduce the memory usage of {subject}, add memory, or raise {reservation}.",
        setting=ReservationChange(reservation),
    )
    return evolve(_with_unit_change(advice, subject), on_talos=on_talos)


def node_service_advice(name: str) -> Advice:
    """Return advice for a node service that used up the node's memory."""
    return fix(
        f"Check {name} for a memory leak. If its usage is normal, add memory or raise "
        "kubeReserved.",
        setting=ReservationChange("kubeReserved"),
    )


def raise_service_limit(incident: Incident) -> Advice:
    """Return advice for a cgroup outside the pods that reached its own limit."""
    cgroup = incident.event.limited_cgroup or ""
    name = posixpath.basename(cgroup)
    if reservation := talos_reservation(cgroup):
        return fix(
            f"The limit of {cgroup} comes from {reservation}, which kubelet enforces. Raise "
            f"{reservation} above the peak usage.",
            setting=ReservationChange(reservation),
        )
    if NODE_SERVICE.fullmatch(name):
        return fix(
            f"Remove the limit of {name}, because every pod on the node depends on this service. "
            "Reserve its memory with kubeReserved instead.",
            setting=ReservationChange("kubeReserved"),
            changes=unit_changes(cgroup, REMOVE_MEMORY_MAX),
        )
    if incident.is_blamed:
        look_for_leak = _leak_sentence(incident.subject, _usage_before_limit(incident.event))
        return fix(
            f"{look_for_leak} Keep the limit, because the same program also used up memory that "
            "other processes need. If the kill stopped the program, start it again."
        )
    return _with_unit_change(_raise_unless_leaking(incident, cgroup), cgroup)


def _raise_unless_leaking(incident: Incident, cgroup: str) -> Advice:
    """Advise a higher limit, with a condition if someone may have set it to contain a leak."""
    event = incident.event
    if event.combined_limit_bytes:
        setting = "memory.memsw.limit_in_bytes (--memory-swap of docker or podman)"
    else:
        setting = _limit_setting(cgroup)

    if usage := _usage_before_limit(event):
        look_for_leak = _leak_sentence(posixpath.basename(cgroup), usage)
        return fix(f"{look_for_leak} If that usage is normal, set {setting} above it.")
    size = event.combined_limit_bytes or event.limit_bytes
    advice = double_limit(
        ReachedLimit(size_bytes=size, setting=setting, node_bytes=incident.node.capacity_bytes)
    )
    if cgroup.endswith(".service"):  # Nothing records what it used before it got the limit.
        return only_if(
            "If you set this limit to contain a leak, keep it, and start the service again if "
            "the kill stopped it. Otherwise",
            advice,
        )
    return advice


def _usage_before_limit(event: OOMEvent) -> int | None:
    """Return the cgroup's usage if the kill came from setting a limit below that usage."""
    limit, usage = event.combined_limit_bytes or event.limit_bytes, event.usage_bytes
    if limit and usage and usage > limit * _LOWERED_LIMIT_RATIO:
        return usage
    return None


def _leak_sentence(subject: str, usage_before_limit: int | None) -> str:
    if usage_before_limit is None:
        return f"Look for a memory leak in {subject}."
    return (
        f"Look for a memory leak in {subject}, which already used "
        f"{format_bytes(usage_before_limit)} when it got this limit."
    )


def talos_reservation(cgroup: str) -> str | None:
    """Return the kubelet setting that reserves memory for a cgroup of Talos, if any."""
    return _TALOS_RESERVATIONS.get(cgroup.removeprefix("/").partition("/")[0])


def _limit_setting(cgroup: str) -> str:
    """Return the name of the setting that controls the memory limit of a non-pod cgroup."""
    name = posixpath.basename(cgroup.removesuffix(f"/{CRUN_CHILD}"))
    if cgroup.startswith("/lxc"):
        return "lxc.cgroup2.memory.max"
    if CONTAINER_ID.search(name):
        return "--memory of docker or podman"
    if name.endswith(".slice"):
        return "kubeReserved or systemReserved if kubelet enforces them, or else MemoryMax="
    if name.endswith((".service", ".scope")):
        return "MemoryMax= for its systemd unit"
    return "memory.max of its cgroup"


def _with_unit_change(advice: Advice, cgroup: str) -> Advice:
    """Complete advice that changes the `_limit_setting` of a cgroup, if it is a systemd unit."""
    if not _is_unit(cgroup):
        return advice
    if cgroup.endswith(".slice"):  # kubelet may set a slice's limit from a reservation.
        advice = evolve(advice, setting=ReservationChange("systemReserved"))
    return with_changes(advice, SET_MEMORY_MAX)


def _is_unit(cgroup: str) -> bool:
    is_container = cgroup.startswith("/lxc") or CONTAINER_ID.search(posixpath.basename(cgroup))
    return not is_container and cgroup.endswith((".slice", ".service", ".scope"))
