"""Decide whether a workload's current pods already follow the fix for one of its earlier pods.

A kill or an eviction stays on record after the operator has raised the request and the pod has
been replaced. Advising the same fix again could even lower the new request.

A pod's *path* is ``Pod/namespace/name``. *Nanos* are 10^-9 bytes, the unit of a pod's quantities.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence

from memqos.base.quantity import parse_exact_quantity
from memqos.manifests.owners import workload_name
from memqos.manifests.pod import Pod, limit_bytes_of, pod_request, workload_of, workloads_by_pod
from memqos.memory_qos.plan.pod_edits import memory_field
from memqos.reporting.findings import Finding
from memqos.reporting.rules.postmortem import EVICTION


class Workloads:
    """The workloads in a pod list, on a node whose pods can use `allocatable_bytes`."""

    def __init__(self, pods: Sequence[Pod], allocatable_bytes: int | None) -> None:
        self._pods = {pod.path: pod for pod in pods}
        self._allocatable_bytes = allocatable_bytes
        self._workload_by_path = workloads_by_pod(pods)
        # A stem is a path without the generated suffix: Pod/shop/web for Pod/shop/web-x2x7k.
        self._workload_by_stem = {
            f"Pod/{pod.namespace}/{pod.owner}": workload_of(pod) for pod in pods if pod.owner
        }

    def find(self, pod_path: str) -> str:
        """Return a key that a pod shares with its replicas, even if it is no longer listed."""
        if pod_path in self._workload_by_path:
            return self._workload_by_path[pod_path]
        stem = workload_name(pod_path)
        return self._workload_by_stem.get(stem, stem)

    def is_applied(self, finding: Finding) -> bool:
        """Return whether every current pod of a workload follows a fix that raises its request.

        Return False if the workload has no current pod, because nothing then shows a change.
        """
        if not (finding.pod and finding.advice.raises_request):
            return False
        current_pods = self._current_pods(finding.pod)
        if advised := advised_nanos(finding):
            follows_fix = [_requests_at_least(pod, advised) for pod in current_pods]
        elif finding.rule is EVICTION and finding.pod in self._pods:
            # This fix names no size, so the pods are compared with the one that was evicted.
            evicted = self._pods[finding.pod]
            container = finding.advice.container or finding.container
            follows_fix = [self._is_resized(pod, evicted, container) for pod in current_pods]
        else:
            return False
        return bool(follows_fix) and all(follows_fix)

    def _current_pods(self, pod_path: str) -> Iterator[Pod]:
        """Yield the pods of the same workload that have not ended and are not terminating."""
        workload = self.find(pod_path)
        for path, pod in self._pods.items():
            if (
                self._workload_by_path[path] == workload
                and pod.active
                and not pod.is_being_deleted
            ):
                yield pod

    def _is_resized(self, pod: Pod, evicted: Pod, container: str | None) -> bool:
        """Return whether a pod requests more than an evicted one, and its limit fits the node."""
        limit = limit_bytes_of(pod, container)
        if limit is None or self._allocatable_bytes is None:
            return False
        requests_more = _request_nanos(pod, container) > _request_nanos(evicted, container)
        return requests_more and limit <= self._allocatable_bytes


def advised_nanos(finding: Finding) -> dict[str, int]:
    """Return the requests and limits that a fix gives to the finding's pod, by field.

    A field looks like ``containers[app].resources.requests.memory``.
    """
    return {
        field: parse_exact_quantity(str(value)).nanos
        for edit in finding.advice.edits
        if edit.target == finding.pod
        for field, value in edit.fields.items()
    }


def _requests_at_least(pod: Pod, nanos_by_field: Mapping[str, int]) -> bool:
    """Compare only container requests. A fix that also sets a limit never counts as followed."""
    requests = {memory_field(item): item.requests.memory or 0 for item in pod.containers}
    return all(requests.get(field, 0) >= size for field, size in nanos_by_field.items())


def _request_nanos(pod: Pod, container: str | None) -> int:
    """Return the memory request of a container, or else of its pod."""
    has_pod_level_request = pod.requests is not None and pod.requests.memory
    if container is None or has_pod_level_request:
        return pod_request(pod)
    return sum(item.requests.memory or 0 for item in pod.containers if item.name == container)
