"""The input and the result of a diagnosis rule."""

from __future__ import annotations

import re

from attrs import frozen

from memqos.cgroup.paths import find_pod
from memqos.findings import Finding, Rule
from memqos.manifests.pod import Pod
from memqos.oom.postmortem.accounting import MemoryAccount
from memqos.oom.postmortem.events import KillCause, OOMEvent
from memqos.oom.postmortem.rules import UNDETERMINED
from memqos.qos import QOSClass
from memqos.results import Advice


_QOS_CGROUP = re.compile(r"[/-](burstable|besteffort)(?:/|\.slice/)")


def diagnosis(rule: Rule, message: str, advice: Advice, *, certain: bool = True) -> Finding:
    """Build the finding for one cause of an OOM event.

    Args:
        rule: The cause.
        message: The facts that support it, in complete sentences.
        advice: The remedy, or what to collect.
        certain: True if the log proves the cause, False if it only suggests it.
    """
    return Finding(rule=rule, message=message, advice=advice, evidence={"certain": certain})


def is_certain(finding: Finding) -> bool:
    """Return whether the log proves a cause."""
    return bool(finding.evidence["certain"])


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
        names_container: Whether `subject` includes the container's name.
    """

    event: OOMEvent
    cause: KillCause
    memory: MemoryAccount
    pod: str | None = None
    container: str | None = None
    manifest: Pod | None = None
    next_kills: tuple[OOMEvent, ...] = ()
    names_container: bool = True

    @property
    def is_shared(self) -> bool:
        """Whether the exhausted memory was shared between workloads, as in a node-level OOM."""
        return self.cause in (KillCause.NODE, KillCause.PODS_LIMIT)

    @property
    def is_pod_limit(self) -> bool:
        """Whether the limit that was reached is known to be the one in ``spec.resources``."""
        if self.event.termination:
            return self.event.termination.is_pod_limit
        limits = self.manifest.limits if self.manifest else None
        return self.cause is KillCause.POD_LIMIT and bool(limits and limits.memory)

    @property
    def qos(self) -> QOSClass | None:
        """The QoS class of the victim's pod, from its cgroup path or its status."""
        path = self.event.cgroup or self.event.limited_cgroup or ""
        pod = find_pod(path)
        if pod is None:
            return self.event.qos
        match = _QOS_CGROUP.search(path.removesuffix(pod.child))
        if match is None:
            return QOSClass.GUARANTEED
        return QOSClass.BURSTABLE if match[1] == "burstable" else QOSClass.BEST_EFFORT

    @property
    def subject(self) -> str:
        """A description of the victim for messages: its container, pod, cgroup or process."""
        if self.container:
            return f"container {self.container}" if self.names_container else "the container"
        if self.pod:
            return "the pod"
        if self.event.cgroup.strip("/"):
            return self.event.cgroup
        if self.event.programs:
            return f"the cgroup of {', '.join(self.event.programs)}"
        return f"process {self.event.victim.name}" if self.event.victim else "the process"


def uncertainty_label(finding: Finding, event: OOMEvent) -> str | None:
    """Return how to introduce a cause that the input only suggests, or None for any other."""
    if is_certain(finding) or finding.rule is UNDETERMINED:
        return None
    return "Likely cause" if event.termination else "Possible cause"
