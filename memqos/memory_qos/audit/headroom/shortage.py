"""Explain the stalls on a full node."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import NamedTuple

from attrs import evolve

from memqos.base.quantity import bytes_quantity
from memqos.formats.meminfo import meminfo_bytes
from memqos.kubelet.config import MEMORY_AVAILABLE, KubeletConfig
from memqos.memory_qos.audit.audited import AuditedNode
from memqos.memory_qos.audit.headroom.node_memory import (
    NodeMemory,
    _estimated_pods_excess,
    _margin,
)
from memqos.memory_qos.audit.headroom.pods import _largest_pods, _pod_usages, _PodUsage
from memqos.memory_qos.audit.headroom.remedies import (
    _MOVE_PODS,
    _free_memory,
    _lower_reservation,
    _shrink_daemons,
)
from memqos.memory_qos.audit.headroom.signals import _MIB
from memqos.memory_qos.hierarchy import CgroupNames
from memqos.memory_qos.model import KUBEPODS
from memqos.reporting.advice import Advice, ReservationChange, fix
from memqos.reporting.findings import Finding
from memqos.reporting.rules import memory_qos as rules


# A new threshold is a tenth of the node, between kubelet's default and the example in its docs.
_MIN_THRESHOLD_MIB, _MAX_THRESHOLD_MIB = 100, 500


class _Shortage(NamedTuple):
    reason: str
    details: str
    pods: list[_PodUsage]
    advice: Advice

    def explain(self, stall: Finding) -> Finding:
        return evolve(
            stall,
            message=f"{stall.message} The pod has not reached a limit of its own, but "
            f"{self.reason}.{self.details}",
            summary=f"a pod is stalled because {self.reason}",
            predicate=f"is stalled because {self.reason}",
            evidence={**stall.evidence, "pods": [pod.name for pod in self.pods]},
            advice=self.advice,
        )


def explain_shortage(
    findings: Iterable[Finding], memory: NodeMemory, node: AuditedNode, names: CgroupNames
) -> Iterator[Finding]:
    """Explain the stalls of pods below their limits, and report if kubelet cannot evict."""
    shortage, needs_eviction = None, False
    is_short = _is_short(memory, node)
    for finding in findings:
        if is_short and finding.rule == rules.PRESSURE and _is_below_limits(finding, node, names):
            shortage = shortage or _describe_shortage(memory, node, names)
            needs_eviction = True
            yield shortage.explain(finding)
        elif shortage and finding.advice == _MOVE_PODS:
            # The eviction signal follows the stalls, and shows the same shortage.
            yield evolve(finding, advice=shortage.advice)
        else:
            needs_eviction |= finding.rule == rules.EVICTION_HEADROOM
            yield finding
    if needs_eviction and memory.eviction_threshold_bytes == 0:
        yield missing_threshold(memory, node.plan.config.kubelet)


def _is_short(memory: NodeMemory, node: AuditedNode) -> bool:
    """Return whether the node, or the part of it that pods may use, is almost full."""
    # The page cache that a stalled pod rereads counts as available, but not as free.
    return _is_kubepods_full(node) or _is_low(memory, node, "MemAvailable", "MemFree")


def _is_kubepods_full(node: AuditedNode) -> bool:
    return any(item.role == KUBEPODS and item.is_at_limit for item in node.cgroups)


def _is_low(memory: NodeMemory, node: AuditedNode, *fields: str) -> bool:
    """Return whether memory.available or a field of /proc/meminfo is close to the threshold."""
    sizes = (memory.available_bytes, *(meminfo_bytes(node.tree.meminfo, name) for name in fields))
    return any(size is not None and size < _margin(memory) for size in sizes)


def _is_below_limits(stall: Finding, node: AuditedNode, names: CgroupNames) -> bool:
    """Return whether a stall is in a pod, and no limit of that pod explains it."""
    in_pod = [item for item in node.lineage(stall.path or "") if names.identities[item.path].uid]
    return bool(in_pod) and all(item.usage is not None and not item.is_at_limit for item in in_pod)


def _describe_shortage(memory: NodeMemory, node: AuditedNode, names: CgroupNames) -> _Shortage:
    details, pods = _largest_pods(list(_pod_usages(node, names)))
    if _is_kubepods_full(node) and not _is_low(memory, node, "MemAvailable"):
        advice = _lower_reservation(memory, node) or _MOVE_PODS
        return _Shortage("the pods are at their combined limit", details, pods, advice)
    if _shrink_daemons(memory, node, _estimated_pods_excess(memory)):
        details = ""  # The pods are not the cause.
    return _Shortage("the node is short of memory", details, pods, _free_memory(memory, node))


def missing_threshold(memory: NodeMemory, config: KubeletConfig) -> Finding:
    """Report that a node that is or was short of memory has no eviction threshold for it."""
    tenth_mib = (memory.capacity_bytes or 0) // 10 // _MIB
    size = bytes_quantity(min(max(tenth_mib, _MIN_THRESHOLD_MIB), _MAX_THRESHOLD_MIB) * _MIB)
    value = {**(config.eviction_hard or {}), MEMORY_AVAILABLE: str(size)}
    explanation = f"Add {MEMORY_AVAILABLE} to evictionHard, with {size} as a starting point."
    if len(value) > 1:
        explanation += " Keep the other signals, because the new value replaces all of them."
    return Finding(
        rule=rules.NO_EVICTION_THRESHOLD,
        message="kubelet will never evict a pod to free memory, because it has no eviction "
        "threshold for memory. When memory runs out, processes stall or are OOM-killed instead.",
        advice=fix(explanation, setting=ReservationChange("evictionHard", value)),
    )
