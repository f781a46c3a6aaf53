"""Explain a system daemon's stall or OOM kill by a reservation that kubelet enforces.

If enforceNodeAllocatable includes system-reserved or kube-reserved, kubelet sets that reservation
as the memory.max of the daemons' cgroup. A daemon can then be killed while the node has memory to
spare, and although its own unit has no limit.
"""

from __future__ import annotations

from attrs import evolve

from memqos.base.quantity import format_bytes
from memqos.memory_qos.audit.audited import AuditedCgroup, AuditedNode
from memqos.memory_qos.audit.headroom.daemons import FREE_SHMEM
from memqos.memory_qos.model import KUBE_RESERVED, SYSTEM_RESERVED
from memqos.reporting.advice import ReservationChange, fix
from memqos.reporting.findings import Finding
from memqos.reporting.rules import memory_qos as rules


def with_enforced_reservation(finding: Finding, node: AuditedNode) -> Finding:
    """Name the cause of a kill or stall if it is such a limit. Otherwise, return it unchanged."""
    limited = _nearest_reached_limit(finding, node)
    if limited is None:
        return finding
    if limited.role == SYSTEM_RESERVED:
        setting, reserved = "systemReserved", node.plan.config.system_reserved_bytes
    elif limited.role == KUBE_RESERVED:
        setting, reserved = "kubeReserved", node.plan.config.kube_reserved_bytes
    else:
        return finding
    # The kernel rounds the limit down to a page.
    is_set_by_kubelet = 0 <= reserved - limited.sizes["memory.max"] < node.plan.node.page_size
    return _with_reservation_as_cause(finding, limited, setting) if is_set_by_kubelet else finding


def _nearest_reached_limit(finding: Finding, node: AuditedNode) -> AuditedCgroup | None:
    """Return the finding's cgroup or its nearest ancestor that ran into a limit of its own."""
    lineage = node.lineage(finding.path or "")
    if finding.rule == rules.OOM_KILL:  # A kill frees memory, so only the counters still show it.
        return next((cgroup for cgroup in lineage if _own_ooms(cgroup, node)), None)
    return next((cgroup for cgroup in lineage if cgroup.is_at_limit), None)


def _own_ooms(cgroup: AuditedCgroup, node: AuditedNode) -> int:
    """Return how often the cgroup's own memory.max invoked the OOM killer."""
    if "memory.events.local" in (cgroup.actual or {}):
        return cgroup.stat("oom", "memory.events.local")
    # memory.events includes the children, unless the tree is mounted with memory_localevents.
    children = () if node.tree.local_events else node.children.get(cgroup.path, ())
    inherited = sum(child.event_count("oom") for child in children)
    return max(0, cgroup.event_count("oom") - inherited)


def _with_reservation_as_cause(finding: Finding, limited: AuditedCgroup, setting: str) -> Finding:
    limit = limited.sizes["memory.max"]
    if limited.stat("shmem") > limit / 2:
        check = f"The daemons' memory is mostly in tmpfs or shared memory. {FREE_SHMEM}"
    else:
        check = "Check the daemons for a leak."
    effect = "had an OOM kill" if finding.rule == rules.OOM_KILL else "is stalled"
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
