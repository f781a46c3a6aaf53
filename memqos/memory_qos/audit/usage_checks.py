"""Report the throttling, stalls and OOM kills that a single reading of the cgroups proves.

A *stall* is time in which a cgroup's tasks waited for memory. memory.pressure shows that it
happened, but not why, so this module looks for the memory.high or the limit that caused it.
A container *thrashes* if it keeps rereading files that the kernel drops to stay below that bound.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import NamedTuple

from attrs import evolve

from memqos.base.quantity import format_bytes
from memqos.cgroup.paths import parent_of
from memqos.cgroup.pressure import parse_pressure
from memqos.cgroup.tree import CgroupTree
from memqos.cgroup.values import MAX
from memqos.memory_qos.audit.audited import AuditedCgroup, AuditedNode
from memqos.memory_qos.audit.event_advice import stop_throttling
from memqos.memory_qos.audit.event_checks import event_findings
from memqos.memory_qos.audit.events import CounterSample, event_delta
from memqos.memory_qos.audit.headroom.signals import allocatable_bytes
from memqos.memory_qos.audit.kill_checks import kill_findings
from memqos.memory_qos.audit.reserved_limits import with_enforced_reservation
from memqos.memory_qos.audit.throttling_checks import kubelet_never_throttles, throttling_findings
from memqos.memory_qos.hierarchy import CgroupNames
from memqos.memory_qos.reached_limit import ReachedLimit
from memqos.memory_qos.sizing import double_limit, unless_streaming
from memqos.reporting.advice import Advice
from memqos.reporting.findings import Finding
from memqos.reporting.rules import Severity


# A cgroup thrashes if it has read back this multiple of its limit. Streaming reads nothing twice.
_THRASHING_RATIO = 3


class _StallAtLimit(NamedTuple):
    """A stall in a container or pod that has used up the memory that it may have."""

    stalled: AuditedCgroup
    limited: AuditedCgroup  # the cgroup that is full: `stalled`, or an ancestor within its pod
    is_only_throttled: bool  # memory.high has kept it from reaching memory.max.
    refaulted_bytes: int  # how much dropped page cache it has read again
    advice: Advice

    @property
    def limit(self) -> int:
        return self.limited.sizes["memory.max"]

    @property
    def is_thrashing(self) -> bool:
        return self.refaulted_bytes >= _THRASHING_RATIO * self.limit


def usage_findings(node: AuditedNode, names: CgroupNames) -> Iterator[Finding]:
    """Check for throttling, then for stalls, which it may explain, and then for OOM kills."""
    allocatable = allocatable_bytes(node)
    significant_throttling: dict[str | None, Finding] = {}  # by cgroup path
    for finding in throttling_findings(node):
        at_limit = _diagnose_limit(finding, node, names, allocatable)
        throttling = _describe_throttling(finding, at_limit)
        if throttling.severity > Severity.INFO:
            significant_throttling[throttling.path] = throttling
        yield throttling

    for stall in _find_stalls(node.tree):
        if throttled := _nearest_throttling(stall.path, significant_throttling):
            # A report merges the findings that have the same cause.
            yield evolve(stall, cause=throttled.cause, advice=throttled.advice)
        elif not _is_from_cleared_throttling(stall, node):
            at_limit = _diagnose_limit(stall, node, names, allocatable)
            # The system daemons have a limit too, if kubelet enforces their reservation.
            yield with_enforced_reservation(_describe_stall(stall, at_limit, node), node)

    for kill in kill_findings(node.tree):
        yield with_enforced_reservation(kill, node)


# Finding the cause


def _find_stalls(tree: CgroupTree) -> Iterator[Finding]:
    """Apply the rules for two readings to one. They then go by the kernel's 10-second average."""
    deltas = {}
    for cgroup in tree.cgroups:
        pressure = cgroup.value("memory.pressure", parse_pressure)
        if cgroup.path != "/" and pressure is not None and pressure.full.avg10:
            # With an empty first sample, the stall time is unknown, and only the averages remain.
            deltas[cgroup.path] = event_delta(CounterSample(), CounterSample(pressure=pressure))
    return event_findings(deltas)


def _nearest_throttling(
    path: str | None, throttling_by_path: Mapping[str | None, Finding]
) -> Finding | None:
    """Search upward, because the memory.high of an ancestor also throttles a cgroup's tasks."""
    while path and path not in throttling_by_path:
        path = parent_of(path)
    return throttling_by_path.get(path)


def _is_from_cleared_throttling(stall: Finding, node: AuditedNode) -> bool:
    """Return whether a container's pressure is only decaying after memory.high was cleared."""
    lineage = list(node.lineage(stall.path or ""))
    pod = next((cgroup for cgroup in lineage if cgroup.kind == "pod"), None)
    if pod is None or pod.path == stall.path or "memory.events" not in (pod.actual or {}):
        return False
    below_pod = lineage[: lineage.index(pod)]  # A container can have cgroups of its own.
    was_throttled = below_pod[0].event_count("high") > 0
    is_cleared = all((cgroup.actual or {}).get("memory.high") == "max" for cgroup in below_pod)
    return was_throttled and is_cleared and not _has_hit_a_limit([*below_pod, pod])


def _has_hit_a_limit(cgroups: Iterable[AuditedCgroup]) -> bool:
    return any(cgroup.event_count("max") for cgroup in cgroups)


def _is_only_throttled(cgroup: AuditedCgroup, node: AuditedNode) -> bool:
    """Return whether reclaim at memory.high has kept a cgroup from every limit of its pod."""
    # A pod's counter also rises when another of its containers hits its own limit.
    full_pods = [
        item for item in node.lineage(cgroup.path) if item.kind == "pod" and item.is_at_limit
    ]
    if _has_hit_a_limit([cgroup, *full_pods]):
        return False
    return cgroup.sizes["memory.high"] < MAX and cgroup.event_count("high") > 0


def _diagnose_limit(
    finding: Finding, node: AuditedNode, names: CgroupNames, allocatable: int | None
) -> _StallAtLimit | None:
    """Find the limit of a container or pod that explains a stall or throttling, if any."""
    if not _may_need_higher_limit(finding):
        return None
    path = finding.path or ""
    in_pod = [cgroup for cgroup in node.lineage(path) if cgroup.kind in ("pod", "container")]
    full = [cgroup for cgroup in in_pod if cgroup.is_at_limit and cgroup.sizes["memory.max"] < MAX]
    if not full:
        return None
    stalled = node.by_path[path]
    refaulted_bytes = stalled.stat("workingset_refault_file") * node.plan.node.page_size
    limited = min(full, key=lambda cgroup: cgroup.sizes["memory.max"])
    is_only_throttled = _is_only_throttled(limited, node)

    if is_only_throttled and kubelet_never_throttles(node):
        paths = limited.paths_with_value("memory.high")
        advice = stop_throttling(paths, in_kubepods=True, is_leftover=True)
    else:
        innermost, pod = in_pod[0], in_pod[-1]
        identity = names.identities[innermost.path]
        name, manifest = names.pods.get(identity.uid or ""), node.manifest(pod)
        reached = ReachedLimit(
            size_bytes=limited.sizes["memory.max"],
            is_pod_cgroup=limited.kind == "pod",
            pod=name,
            manifest=manifest,
            replicas=node.workloads.replicas_of(manifest, name),
            qos=limited.qos,
            container=names.containers.get(identity.container_id or ""),
            node_bytes=allocatable,
        )
        advice = double_limit(reached)
    return _StallAtLimit(stalled, limited, is_only_throttled, refaulted_bytes, advice)


def _may_need_higher_limit(finding: Finding) -> bool:
    """A short stall (INFO) needs no fix, and a suspected livelock (ERROR) has its workaround."""
    return finding.severity is Severity.WARNING


# Wording the finding


def _describe_throttling(finding: Finding, at_limit: _StallAtLimit | None) -> Finding:
    if at_limit is None:
        return finding
    if at_limit.is_thrashing:
        return _as_thrashing(finding, at_limit)
    # The advice for throttling already includes a higher limit.
    return evolve(finding, evidence={**finding.evidence, "limit_bytes": at_limit.limit})


def _describe_stall(stall: Finding, at_limit: _StallAtLimit | None, node: AuditedNode) -> Finding:
    if at_limit and at_limit.is_thrashing:
        return _as_thrashing(stall, at_limit)
    predicate = _stall_predicate(stall, node)
    summary = f"a cgroup {predicate}"
    if at_limit is None:
        return evolve(stall, summary=summary, predicate=predicate)
    return evolve(
        stall,
        summary=summary,
        predicate=predicate,
        message=f"{stall.message} The cgroup is at {_describe_bound(at_limit)}.",
        evidence={**stall.evidence, "limit_bytes": at_limit.limit},
        advice=unless_streaming(at_limit.advice),
    )


def _stall_predicate(stall: Finding, node: AuditedNode) -> str:
    cgroup = node.by_path.get(stall.path or "")
    if cgroup is None or not cgroup.is_at_limit:
        return "is stalled while it waits for memory"
    if _is_only_throttled(cgroup, node):
        return "is stalled by throttling at memory.high"
    return "is stalled at its memory limit"


def _as_thrashing(finding: Finding, stall: _StallAtLimit) -> Finding:
    bound = "memory.high" if stall.is_only_throttled else "its memory limit"
    return evolve(
        finding,
        summary=f"a container is thrashing at {bound}",
        predicate=f"is thrashing at {bound}",
        message=f"{finding.message} The cgroup is thrashing at {_describe_bound(stall)}, and has "
        f"reread {format_bytes(stall.refaulted_bytes)} of files that the kernel had dropped from "
        "the page cache.",
        evidence={
            **finding.evidence,
            "limit_bytes": stall.limit,
            "refaulted_bytes": stall.refaulted_bytes,
            "thrashing_stall_percent": _sustained_stall_percent(stall.stalled),
        },
        advice=stall.advice,
    )


def _describe_bound(stall: _StallAtLimit) -> str:
    if stall.is_only_throttled:
        high = format_bytes(stall.limited.sizes["memory.high"])
        return f"memory.high ({high}), where the kernel throttles it below its limit"
    return f"its {format_bytes(stall.limit)} limit"


def _sustained_stall_percent(cgroup: AuditedCgroup) -> float:
    """Return the lower of the shares of the last 10 and 60 seconds in which all tasks stalled."""
    pressure = cgroup.files.value("memory.pressure", parse_pressure)
    return min(pressure.full.avg10, pressure.full.avg60) if pressure else 0
