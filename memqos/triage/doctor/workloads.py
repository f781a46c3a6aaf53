"""Compare a fix with the current pods of its workload."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence

from memqos.base.quantity import parse_exact_quantity
from memqos.manifests.owners import workload_name
from memqos.manifests.pod import (
    Pod,
    limit_bytes_of,
    pod_request,
    workload_of,
    workloads_by_pod,
)
from memqos.memory_qos.plan.pod_edits import memory_field
from memqos.reporting.findings import Finding
from memqos.reporting.rules.postmortem import EVICTION


class Workloads:
    """The workloads in a pod list, on a node whose pods can use `allocatable_bytes`."""

    def __init__(self, pods: Sequence[Pod], allocatable_bytes: int | None) -> None:
        self._pods = {pod.path: pod for pod in pods}
        self._allocatable_bytes = allocatable_bytes
        self._by_pod = workloads_by_pod(pods)
        self._by_name = {
            f"Pod/{pod.namespace}/{pod.owner}": workload_of(pod) for pod in pods if pod.owner
        }

    def find(self, pod: str) -> str:
        """Return the workload of a finding's pod, which may no longer be listed."""
        name = workload_name(pod)
        return self._by_pod.get(pod) or self._by_name.get(name, name)

    def is_applied(self, finding: Finding) -> bool:
        """Return whether every current pod of a workload follows a fix that raises its request."""
        if not (finding.pod and finding.advice.raises_request):
            return False
        sizes = advised_nanos(finding)
        evicted = self._pods.get(finding.pod) if finding.rule is EVICTION else None
        if sizes:
            results = [_requests_at_least(pod, sizes) for pod in self._current_pods(finding.pod)]
        elif evicted:
            container = finding.advice.container or finding.container
            results = [
                self._is_resized(pod, evicted, container)
                for pod in self._current_pods(finding.pod)
            ]
        else:
            return False
        return bool(results) and all(results)

    def _current_pods(self, pod_path: str) -> Iterator[Pod]:
        """Yield the pods of the same workload that have not ended and are not terminating."""
        workload = self.find(pod_path)
        for path, pod in self._pods.items():
            if self._by_pod[path] == workload and pod.active and not pod.is_being_deleted:
                yield pod

    def _is_resized(self, pod: Pod, evicted: Pod, container: str | None) -> bool:
        """Return whether a pod requests more than an evicted one, and its limit fits the node."""
        limit = limit_bytes_of(pod, container)
        if limit is None or self._allocatable_bytes is None:
            return False
        requests_more = _request(pod, container) > _request(evicted, container)
        return requests_more and limit <= self._allocatable_bytes


def advised_nanos(finding: Finding) -> dict[str, int]:
    """Return the requests and limits that a fix gives to the finding's pod, by field."""
    return {
        field: parse_exact_quantity(str(value)).nanos
        for edit in finding.advice.edits
        if edit.target == finding.pod
        for field, value in edit.fields.items()
    }


def _requests_at_least(pod: Pod, sizes: Mapping[str, int]) -> bool:
    requests = {memory_field(item): item.requests.memory or 0 for item in pod.containers}
    return all(requests.get(field, 0) >= size for field, size in sizes.items())


def _request(pod: Pod, container: str | None) -> int:
    """Return the memory request of a container, or else of its pod, in 10^-9 bytes."""
    has_pod_level_request = pod.requests is not None and pod.requests.memory
    if container is None or has_pod_level_request:
        return pod_request(pod)
    return sum(item.requests.memory or 0 for item in pod.containers if item.name == container)
