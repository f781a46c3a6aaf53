"""Report that the kernel is running out of memory, although kubelet sees enough.

kubelet's ``memory.available`` can include memory that processes cannot get, such as hugepages and
the kernel's own. The *gap* is that signal minus the kernel's MemAvailable. With a large gap, the
OOM killer can act before kubelet evicts a pod.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from attrs import evolve

from memqos.base.quantity import format_bytes
from memqos.formats.meminfo import meminfo_bytes
from memqos.kubelet.config import may_be_static
from memqos.memory_qos.audit.audited import AuditedNode
from memqos.memory_qos.audit.headroom.node_memory import MeasuredNode
from memqos.memory_qos.audit.headroom.remedies import (
    advise_freeing_memory,
    advise_on_larger_excess,
)
from memqos.reporting.advice import Advice, fix
from memqos.reporting.findings import Finding
from memqos.reporting.rules import memory_qos as rules


# A cause is named if it accounts for at least this share of the gap.
_NOTABLE_PERCENT = 10


class _Gap(NamedTuple):
    """The gap and its known causes, in bytes. A cause that is too small to name is 0."""

    size: int
    watermarks: int
    hugepages: int


def check_kernel_memory(measured: MeasuredNode) -> Iterator[Finding]:
    """Report a node that is low on memory by the kernel's figure, but not by kubelet's."""
    memory, meminfo = measured.memory, measured.node.tree.meminfo
    kubelet_available = memory.available_bytes
    kernel_available = meminfo_bytes(meminfo, "MemAvailable")
    if kubelet_available is None or kernel_available is None:
        return
    if memory.is_low(kubelet_available) or not memory.is_low(kernel_available):
        return

    size = kubelet_available - kernel_available
    notable = size * _NOTABLE_PERCENT / 100
    # MemAvailable excludes the free memory below the watermarks (si_mem_available).
    watermarks = (meminfo_bytes(meminfo, "MemFree") or 0) - kernel_available
    gap = _Gap(
        size,
        watermarks=watermarks if watermarks >= notable else 0,
        hugepages=memory.hugepage_bytes if memory.hugepage_bytes >= notable else 0,
    )
    yield Finding(
        rule=rules.EVICTION_HEADROOM,
        message=_describe_gap(gap, kernel_available, kubelet_available),
        summary=f"the kernel has only {format_bytes(kernel_available)} of memory available",
        evidence={"actual": str(kubelet_available), "mem_available_bytes": kernel_available},
        advice=_advise_on_gap(gap, measured),
    )


def _describe_gap(gap: _Gap, kernel_available: int, kubelet_available: int) -> str:
    message = (
        f"The kernel's MemAvailable is only {format_bytes(kernel_available)}, so the kernel can "
        "OOM-kill processes before kubelet acts. kubelet's memory.available is "
        f"{format_bytes(kubelet_available)}."
    )
    if gap.watermarks:
        message += f" The kernel's watermarks hold back at least {format_bytes(gap.watermarks)}."
    if gap.hugepages:
        message += f" kubelet counts {format_bytes(gap.hugepages)} of hugepages as available."
    return message


def _advise_on_gap(gap: _Gap, measured: MeasuredNode) -> Advice:
    remedies = []
    if gap.watermarks:
        remedies.append("Check vm.min_free_kbytes and vm.watermark_scale_factor.")
    if gap.hugepages:
        # This sentence names a feature gate. It must be the last, because the report goes on to
        # say where `Advice.setting` is configured on this node.
        remedies.append(_hugepage_remedy(measured.node))

    if lower_usage := _advise_lower_usage(gap, measured):
        advice = evolve(lower_usage, explanation=" ".join((lower_usage.explanation, *remedies)))
    elif remedies:
        advice = fix(" ".join(remedies))
    else:
        advice = fix("Look for kernel memory, such as slab, in /proc/meminfo.")
    return evolve(advice, setting="featureGates") if gap.hugepages else advice


def _advise_lower_usage(gap: _Gap, measured: MeasuredNode) -> Advice | None:
    """Advise freeing the memory of pods or daemons, unless closing the gap would gain more."""
    if gap.size < measured.memory.margin_bytes:  # The two figures differ a little on every node.
        return advise_freeing_memory(measured)
    # The request of a pod that is not in the pod list is only an estimate.
    pods_excess = sum(pod.excess for pod in measured.pods if pod.is_listed)
    if measured.memory.daemons_excess_bytes + pods_excess <= gap.size:
        return None
    return advise_on_larger_excess(measured, pods_excess)


def _hugepage_remedy(node: AuditedNode) -> str:
    upgrade = "use kubelet 1.37 or later with the HugepageAwareEviction feature gate."
    if node.has_usable_config and not may_be_static(node.plan.config.kubelet):
        return f"Shrink the hugepage pool, or {upgrade}"
    # With the Static policy, kubelet does not start if the pool differs from its checkpoint.
    return f"Move pods to other nodes, or {upgrade}"
