"""Report imminent evictions."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

from attrs import evolve

from memqos.base.quantity import format_bytes
from memqos.base.wording import join_words
from memqos.formats.meminfo import meminfo_bytes
from memqos.kubelet.config import ALLOCATABLE_AVAILABLE, MEMORY_AVAILABLE
from memqos.memory_qos.audit.audited import AuditedNode
from memqos.memory_qos.audit.headroom.node_memory import NodeMemory, _spare
from memqos.memory_qos.audit.headroom.pods import (
    _eviction_rank,
    _largest_pods,
    _list_pods,
    _pod_usages,
    _PodUsage,
)
from memqos.memory_qos.audit.headroom.remedies import _MOVE_PODS, _free_memory
from memqos.memory_qos.audit.headroom.signals import (
    _EXPLAINS_PERCENT,
    _LISTED,
    _active_file,
    _active_kubepods,
    _Signal,
)
from memqos.memory_qos.hierarchy import CgroupNames
from memqos.memory_qos.plan.pod_edits import edit_memory
from memqos.reporting.advice import Advice, Command, Step, fix, workaround
from memqos.reporting.findings import Finding, Severity
from memqos.reporting.rules import memory_qos as rules


_DROP_CACHE = Command(("sysctl", "vm.drop_caches=1"), needs_root=True)
_CACHE_IS_REREAD = (
    "After the cache is dropped, every workload will read its files from disk again."
)


def _check_eviction(
    signals: Iterable[_Signal], memory: NodeMemory, node: AuditedNode, names: CgroupNames
) -> Iterator[Finding]:
    """Report the signal that is nearer to its threshold, if it is close."""
    signal = min(signals, key=lambda item: (not item.is_below_hard, item.headroom), default=None)
    if signal is None or signal.headroom >= _spare(memory):
        return
    available = format_bytes(signal.available)
    holder = "the node has" if signal.name == MEMORY_AVAILABLE else "the node's pods have"
    message = _describe_signal(signal)
    summary = f"{holder} only {available} of memory available"
    if signal.threshold:
        state = "of memory is available" if signal.name == MEMORY_AVAILABLE else "is left for pods"
        verb = "will" if signal.is_below_hard else "may"
        summary = f"kubelet {verb} evict pods because only {available} {state}"
    pods = list(_pod_usages(node, names))
    advice = _free_memory(memory, node) if signal.name == MEMORY_AVAILABLE else _MOVE_PODS
    if cache := _active_cache(signal, memory, node):
        if signal.threshold == 0:  # Nothing acts on the signal, and the kernel has enough memory.
            return
        message += (
            f" {format_bytes(cache)} of the usage is active page cache, which kubelet counts as "
            "used although the kernel can reclaim it."
        )
        summary = f"{holder} only {available} available because of page cache"
        advice = _free_cache(cache, pods)
    first = sorted((pod for pod in pods if pod.is_evictable), key=_eviction_rank)[:_LISTED]
    named = first if signal.threshold != 0 else []
    if named:
        message += f" kubelet's eviction order starts with {_list_pods(named)}."
        if not all(pod.is_listed for pod in named):
            message += " This order is an estimate, because it also depends on the pod specs."
    # A pod can cause the shortage, and yet be too important to be evicted first.
    largest, _ = _largest_pods(pods, named)
    message += largest
    yield Finding(
        rule=rules.EVICTION_HEADROOM,
        severity=Severity.ERROR if signal.is_below_hard else Severity.WARNING,
        message=message,
        summary=summary,
        evidence={
            "signal": signal.name,
            "actual": str(signal.available),
            "pods": [pod.name for pod in first],
        },
        advice=advice,
    )


def _active_cache(signal: _Signal, memory: NodeMemory, node: AuditedNode) -> int | None:
    """Return the active page cache in bytes, if there would be enough memory without it."""
    if signal.name == ALLOCATABLE_AVAILABLE:
        kubepods = _active_kubepods(node)
        sizes = [_active_file(kubepods) if kubepods else None]
    else:
        names = ("Active(file)", "MemAvailable")
        sizes = [meminfo_bytes(node.tree.meminfo, name) for name in names]
    margin = (signal.threshold or 0) + _spare(memory)
    return sizes[0] if all(size and size >= margin for size in sizes) else None


def _describe_signal(signal: _Signal) -> str:
    total = format_bytes(signal.capacity)
    if signal.name == ALLOCATABLE_AVAILABLE:
        total = f"the {total} that all pods may use"
    text = f"The eviction signal {signal.name} is {format_bytes(signal.available)} of {total}"
    if signal.threshold is None:
        return f"{text}. The eviction threshold is unknown."
    if not signal.threshold:
        return f"{text}."
    threshold = format_bytes(signal.threshold)
    if signal.is_below_hard:
        hard = format_bytes(signal.hard_threshold)
        return f"{text}, which is already below kubelet's eviction threshold of {hard}."
    if signal.headroom < 0:
        return (
            f"{text}, which is below the soft eviction threshold of {threshold}. kubelet will "
            "evict pods if that lasts for the grace period."
        )
    return f"{text}, and kubelet evicts pods when it falls below {threshold}."


def _free_cache(cache: int, pods: Sequence[_PodUsage]) -> Advice:
    """Advise a limit only for the pods that hold the active page cache.

    Page cache stays charged to the cgroup that read it, even after that cgroup is removed.
    """
    held = {pod.name: pod.active_cache for pod in pods if pod.active_cache is not None}
    if sum(held.values()) < cache / 2:
        if any(pod.active_cache is None for pod in pods):
            return fix(
                "Check active_file in memory.stat to find out which cgroups hold the cache."
            )
        return workaround(
            "Most of the cache belongs to deleted pods or to the node's daemons, so a limit on "
            "the running pods will not free it. Drop the cache:",
            Step(command=_DROP_CACHE),
            side_effects=[_CACHE_IS_REREAD],
        )
    significant = max(held.values()) * _EXPLAINS_PERCENT / 100
    holders = sorted(held, key=lambda name: -held[name])[:_LISTED]
    listed = join_words(
        [
            f"{name} ({format_bytes(held[name])} of cache)"
            for name in holders
            if held[name] >= significant
        ]
    )
    advice = edit_memory(
        None,
        f"Give {listed} a memory limit (resources.limits.memory) below the current usage, but "
        "above what is needed without the cache. The kernel will then reclaim the cache at that "
        "limit.",
        for_any_pod=True,
        side_effects=[_CACHE_IS_REREAD],
    )
    drop = "A recreated pod leaves its old cache behind, so drop the cache once afterward:"
    return evolve(advice, steps=(Step(drop, _DROP_CACHE),))
