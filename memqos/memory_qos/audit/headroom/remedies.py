"""Advise how to free memory."""

from __future__ import annotations

from attrs import evolve

from memqos.base.quantity import format_bytes
from memqos.memory_qos.audit.audited import AuditedNode
from memqos.memory_qos.audit.headroom.daemons import (
    FREE_SHMEM,
    _Daemon,
    _daemons,
    _largest_daemons,
    _limit_leak,
)
from memqos.memory_qos.audit.headroom.node_memory import NodeMemory, _estimated_pods_excess, _spare
from memqos.memory_qos.audit.headroom.signals import _kubepods, _working_set
from memqos.memory_qos.plan.pod_edits import edit_memory
from memqos.reporting.advice import Advice, ReservationChange, fix


_MOVE_PODS = edit_memory(
    None,
    "Move pods to other nodes, or set resources.requests.memory and resources.limits.memory of "
    "the largest pods to match their usage.",
    for_any_pod=True,
    raises_request=True,
)


def _free_memory(memory: NodeMemory, node: AuditedNode) -> Advice:
    """Advise moving pods only if they hold most of the memory in use."""
    sizes = [_working_set(item) for item in _kubepods(node)]
    capacity, available = memory.capacity_bytes, memory.available_bytes
    if not sizes or None in sizes or capacity is None or available is None:
        return fix("Find out whether pods or the node's daemons use the memory.")
    used = capacity - available
    pods = sum(filter(None, sizes))
    if pods > used / 2:
        return _shrink_daemons(memory, node, _estimated_pods_excess(memory)) or _MOVE_PODS
    advice = fix("Find what uses the memory outside kubepods.")
    if memory.daemons_fix and (memory.daemons_bytes or 0) > (used - pods) / 2:
        advice = memory.daemons_fix
    share = f"The pods use only {format_bytes(pods)} of the {format_bytes(used)} in use."
    return evolve(advice, explanation=f"{share} {advice.explanation}")


def _shrink_daemons(memory: NodeMemory, node: AuditedNode, pods_excess: int) -> Advice | None:
    """Point to the daemons if they exceed their reservation more than pods do their requests."""
    if memory.daemons_bytes is None or memory.reserved_bytes is None:
        return None
    excess = memory.daemons_bytes - memory.reserved_bytes
    daemons = _daemons(node)
    if not daemons or excess <= pods_excess:
        return None
    leak = _stop_leak(_largest_daemons(daemons, node)[0], memory, node)
    return evolve(
        leak,
        explanation=f"The system daemons use {format_bytes(excess)} more than is reserved for "
        f"them. {leak.explanation} If the daemons need that memory, move pods to other nodes.",
    )


def _stop_leak(largest: _Daemon, memory: NodeMemory, node: AuditedNode) -> Advice:
    if largest.is_mostly_shmem:
        return fix(FREE_SHMEM)
    is_suspect = largest.may_restart and largest.size > _spare(memory)
    limit = _limit_leak(largest, node) if is_suspect else None
    return limit or fix("Check the largest daemons for a leak.")


def _lower_reservation(memory: NodeMemory, node: AuditedNode) -> Advice | None:
    """Advise a lower reservation if most of it, and a notable part of the node, is unused."""
    config, used, reserved = node.plan.config, memory.daemons_bytes, memory.reserved_bytes
    if used is None or reserved is None or reserved - used <= max(used, _spare(memory)):
        return None
    is_system = config.system_reserved_bytes >= config.kube_reserved_bytes
    setting = "systemReserved" if is_system else "kubeReserved"
    return fix(
        f"Lower {setting}, or move pods to other nodes. The reservations keep "
        f"{format_bytes(reserved)} from the pods, but the system daemons use only "
        f"{format_bytes(used)}.",
        setting=ReservationChange(setting, is_lower=True),
    )
