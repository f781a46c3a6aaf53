"""Determine which event, such as a restart, writes a changed value to an existing cgroup.

During an in-place resize, kubelet sends the runtime the same cgroup values that a new container
would get. All other files keep their old values (generateLinuxContainerResources in
kuberuntime_container_linux.go). In 1.37, this determines which stale values a resize clears:

- If the MemoryQoS feature gate is on, but neither memoryThrottlingFactor nor
  memoryReservationPolicy is set, a resize clears only memory.min and memory.low.
- If the MemoryQoS feature gate is off, a resize clears only memory.high.

A resize never clears a value in the pod's cgroup. kubelet writes the pod's new memory.min or
memory.low when the memory limit changes. Since 1.38, kubelet also does so when the memory request
changes. tests/conformance/test_resize.py verifies this.
"""

from __future__ import annotations

from enum import StrEnum

from memqos.base.versions import Feature, kubelet_has


class When(StrEnum):
    """The event that applies a new value to a cgroup file."""

    KUBELET_START = "kubelet-start"
    RESIZE = "resize"
    CONTAINER_RESTART = "container-restart"
    POD_RECREATE = "pod-recreate"
    NEVER = "never"


def update_event(kind: str, file: str, *, is_written: bool, minor_version: int) -> When:
    """Return the event that applies a configuration change to a cgroup file.

    Args:
        kind: ``container``, ``pod``, or the role of a node-level cgroup.
        file: The name of the cgroup file.
        is_written: Whether kubelet writes the file under the new configuration.
        minor_version: The kubelet minor version.
    """
    if kind == "container":
        return When.RESIZE if is_written else When.CONTAINER_RESTART
    if kind == "pod" and file == "memory.swap.max":
        return When.POD_RECREATE  # kubelet calculates the share when it creates the cgroup.
    if kind == "pod":
        is_resized = is_written and kubelet_has(minor_version, Feature.REQUEST_RESIZE)
        return When.RESIZE if is_resized else When.POD_RECREATE
    return When.KUBELET_START if is_written else When.NEVER


def describe_event(event: When, runtime: str | None, *, is_pod: bool = False) -> str:
    """Describe when a value changes, such as "on container restart".

    Args:
        event: The event that applies the value.
        runtime: The container runtime, or None if it is unknown.
        is_pod: Whether the value is in a pod's cgroup, which a container restart does not update.

    Returns:
        A phrase that completes "The value changes ...".
    """
    if event is When.RESIZE and is_pod:
        return "when the pod is recreated or its memory is resized"
    if event is When.RESIZE and (runtime or "").startswith("cri-o"):
        # cri-o/cri-o#9816
        return "on container restart or resize (only on restart with CRI-O before 1.36)"
    return {
        When.KUBELET_START: "when kubelet starts",
        When.RESIZE: "on container restart or resize",
        When.CONTAINER_RESTART: "on container restart",
        When.POD_RECREATE: "when the pod is recreated",
        When.NEVER: "only by a manual write or a reboot",
    }[event]
