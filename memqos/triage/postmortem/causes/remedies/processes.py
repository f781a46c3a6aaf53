"""Advice for memory that processes used."""

from __future__ import annotations

from attrs import evolve

from memqos.memory_qos.plan.pod_edits import edit_memory
from memqos.memory_qos.sizing import NODE_SERVICE, double_limit, limit_daemon, only_if
from memqos.reporting.advice import Advice, command_step, fix, no_action, workaround
from memqos.triage.postmortem.causes.incident import Incident
from memqos.triage.postmortem.causes.remedies.services import (
    fit_service_to_node,
    node_service_advice,
    raise_service_limit,
)
from memqos.triage.postmortem.causes.remedies.shortages import fit_pod_to_node
from memqos.triage.postmortem.causes.remedies.victim_limit import reached_limit
from memqos.triage.postmortem.events import KillCause


CAP_JVM_HEAP = fix(
    "Keep the container's total heap near 75% of its memory limit, with -Xmx or "
    "-XX:MaxRAMPercentage. If the JDK does not detect the limit, update the JDK.",
    command_step(
        "To see which limit the JDK detects, run this in the container:",
        "java",
        "-XshowSettings:system",
        "-version",
    ),
)
KEEP_GROUP_KILL = no_action("Killing fewer processes would not remove the cause.")


def resize_victim(incident: Incident) -> Advice:
    """Return advice to adjust the victim's memory limit or request to fit its usage."""
    if incident.is_shared:
        is_pod = incident.pod or incident.cause is KillCause.PODS_LIMIT
        return fit_pod_to_node(incident) if is_pod else fit_service_to_node(incident)
    if incident.cause is KillCause.OTHER_LIMIT:
        return raise_service_limit(incident)
    return lower_heap(incident) or double_limit(reached_limit(incident))


def raise_limit_unless(incident: Incident, condition: str) -> Advice:
    """Return advice for a kill whose likely cause, the clause `condition`, does not hold now."""
    unless = f"If {condition} at the time of the kill, keep the limit. Otherwise"
    return only_if(unless, resize_victim(incident))


def lower_heap(incident: Incident) -> Advice | None:
    """Return advice for a container whose JVM may use nearly all of any limit for its heap."""
    limit = reached_limit(incident)
    percent = limit.high_heap_percent
    if percent is None:
        return None
    return with_higher_limit_as_fallback(
        incident,
        f"Lower -XX:MaxRAMPercentage of container {limit.container} from {percent:g} to about 75, "
        "because the JVM also needs memory outside its heap. If the smaller heap is not enough",
        "If the heap is too small, the JVM will throw OutOfMemoryError.",
    )


def with_higher_limit_as_fallback(incident: Incident, remedy: str, *side_effects: str) -> Advice:
    """Add a higher limit to a remedy that ends in a condition. An edit would hide the remedy."""
    limit = reached_limit(incident)
    advice = only_if(remedy, double_limit(evolve(limit, pod=None)))
    effects = (*side_effects, *advice.side_effects)
    return edit_memory(
        limit.target,
        advice.explanation,
        raises_request=advice.raises_request,
        side_effects=effects,
    )


def limit_other_process(incident: Incident, name: str, oom_score_adj: int | None) -> Advice:
    """Return advice for a process that used up the memory but was not the victim."""
    # Any pod can use these names, but only a few pods have a negative oom_score_adj.
    is_node_service = NODE_SERVICE.fullmatch(name) and (oom_score_adj or 0) <= 0
    if is_node_service and incident.cause is KillCause.OTHER_LIMIT:
        return resize_victim(incident)
    if is_node_service and incident.cause is KillCause.NODE:
        return node_service_advice(name)
    start = f"Reduce or limit the memory of process {name}. To set a limit, use"
    in_pod = "resources.limits.memory for a pod"
    if incident.cause is KillCause.POD_LIMIT:  # The process is in the victim's pod.
        return edit_memory(reached_limit(incident).target, f"{start} {in_pod}.")
    advice = edit_memory(None, f"{start} {in_pod}.", for_any_pod=True)
    if incident.cause is KillCause.PODS_LIMIT:
        return advice
    on_talos = resize_victim(incident) if incident.cause is KillCause.OTHER_LIMIT else advice
    explanation = f"{start} MemoryMax= for a systemd unit, or {in_pod}."
    advice = edit_memory(None, explanation, for_any_pod=True)
    return evolve(limit_daemon(advice), on_talos=on_talos)


def fit_runtime(incident: Incident, limit_bytes: int | None) -> Advice | None:
    """Return advice for a limit that is too low for the runtime, or None to suspect its unit."""
    if limit_bytes is None or limit_bytes < 1 << 20:
        return None
    target = reached_limit(incident).target
    return edit_memory(target, "Raise resources.limits.memory of the pod's containers.")


def stop_unkillable(name: str) -> Advice:
    """Return advice for a process that used up the memory, and that the kernel cannot kill."""
    return fix(
        f"Stop the process {name}, or give it more memory. Keep oom_score_adj above -1000 for "
        "processes that can grow."
    )


def kill_single_process(incident: Incident) -> Advice:
    """Return how to keep the kernel from killing a whole container."""
    distribution = incident.event.distribution
    then = "" if distribution.generates_config else ", restart kubelet"
    if not distribution.rollout_resets_checkpoints:
        then += ", and recreate the pod"
    effect = (
        "After this change, any container on the node will be able to keep running after one of "
        "its processes is killed."
    )
    advice = workaround(
        "To kill only the largest process, set singleProcessOOMKill: true in the kubelet "
        f"configuration (1.32 or later){then}.",
        side_effects=filter(None, (effect, distribution.rollout_caution)),
    )
    return evolve(advice, setting="singleProcessOOMKill")
