"""Run the checks of a node's headroom."""

from __future__ import annotations

from collections.abc import Iterator

from attrs import evolve

from memqos.base.quantity import format_bytes
from memqos.kubelet.config import MEMORY_AVAILABLE, eviction_threshold_bytes
from memqos.memory_qos.audit.audited import AuditedNode
from memqos.memory_qos.audit.headroom.daemons import (
    _daemons,
    _free_daemon,
    _largest_daemons,
    _list_daemons,
)
from memqos.memory_qos.audit.headroom.eviction import _check_eviction
from memqos.memory_qos.audit.headroom.kernel import _check_kernel
from memqos.memory_qos.audit.headroom.node_memory import NodeMemory
from memqos.memory_qos.audit.headroom.pods import _above_request, _pod_usages
from memqos.memory_qos.audit.headroom.remedies import _stop_leak
from memqos.memory_qos.audit.headroom.signals import (
    _allocatable_signal,
    _available,
    _counts_hugepages,
    _has_full_config,
    _Signal,
    allocatable_bytes,
)
from memqos.memory_qos.hierarchy import CgroupNames
from memqos.reporting.advice import MissingInput, ReservationChange, SkippedCheck
from memqos.reporting.findings import Finding, Report
from memqos.reporting.rules import memory_qos as rules


def check_headroom(node: AuditedNode, names: CgroupNames) -> tuple[NodeMemory, Report]:
    """Measure the node's memory as kubelet does, and check the thresholds and the reservations."""
    config, capacity = node.plan.config, node.plan.node.capacity_bytes
    is_known = _has_full_config(node)
    threshold, hard = None, 0
    if is_known and capacity is not None:
        soft = config.kubelet.eviction_soft.get(MEMORY_AVAILABLE)
        hard = eviction_threshold_bytes(config.kubelet.memory_available, capacity)
        threshold = max(hard, eviction_threshold_bytes(soft, capacity))
    available, allocatable = _available(node), _allocatable_signal(node)
    signals = [allocatable] if allocatable else []
    if available is not None and capacity is not None:
        signals.insert(0, _Signal(MEMORY_AVAILABLE, available, capacity, threshold, hard))
    daemons = _daemons(node)
    reserved = config.kube_reserved_bytes + config.system_reserved_bytes
    pods = list(_pod_usages(node, names))
    above = _above_request(pods)
    memory = NodeMemory(
        capacity_bytes=capacity,
        available_bytes=available,
        hugepage_bytes=0 if _counts_hugepages(node) else node.plan.node.hugepage_bytes or 0,
        eviction_threshold_bytes=threshold,
        allocatable_available_bytes=allocatable.available if allocatable else None,
        allocatable_threshold_bytes=allocatable.threshold if allocatable else None,
        daemons_bytes=None if daemons is None else sum(daemons.values()),
        reserved_bytes=reserved if is_known else None,
        allocatable_bytes=allocatable_bytes(node),
        above_request=tuple((pod.name, pod.working_set, pod.request) for pod in above),
        pod_excess=tuple((pod.name, max(0, pod.working_set - pod.request)) for pod in pods),
        daemons_fix=_free_daemon(_largest_daemons(daemons, node)[0], node) if daemons else None,
    )
    findings = [
        *_check_eviction(signals, memory, node, names),
        *_check_kernel(memory, node, pods),
        *_check_daemons(memory, daemons, node),
    ]
    return memory, Report(findings=findings, skipped=_skipped_checks(memory))


def _check_daemons(
    memory: NodeMemory, daemons: dict[str, int] | None, node: AuditedNode
) -> Iterator[Finding]:
    used, reserved = memory.daemons_bytes, memory.reserved_bytes
    if daemons is None or used is None or reserved is None or used <= reserved:
        return
    largest = _largest_daemons(daemons, node)
    advice = _stop_leak(largest[0], memory, node)
    explanation = (
        f"{advice.explanation} Raise kubeReserved or systemReserved only if the usage is normal."
    )
    total = f"only {format_bytes(reserved)}" if reserved else "no memory"
    yield Finding(
        rule=rules.RESERVATION_EXCEEDED,
        message="The system daemons outside kubepods have a working set of "
        f"{format_bytes(used)}, but kubeReserved and systemReserved reserve {total}. The "
        "scheduler can therefore give pods memory that is already in use. The most memory is "
        f"used by {_list_daemons(largest)}.",
        evidence={"expected": str(reserved), "actual": str(used)},
        advice=evolve(
            advice, explanation=explanation, setting=ReservationChange("systemReserved")
        ),
    )


def _skipped_checks(memory: NodeMemory) -> Iterator[SkippedCheck]:
    eviction, reservation = rules.EVICTION_HEADROOM.code, rules.RESERVATION_EXCEEDED.code
    if memory.capacity_bytes is None:
        yield SkippedCheck(eviction, MissingInput.NODE_CAPACITY)
    elif memory.available_bytes is None:
        yield SkippedCheck(eviction, MissingInput.MEMORY_STATISTICS)
    elif memory.eviction_threshold_bytes is None:
        yield SkippedCheck(eviction, MissingInput.KUBELET_CONFIG)
    if memory.daemons_bytes is None:
        yield SkippedCheck(reservation, MissingInput.DAEMON_CGROUPS)
    elif memory.reserved_bytes is None:
        yield SkippedCheck(reservation, MissingInput.KUBELET_CONFIG)
