"""The input and the result of a diagnosis rule."""

from __future__ import annotations

from attrs import frozen

from memqos._util import StrEnum
from memqos.manifests.pod import Pod
from memqos.oom.postmortem.accounting import MemoryAccount
from memqos.oom.postmortem.events import KillCause, OOMEvent
from memqos.results import Advice, SkippedCheck


class DiagnosisCode(StrEnum):
    """The possible causes of an OOM event. ``memqos explain CODE`` describes each cause."""

    PROCESS_MEMORY = "process-memory"
    BYSTANDER = "bystander"
    OVERCOMMITTED = "overcommitted"
    KERNEL_MEMORY = "kernel-memory"
    HUGEPAGES = "hugepages"
    TMPFS = "tmpfs"
    DIRTY_PAGES = "dirty-pages"
    UNACCOUNTED = "unaccounted"
    NUMA_EXHAUSTED = "numa-exhausted"
    JVM_HEAP = "jvm-heap"
    GROUP_KILL = "group-kill"
    TALOS_SERVICE = "talos-service"
    TALOS_PRESSURE = "talos-pressure"
    NOTHING_KILLABLE = "nothing-killable"
    SYSRQ = "sysrq"
    HANDLER = "oom-handler"
    EVICTION = "eviction"
    UNDETERMINED = "undetermined"


@frozen(kw_only=True)
class Diagnosis:
    """One cause of an OOM event.

    Attributes:
        code: The rule that matched.
        certain: True if the log proves the cause, False if it only suggests it.
        evidence: The facts that support it, in complete sentences.
        advice: The remedy, or what to collect.
        notes: Background that is the same for every event with this code.
        skipped: The checks that lacked an input.
    """

    code: DiagnosisCode
    certain: bool = True
    evidence: str
    advice: Advice
    notes: tuple[str, ...] = ()
    skipped: tuple[SkippedCheck, ...] = ()

    @property
    def severity(self) -> str:
        """The severity: ``error`` for a proven cause, otherwise ``warning``."""
        return "error" if self.certain else "warning"


@frozen(kw_only=True)
class Incident:
    """An OOM event with its context.

    Attributes:
        event: What the log states.
        cause: What triggered the event.
        memory: The breakdown of memory usage.
        pod: The ``namespace/name`` of the victim's pod, or the pod's UID if the name is unknown.
            None if the victim is not in a pod.
        container: The victim's container name, or its short ID if the name is unknown.
        manifest: The victim's pod, if the caller supplied it.
        next_kills: The node-level kills that followed within a minute on the same node.
    """

    event: OOMEvent
    cause: KillCause
    memory: MemoryAccount
    pod: str | None = None
    container: str | None = None
    manifest: Pod | None = None
    next_kills: tuple[OOMEvent, ...] = ()

    @property
    def is_shared(self) -> bool:
        """Whether the exhausted memory was shared between workloads, as in a node-level OOM."""
        return self.cause in (KillCause.NODE, KillCause.PODS_LIMIT)

    @property
    def subject(self) -> str:
        """A description of the victim for messages: its container, pod, cgroup or process."""
        if self.container:
            return f"container {self.container}"
        if self.pod:
            return "the pod"
        if self.event.cgroup.strip("/"):
            return self.event.cgroup
        return f"process {self.event.victim.name}" if self.event.victim else "the process"
