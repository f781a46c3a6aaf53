"""Report the OOM kills that the cgroups' counters still show.

``oom_kill`` in memory.events counts the killed processes, and ``oom`` counts how often a limit
invoked the OOM killer. Both include a cgroup's descendants, even removed ones, unless the tree is
mounted with memory_localevents. One kill can therefore appear at every level of the tree.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator

from memqos.base.quantity import format_bytes
from memqos.base.wording import counted
from memqos.cgroup.paths import find_pod, is_kubepods, parent_of
from memqos.cgroup.tree import CgroupFiles, CgroupTree
from memqos.cgroup.values import MAX, parse_flat, parse_size
from memqos.memory_qos.audit.event_advice import kernel_log_advice
from memqos.memory_qos.hierarchy import Identity, identify
from memqos.memory_qos.model import KUBEPODS
from memqos.reporting.findings import Evidence, Finding
from memqos.reporting.rules import Severity
from memqos.reporting.rules import memory_qos as rules
from memqos.reporting.rules.postmortem import OUTSIDE_POD


def kill_findings(tree: CgroupTree) -> Iterator[Finding]:
    """Report each OOM kill once, at the lowest container, pod or daemon that still counts it."""
    identities = identify(cgroup.path for cgroup in tree.cgroups)
    kills = count_own_kills(tree)
    bystanders = pods_killed_from_outside(tree)
    pods_limit = reached_pods_limit(tree)
    for path, count in kills.items():
        identity = identities[path]
        if identity.role == KUBEPODS:  # These pods are gone, so there is nothing left to fix.
            continue
        place = " in earlier containers of this pod" if identity.is_pod else ""
        cause = f" {OUTSIDE_POD}" if identity.uid in bystanders else ""
        evidence: Evidence = {"actual": str(count), "count": count}
        if cause and pods_limit:
            cause += f" {describe_pods_limit(pods_limit)}"
            evidence["limit_bytes"] = pods_limit
        yield Finding(
            rule=rules.OOM_KILL,
            severity=Severity.WARNING,
            path=path,
            message=f"The OOM killer killed {counted(count, 'process')}{place}. The cgroup's "
            f"counter does not record when this happened.{cause}",
            summary="a cgroup had an OOM kill at an unknown time",
            predicate="had an OOM kill at an unknown time",
            evidence=evidence,
            advice=kernel_log_advice(),
        )


def reached_pods_limit(tree: CgroupTree) -> int | None:
    """Return the limit of kubepods in bytes, if it has invoked the OOM killer since the boot."""
    for cgroup in tree.cgroups:
        if not is_kubepods(cgroup.path) or find_pod(cgroup.path):  # A pod can use any name.
            continue
        if "memory.events.local" in cgroup.files:
            ooms = _count_ooms(cgroup, "memory.events.local")
        else:  # This estimate includes the limits of deleted Guaranteed pods.
            children = (child for child in tree.cgroups if parent_of(child.path) == cgroup.path)
            ooms = _count_ooms(cgroup) - sum(map(_count_ooms, children))
        limit = cgroup.value("memory.max", parse_size)
        if ooms > 0 and limit is not None and limit < MAX:
            return limit
    return None


def describe_pods_limit(limit_bytes: int) -> str:
    """Name that limit as the cause of a kill. The counters cannot prove it for any one kill."""
    return f"The pods together probably reached the {format_bytes(limit_bytes)} limit of kubepods."


def _count_ooms(cgroup: CgroupFiles, file: str = "memory.events") -> int:
    return (cgroup.value(file, parse_flat) or {}).get("oom", 0)


def count_own_kills(tree: CgroupTree) -> dict[str, int]:
    """Return the number of kills to report at each path, without those reported further down."""
    identities = identify(cgroup.path for cgroup in tree.cgroups)
    reported_at: dict[str, str] = {}
    kills: Counter[str] = Counter()
    for cgroup in tree.cgroups:  # Parents come before their children.
        path = cgroup.path
        ancestor = reported_at.get(parent_of(path))
        if ancestor and _is_reported_with_parent(identities[path]):
            reported_at[path] = ancestor
        else:
            reported_at[path] = path
        count = (cgroup.value("memory.events", parse_flat) or {}).get("oom_kill", 0)
        kills[reported_at[path]] += count
        if ancestor and not tree.local_events:
            kills[ancestor] -= count  # The ancestor's counter included these kills.
    return {path: count for path, count in kills.items() if count > 0}


def _is_reported_with_parent(identity: Identity) -> bool:
    is_managed_by_kubelet = bool(identity.role)
    is_in_pod = bool(identity.uid)
    if is_in_pod:
        # A container can create any number of cgroups, which must not each become a finding.
        return not is_managed_by_kubelet
    # The own kills of a QoS class cgroup are those of deleted pods, like the kills of kubepods.
    return is_managed_by_kubelet and identity.role != KUBEPODS


def pods_killed_from_outside(tree: CgroupTree) -> set[str]:
    """Return the UIDs of the pods that had OOM kills without reaching a limit of their own."""
    if tree.local_events:
        return set()  # A pod's counters then do not include those of its containers.
    uids = set()
    for cgroup in tree.cgroups:
        if (pod := find_pod(cgroup.path)) and not pod.child:
            events = cgroup.value("memory.events", parse_flat) or {}
            if events.get("oom_kill") and events.get("oom") == 0:
                uids.add(pod.uid)
    return uids
