"""Report a shortage that kubelet does not see."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from attrs import evolve

from memqos.base.quantity import format_bytes
from memqos.formats.meminfo import meminfo_bytes
from memqos.kubelet.config import may_be_static
from memqos.memory_qos.audit.audited import AuditedNode
from memqos.memory_qos.audit.headroom.node_memory import NodeMemory, _margin, _spare
from memqos.memory_qos.audit.headroom.pods import _PodUsage
from memqos.memory_qos.audit.headroom.remedies import _MOVE_PODS, _free_memory, _shrink_daemons
from memqos.memory_qos.audit.headroom.signals import _EXPLAINS_PERCENT
from memqos.reporting.advice import Advice, fix
from memqos.reporting.findings import Finding
from memqos.reporting.rules import memory_qos as rules


def _check_kernel(
    memory: NodeMemory, node: AuditedNode, pods: Sequence[_PodUsage]
) -> Iterator[Finding]:
    """Report that the kernel is running out of memory, although kubelet sees enough."""
    available, real = memory.available_bytes, meminfo_bytes(node.tree.meminfo, "MemAvailable")
    if available is None or real is None or not real < _margin(memory) <= available:
        return
    # MemAvailable excludes the free memory below the watermarks (si_mem_available).
    watermarks = (meminfo_bytes(node.tree.meminfo, "MemFree") or 0) - real
    hugepages = memory.hugepage_bytes
    significant = (available - real) * _EXPLAINS_PERCENT / 100
    message = (
        f"The kernel's MemAvailable is only {format_bytes(real)}, so the kernel can OOM-kill "
        f"processes before kubelet acts. kubelet's memory.available is {format_bytes(available)}."
    )
    remedies = []
    if watermarks >= significant:
        message += f" The kernel's watermarks hold back at least {format_bytes(watermarks)}."
        remedies.append("Check vm.min_free_kbytes and vm.watermark_scale_factor.")
    if hugepages >= significant:  # This comes last, because the place of the gate follows it.
        message += f" kubelet counts {format_bytes(hugepages)} of hugepages as available."
        remedies.append(_hugepage_remedy(node))
    advice = fix(" ".join(remedies) or "Look for kernel memory, such as slab, in /proc/meminfo.")
    if first := _free_memory_first(available - real, memory, node, pods):
        advice = evolve(first, explanation=" ".join((first.explanation, *remedies)))
    if hugepages >= significant:
        advice = evolve(advice, setting="featureGates")
    yield Finding(
        rule=rules.EVICTION_HEADROOM,
        message=message,
        summary=f"the kernel has only {format_bytes(real)} of memory available",
        evidence={"actual": str(available), "mem_available_bytes": real},
        advice=advice,
    )


def _free_memory_first(
    gap_bytes: int, memory: NodeMemory, node: AuditedNode, pods: Sequence[_PodUsage]
) -> Advice | None:
    """Advise freeing memory, unless the gap between kubelet's and the kernel's view matters more.

    `gap_bytes` is kubelet's ``memory.available`` minus the kernel's MemAvailable.
    """
    if gap_bytes < _spare(memory):  # The two figures differ a little on every node.
        return _free_memory(memory, node)
    daemons_excess = 0
    if memory.daemons_bytes is not None and memory.reserved_bytes is not None:
        daemons_excess = max(0, memory.daemons_bytes - memory.reserved_bytes)
    # The request of a pod that is not in the pod list is only an estimate.
    pods_excess = sum(max(0, pod.working_set - pod.request) for pod in pods if pod.is_listed)
    if daemons_excess + pods_excess <= gap_bytes:
        return None
    return _shrink_daemons(memory, node, pods_excess) or _MOVE_PODS


def _hugepage_remedy(node: AuditedNode) -> str:
    upgrade = "use kubelet 1.37 or later with the HugepageAwareEviction feature gate."
    if node.has_config and not may_be_static(node.plan.config.kubelet):
        return f"Shrink the hugepage pool, or {upgrade}"
    # With the Static policy, kubelet does not start if the pool differs from its checkpoint.
    return f"Move pods to other nodes, or {upgrade}"
