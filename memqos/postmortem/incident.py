"""The input and the result of a diagnosis rule."""

from __future__ import annotations

from collections.abc import Mapping

from attrs import evolve, field, frozen

from memqos.advice import Advice
from memqos.cgroup.paths import find_pod
from memqos.findings import Finding, Rule
from memqos.manifests.pod import Pod
from memqos.postmortem.accounting import MemoryAccount
from memqos.postmortem.events import KillCause, OOMEvent
from memqos.qos import QOSClass
from memqos.rules.postmortem import PROTECTED_PAGE_CACHE, UNDETERMINED


def diagnosis(
    rule: Rule, message: str, advice: Advice | None = None, *, certain: bool = True
) -> Finding:
    """Build the finding for one cause of an OOM event.

    Args:
        rule: The cause.
        message: The facts that support it, in complete sentences.
        advice: The remedy, or what to collect. Defaults to the rule's fix.
        certain: True if the log proves the cause, False if it only suggests it.
    """
    finding = Finding(rule=rule, message=message, evidence={"certain": certain})
    return evolve(finding, advice=advice) if advice else finding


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
        is_unlisted: Whether a pod list was supplied, but lacks the victim's pod.
        pinned: A description of the container or cgroup that `OOMEvent.cpuset` names.
        next_kills: The node-level kills that followed within a minute on the same node.
        min_equals_max: See `explain_oom`.
        names_container: Whether `subject` includes the container's name.
    """

    event: OOMEvent
    cause: KillCause
    memory: MemoryAccount
    pod: str | None = None
    container: str | None = None
    manifest: Pod | None = None
    is_unlisted: bool = False
    pinned: str | None = None
    next_kills: tuple[OOMEvent, ...] = ()
    min_equals_max: Mapping[str, Advice | None] = field(factory=dict)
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
        pod = find_pod(self.event.cgroup or self.event.limited_cgroup or "")
        return pod.qos if pod else self.event.qos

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
    is_likely = event.termination or finding.rule is PROTECTED_PAGE_CACHE
    return "Likely cause" if is_likely else "Possible cause"
