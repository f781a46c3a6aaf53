"""Explain where a node's memory was, from the usage of each class in a Talos action record."""

from __future__ import annotations

from memqos.advice import Advice, Step, fix
from memqos.core._expression import OOMClass
from memqos.core.victim import to_oom_class
from memqos.oom.killable import component_limit, control_plane_limit
from memqos.postmortem.events import KillOutcome, TalosAction
from memqos.postmortem.incident import Incident
from memqos.postmortem.remedies import run, talosctl
from memqos.quantity import format_bytes


# The members of each class, and what to do if they held the most memory.
_HOLDERS = {
    OOMClass.BESTEFFORT: (
        "BestEffort pods",
        "set memory requests and limits on the largest BestEffort pods",
    ),
    OOMClass.BURSTABLE: (
        "Burstable pods",
        "shrink the largest Burstable pods or raise their requests to their usage",
    ),
    OOMClass.GUARANTEED: ("Guaranteed pods", "shrink or move the largest Guaranteed pods"),
    OOMClass.PODRUNTIME: (
        "the Podruntime services",
        "reduce the usage of kubelet, the container runtime or etcd",
    ),
    OOMClass.SYSTEM: (
        "the System services",
        "reduce the usage of the largest system service or extension",
    ),
}
# The default ranking multiplies a pod's usage by these.
_WEIGHTS = {OOMClass.BESTEFFORT: 1.0, OOMClass.BURSTABLE: 0.5}
_SMALL_SHARE = 0.25
_SMALL_NODE_BYTES = 16 << 30
_MIN_STALL_PERCENT = 1.0
# A lower score is not the size of a pod, so it comes from a custom ranking.
_MIN_SCORE = 64 * 1024
# Talos ranks the pods after it reads the classes, and a pod can grow in between.
_MAX_GROWTH = 1.1
# The thresholds of the default trigger before Talos 1.14, for the node and for Talos' services.
_NODE_CLAUSE_PERCENT = 75.0
_SERVICES_CLAUSE_PERCENT = 5.0
_RAISE_LIMIT = "If a pod stalls at its own limit, raise that limit."


def locate_memory(incident: Incident) -> tuple[str, Advice] | None:
    """Say which class held the memory, and what to do. Return None if no record shows that."""
    event, action = incident.event, incident.event.action
    if action is None:
        return None
    stalls = run("Find the pod that stalls:", *talosctl(event.node, "cgroups", "--preset=psi"))
    peaks = run("Compare the peak usage:", *talosctl(event.node, "cgroups", "--preset=memory"))
    if action.node_stall_percent and not (action.usage_bytes or action.stall_percent):
        evidence = (
            f"The record has only the whole node's stall ({action.node_stall_percent:g}%), as in "
            "Talos 1.12.0 and 1.12.1, whose default trigger can fire with free RAM."
        )
        upgrade = "Upgrade to Talos 1.12.10."
        return evidence, fix(
            f"{upgrade} {_RAISE_LIMIT} If the node is full, reduce its load.", stalls, peaks
        )
    if fired_on_node_pressure(action):
        return _node_pressure(action, stalls)
    if action.largest_class is None:
        return None
    holders, remedy = _HOLDERS[action.largest_class]
    held, total = action.usage_bytes[action.largest_class], sum(action.usage_bytes.values())
    evidence = f"Of {format_bytes(total)} recorded, {holders} held {format_bytes(held)}."
    own_class = to_oom_class(incident.qos) if incident.qos else None
    sizes = _victim_sizes(action, own_class) if event.outcome is KillOutcome.KILLED else []
    if sizes and min(sizes) > total / 2:
        evidence += (
            " With the default ranking, the victim's score means that it used most of that."
        )
        return evidence, _fit_victim(incident, action, peaks)
    if own_class is not None and action.usage_bytes[own_class] < held * _SMALL_SHARE:
        evidence += f" The victim's class held only {format_bytes(action.usage_bytes[own_class])}."
    elif sizes and max(sizes) < total * _SMALL_SHARE:
        evidence += (
            " With the default ranking, the victim's score means that it used at most "
            f"{format_bytes(max(sizes))}."
        )
    if _only_pods_stalled(action):
        return f"{evidence} Talos' services hardly stalled.", fix(
            f"{_RAISE_LIMIT} {_caveat(action)} Otherwise, {remedy}.", stalls, peaks
        )
    return evidence, fix(f"{_caveat(action)} Otherwise, {remedy}, or add RAM.", peaks)


def fired_on_node_pressure(action: TalosAction) -> bool:
    """Return whether only the node-wide clause of the default trigger before Talos 1.14 held."""
    if not action.stall_percent:
        return False
    services = action.stall_percent[OOMClass.SYSTEM] + action.stall_percent[OOMClass.PODRUNTIME]
    return (
        action.node_stall_percent > _NODE_CLAUSE_PERCENT and services <= _SERVICES_CLAUSE_PERCENT
    )


def _node_pressure(action: TalosAction, find_stalls: Step) -> tuple[str, Advice]:
    evidence = (
        f"The node stalled {action.node_stall_percent:g}% of the time, but Talos' services hardly "
        "stalled. Before Talos 1.14, the default trigger also fires on node-wide pressure above "
        f"{_NODE_CLAUSE_PERCENT:g}%. One pod at its own limit can cause that, so the victim may "
        "be unrelated."
    )
    return evidence, fix(
        f"{_RAISE_LIMIT} To keep such stalls from killing other pods, upgrade to Talos 1.14, or "
        "set a triggerExpression without the clause "
        f"'memory_full_avg10 > {_NODE_CLAUSE_PERCENT}' in the OOMConfig. Set "
        "cgroupRankingExpression with it, because some releases ignore a trigger alone.",
        find_stalls,
        side_effects=["Without that clause, Talos will act only when its own services stall."],
    )


def _fit_victim(incident: Incident, action: TalosAction, compare_peaks: Step) -> Advice:
    """Return advice for a victim that held most of the recorded memory."""
    pod = incident.manifest
    if not (control_plane_limit(pod) if pod else component_limit(incident.event.programs)):
        return fix(
            "Reduce the victim's usage, or give it a memory limit that fits the node. "
            f"{_caveat(action)}",
            compare_peaks,
            side_effects=["The kernel kills a container that exceeds its limit."],
        )
    remedy = "Reduce the load on the control plane, such as large list requests or many objects."
    if sum(action.usage_bytes.values()) <= _SMALL_NODE_BYTES:
        remedy = "The node may need more RAM to run the control plane."
    return fix(
        f"{remedy} With a memory limit alone, the kernel would kill the component instead. "
        f"{_caveat(action)}",
        compare_peaks,
    )


def _caveat(action: TalosAction) -> str:
    """Qualify a remedy, because a record has neither the node's size nor all cgroups."""
    omitted = "Docker-in-Docker"
    if not action.usage_bytes[OOMClass.GUARANTEED]:
        omitted += " and, before Talos 1.14, Guaranteed pods"
    return f"If the node has far more RAM than recorded, first rule out {omitted}."


def _only_pods_stalled(action: TalosAction) -> bool:
    """Return whether the stalls can come from one pod's limit, on a node with free memory."""
    stalled = {
        key for key, percent in action.stall_percent.items() if percent >= _MIN_STALL_PERCENT
    }
    if not stalled:  # Before 1.14, only the node's value includes Guaranteed pods.
        return action.node_stall_percent >= _MIN_STALL_PERCENT
    return stalled <= {OOMClass.BURSTABLE, OOMClass.GUARANTEED}


def _victim_sizes(action: TalosAction, own_class: OOMClass | None) -> list[int]:
    """Return the victim's usage under the default ranking, for each class that it can be in."""
    return [
        round(action.score / weight)
        for oom_class, weight in _WEIGHTS.items()
        if own_class in (None, oom_class)
        and _MIN_SCORE <= action.score <= action.usage_bytes[oom_class] * weight * _MAX_GROWTH
    ]
