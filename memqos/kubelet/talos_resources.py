"""What two documents of Talos 1.15 say about the memory and the CPUs of pods.

A WorkloadResourceConfig reserves memory for the host, and can limit three *roots*, which are the
cgroups of pods, of Talos' own containers and of virtual machines. A CPUPartitionConfig can bound
the CPUs of the same roots. Talos derives kubelet's settings from what they say about kubepods.

Source: ``MemoryLimit.Resolve`` in pkg/machinery/config/config, and ``kubepodsMemoryReservation``
in controllers/k8s, of Talos 1.15.
"""

from __future__ import annotations

from typing import Final

from attrs import field, frozen

from memqos.reporting.findings import Location


WORKLOAD_KIND: Final = "WorkloadResourceConfig"
PARTITION_KIND: Final = "CPUPartitionConfig"
PODS_LIMIT: Final = "kubepods.memory.limit"
#: Talos builds its kernels with this page size, and rounds each limit down to it.
PAGE_BYTES: Final = 4096


@frozen(kw_only=True)
class PodsLimit:
    """The memory limit of kubepods, which is either a size or a percentage.

    Attributes:
        size_bytes: The size, or None for a percentage.
        percent: The share of what `reserved_bytes` leaves of the machine's memory, or 0.
        reserved_bytes: ``reserved.memory`` or its default. None if the machine's type is unknown.
        location: Where the limit is set.
    """

    size_bytes: int | None = None
    percent: int = 0
    reserved_bytes: int | None = None
    location: Location | None = field(default=None, eq=False)

    @property
    def needs_machine_type(self) -> bool:
        """Whether the machine's memory would not be enough to calculate the limit."""
        return self.size_bytes is None and self.reserved_bytes is None

    def resolve(self, capacity_bytes: int | None) -> int | None:
        """Return the limit in bytes on a machine with this memory, or None if it is unknown."""
        if self.size_bytes is not None:
            limit = self.size_bytes
        elif capacity_bytes is not None and self.reserved_bytes is not None:
            limit = max(0, capacity_bytes - self.reserved_bytes) * self.percent // 100
        else:
            return None
        return limit - limit % PAGE_BYTES


@frozen
class ResourceFault:
    """A reason why Talos rejects one of the documents.

    Attributes:
        kind: The document's kind.
        problem: A clause that names the field.
        fix: An imperative sentence.
        location: Where the field is set.
        is_unknown_field: Whether a later release of Talos might accept it as a new field.
    """

    kind: str
    problem: str
    fix: str
    location: Location | None = field(eq=False)
    is_unknown_field: bool = False


@frozen(kw_only=True)
class TalosResources:
    """The two documents after all patches. The defaults stand for a source that has neither.

    Attributes:
        has_workload_document: Whether there is a WorkloadResourceConfig.
        reserved_bytes: Its ``reserved.memory``.
        reserved_location: Where that is set.
        pods_limit: Its limit for kubepods.
        has_any_limit: Whether it limits any of the roots.
        pod_cpus: The CPUs to which a CPUPartitionConfig bounds kubepods.
        pod_cpus_location: Where those are set.
        faults: The reasons why Talos rejects the documents.
    """

    has_workload_document: bool = False
    reserved_bytes: int | None = None
    reserved_location: Location | None = field(default=None, eq=False)
    pods_limit: PodsLimit | None = None
    has_any_limit: bool = False
    pod_cpus: frozenset[int] | None = None
    pod_cpus_location: Location | None = field(default=None, eq=False)
    faults: tuple[ResourceFault, ...] = ()
