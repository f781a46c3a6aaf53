"""Diagnose evictions by kubelet."""

from __future__ import annotations

from attrs import evolve

from memqos.base.qos import QOSClass
from memqos.base.quantity import format_bytes, format_compared
from memqos.manifests.documents.events import GET_WARNINGS
from memqos.manifests.documents.names import is_object_name
from memqos.memory_qos.plan.sizes.pod_edits import resize
from memqos.memory_qos.sizing import raise_request
from memqos.reporting.advice import Advice, command_step, fix
from memqos.reporting.findings import Finding
from memqos.reporting.missing_inputs import MissingInput
from memqos.reporting.resize import Move, ResizeChange
from memqos.reporting.rules import postmortem as rules
from memqos.triage.postmortem.causes.incident import Incident, diagnosis
from memqos.triage.postmortem.causes.remedies.shortages import (
    fit_pod_to_node,
    lower_limit_clause,
    may_fill_node,
    unless_resized,
)
from memqos.triage.postmortem.causes.remedies.victim_limit import declared_limit, reached_limit
from memqos.triage.postmortem.events import EvictedContainer, Eviction, MissingRoom, recorded_bytes


# An evicted container may leak if it used at least one of these (bytes, multiple of its request).
_RUNAWAY_THRESHOLDS = ((1 << 30, 4), (16 << 30, 2))
_NO_REJECTIONS = "The workload's pods are no longer rejected."


def diagnose_eviction(incident: Incident, eviction: Eviction) -> Finding:
    """Diagnose a pod that kubelet evicted, or did not admit."""
    if eviction.missing_room:
        return _diagnose_missing_room(incident, eviction.missing_room)
    if conditions := eviction.rejected_for:
        evidence = f"The pod was rejected before it started. kubelet reports: {eviction.reason}."
        advice = fix("Relieve the pressure on the node.")
        if conditions == "MemoryPressure":  # any other condition rejects every QoS class
            advice = resize(
                reached_limit(incident).target,
                f"{advice.explanation} Alternatively, set a memory request "
                "(resources.requests.memory), because under MemoryPressure, kubelet rejects only "
                "BestEffort pods.",
                ResizeChange(request=Move.ADD, limit=Move.KEEP),
            )
        return diagnosis(rules.EVICTION, evidence, unless_resized(advice, incident, None))
    # Apart from a rejection, the parser sets `reason` only if a pod exceeded the limit of an
    # emptyDir volume or of its ephemeral storage.
    if eviction.reason:
        evidence = f"kubelet reports: {eviction.reason}."
        advice = fix("Raise the pod's storage limit, or reduce the data that it writes.")
    elif eviction.resource == "memory":
        return _diagnose_memory_eviction(incident, eviction)
    elif eviction.resource:
        evidence = f"The node was low on {eviction.resource}, not on memory."
        advice = fix(f"Find what uses the node's {eviction.resource}.")
    else:
        return diagnosis(
            rules.UNDETERMINED,
            "The log does not name the resource that the node was low on.",
            _find_eviction_record(incident),
            certain=False,
        )
    return diagnosis(rules.EVICTION, evidence, advice)


def _diagnose_missing_room(incident: Incident, room: MissingRoom) -> Finding:
    evidence = (
        "The status OutOfmemory is not an OOM kill. The pod requests "
        f"{format_bytes(room.request_bytes)}, but other pods had already requested "
        f"{format_bytes(room.other_requests_bytes)} of the node's "
        f"{format_bytes(room.allocatable_bytes)} of allocatable memory. The scheduler prevents "
        "this, unless it is bypassed or the node has lost room since it placed the pod."
    )
    advice = rules.ALLOCATABLE_REJECTION.advice
    # A row of ``kubectl get events`` has no node, and can lack the namespace.
    namespace, has_namespace, _ = (incident.pod or "").partition("/")
    node = (incident.event.status or incident.event).node
    if has_namespace and is_object_name(node):
        selector = f"--field-selector=status.phase=Failed,spec.nodeName={node}"
        argv = "kubectl", "delete", "pods", "-n", namespace, selector
        caution = (
            f"This command will also delete any other failed pod of namespace {namespace} on that "
            "node, together with its logs."
        )
        delete = command_step("When no more pods are rejected, delete the failed ones:", *argv)
        advice = evolve(advice, steps=(delete,), side_effects=(caution,), condition=_NO_REJECTIONS)
    return diagnosis(rules.ALLOCATABLE_REJECTION, evidence, advice)


def _find_eviction_record(incident: Incident) -> Advice:
    """Ask for a record that can have an eviction's cause, and that the input still lacks."""
    if MissingInput.EVENTS in incident.missing_records:
        step = command_step("Print the Events of the last hour:", *GET_WARNINGS)
        return fix("Also pass the Events to memqos explain-oom with -f.", step)
    if MissingInput.PODS in incident.missing_records:
        step = command_step("Print the pods:", "kubectl", "get", "pods", "-A", "-o", "json")
        return fix("Also pass the pod list to memqos explain-oom with -f.", step)
    return fix(
        "No Event in the input fits this eviction. It has probably expired, which by default "
        "happens after an hour. If the pod is evicted again, save the Events before then."
    )


def _diagnose_memory_eviction(incident: Incident, eviction: Eviction) -> Finding:
    above_request = eviction.containers  # kubelet's message names only such containers.
    sentences = ["The node's available memory fell below kubelet's eviction threshold."]
    if eviction.threshold and eviction.available:
        available, threshold = format_compared(
            recorded_bytes(eviction.available), recorded_bytes(eviction.threshold)
        )
        # This event can stand for the evictions on several nodes, whose thresholds can differ.
        node = (incident.event.status or incident.event).node
        subject = f"The threshold on {node}" if node else "The threshold"
        sentences.append(f"{subject} was {threshold}, and {available} was available.")
    sentences += [
        f"Container {item.name} used {_size(item.usage)} and requests {_size(item.request)}."
        for item in above_request
    ]
    if _is_less_than_shortage(eviction):
        sentences.append(
            "The recorded usage is less than the node lacked, so other pods or daemons hold "
            "memory too, which you can find by running 'memqos audit-cgroups' on the node."
        )
    if incident.qos is not QOSClass.GUARANTEED and (runaway := find_runaway(eviction)):
        advice = unless_resized(_fit_runaway(runaway, incident), incident, runaway.name)
    elif not above_request and incident.qos in (None, QOSClass.BURSTABLE):
        sentences.append("The input does not name any container that exceeded its request.")
        advice = fix(
            "Find what used the node's memory. Look for pods that use more than they "
            "request, and for system daemons that use more than is reserved for them. "
            "Raising this pod's request will help only if the pod exceeded it."
        )
    else:
        usage = recorded_bytes(above_request[0].usage) if len(above_request) == 1 else None
        advice = unless_resized(fit_pod_to_node(incident, usage), incident, incident.container)
    return diagnosis(rules.EVICTION, " ".join(sentences), advice)


def _is_less_than_shortage(eviction: Eviction) -> bool:
    """Return whether the victim's recorded usage was less than the node was short of."""
    if not (eviction.containers and eviction.threshold and eviction.available):
        return False
    usage = sum(recorded_bytes(item.usage) for item in eviction.containers)
    return usage < recorded_bytes(eviction.threshold) - recorded_bytes(eviction.available)


def find_runaway(eviction: Eviction) -> EvictedContainer | None:
    """Return the largest container whose usage was too far above its request to be normal."""
    runaways = (
        item
        for item in eviction.containers
        for size, ratio in _RUNAWAY_THRESHOLDS
        if recorded_bytes(item.usage) >= max(size, ratio * recorded_bytes(item.request))
    )
    return max(runaways, key=lambda item: recorded_bytes(item.usage), default=None)


def _fit_runaway(container: EvictedContainer, incident: Incident) -> Advice:
    subject = f"container {container.name}"
    limit, usage = declared_limit(incident, container.name), recorded_bytes(container.usage)
    if limit:
        explanation = (
            f"Set resources.requests.memory of {subject} to its normal usage, not to this peak"
        )
        limit_move = Move.KEEP
        if usage < limit and may_fill_node(incident, limit):
            explanation += f", and {lower_limit_clause(incident, limit)}"
            limit_move = Move.LOWER
        advice = raise_request(reached_limit(incident), f"{explanation}.", None, limit_move)
        text = f"{advice.explanation} If the usage keeps growing, look for a memory leak."
        return evolve(advice, explanation=text)
    side_effects = []
    if not recorded_bytes(container.request):
        side_effects.append("If you add a request, the pod's QoS class might change.")
    return resize(
        reached_limit(incident).target,
        f"Look for a memory leak in {subject}, and set its resources.limits.memory to a size that "
        "the node can provide. Base resources.requests.memory on its normal usage, not on this "
        "peak.",
        ResizeChange(request=Move.RAISE, limit=Move.ADD),
        side_effects=side_effects,
    )


def _size(quantity: str) -> str:
    """Convert a quantity in kubelet's message, such as ``9437184Ki``, to the usual unit."""
    size = recorded_bytes(quantity)
    return format_bytes(size) if size > 0 else quantity
