"""Explain why a pod stalls although it is below its own limits.

In a *shortage*, either the node or kubepods, the cgroup of all pods, is almost full. The kernel
then reclaims memory from any pod, so a higher limit for the stalled one would not help. kubelet
can end a shortage by evicting pods, but only if it has an eviction threshold for memory.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import NamedTuple

from attrs import evolve

from memqos.base.quantity import MIB, bytes_quantity
from memqos.formats.meminfo import meminfo_bytes
from memqos.kubelet.config import MEMORY_AVAILABLE, KubeletConfig, eviction_hard_with_memory
from memqos.memory_qos.audit.audited import AuditedNode
from memqos.memory_qos.audit.headroom.node_memory import MeasuredNode, NodeMemory
from memqos.memory_qos.audit.headroom.pods import Suspects, describe_suspects, find_suspects
from memqos.memory_qos.audit.headroom.remedies import (
    MOVE_PODS,
    advise_freeing_memory,
    advise_on_full_kubepods,
)
from memqos.memory_qos.hierarchy import CgroupNames
from memqos.memory_qos.model import KUBEPODS
from memqos.reporting.advice import Advice, ReservationChange, fix
from memqos.reporting.findings import Finding
from memqos.reporting.rules import memory_qos as rules


# A new threshold is a tenth of the node, between kubelet's default and the example in its docs.
_MIN_THRESHOLD_MIB, _MAX_THRESHOLD_MIB = 100, 500


class _Shortage(NamedTuple):
    reason: str  # a clause, such as "the node is short of memory"
    suspects: Suspects
    blames_pods: bool  # False if the system daemons are the probable cause
    advice: Advice


def explain_shortage(
    findings: Iterable[Finding], measured: MeasuredNode, names: CgroupNames
) -> Iterator[Finding]:
    """Yield all `findings`, and name a shortage as the cause of the stalls that it explains.

    Stalls must come before the findings about eviction, which can take over their advice. One more
    finding follows if kubelet should evict pods, but cannot.
    """
    node, memory = measured.node, measured.memory
    has_shortage = _has_shortage(measured)
    shortage = None  # It is diagnosed at the first stall that it explains.
    needs_eviction = False
    for finding in findings:
        if has_shortage and _is_pod_stall_below_limits(finding, node, names):
            shortage = shortage or _diagnose_shortage(measured)
            needs_eviction = True
            yield _with_shortage_as_cause(finding, shortage)
        elif shortage and finding.advice == MOVE_PODS:
            # A low eviction signal shows the same shortage, so the two fixes must agree.
            yield evolve(finding, advice=shortage.advice)
        else:
            if finding.rule == rules.EVICTION_HEADROOM:
                needs_eviction = True
            yield finding
    if needs_eviction and memory.eviction_threshold_bytes == 0:
        yield missing_threshold(memory, node.plan.config.kubelet)


def _has_shortage(measured: MeasuredNode) -> bool:
    if _is_kubepods_full(measured.node) or _is_node_low(measured):
        return True
    # The page cache that a stalled pod rereads counts as available, but not as free.
    return measured.memory.is_low(meminfo_bytes(measured.node.tree.meminfo, "MemFree"))


def _is_kubepods_full(node: AuditedNode) -> bool:
    return any(item.role == KUBEPODS and item.is_at_limit for item in node.cgroups)


def _is_node_low(measured: MeasuredNode) -> bool:
    """Return whether little memory is available, according to either kubelet or the kernel."""
    memory = measured.memory
    kernel_available = meminfo_bytes(measured.node.tree.meminfo, "MemAvailable")
    return memory.is_low(memory.available_bytes) or memory.is_low(kernel_available)


def _is_pod_stall_below_limits(finding: Finding, node: AuditedNode, names: CgroupNames) -> bool:
    if finding.rule != rules.PRESSURE:
        return False
    lineage = node.lineage(finding.path or "")
    in_pod = [cgroup for cgroup in lineage if names.identities[cgroup.path].uid]
    if not in_pod:
        return False
    return all(cgroup.usage is not None and not cgroup.is_at_limit for cgroup in in_pod)


def _diagnose_shortage(measured: MeasuredNode) -> _Shortage:
    memory, suspects = measured.memory, find_suspects(measured.pods)
    if _is_kubepods_full(measured.node) and not _is_node_low(measured):
        return _Shortage(
            reason="the pods are at their combined limit",
            suspects=suspects,
            blames_pods=True,
            advice=advise_on_full_kubepods(measured),
        )
    return _Shortage(
        reason="the node is short of memory",
        suspects=suspects,
        blames_pods=memory.pods_excess_bytes >= memory.daemons_excess_bytes,
        advice=advise_freeing_memory(measured),
    )


def _with_shortage_as_cause(stall: Finding, shortage: _Shortage) -> Finding:
    sentences = [
        stall.message,
        f"The pod has not reached a limit of its own, but {shortage.reason}.",
    ]
    if shortage.blames_pods:
        sentences += describe_suspects(shortage.suspects)
    return evolve(
        stall,
        message=" ".join(sentences),
        summary=f"a pod is stalled because {shortage.reason}",
        predicate=f"is stalled because {shortage.reason}",
        evidence={**stall.evidence, "pods": shortage.suspects.names},
        advice=shortage.advice,
    )


def missing_threshold(memory: NodeMemory, config: KubeletConfig) -> Finding:
    """Report that a node that is or was short of memory has no eviction threshold for it."""
    tenth_mib = (memory.capacity_bytes or 0) // 10 // MIB
    size = bytes_quantity(min(max(tenth_mib, _MIN_THRESHOLD_MIB), _MAX_THRESHOLD_MIB) * MIB)
    value = eviction_hard_with_memory(config, str(size))
    explanation = f"Add {MEMORY_AVAILABLE} to evictionHard, with {size} as a starting point."
    if len(value) > 1:
        explanation += " Keep the other signals, because the new value replaces all of them."
    return Finding(
        rule=rules.NO_EVICTION_THRESHOLD,
        message="kubelet will never evict a pod to free memory, because it has no eviction "
        "threshold for memory. When memory runs out, processes stall or are OOM-killed instead.",
        advice=fix(explanation, setting=ReservationChange("evictionHard", value)),
    )
