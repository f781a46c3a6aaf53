"""Describe a memory limit that a workload reached, and find the field that sets it."""

from __future__ import annotations

from typing import NamedTuple

from attrs import frozen

from memqos.base.qos import QOSClass
from memqos.base.quantity import MAX_INT64
from memqos.manifests.documents.names import is_pod_reference
from memqos.manifests.pods.pod import (
    Container,
    Pod,
    limit_bytes_of,
    limits_declared,
    pod_limit,
    to_bytes,
)
from memqos.manifests.pods.replicas import NO_REPLICAS, Replicas
from memqos.memory_qos.plan.sizes.pod_edits import may_lack_request


# From this MaxRAMPercentage on, the heap leaves too little of any limit for the rest of a JVM.
_HIGH_HEAP_PERCENT = 90


class Peak(NamedTuple):
    """A workload's usage at another event. It is not certain if only the program is the same."""

    size_bytes: int
    is_certain: bool


@frozen(kw_only=True)
class ReachedLimit:
    """A memory limit that a workload reached. Unknown values are None.

    Attributes:
        size_bytes: The limit of the cgroup that was full.
        is_pod_cgroup: Whether that was the cgroup of a whole pod.
        pod: The pod's ``namespace/name``.
        manifest: The pod, if an input has its spec.
        replicas: The current pods of its workload, which may already have larger sizes.
        qos: The pod's QoS class.
        container: The name of the container that needs more memory.
        unnamed: How to describe the container if its name is unknown.
        setting: Where the limit is set, if that is not a pod spec.
        node_bytes: The most memory that the node can give to the workload.
        peak: The workload's recorded usage, if twice the limit would not hold it.
    """

    size_bytes: int | None
    is_pod_cgroup: bool = False
    pod: str | None = None
    manifest: Pod | None = None
    replicas: Replicas = NO_REPLICAS
    qos: QOSClass | None = None
    container: str | None = None
    unnamed: str = "the container"
    setting: str | None = None
    node_bytes: int | None = None
    peak: Peak | None = None

    @property
    def target(self) -> Pod | str | None:
        """The pod for `resize`; None if it is unknown or the limit is not in a pod spec."""
        if self.setting or self.pod is None or not is_pod_reference(self.pod):
            return None
        return self.manifest or f"Pod/{self.pod}"

    @property
    def may_be_outdated(self) -> bool:
        """Whether the victim has ended, and no running or Pending pod shows today's sizes.

        The operator may have set 2Gi since then, which a pasted edit to 512Mi would undo.
        """
        pod = self.manifest
        has_ended = pod is not None and (pod.is_being_deleted or not pod.active)
        return has_ended and not any(replica.active for replica in self.replicas.current)

    @property
    def spec(self) -> Container | None:
        """The container in the manifest."""
        containers = self.manifest.containers if self.manifest else ()
        return next((item for item in containers if item.name == self.container), None)

    @property
    def container_bytes(self) -> int:
        """The container's limit in the manifest, or 0 if there is none."""
        return to_bytes(self.spec.limits.memory) if self.spec else 0

    @property
    def high_heap_percent(self) -> float | None:
        """The container's MaxRAMPercentage, if the heap may use nearly all of any limit."""
        percent = self.spec.max_ram_percentage if self.spec else None
        return percent if percent and percent >= _HIGH_HEAP_PERCENT else None

    @property
    def pod_level_bytes(self) -> int:
        """The pod-level limit in the manifest, or 0 if there is none."""
        limits = self.manifest.limits if self.manifest else None
        return to_bytes(limits.memory) if limits else 0

    @property
    def edits_pod_level(self) -> bool:
        """Whether the pod sets a pod-level limit and reached it."""
        if not self.pod_level_bytes:
            return False
        # A container without a limit of its own gets the pod-level limit.
        is_shared = self.spec is not None and self.container_bytes in (0, self.pod_level_bytes)
        return self.is_pod_cgroup or is_shared

    @property
    def stated_bytes(self) -> int:
        """The manifest's value of the limit to raise, or 0 if there is none."""
        return self.pod_level_bytes if self.edits_pod_level else self.container_bytes

    @property
    def edits_request(self) -> bool:
        """Whether the request must equal the new limit for the pod to stay Guaranteed."""
        decides_class = self.edits_pod_level or not self.pod_level_bytes
        return self.qos is QOSClass.GUARANTEED and decides_class

    @property
    def may_lack_request(self) -> bool:
        """Whether the request may be a copy of the limit, and would then rise with it."""
        if self.manifest is None or not (self.spec or self.edits_pod_level):
            return self.qos is QOSClass.BURSTABLE
        return may_lack_request(self.manifest, None if self.edits_pod_level else self.spec)

    @property
    def field(self) -> str:
        """The setting to raise, as part of a sentence."""
        if self.setting:
            return self.setting
        if self.edits_pod_level:
            return "spec.resources.limits.memory of the pod"
        subject = f"container {self.container}" if self.container else self.unnamed
        return f"resources.limits.memory of {subject}"

    @property
    def killed_elsewhere(self) -> Pod | None:
        """A newer pod on another node that was OOM-killed, and has the victim's present sizes.

        Resizing the victim in place was then no cure. A kill on the victim's own node gets its
        own diagnosis, in which the log can show that it came before the resize.
        """
        if self.manifest is None:
            return None
        killed = self.replicas.killed_with_sizes_of(self.manifest, self.container)
        return next((pod for pod in killed if pod.node != self.manifest.node), None)

    def size_in(self, replica: Pod) -> int:
        """Return this limit in another pod of the workload, in bytes.

        The result is `MAX_INT64` if that pod has no such limit, and 0 if it lacks the container.
        """
        if self.edits_pod_level or (self.is_pod_cgroup and self.container is None):
            if not limits_declared(replica):
                return MAX_INT64
            return to_bytes(pod_limit(replica) - (replica.overhead.memory or 0))
        names = self._possible_containers(replica)
        if not names or not names <= {item.name for item in replica.containers}:
            return 0
        return min(limit_bytes_of(replica, name) or MAX_INT64 for name in names)

    def _possible_containers(self, replica: Pod) -> set[str]:
        """Return the names of the containers whose limit this can be."""
        if self.container:
            return {self.container}
        if self.manifest is None:
            return {item.name for item in replica.containers}
        return {
            item.name
            for item in self.manifest.containers
            if to_bytes(item.limits.memory) == self.size_bytes
        }
