"""Find evictions and OOM kills in Pod and Event objects.

Only fields that kubelet writes are read. Termination messages and annotations are never read,
because a pod controls them.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import Any

from attrs import evolve

from memqos.manifests.names import is_object_name, is_pod_reference
from memqos.manifests.owners import owner_name
from memqos.oom.postmortem.events import Killer, OOMEvent
from memqos.oom.postmortem.kernel_log import KernelLogParser
from memqos.oom.postmortem.log_lines import LogLine
from memqos.oom.postmortem.userspace_log import parse_eviction_message


_STATUS_LISTS = ("initContainerStatuses", "containerStatuses", "ephemeralContainerStatuses")


def is_api_object(document: object) -> bool:
    """Return whether a document is a Kubernetes object or list, rather than a log record."""
    if not isinstance(document, dict):
        return False
    return "apiVersion" in document or "involvedObject" in document or "spec" in document


def parse_api_objects(documents: Iterable[Mapping[str, Any]]) -> list[OOMEvent]:
    """Return the OOM kills and evictions in Pods and Events, without duplicates."""
    from_pods: list[OOMEvent] = []
    from_events: list[OOMEvent] = []
    for item in _items(documents):
        if _is_event(item):
            from_events += _parse_event(item)
        else:
            from_pods += _parse_pod(item)
    evicted = {event.pod for event in from_pods if event.eviction}
    events = from_pods + [event for event in from_events if event.pod not in evicted]
    return sorted(events, key=lambda event: event.when)


def has_pod_history(documents: Iterable[Mapping[str, Any]]) -> bool:
    """Return whether any object could record a kill: an Event, or a Pod that has started."""
    return any(
        _is_event(item) or _mappings(_mapping(item, "status"), "containerStatuses")
        for item in _items(documents)
    )


def _items(documents: Iterable[Mapping[str, Any]]) -> Iterator[Mapping[str, Any]]:
    for document in documents:
        yield from _mappings(document, "items") or [document]


def _is_event(item: Mapping[str, Any]) -> bool:
    return "involvedObject" in item or "regarding" in item


def _parse_pod(pod: Mapping[str, Any]) -> Iterator[OOMEvent]:
    metadata, status = _mapping(pod, "metadata"), _mapping(pod, "status")
    reference = _pod_reference(metadata)
    if reference is None:
        return
    node = _text(_mapping(pod, "spec"), "nodeName")
    event = OOMEvent(pod=reference, node=node, owner=owner_name(metadata))
    if eviction := parse_eviction_message(_text(status, "message")):
        yield evolve(event, killer=Killer.KUBELET, eviction=eviction)
    containers = [container for key in _STATUS_LISTS for container in _mappings(status, key)]
    for container in containers:
        name = _text(container, "name")
        for state in ("lastState", "state"):
            terminated = _mapping(_mapping(container, state), "terminated")
            if terminated.get("reason") == "OOMKilled" and is_object_name(name):
                yield evolve(event, container=name, when=_text(terminated, "finishedAt"))


def _parse_event(event: Mapping[str, Any]) -> Iterator[OOMEvent]:
    subject = _mapping(event, "involvedObject") or _mapping(event, "regarding")
    message = _text(event, "message") or _text(event, "note")
    when = _text(event, "lastTimestamp") or _text(event, "eventTime")
    reason = _text(event, "reason")
    if reason == "Evicted":
        pod, eviction = _pod_reference(subject), parse_eviction_message(message)
        node = _text(_mapping(event, "source"), "host")
        if pod and eviction:
            yield OOMEvent(killer=Killer.KUBELET, pod=pod, eviction=eviction, node=node, when=when)
    elif reason == "SystemOOM":
        yield OOMEvent(node=_text(subject, "name"), when=when)
    elif reason == "OOMKilling":  # node-problem-detector quotes the kernel.
        parser = KernelLogParser()
        for position, text in enumerate(message.splitlines()):
            parser.feed(LogLine(text, node=_text(subject, "name"), when=when), position)
        yield from parser.events()


def _pod_reference(metadata: Mapping[str, Any]) -> str | None:
    reference = f"{_text(metadata, 'namespace') or 'default'}/{_text(metadata, 'name')}"
    return reference if is_pod_reference(reference) else None


def _mapping(parent: Mapping[str, Any], key: str) -> Mapping[str, Any]:
    value = parent.get(key)
    return value if isinstance(value, dict) else {}


def _mappings(parent: Mapping[str, Any], key: str) -> list[Mapping[str, Any]]:
    value = parent.get(key)
    return [item for item in value if isinstance(item, dict)] if isinstance(value, list) else []


def _text(parent: Mapping[str, Any], key: str) -> str:
    value = parent.get(key)
    return value if isinstance(value, str) else ""
