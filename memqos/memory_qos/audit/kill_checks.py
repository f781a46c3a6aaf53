"""Report the OOM kills in the cgroups' counters."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator

from memqos.base.wording import counted
from memqos.cgroup.paths import find_pod, parent_of
from memqos.cgroup.tree import CgroupTree
from memqos.cgroup.values import parse_flat
from memqos.memory_qos.audit.event_checks import kernel_log_advice
from memqos.memory_qos.hierarchy import identify
from memqos.memory_qos.model import KUBEPODS
from memqos.reporting.findings import Finding, Severity
from memqos.reporting.rules import memory_qos as rules
from memqos.reporting.rules.postmortem import OUTSIDE_POD


def _check_kills(tree: CgroupTree) -> Iterator[Finding]:
    """Report each cumulative OOM kill once, at the lowest cgroup that still counts it."""
    identities = identify(cgroup.path for cgroup in tree.cgroups)
    owners: dict[str, str] = {}
    kills: Counter[str] = Counter()
    for cgroup in tree.cgroups:
        path, identity = cgroup.path, identities[cgroup.path]
        parent = owners.get(parent_of(path))
        # A container can create any number of cgroups, and QoS classes only count deleted pods.
        is_nested = not identity.role if identity.uid else identity.role not in ("", KUBEPODS)
        owners[path] = parent if parent and is_nested else path
        count = (cgroup.value("memory.events", parse_flat) or {}).get("oom_kill", 0)
        kills[owners[path]] += count
        if parent and not tree.local_events:
            kills[parent] -= count
    bystanders = pods_killed_from_outside(tree)
    for path, count in (+kills).items():
        identity = identities[path]
        if identity.role == KUBEPODS:  # These pods are gone, so there is nothing left to fix.
            continue
        place = " in earlier containers of this pod" if identity.is_pod else ""
        cause = f" {OUTSIDE_POD}" if identity.uid in bystanders else ""
        yield Finding(
            rule=rules.OOM_KILL,
            severity=Severity.WARNING,
            path=path,
            message=f"The OOM killer killed {counted(count, 'process')}{place}. The cgroup's "
            f"counter does not record when this happened.{cause}",
            summary="a cgroup had an OOM kill at an unknown time",
            predicate="had an OOM kill at an unknown time",
            evidence={"actual": str(count), "count": count},
            advice=kernel_log_advice(),
        )


def pods_killed_from_outside(tree: CgroupTree) -> set[str]:
    """Return the UIDs of the pods whose cgroups count OOM kills, but no OOM of their own."""
    uids = set()
    # With memory_localevents, a pod's counters do not include those of its containers.
    for cgroup in () if tree.local_events else tree.cgroups:
        if (pod := find_pod(cgroup.path)) and not pod.child:
            events = cgroup.value("memory.events", parse_flat) or {}
            if events.get("oom_kill") and events.get("oom") == 0:
                uids.add(pod.uid)
    return uids
