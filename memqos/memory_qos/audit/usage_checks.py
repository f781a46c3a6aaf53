"""Report the throttling, stalls and OOM kills that a single reading of the cgroups proves."""

from __future__ import annotations

from collections.abc import Iterator

from attrs import evolve

from memqos.base.quantity import format_bytes
from memqos.cgroup.paths import parent_of
from memqos.cgroup.pressure import parse_pressure
from memqos.cgroup.tree import CgroupFiles, CgroupTree
from memqos.cgroup.values import MAX
from memqos.memory_qos.audit.audited import AuditedCgroup, AuditedNode
from memqos.memory_qos.audit.event_checks import event_findings, stop_throttling
from memqos.memory_qos.audit.events import CounterSample, event_delta
from memqos.memory_qos.audit.headroom.signals import allocatable_bytes
from memqos.memory_qos.audit.kill_checks import _check_kills
from memqos.memory_qos.audit.reserved_limits import _with_enforced_limit
from memqos.memory_qos.audit.throttling_checks import _check_throttling, _never_throttles
from memqos.memory_qos.hierarchy import CgroupNames
from memqos.memory_qos.sizing import ReachedLimit, double_limit, only_if
from memqos.reporting.findings import Finding, Severity
from memqos.reporting.rules import memory_qos as rules


# A cgroup thrashes if it has read back this multiple of its limit. Streaming reads nothing twice.
_THRASHING_RATIO = 3


def usage_findings(node: AuditedNode, names: CgroupNames) -> Iterator[Finding]:
    """Check for throttling, for stalls with other causes, and for earlier OOM kills."""
    node_bytes = allocatable_bytes(node)
    throttling = [
        _with_own_limit(item, node, names, node_bytes)
        for cgroup in node.tree.cgroups
        for item in _check_throttling(cgroup, node)
    ]
    yield from throttling
    causes = {item.path: item for item in throttling if item.severity > Severity.INFO}
    for stall in _pressure_findings(node.tree):
        # The tasks of a cgroup are also throttled by the memory.high of its ancestors.
        path = stall.path
        while path and path not in causes:
            path = parent_of(path)
        cause = causes.get(path)
        if cause:
            yield evolve(stall, cause=cause.cause, advice=cause.advice)
        elif not _is_released(stall.path or "", node):
            predicate = _stall_predicate(stall, node)
            summarized = evolve(stall, summary=f"a cgroup {predicate}", predicate=predicate)
            yield _with_enforced_limit(_with_own_limit(summarized, node, names, node_bytes), node)
    for kill in _check_kills(node.tree):
        yield _with_enforced_limit(kill, node)


def _pressure_findings(tree: CgroupTree) -> Iterator[Finding]:
    pressures = {item.path: item.value("memory.pressure", parse_pressure) for item in tree.cgroups}
    deltas = {
        path: event_delta(CounterSample(), CounterSample(pressure=pressure))
        for path, pressure in pressures.items()
        if path != "/" and pressure is not None and pressure.full.avg10
    }
    return event_findings(deltas)


def _is_released(path: str, node: AuditedNode) -> bool:
    """Return whether a container's pressure is left over from a memory.high that was cleared."""
    lineage = list(node.lineage(path))
    pod = next((item for item in lineage if item.kind == "pod"), None)
    if pod is None or pod is lineage[0] or "memory.events" not in (pod.actual or {}):
        return False
    own = lineage[: lineage.index(pod)]  # crun runs a container in a child cgroup.
    return (
        lineage[0].stat("high", "memory.events") > 0
        and all((item.actual or {}).get("memory.high", "").strip() == "max" for item in own)
        and not any(item.stat("max", "memory.events") for item in (*own, pod))
    )


def _stall_predicate(stall: Finding, node: AuditedNode) -> str:
    cgroup = node.by_path.get(stall.path or "")
    if cgroup is None or not cgroup.is_at_limit:
        return "is stalled while it waits for memory"
    if _is_only_throttled(cgroup, node):
        return "is stalled by throttling at memory.high"
    return "is stalled at its memory limit"


def _is_only_throttled(cgroup: AuditedCgroup, node: AuditedNode) -> bool:
    """Return whether reclaim at memory.high has kept a cgroup from every limit of its pod."""
    full = (item for item in node.lineage(cgroup.path) if item.kind == "pod" and item.is_at_limit)
    if any(item.stat("max", "memory.events") for item in (cgroup, *full)):
        return False
    return cgroup.sizes["memory.high"] < MAX and cgroup.stat("high", "memory.events") > 0


def _with_own_limit(
    stall: Finding, node: AuditedNode, names: CgroupNames, node_bytes: int | None
) -> Finding:
    """Advise a higher limit for a container that stalls at its limit, and say if it thrashes."""
    in_pod = [item for item in node.lineage(stall.path or "") if item.kind in ("pod", "container")]
    full = [item for item in in_pod if item.is_at_limit and item.sizes["memory.max"] < MAX]
    if stall.severity is not Severity.WARNING or not full:
        return stall
    limited = min(full, key=lambda item: item.sizes["memory.max"])
    limit, identity = limited.sizes["memory.max"], names.identities[in_pod[0].path]
    reached = ReachedLimit(
        size_bytes=limit,
        is_pod_cgroup=limited.kind == "pod",
        pod=names.pods.get(identity.uid or ""),
        manifest=node.pods.get(in_pod[-1].pod or ""),
        qos=limited.qos,
        container=names.containers.get(identity.container_id or ""),
        node_bytes=node_bytes,
    )
    stall = evolve(stall, evidence={**stall.evidence, "limit_bytes": limit})
    stalled = node.by_path[stall.path or ""]
    refaulted = stalled.stat("workingset_refault_file") * node.plan.node.page_size
    bound, sized_bound = "its memory limit", f"its {format_bytes(limit)} limit"
    advice = double_limit(reached)
    if _is_only_throttled(limited, node):
        if _never_throttles(node):
            advice = stop_throttling(limited.path, in_kubepods=True, is_leftover=True)
        bound = "memory.high"
        high = format_bytes(limited.sizes[bound])
        sized_bound = f"memory.high ({high}), where the kernel throttles it below its limit"
    if refaulted >= _THRASHING_RATIO * limit:
        return evolve(
            stall,
            summary=f"a container is thrashing at {bound}",
            predicate=f"is thrashing at {bound}",
            message=f"{stall.message} The cgroup is thrashing at {sized_bound}, and has reread "
            f"{format_bytes(refaulted)} of files that the kernel had dropped from the page cache.",
            evidence={
                **stall.evidence,
                "refaulted_bytes": refaulted,
                "thrashing_stall_percent": _sustained_stall_percent(stalled),
            },
            advice=advice,
        )
    if stall.rule == rules.THROTTLED:  # Its advice already includes a higher limit.
        return stall
    condition = (
        "A container that reads or writes each file only once needs no change. If it rereads its "
        "files"
    )
    return evolve(
        stall,
        message=f"{stall.message} The cgroup is at {sized_bound}.",
        advice=only_if(condition, advice),
    )


def _sustained_stall_percent(cgroup: AuditedCgroup) -> float:
    """Return the lower of the shares of the last 10 and 60 seconds in which all tasks stalled."""
    files = CgroupFiles(cgroup.path, 0, cgroup.actual or {})
    pressure = files.value("memory.pressure", parse_pressure)
    return min(pressure.full.avg10, pressure.full.avg60) if pressure else 0
