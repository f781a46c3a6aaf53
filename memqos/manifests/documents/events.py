"""Recognize the Events that concern a shortage of memory. A cluster has far more of the others."""

from __future__ import annotations

import re
from collections.abc import Mapping

from memqos.formats.fields import lookup


#: The reason of the Event for a pod that kubelet evicted.
EVICTED = "Evicted"
#: How kubelet's message starts if it evicts a pod to relieve the node.
LOW_ON_RESOURCE = "The node was low on resource: "
#: The reason for a pod that kubelet rejected for lack of allocatable memory. That is no OOM kill.
OUT_OF_MEMORY = "OutOfmemory"
#: The reason with which kubelet reports a kill by the kernel.
SYSTEM_OOM = "SystemOOM"
#: The reason with which node-problem-detector quotes the kernel's report of a kill.
OOM_KILLING = "OOMKilling"
# The reasons of the Events that report an eviction, a rejection or a kill.
_KILL_REASONS = (EVICTED, OUT_OF_MEMORY, SYSTEM_OOM, OOM_KILLING)
#: All of those are warnings. A field selector cannot select several reasons.
SELECT_WARNINGS = "--field-selector=type=Warning"
#: The command that prints them.
GET_WARNINGS = ("kubectl", "get", "events", "-A", SELECT_WARNINGS, "-o", "json")
#: What runc reports if the kernel kills it while it creates a container.
RUNTIME_KILLED = "container init was OOM-killed"
#: What client-go puts before the last message if it merges many Events about one object.
COMBINED = "(combined from similar events): "
# kubelet's first Event is a Normal one. The second, a Warning, usually follows within seconds.
_START_REASONS = ("Starting", "InvalidDiskCapacity")
# The reasons of other reports of a kill, such as `PodOOMKilling` or `ContainerOOM`. kubelet's
# `OutOfmemory` is none, because it rejects a pod that does not fit.
_KILL_IN_REASON = re.compile(r"(?<![A-Z])(?:OOM|Oom)(?:[Kk]ill|$)|OutOfMemory$")
# The reasons with which node-problem-detector says that a problem has ended, as in `NoOOMKill`.
_ALL_CLEAR = re.compile(r"(?:^|Has)No[A-Z]")
# `OOMKilled (exit code 137)`, `was oom-killed`, or the kernel's `Killed process 7 (java)`.
_KILL_IN_MESSAGE = re.compile(r"(?i:\boom[ -]?killed)|Killed process [0-9]+ \(")
# These Events quote a policy, whose text can warn of kills: `PolicyViolation` from Kyverno,
# `FailedAdmission` from Gatekeeper, and `FailedCreate` from the controller of a rejected pod.
_QUOTES_POLICY = re.compile(r"(?:Violation|Admission|FailedCreate)$")


def may_concern_memory(event: Mapping[str, object]) -> bool:
    """Return whether an Event could report a kill, an eviction or memory pressure."""
    return concerns_kill(event) or RUNTIME_KILLED in message_of(event) or reports_pressure(event)


def concerns_kill(event: Mapping[str, object]) -> bool:
    """Return whether an Event is about a victim, or about a start that can repeat a kill."""
    return event.get("reason") in _KILL_REASONS or mentions_kill(event) or reports_start(event)


def mentions_kill(event: Mapping[str, object]) -> bool:
    """Return whether an Event says that something was OOM-killed, in whatever form."""
    reason = str(event.get("reason"))
    if _KILL_IN_REASON.search(reason):
        return not _ALL_CLEAR.search(reason)
    # kubelet's own messages quote what a pod's probes print.
    if reporter_of(event) == "kubelet" or _QUOTES_POLICY.search(reason):
        return False
    return event.get("type") == "Warning" and bool(_KILL_IN_MESSAGE.search(message_of(event)))


def reports_start(event: Mapping[str, object]) -> bool:
    """Return whether an Event shows that kubelet has just started."""
    return event.get("reason") in _START_REASONS and reporter_of(event) == "kubelet"


def reporter_of(event: Mapping[str, object]) -> str:
    """Return the component that wrote an Event of ``v1`` or ``events.k8s.io/v1``, or ""."""
    names = (
        event.get("reportingComponent"),
        event.get("reportingController"),
        lookup(event, "source", "component"),
        lookup(event, "deprecatedSource", "component"),
    )
    return next((name for name in names if name and isinstance(name, str)), "")


def is_empty_list(data: object) -> bool:
    """Return whether a document can be an empty list of Events. kubectl does not name the kind."""
    is_list = isinstance(data, dict) and data.get("kind") in ("List", "EventList")
    return is_list and lookup(data, "items") == []


def reports_pressure(event: Mapping[str, object]) -> bool:
    """Return whether kubelet says in an Event that its node is low on memory."""
    if event.get("reason") == "EvictionThresholdMet":
        return message_of(event) == "Attempting to reclaim memory"
    return event.get("reason") == "NodeHasInsufficientMemory"


def message_of(event: Mapping[str, object]) -> str:
    """Return the text of an Event of ``v1`` or ``events.k8s.io/v1`` without `COMBINED`, or ""."""
    return _whole_message(event).removeprefix(COMBINED)


def is_combined(event: Mapping[str, object]) -> bool:
    """Return whether an Event counts others that had different messages."""
    return _whole_message(event).startswith(COMBINED)


def _whole_message(event: Mapping[str, object]) -> str:
    message = event.get("message") or event.get("note")
    return message if isinstance(message, str) else ""
