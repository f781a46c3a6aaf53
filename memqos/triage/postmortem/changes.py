"""What can have changed since a kill."""

from __future__ import annotations

import math
from typing import NamedTuple

from attrs import evolve

from memqos.base.quantity import format_bytes
from memqos.base.wording import counted
from memqos.cgroup.paths import find_pod
from memqos.cgroup.values import MAX
from memqos.reporting.advice import Advice, fix, no_action
from memqos.reporting.findings import Finding, Severity
from memqos.triage.postmortem.causes.remedies.processes import raise_limit_unless
from memqos.triage.postmortem.descriptions import UNLISTED
from memqos.triage.postmortem.events import KillCause
from memqos.triage.postmortem.explanations import KillExplanation
from memqos.triage.postmortem.series import Series
from memqos.triage.postmortem.summaries import name_victim


class ChangeSinceKill(NamedTuple):
    """What has happened since a kill, which decides whether it is still an error.

    Attributes:
        name: The value of ``change`` in the evidence.
        severity: The highest severity that the kill now has.
        summary: Replaces the summary of the kill.
        predicate: Replaces the predicate of the kill.
        sentence: Follows the message of the kill.
        advice: Replaces the advice, unless it is None.
        holder: Whose limit changed. It keeps the kills of different workloads apart.
    """

    name: str
    severity: Severity
    summary: str
    predicate: str | None
    sentence: str
    advice: Advice | None = None
    holder: str = ""

    def apply(self, finding: Finding) -> Finding:
        """Return a finding about the kill, as it applies now."""
        message = finding.message.replace(UNLISTED, "") if self is POD_GONE else finding.message
        return evolve(
            finding,
            severity=min(finding.severity, self.severity),
            summary=self.summary,
            predicate=self.predicate,
            message=f"{message} {self.sentence}",
            advice=self.advice or finding.advice,
            evidence={**finding.evidence, "change": self.name},
        )


POD_GONE = ChangeSinceKill(
    "pod-gone",
    Severity.WARNING,
    "at least one OOM-killed pod is no longer on this node",
    "was OOM-killed and is no longer on this node",
    "The pod is no longer on this node, but that does not prove that the cause was fixed.",
)
CAUSE_GONE = ChangeSinceKill(
    "cause-gone",
    Severity.WARNING,
    "a pod that caused an OOM kill is no longer on this node",
    None,
    "The pod that used the memory is no longer on this node, but that does not prove that the "
    "cause was fixed.",
    fix("Check that the workload that used the memory now has a limit that fits on the node."),
)


def recurring_kills(kill: KillExplanation, series: Series) -> ChangeSinceKill:
    """Report that each new pod of a workload is killed in turn."""
    limit = format_bytes(kill.event.limit_bytes or 0)
    event = "used up the memory" if kill.is_shared else f"was killed at a limit of {limit}"
    minutes = counted(math.ceil(series.quiet_seconds / 60), "minute")
    return ChangeSinceKill(
        "recurring",
        Severity.ERROR,
        name_victim(kill, f"was OOM-killed in {series.pods} successive pods"),
        None,
        f"The same program {event} in {series.pods} successive pods, so the next pod will "
        "probably be killed too. memqos will stop reporting the kills as recurring after "
        f"{minutes} without a kill.",
    )


def limit_raised(kill: KillExplanation, then: int, now: int) -> ChangeSinceKill:
    """Report that the limit that was reached is now higher. Both limits are in bytes."""
    state = f"is now {format_bytes(now)}" if now < MAX else "has been removed"
    predicate = f"was OOM-killed at {format_bytes(then)}, but its limit {state}"
    return ChangeSinceKill(
        "limit-raised",
        Severity.INFO,
        f"a workload {predicate}",
        predicate,
        f"The limit {state}.",
        no_action("The limit was raised after this kill."),
        limit_identity(kill),
    )


def cause_limited(kill: KillExplanation, holder: str, limit: int) -> ChangeSinceKill:
    """Report that the workload or service that filled the node can no longer use as much."""
    outcome = "evicted" if kill.event.eviction else "OOM-killed"
    predicate = f"was {outcome}, but the cause now has a limit"
    return ChangeSinceKill(
        "cause-limited",
        Severity.WARNING,
        f"a workload {predicate}",
        predicate,
        f"The limit of {holder} is now {format_bytes(limit)}, which is less than it used during "
        "the shortage.",
        fix(f"Keep the limit, and look for a memory leak in {holder}."),
    )


def no_memory_min(kill: KillExplanation) -> ChangeSinceKill:
    """Report that memory.min no longer protects the page cache of the victim's pod."""
    return ChangeSinceKill(
        "no-memory-min",
        Severity.WARNING,
        "a pod was OOM-killed when its page cache was not reclaimed",
        "was OOM-killed with unreclaimed page cache",
        "memory.min is not set for the pod now.",
        raise_limit_unless(kill, "Memory QoS was on"),
        limit_identity(kill),
    )


def limit_identity(kill: KillExplanation) -> str:
    """Identify the container, pod or service whose limit was reached, across restarts."""
    path = kill.event.limited_cgroup or ""
    pod = find_pod(path)
    is_container = kill.cause is KillCause.CONTAINER_LIMIT
    return f"{pod.uid}/{kill.container}" if pod and is_container else path
