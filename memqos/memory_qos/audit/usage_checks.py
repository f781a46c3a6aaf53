"""Report the throttling, stalls and OOM kills that a single reading of the cgroups proves."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator

from attrs import evolve

from memqos.base.quantity import format_bytes
from memqos.base.wording import counted
from memqos.cgroup.paths import find_pod, parent_of
from memqos.cgroup.pressure import parse_pressure
from memqos.cgroup.tree import CgroupFiles, CgroupTree
from memqos.cgroup.values import MAX, parse_flat
from memqos.core.calculator import memory_high
from memqos.manifests.pod import to_bytes
from memqos.memory_qos.audit.event_checks import (
    PRESSURE_LIVELOCK,
    PRESSURE_SIGNIFICANT,
    event_findings,
    kernel_log_advice,
    stop_throttling,
)
from memqos.memory_qos.audit.events import CounterSample, event_delta
from memqos.memory_qos.audit.expected import AuditedCgroup, AuditedNode
from memqos.memory_qos.audit.headroom import FREE_SHMEM, allocatable_bytes
from memqos.memory_qos.audit.version_match import set_by_other_versions
from memqos.memory_qos.hierarchy import CgroupNames, identify
from memqos.memory_qos.model import KUBE_RESERVED, KUBEPODS, SYSTEM_RESERVED
from memqos.memory_qos.plan.usage_checks import limit_with_headroom
from memqos.memory_qos.sizing import ReachedLimit, double_limit, only_if
from memqos.reporting.advice import ReservationChange, fix, no_action
from memqos.reporting.findings import Finding, Severity
from memqos.reporting.rules import memory_qos as rules
from memqos.reporting.rules.postmortem import OUTSIDE_POD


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


def has_unexplained_stall(node: AuditedNode) -> bool:
    """Return whether a stalled container lacks a file that would show if it is throttled."""
    containers = {item.path for item in node.cgroups if item.kind == "container"}
    for cgroup in node.tree.cgroups:
        if cgroup.path in containers and {"memory.current", "memory.high"} - cgroup.files.keys():
            pressure = cgroup.value("memory.pressure", parse_pressure)
            if pressure and pressure.some.avg10:
                return True
    return False


def _check_throttling(cgroup: CgroupFiles, node: AuditedNode) -> Iterator[Finding]:
    """Report usage above memory.high together with pressure. The thresholds are KEP-2570's."""
    audited = node.by_path.get(cgroup.path)
    if audited is None or audited.usage is None or audited.usage <= audited.sizes["memory.high"]:
        return
    usage, high = audited.usage, audited.sizes["memory.high"]
    pressure = cgroup.value("memory.pressure", parse_pressure)
    if pressure is None:
        return
    stat = cgroup.value("memory.stat", parse_flat) or {}
    cache = stat["file"] - stat.get("shmem", 0) if "file" in stat else None
    # If dropping the page cache would not be enough, one stalled task is already stuck.
    is_stuck = cache is not None and usage - cache > high
    is_mostly_cache = cache is not None and cache > usage / 2 and not is_stuck
    level = pressure.some.avg10 if is_stuck else pressure.full.avg10
    if not level:
        return
    message = (
        f"The kernel is throttling the cgroup because its usage ({format_bytes(usage)}) is above "
        f"memory.high ({format_bytes(high)}). Its tasks stalled for {level:g}% of the last 10s."
    )
    if cache is not None:
        amount = format_bytes(cache) if cache >= usage / 100 else "Almost none"
        message += f" {amount} of its usage is page cache."
    finding = Finding(
        rule=rules.THROTTLED,
        path=cgroup.path,
        pod=audited.pod,
        container=audited.container,
        message=message,
        summary="a cgroup is throttled at memory.high",
        predicate="is throttled at memory.high",
        evidence={"actual": str(level)},
        advice=stop_throttling(
            cgroup.path,
            in_kubepods=audited.qos is not None,
            limit=_limit_for_usage(audited, node),
            manifest=node.pods.get(audited.pod or ""),
            distribution=node.plan.config.kubelet.source.distribution,
            is_leftover=_never_throttles(node),
            may_leak=not is_mostly_cache,
        ),
        cause=(cgroup.path, "throttling"),
    )
    if level <= PRESSURE_SIGNIFICANT:
        advice = no_action("The stalls are short.")
        finding = evolve(finding, severity=Severity.INFO, advice=advice)
    elif level > PRESSURE_LIVELOCK and not is_mostly_cache:
        yield evolve(
            finding,
            rule=rules.LIVELOCK_SUSPECTED,
            severity=Severity.ERROR,
            summary="a cgroup is stalled by throttling at memory.high",
            predicate="is stalled by throttling at memory.high",
        )
    yield finding


def _never_throttles(node: AuditedNode) -> bool:
    """Return whether kubelet is known to set no memory.high, whichever version it may be."""
    config = node.plan.config
    if not node.has_config or config.throttles:
        return False
    return "memory.high" not in set_by_other_versions(config)


def _limit_for_usage(cgroup: AuditedCgroup, node: AuditedNode) -> int | None:
    """Return the limit that lifts memory.high above the usage, which throttling holds down.

    Return None unless the request, the limit and the configured factor explain memory.high, and
    the new limit fits on the node.
    """
    plan, sizes = node.plan, cgroup.sizes
    if not (node.has_config and plan.config.throttles and plan.config.factor and cgroup.usage):
        return None
    request = sizes["memory.min"] or sizes["memory.low"]
    for container in node.pods[cgroup.pod].containers if cgroup.pod else ():
        if container.name == cgroup.container:
            request = to_bytes(container.requests.memory)
    high = memory_high(request, sizes["memory.max"], None, plan.config.factor, plan.node.page_size)
    if high != sizes["memory.high"]:
        return None
    limit = limit_with_headroom(plan, request, cgroup.usage)
    return limit if limit <= (allocatable_bytes(node) or MAX) else None


def _pressure_findings(tree: CgroupTree) -> Iterator[Finding]:
    pressures = {item.path: item.value("memory.pressure", parse_pressure) for item in tree.cgroups}
    deltas = {
        path: event_delta(CounterSample(), CounterSample(pressure=pressure))
        for path, pressure in pressures.items()
        if path != "/" and pressure is not None and pressure.full.avg10
    }
    return event_findings(deltas)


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


def _with_enforced_limit(finding: Finding, node: AuditedNode) -> Finding:
    """Name the cause of a daemon's kill or stall, if it is a limit from enforceNodeAllocatable."""
    is_kill = finding.rule == rules.OOM_KILL
    lineage = node.lineage(finding.path or "")
    limited = next(
        (item for item in lineage if (_own_ooms(item, node) if is_kill else item.is_at_limit)),
        None,
    )
    if limited is None or limited.role not in (SYSTEM_RESERVED, KUBE_RESERVED):
        return finding
    config, limit = node.plan.config, limited.sizes["memory.max"]
    setting, reserved = (
        ("systemReserved", config.system_reserved_bytes)
        if limited.role == SYSTEM_RESERVED
        else ("kubeReserved", config.kube_reserved_bytes)
    )
    if not 0 <= reserved - limit < node.plan.node.page_size:  # kubelet did not set this limit.
        return finding
    check = "Check the daemons for a leak."
    if limited.stat("shmem") > limit / 2:
        check = f"The daemons' memory is mostly in tmpfs or shared memory. {FREE_SHMEM}"
    effect = "had an OOM kill" if is_kill else "is stalled"
    return evolve(
        finding,
        message=f"{finding.message} {limited.path} reached its {format_bytes(limit)} limit, which "
        f"kubelet sets because enforceNodeAllocatable includes {limited.role}.",
        summary=f"a system daemon {effect} at the {setting} limit",
        predicate=f"{effect} at the {setting} limit",
        evidence={**finding.evidence, "ancestor": limited.path},
        advice=fix(
            f"{check} If their usage is normal, raise {setting}.memory. Alternatively, remove "
            f"{limited.role} from enforceNodeAllocatable, although the limit will stay until the "
            "node reboots.",
            setting=ReservationChange(setting),
        ),
        cause=(limited.path, "limit"),
    )


def _own_ooms(cgroup: AuditedCgroup, node: AuditedNode) -> int:
    """Return how often the cgroup's own memory.max invoked the OOM killer."""

    def count(item: AuditedCgroup, file: str) -> int:
        files = CgroupFiles(item.path, 0, item.actual or {})
        return (files.value(file, parse_flat) or {}).get("oom", 0)

    if "memory.events.local" in (cgroup.actual or {}):
        return count(cgroup, "memory.events.local")
    children = () if node.tree.local_events else node.children.get(cgroup.path, ())
    inherited = sum(count(child, "memory.events") for child in children)
    return max(0, count(cgroup, "memory.events") - inherited)
