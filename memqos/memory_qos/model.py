"""The records of a plan: cgroups with their files, what changes, and when."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import NamedTuple

from attrs import evolve, frozen

from memqos.kubelet.validation.features import Policy
from memqos.manifests import NodeFacts
from memqos.manifests.pod import QOSClass
from memqos.memory_qos.config import MemoryQOSConfig
from memqos.memory_qos.findings import Finding
from memqos.memory_qos.paths import Driver
from memqos.memory_qos.updates import When
from memqos.results import SkippedCheck


KUBEPODS = "kubepods"
BURSTABLE = "qos:burstable"
BESTEFFORT = "qos:besteffort"
SYSTEM_RESERVED = "system-reserved"
KUBE_RESERVED = "kube-reserved"

#: What a new cgroup has before anybody writes.
KERNEL_DEFAULTS: Mapping[str, str] = {
    "memory.min": "0",
    "memory.low": "0",
    "memory.high": "max",
    "memory.max": "max",
    "memory.swap.max": "max",
    "memory.oom.group": "0",
}


class PlannedCgroup(NamedTuple):
    """One cgroup.

    Attributes:
        role: ``kubepods``, ``qos:burstable``, ``pod:Kind/namespace/name``, …
        path: relative to the cgroup2 mount; ``?`` stands for an id that does not exist yet.
        files: file name to the text that is written.
        pod: ``Kind/namespace/name``, None for the node's own.
        container: its name, None for a pod.
        qos: the pod's class, None for the node's own.
    """

    role: str
    path: str
    files: Mapping[str, str]
    pod: str | None = None
    container: str | None = None
    qos: QOSClass | None = None

    @property
    def child_qos(self) -> QOSClass | None:
        """The class of the pods that lie in it, None where none do."""
        return _CLASS_OF_ROLE.get(self.role)


_CLASS_OF_ROLE = {
    KUBEPODS: QOSClass.GUARANTEED,
    BURSTABLE: QOSClass.BURSTABLE,
    BESTEFFORT: QOSClass.BEST_EFFORT,
}


class PlanChange(NamedTuple):
    """One file whose value changes.

    Attributes:
        role: of the cgroup.
        path: of the cgroup, in the new plan; in the old one where only that has it.
        file: its name.
        before: the value now, None where the cgroup is not managed now.
        after: the value in the end, None where the cgroup is not managed any more.
        when: the first event that brings it; until then the file is stale.
    """

    role: str
    path: str
    file: str
    before: str | None
    after: str | None
    when: When


@frozen(kw_only=True)
class Allocatable:
    """Node allocatable in bytes; None where the capacity is not known.

    memory.high and kubepods' memory.max use the absolute one, which knows neither the eviction
    threshold nor hugepages.

    Attributes:
        reservation: systemReserved + kubeReserved + hard eviction threshold.
        status: what ``kubectl get node`` shows as allocatable.
        absolute: capacity less systemReserved and kubeReserved.
        kubepods_max: memory.max of kubepods.
    """

    reservation: int | None
    status: int | None
    absolute: int | None
    kubepods_max: int | None


@frozen(kw_only=True)
class Plan:
    """What kubelet writes on a node, and what is wrong with that.

    Attributes:
        config: Memory QoS as kubelet takes it from its configuration.
        node: the node.
        driver: kubelet's cgroup driver.
        cgroups: kubepods, the QoS cgroups, the reserved ones, then each pod with its containers;
            none where kubelet does not start.
        allocatable: node allocatable.
        guaranteed_bytes: requests of all Guaranteed pods; with `burstable_bytes`, what the QoS
            cgroups are made of.
        burstable_bytes: requests of all Burstable pods.
        findings: the node's, then each pod's; why kubelet does not start, where it does not.
        changes: what differs from the plan that it was compared with, None without one.
        skipped: the checks that lacked their input.
        version_assumed: whether the kubelet version is the default instead of the node's.
    """

    config: MemoryQOSConfig
    node: NodeFacts
    driver: Driver
    cgroups: tuple[PlannedCgroup, ...]
    allocatable: Allocatable
    guaranteed_bytes: int
    burstable_bytes: int
    findings: tuple[Finding, ...] = ()
    changes: tuple[PlanChange, ...] | None = None
    skipped: tuple[SkippedCheck, ...] = ()
    version_assumed: bool = False
    notes: tuple[str, ...] = ()

    def without_pods(self, pods: Collection[str]) -> Plan:
        """Omit pods by ``Kind/namespace/name``. They still count toward the node's totals."""
        roles = {cgroup.role for cgroup in self.cgroups if cgroup.pod in pods}
        return evolve(
            self,
            cgroups=tuple(cgroup for cgroup in self.cgroups if cgroup.role not in roles),
            findings=tuple(finding for finding in self.findings if finding.pod not in pods),
            changes=self.changes
            and tuple(each for each in self.changes if each.role not in roles),
        )

    @property
    def kubelet_starts(self) -> bool:
        """Whether kubelet accepts the configuration on this node."""
        return not any(finding.prevents_startup for finding in self.findings)

    @property
    def metrics(self) -> Mapping[str, int]:
        """What kubelet exports, by the metric's name; bytes."""
        hard, soft = self.guaranteed_bytes, self.burstable_bytes
        if not self.config.protects or self.node.cgroup_version != 2:
            hard, soft = 0, 0
        elif self.config.policy is Policy.HARD:
            hard, soft = hard + soft, 0
        elif self.config.policy is Policy.SOFT:
            hard, soft = 0, hard + soft
        return {
            "kubelet_memory_qos_node_memory_min_bytes": hard,
            "kubelet_memory_qos_node_memory_low_bytes": soft,
        }
