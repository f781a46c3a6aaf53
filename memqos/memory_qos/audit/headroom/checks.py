"""Check a node's *headroom*: the memory that is left before pods are evicted or killed.

It can run out by kubelet's figures or by the kernel's. It is also smaller than the scheduler
assumes if the system daemons use more than is reserved for them.
"""

from __future__ import annotations

from collections.abc import Iterator

from attrs import evolve

from memqos.base.quantity import format_bytes
from memqos.memory_qos.audit.headroom.daemons import list_daemons
from memqos.memory_qos.audit.headroom.eviction import check_eviction
from memqos.memory_qos.audit.headroom.kernel import check_kernel_memory
from memqos.memory_qos.audit.headroom.node_memory import MeasuredNode, NodeMemory
from memqos.memory_qos.audit.headroom.remedies import advise_on_daemons_excess
from memqos.reporting.advice import ReservationChange
from memqos.reporting.findings import Finding
from memqos.reporting.missing_inputs import MissingInput, SkippedCheck
from memqos.reporting.report import Report
from memqos.reporting.rules import memory_qos as rules


def check_headroom(measured: MeasuredNode) -> Report:
    """Compare a node's usage with its eviction thresholds and its reservations."""
    findings = [
        *check_eviction(measured),
        *check_kernel_memory(measured),
        *_check_reservation(measured),
    ]
    return Report(findings=findings, skipped=_skipped_checks(measured.memory))


def _check_reservation(measured: MeasuredNode) -> Iterator[Finding]:
    used, reserved = measured.memory.daemons_bytes, measured.memory.reserved_bytes
    if used is None or reserved is None or used <= reserved:
        return
    advice = advise_on_daemons_excess(measured)
    explanation = (
        f"{advice.explanation} Raise kubeReserved or systemReserved only if the usage is normal."
    )
    total = f"only {format_bytes(reserved)}" if reserved else "no memory"
    yield Finding(
        rule=rules.RESERVATION_EXCEEDED,
        message="The system daemons outside kubepods have a working set of "
        f"{format_bytes(used)}, but kubeReserved and systemReserved reserve {total}. The "
        "scheduler can therefore give pods memory that is already in use. The most memory is "
        f"used by {list_daemons(measured.largest_daemons)}.",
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
