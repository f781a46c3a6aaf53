"""Report the cgroups that are throttled now."""

from __future__ import annotations

from collections.abc import Iterator

from attrs import evolve

from memqos.base.quantity import format_bytes
from memqos.cgroup.pressure import parse_pressure
from memqos.cgroup.tree import CgroupFiles
from memqos.cgroup.values import MAX, parse_flat
from memqos.core.calculator import memory_high
from memqos.manifests.pod import to_bytes
from memqos.memory_qos.audit.audited import AuditedCgroup, AuditedNode
from memqos.memory_qos.audit.event_checks import (
    PRESSURE_LIVELOCK,
    PRESSURE_SIGNIFICANT,
    stop_throttling,
)
from memqos.memory_qos.audit.headroom.signals import allocatable_bytes
from memqos.memory_qos.audit.version_match import set_by_other_versions
from memqos.memory_qos.plan.usage_checks import limit_with_headroom
from memqos.reporting.advice import no_action
from memqos.reporting.findings import Finding, Severity
from memqos.reporting.rules import memory_qos as rules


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


def has_unexplained_stall(node: AuditedNode) -> bool:
    """Return whether a stalled container lacks a file that would show if it is throttled."""
    containers = {item.path for item in node.cgroups if item.kind == "container"}
    for cgroup in node.tree.cgroups:
        if cgroup.path in containers and {"memory.current", "memory.high"} - cgroup.files.keys():
            pressure = cgroup.value("memory.pressure", parse_pressure)
            if pressure and pressure.some.avg10:
                return True
    return False
