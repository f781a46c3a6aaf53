"""Explain kills and stalls at an enforced reservation."""

from __future__ import annotations

from attrs import evolve

from memqos.base.quantity import format_bytes
from memqos.cgroup.tree import CgroupFiles
from memqos.cgroup.values import parse_flat
from memqos.memory_qos.audit.audited import AuditedCgroup, AuditedNode
from memqos.memory_qos.audit.headroom.daemons import FREE_SHMEM
from memqos.memory_qos.model import KUBE_RESERVED, SYSTEM_RESERVED
from memqos.reporting.advice import ReservationChange, fix
from memqos.reporting.findings import Finding
from memqos.reporting.rules import memory_qos as rules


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
