"""Compare a node's memory usage with its eviction threshold and its reservations."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from attrs import evolve, frozen

from memqos.base.qos import QOSClass
from memqos.base.quantity import bytes_quantity, format_bytes
from memqos.base.wording import join_words
from memqos.cgroup.paths import is_below, parent_of
from memqos.cgroup.tree import CgroupFiles, CgroupTree
from memqos.cgroup.values import MAX, parse_flat, parse_size
from memqos.formats.meminfo import meminfo_bytes
from memqos.kubelet.config import (
    ALLOCATABLE_AVAILABLE,
    MEMORY_AVAILABLE,
    KubeletConfig,
    eviction_threshold_bytes,
    may_be_static,
)
from memqos.manifests.pod import pod_request, to_bytes
from memqos.memory_qos.audit.expected import PROTECTION, AuditedNode
from memqos.memory_qos.hierarchy import CgroupNames
from memqos.memory_qos.model import KUBEPODS
from memqos.memory_qos.plan.pod_edits import edit_memory
from memqos.memory_qos.sizing import NODE_SERVICE, limit_daemon
from memqos.reporting.advice import (
    Advice,
    Command,
    MissingInput,
    ReservationChange,
    SkippedCheck,
    Step,
    fix,
    workaround,
)
from memqos.reporting.findings import Finding, Report, Severity
from memqos.reporting.rules import memory_qos as rules
from memqos.reporting.serialize import pick


# An eviction signal is close to its threshold within this share of the node's capacity.
_CLOSE_PERCENT = 5
_LISTED = 3
_MIB = 1 << 20
# A pod or the daemons can cause a shortage only if they exceed their share by more than this.
_FAR_ABOVE_BYTES = 32 * _MIB
# A new threshold is a tenth of the node, between kubelet's default and the example in its docs.
_MIN_THRESHOLD_MIB, _MAX_THRESHOLD_MIB = 100, 500
# A part of the memory explains a difference from this share on.
_EXPLAINS_PERCENT = 10
_MOVE_PODS = edit_memory(
    None,
    "Move pods to other nodes, or set resources.requests.memory and resources.limits.memory of "
    "the largest pods to match their usage.",
    for_any_pod=True,
    raises_request=True,
)
FREE_SHMEM = "A restart does not free files in tmpfs, so delete them or move them to disk."
_DROP_CACHE = Command(("sysctl", "vm.drop_caches=1"), needs_root=True)
_CACHE_IS_REREAD = (
    "After the cache is dropped, every workload will read its files from disk again."
)


@frozen(kw_only=True)
class NodeMemory:
    """A node's memory figures in bytes. A figure is None if its input is missing.

    Attributes:
        capacity_bytes: MemTotal.
        available_bytes: kubelet's ``memory.available`` signal.
        hugepage_bytes: The hugepages that this signal counts as available, or 0.
        eviction_threshold_bytes: The higher of the hard and soft thresholds, or 0 without one.
        allocatable_available_bytes: kubelet's ``allocatableMemory.available`` signal, which is the
            limit of kubepods minus its working set. Also None if kubelet does not evict on it.
        allocatable_threshold_bytes: The threshold of that signal.
        daemons_bytes: The working set of the cgroups outside kubepods.
        reserved_bytes: The sum of ``kubeReserved`` and ``systemReserved``.
        allocatable_bytes: The most that all pods together can use.
        above_request: The ``namespace/name``, working set and request of the pods in the pod list
            whose usage is far above their request, furthest first.
        pod_excess: The name of each pod, and how far its working set is above its request.
        daemons_fix: How to free the memory of the largest daemon.
    """

    capacity_bytes: int | None = None
    available_bytes: int | None = None
    hugepage_bytes: int = 0
    eviction_threshold_bytes: int | None = None
    allocatable_available_bytes: int | None = None
    allocatable_threshold_bytes: int | None = None
    daemons_bytes: int | None = None
    reserved_bytes: int | None = None
    allocatable_bytes: int | None = None
    above_request: tuple[tuple[str, int, int], ...] = ()
    pod_excess: tuple[tuple[str, int], ...] = ()
    daemons_fix: Advice | None = None

    def lacks_room_for(self, size_bytes: int) -> bool:
        """Return whether this much more usage would bring a signal close to its threshold."""
        signals = (
            (self.available_bytes, self.eviction_threshold_bytes),
            (self.allocatable_available_bytes, self.allocatable_threshold_bytes),
        )
        return any(
            available is not None and available - size_bytes < (threshold or 0) + _spare(self)
            for available, threshold in signals
        )

    @property
    def is_within_shares(self) -> bool:
        """Whether no pod or daemon is far above its request or reservation. False if unknown."""
        if self.daemons_bytes is None or self.reserved_bytes is None:
            return False
        excess = [self.daemons_bytes - self.reserved_bytes, *(size for _, size in self.pod_excess)]
        return max(excess) <= _FAR_ABOVE_BYTES

    def to_dict(self) -> dict[str, int | None]:
        """Convert the figures to JSON."""
        return {
            **pick(self, "capacity_bytes available_bytes eviction_threshold_bytes"),
            **pick(self, "allocatable_available_bytes allocatable_threshold_bytes"),
            **pick(self, "daemons_bytes reserved_bytes"),
        }


class _Signal(NamedTuple):
    """One of kubelet's two eviction signals for memory, in bytes.

    `threshold` is the higher of the hard and soft thresholds: 0 without one, and None if unknown.
    """

    name: str
    available: int
    capacity: int
    threshold: int | None = None
    hard_threshold: int = 0

    @property
    def headroom(self) -> int:
        return self.available - (self.threshold or 0)

    @property
    def is_below_hard(self) -> bool:
        return self.available < self.hard_threshold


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


def allocatable_bytes(node: AuditedNode) -> int | None:
    """Return the lowest known bound on the memory of all pods, or None if there is none."""
    kubepods = _active_kubepods(node)
    bounds = (
        node.plan.node.capacity_bytes,
        node.plan.allocatable.status if _has_full_config(node) else None,
        kubepods.value("memory.max", parse_size) if kubepods else None,
    )
    return min((size for size in bounds if size and size < MAX), default=None)


def _has_full_config(node: AuditedNode) -> bool:
    return node.has_config and not node.plan.config.kubelet.source.is_partial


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


def _above_request(pods: Iterable[_PodUsage]) -> list[_PodUsage]:
    listed = (pod for pod in pods if pod.is_listed)
    above = (pod for pod in listed if pod.working_set - pod.request > _FAR_ABOVE_BYTES)
    return sorted(above, key=lambda pod: pod.request - pod.working_set)


def _largest_pods(
    pods: Sequence[_PodUsage], named: Sequence[_PodUsage] = ()
) -> tuple[str, list[_PodUsage]]:
    """Return sentences about the pods that fill a node, if they add to `named`, and those pods."""
    by_size = sorted(pods, key=lambda pod: -pod.working_set)[:_LISTED]
    label, shown = "Usage is furthest above the request in", _above_request(pods)[:_LISTED]
    if not all(pod.is_listed for pod in by_size):
        label, shown = "The most memory is held by", by_size
    if named and all(pod in named or pod.working_set <= pod.request for pod in shown):
        shown = []
    text = f" {label} {_list_pods(shown)}." if shown else ""
    # A pod within its request can still hold more than all of those together.
    if by_size and by_size[0].working_set > sum(pod.working_set for pod in {*shown, *named}):
        text += f" The most memory is held by {_list_pods(by_size[:1])}."
        shown = [*shown, by_size[0]]
    return text, shown


def _list_pods(pods: Iterable[_PodUsage]) -> str:
    return join_words(
        [
            f"{pod.name} (uses {format_bytes(pod.working_set)}"
            + (f", requests {format_bytes(pod.request)})" if pod.is_listed else ")")
            for pod in pods
        ]
    )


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


def _describe_shortage(memory: NodeMemory, node: AuditedNode, names: CgroupNames) -> _Shortage:
    details, pods = _largest_pods(list(_pod_usages(node, names)))
    if _is_kubepods_full(node) and not _is_low(memory, node, "MemAvailable"):
        advice = _lower_reservation(memory, node) or _MOVE_PODS
        return _Shortage("the pods are at their combined limit", details, pods, advice)
    if _shrink_daemons(memory, node, _estimated_pods_excess(memory)):
        details = ""  # The pods are not the cause.
    return _Shortage("the node is short of memory", details, pods, _free_memory(memory, node))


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


def _margin(memory: NodeMemory) -> int:
    """Return the available bytes below which the node is close to its eviction threshold."""
    return (memory.eviction_threshold_bytes or 0) + _spare(memory)


def _spare(memory: NodeMemory) -> int:
    """Return the headroom in bytes below which the node counts as close to a threshold."""
    return (memory.capacity_bytes or 0) * _CLOSE_PERCENT // 100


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


def _available(node: AuditedNode) -> int | None:
    """Calculate ``memory.available``: the capacity minus the root cgroup's working set."""
    facts, working_set = node.plan.node, _node_working_set(node.tree)
    if facts.capacity_bytes is None or working_set is None:
        return None
    if _counts_hugepages(node):
        working_set += facts.hugepage_bytes or 0
    return max(0, facts.capacity_bytes - working_set)


def _allocatable_signal(node: AuditedNode) -> _Signal | None:
    """Calculate ``allocatableMemory.available``, if kubelet evicts on it.

    Source: ``addAllocatableThresholds`` and ``makeSignalObservations`` in kubelet's eviction
    manager. A percentage refers to the limit of kubepods.
    """
    kubelet, kubepods = node.plan.config.kubelet, _active_kubepods(node)
    is_enforced = _has_full_config(node) and "pods" in kubelet.enforce_node_allocatable
    if not is_enforced or kubepods is None:
        return None
    limit, working_set = kubepods.value("memory.max", parse_size), _working_set(kubepods)
    if limit is None or limit >= MAX or working_set is None:
        return None
    hard = eviction_threshold_bytes(kubelet.memory_available, limit)
    if not hard:
        return None
    return _Signal(ALLOCATABLE_AVAILABLE, max(0, limit - working_set), limit, hard, hard)


def _kubepods(node: AuditedNode) -> list[CgroupFiles]:
    paths = {item.path for item in node.cgroups if item.role == KUBEPODS}
    return [item for item in node.tree.cgroups if item.path in paths]


def _active_kubepods(node: AuditedNode) -> CgroupFiles | None:
    """Return the largest kubepods. A change of the cgroup driver leaves the old one behind."""
    return max(_kubepods(node), key=lambda item: _working_set(item) or 0, default=None)


def _counts_hugepages(node: AuditedNode) -> bool:
    return "HugepageAwareEviction" in node.plan.config.gates.on


def _node_working_set(tree: CgroupTree) -> int | None:
    # The root cgroup has no memory.current, and before Linux 5.8 no memory.stat either.
    root = next((item for item in tree.cgroups[:1] if item.path == "/"), None)
    stat = root.value("memory.stat", parse_flat) if root and not tree.is_subtree else None
    if stat and stat.keys() >= {"anon", "file", "inactive_file"}:
        return stat["anon"] + stat["file"] - stat["inactive_file"]
    fields = ("AnonPages", "Cached", "Buffers", "SwapCached")
    used = [meminfo_bytes(tree.meminfo, name) for name in fields]
    inactive = meminfo_bytes(tree.meminfo, "Inactive(file)")
    return None if inactive is None or None in used else sum(filter(None, used)) - inactive


def _working_set(cgroup: CgroupFiles) -> int | None:
    usage = cgroup.value("memory.current", parse_size)
    inactive = (cgroup.value("memory.stat", parse_flat) or {}).get("inactive_file")
    return None if usage is None or inactive is None else max(0, usage - inactive)


def _active_file(cgroup: CgroupFiles) -> int | None:
    return (cgroup.value("memory.stat", parse_flat) or {}).get("active_file")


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


def _estimated_pods_excess(memory: NodeMemory) -> int:
    """Return the bytes that pods use above their requests, including pods that are not listed."""
    return sum(size for _, size in memory.pod_excess)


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


class _PodUsage(NamedTuple):
    name: str
    working_set: int
    request: int
    priority: int
    is_listed: bool
    is_evictable: bool
    active_cache: int | None


def _eviction_rank(pod: _PodUsage) -> tuple[bool, int, int]:
    """Sort as ``rankMemoryPressure`` in kubelet's eviction manager does."""
    return pod.working_set <= pod.request, pod.priority, pod.request - pod.working_set


def _pod_usages(node: AuditedNode, names: CgroupNames) -> Iterator[_PodUsage]:
    """Yield the usage of each pod. kubelet never evicts static or critical pods."""
    pods = {pod.uid: pod for pod in node.pods.values()}
    for cgroup in node.tree.cgroups:
        identity = names.identities[cgroup.path]
        if identity.uid is None or not identity.is_pod:
            continue
        audited, pod = node.by_path[cgroup.path], pods.get(identity.uid)
        working_set = _working_set(cgroup)
        working_set = (audited.usage or 0) if working_set is None else working_set
        name = names.pods.get(identity.uid, f"pod{identity.uid}")
        if pod is not None:
            request = to_bytes(pod_request(pod, pod_level=node.plan.config.pod_level_resources))
            priority, is_evictable = pod.priority, not pod.critical
        else:
            files = ("memory.max",) if identity.qos is QOSClass.GUARANTEED else PROTECTION
            request = max(audited.sizes[file] for file in files)
            priority, is_evictable = 0, "-" in identity.uid  # A static pod's UID is a plain hash.
        yield _PodUsage(
            name,
            working_set,
            request,
            priority,
            pod is not None,
            is_evictable,
            _active_file(cgroup),
        )


def _daemons(node: AuditedNode) -> dict[str, int] | None:
    """Return the working set of each subtree outside kubepods, or None if it is unknown."""
    kubepods = [item.path for item in node.cgroups if item.role == KUBEPODS]
    if node.tree.is_subtree:
        return None

    def has_pods(path: str) -> bool:
        return any(is_below(item, [path]) for item in kubepods)

    sizes = {}
    for cgroup in node.tree.cgroups:
        is_outside = not is_below(cgroup.path, kubepods) and not has_pods(cgroup.path)
        if is_outside and has_pods(parent_of(cgroup.path)) and "memory.current" in cgroup.files:
            if (size := _working_set(cgroup)) is None:
                return None
            sizes[cgroup.path] = size
    return sizes or None


class _Daemon(NamedTuple):
    name: str
    size: int
    shmem: int

    @property
    def is_mostly_shmem(self) -> bool:
        return self.shmem > self.size / 2

    @property
    def may_restart(self) -> bool:
        """Whether this is a systemd service other than kubelet and the container runtime."""
        is_service = self.name.startswith("/system.slice/") and self.name.endswith(".service")
        return is_service and not NODE_SERVICE.search(self.name)


def _largest_daemons(daemons: dict[str, int], node: AuditedNode) -> list[_Daemon]:
    """Return the largest daemons. The measured units of a systemd slice replace it."""
    sizes = dict(daemons)
    for cgroup in node.tree.cgroups:
        parent = parent_of(cgroup.path)
        if parent in sizes and parent.endswith(".slice") and (size := _working_set(cgroup)):
            sizes[cgroup.path] = size
    found = []
    for path, size in sizes.items():
        units = [item for item in node.children.get(path, ()) if item.path in sizes]
        shmem = node.by_path[path].stat("shmem") - sum(unit.stat("shmem") for unit in units)
        if not units:
            found.append(_Daemon(path, size, shmem))
        elif shmem > size * _EXPLAINS_PERCENT / 100:  # It stays when a unit's cgroup is removed.
            found.append(_Daemon(f"{path} outside its running units", shmem, shmem))
    return sorted(found, key=lambda daemon: -daemon.size)[:_LISTED]


def _list_daemons(daemons: Iterable[_Daemon]) -> str:
    return join_words(
        [
            f"{daemon.name} ({format_bytes(daemon.size)}"
            + (", mostly in tmpfs or shared memory)" if daemon.is_mostly_shmem else ")")
            for daemon in daemons
        ]
    )


def _free_daemon(daemon: _Daemon, node: AuditedNode) -> Advice:
    advice = fix("Check that daemon for a leak.")
    if daemon.is_mostly_shmem:
        advice = fix(FREE_SHMEM)
    elif daemon.may_restart:
        restart = fix("Unless that usage is normal, restart the service.")
        advice = _limit_leak(daemon, node) or restart
    return evolve(
        advice,
        explanation="First free memory outside the pods, where the most is used by "
        f"{_list_daemons([daemon])}. {advice.explanation}",
    )


def _stop_leak(largest: _Daemon, memory: NodeMemory, node: AuditedNode) -> Advice:
    if largest.is_mostly_shmem:
        return fix(FREE_SHMEM)
    is_suspect = largest.may_restart and largest.size > _spare(memory)
    limit = _limit_leak(largest, node) if is_suspect else None
    return limit or fix("Check the largest daemons for a leak.")


def _limit_leak(daemon: _Daemon, node: AuditedNode) -> Advice | None:
    """Advise a restart and a limit for a daemon, unless it has a limit."""
    unit = node.by_path.get(daemon.name)
    if unit is not None and unit.sizes["memory.max"] < MAX:
        return None
    remedy = f"If {daemon.name} leaks, restart it, and then limit it with MemoryMax=."
    return limit_daemon(fix(remedy))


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
