"""Findings about unfinished in-place resizes (KEP-1287)."""

from __future__ import annotations

import json
from collections.abc import Iterator

from memqos.base.quantity import Quantity, QuantityFormat, bytes_quantity
from memqos.manifests.pods.pod import (
    NO_RESOURCES,
    ContainerRole,
    Pod,
    Resize,
    ResizeState,
    Resources,
    to_bytes,
)
from memqos.memory_qos.advice import pod_command
from memqos.reporting.advice import Advice, Step, fix, no_action
from memqos.reporting.findings import Finding
from memqos.reporting.rules import Severity
from memqos.reporting.rules import memory_qos as rules


def resize_findings(pod: Pod) -> Iterator[Finding]:
    """Yield a finding for each resize condition of a pod."""
    resize = pod.resize
    if resize is None:
        return
    changes = ", ".join(_memory_changes(pod, resize)) or "no memory change"
    for state, kubelet_message in resize.states:
        severity = Severity.INFO
        if state is ResizeState.INFEASIBLE:
            rule, status = rules.RESIZE_INFEASIBLE, "Infeasible, and will not be applied"
            severity = Severity.WARNING
            advice = _revert(pod)
        elif state is ResizeState.DEFERRED:
            rule, status = rules.RESIZE_PENDING, "Deferred"
            advice = no_action("kubelet retries when the node has room.")
        else:
            rule, status = rules.RESIZE_IN_PROGRESS, "in progress"
            advice = no_action(
                "kubelet keeps retrying. A reduced limit takes effect when usage drops below it."
            )
        message = (
            f"An in-place resize is {status} ({changes}). This result is for the pod's "
            "current size."
        )
        if kubelet_message:
            message += f" kubelet reports: {kubelet_message}"
        yield Finding(rule=rule, severity=severity, message=message, pod=pod.path, advice=advice)


def _memory_changes(pod: Pod, resize: Resize) -> Iterator[str]:
    pairs = [
        ("pod-level request", pod.requests or NO_RESOURCES, resize.requests or NO_RESOURCES),
        ("pod-level limit", pod.limits or NO_RESOURCES, resize.limits or NO_RESOURCES),
    ]
    for current, desired in zip(pod.containers, resize.containers, strict=False):
        pairs.append((f"request of container {current.name}", current.requests, desired.requests))
        pairs.append((f"limit of container {current.name}", current.limits, desired.limits))
    for name, old, new in pairs:
        if old.memory != new.memory:
            yield f"{name} from {_memory_text(old)} to {_memory_text(new)}"


def _memory_text(resources: Resources) -> str:
    return str(bytes_quantity(to_bytes(resources.memory))) if resources.memory else "none"


def _revert(pod: Pod) -> Advice:
    spec: dict[str, object] = {}
    for field, role in (
        ("containers", ContainerRole.APP),
        ("initContainers", ContainerRole.SIDECAR),
    ):
        containers = [
            {"name": item.name, "resources": _resource_fields(item.requests, item.limits)}
            for item in pod.containers
            if item.role is role
        ]
        if containers:
            spec[field] = containers
    if pod.requests is not None:
        spec["resources"] = _resource_fields(pod.requests, pod.limits or NO_RESOURCES)
    patch = json.dumps({"spec": spec}, separators=(",", ":"))
    command = pod_command(
        "patch", pod.namespace, pod.name, "--subresource", "resize", "--patch", patch
    )
    return fix(
        "Revert the resize. To get the new size, recreate the pod instead.",
        Step("Restore the current resources in the spec.", command),
    )


def _resource_fields(requests: Resources, limits: Resources) -> dict[str, dict[str, str]]:
    fields: dict[str, dict[str, str]] = {}
    for name, resources in (("requests", requests), ("limits", limits)):
        cpu, memory = resources.cpu, resources.memory
        if cpu is not None:
            fields.setdefault(name, {})["cpu"] = str(Quantity(cpu, QuantityFormat.DECIMAL))
        if memory is not None:
            fields.setdefault(name, {})["memory"] = str(Quantity(memory, QuantityFormat.BINARY))
    return fields
