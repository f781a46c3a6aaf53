"""Compare a node's memory usage with its eviction threshold and its reservations."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import NamedTuple

from attrs import evolve, frozen

from memqos.cgroup.paths import is_below, parent_of
from memqos.cgroup.tree import CgroupFiles, CgroupTree
from memqos.cgroup.values import parse_flat, parse_size
from memqos.findings import Finding, Report, Severity
from memqos.formats.meminfo import meminfo_bytes
from memqos.kubelet.config import MEMORY_AVAILABLE, eviction_threshold_bytes
from memqos.manifests.pod import pod_request, to_bytes
from memqos.memory_qos import rules
from memqos.memory_qos.audit.expected import PROTECTION, AuditedNode
from memqos.memory_qos.hierarchy import CgroupNames
from memqos.memory_qos.model import KUBEPODS
from memqos.qos import QOSClass
from memqos.quantity import format_bytes
from memqos.results import Advice, MissingInput, SkippedCheck, fix
from memqos.serialize import pick


# memory.available is close to the threshold within this share of the node's capacity.
_CLOSE_PERCENT = 5
_LISTED = 3
# A part of the memory explains a difference from this share on.
_EXPLAINS_PERCENT = 10


@frozen(kw_only=True)
class NodeMemory:
    """A node's memory figures in bytes. A figure is None if its input is missing.

    Attributes:
        capacity_bytes: MemTotal.
        available_bytes: kubelet's ``memory.available`` signal.
        eviction_threshold_bytes: The higher of the hard and soft thresholds, or 0 without one.
        daemons_bytes: The working set of the cgroups outside kubepods.
        reserved_bytes: The sum of ``kubeReserved`` and ``systemReserved``.
    """

    capacity_bytes: int | None = None
    available_bytes: int | None = None
    eviction_threshold_bytes: int | None = None
    daemons_bytes: int | None = None
    reserved_bytes: int | None = None

    def to_dict(self) -> dict[str, int | None]:
        """Convert the figures to JSON."""
        return {
            **pick(self, "capacity_bytes available_bytes eviction_threshold_bytes"),
            **pick(self, "daemons_bytes reserved_bytes"),
        }


def check_headroom(node: AuditedNode, names: CgroupNames) -> tuple[NodeMemory, Report]:
    """Measure the node's memory as kubelet does, and check the threshold and the reservations."""
    config, capacity = node.plan.config, node.plan.node.capacity_bytes
    is_known = node.has_config and not config.kubelet.is_partial
    threshold = None
    if is_known and capacity is not None:
        limits = (
            config.kubelet.memory_available,
            config.kubelet.eviction_soft.get(MEMORY_AVAILABLE),
        )
        threshold = max(eviction_threshold_bytes(limit, capacity) for limit in limits)
    daemons = _daemons(node)
    reserved = config.kube_reserved_bytes + config.system_reserved_bytes
    memory = NodeMemory(
        capacity_bytes=capacity,
        available_bytes=_available(node),
        eviction_threshold_bytes=threshold,
        daemons_bytes=None if daemons is None else sum(daemons.values()),
        reserved_bytes=reserved if is_known else None,
    )
    findings = [
        *_check_eviction(memory, node, names),
        *_check_kernel(memory, node),
        *_check_daemons(memory, daemons, node),
    ]
    return memory, Report(findings=findings, skipped=_skipped_checks(memory))


def explain_stalls(
    findings: Iterable[Finding], memory: NodeMemory, node: AuditedNode, names: CgroupNames
) -> Iterator[Finding]:
    """Name the largest pods in each stall of a pod below its limits, if the node is short."""
    largest = None
    is_short = _is_short(memory, node)
    for finding in findings:
        if is_short and finding.rule == rules.PRESSURE and _is_below_limits(finding, node, names):
            largest = largest or _largest_pods(node, names)
            yield _shortage_stall(finding, largest, _free_memory(memory, node))
        else:
            yield finding


def _is_short(memory: NodeMemory, node: AuditedNode) -> bool:
    """Return whether the node, or the part of it that pods may use, is almost full."""
    # The page cache that a stalled pod rereads counts as available, but not as free.
    sizes = (meminfo_bytes(node.tree.meminfo, name) for name in ("MemAvailable", "MemFree"))
    figures = (memory.available_bytes, *sizes)
    return any(size is not None and size < _margin(memory) for size in figures) or any(
        item.role == KUBEPODS and item.is_at_limit for item in node.cgroups
    )


def _is_below_limits(stall: Finding, node: AuditedNode, names: CgroupNames) -> bool:
    """Return whether a stall is in a pod, and no limit of that pod explains it."""
    in_pod = [item for item in node.lineage(stall.path or "") if names.identities[item.path].uid]
    return bool(in_pod) and all(item.usage is not None and not item.is_at_limit for item in in_pod)


def _largest_pods(node: AuditedNode, names: CgroupNames) -> list[_PodUsage]:
    def excess(pod: _PodUsage) -> int:
        return pod.working_set - (pod.request if pod.is_listed else 0)

    return sorted(_pod_usages(node, names), key=excess, reverse=True)[:_LISTED]


def _shortage_stall(stall: Finding, largest: list[_PodUsage], advice: Advice) -> Finding:
    listed = ", ".join(
        f"{pod.name} ({format_bytes(pod.working_set)}"
        + (f", requests {format_bytes(pod.request)})" if pod.is_listed else ")")
        for pod in largest
    )
    return evolve(
        stall,
        message=f"{stall.message} It is below its limit, but the node is short of memory. The "
        f"pods that hold the most: {listed}.",
        summary="stalled, because the node is short of memory",
        evidence={**stall.evidence, "pods": [pod.name for pod in largest]},
        advice=advice,
    )


def _margin(memory: NodeMemory) -> int:
    """Return the available bytes below which the node is close to its eviction threshold."""
    spare = (memory.capacity_bytes or 0) * _CLOSE_PERCENT // 100
    return (memory.eviction_threshold_bytes or 0) + spare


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


def _check_eviction(
    memory: NodeMemory, node: AuditedNode, names: CgroupNames
) -> Iterator[Finding]:
    available, capacity = memory.available_bytes, memory.capacity_bytes
    threshold = memory.eviction_threshold_bytes
    if available is None or capacity is None or available >= _margin(memory):
        return
    message = f"memory.available is {format_bytes(available)} of {format_bytes(capacity)}"
    severity = Severity.WARNING
    if threshold is None:
        message += ". The eviction threshold is unknown."
    elif not threshold:
        message += ". No eviction threshold is set, so the OOM killer acts instead of kubelet."
    else:
        message += f", and kubelet evicts pods below {format_bytes(threshold)}."
        hard = eviction_threshold_bytes(node.plan.config.kubelet.memory_available, capacity)
        severity = Severity.ERROR if available < hard else severity
    summary, advice = f"memory.available is only {format_bytes(available)}", None
    if cache := _active_cache(memory, node):
        message += (
            f" {format_bytes(cache)} of the usage is active page cache, which kubelet counts as "
            "used although the kernel can reclaim it."
        )
        summary = f"page cache lowers memory.available to {format_bytes(available)}"
        advice = fix(
            "Give the pods that hold the cache a memory limit below their current usage, but "
            "above what they need without it. The kernel then reclaims the cache at that limit."
        )
    candidates = (pod for pod in _pod_usages(node, names) if pod.is_evictable)
    first = sorted(candidates, key=_eviction_rank)[:_LISTED]
    if first and threshold != 0:
        listed = ", ".join(f"{pod.name} ({format_bytes(pod.working_set)})" for pod in first)
        message += f" First to be evicted: {listed}."
        if not all(pod.is_listed for pod in first):
            message += " This order is an estimate, because it also depends on the pod specs."
    yield Finding(
        rule=rules.EVICTION_HEADROOM,
        severity=severity,
        message=message,
        summary=summary,
        evidence={"actual": str(available), "pods": [pod.name for pod in first]},
        advice=advice or _free_memory(memory, node),
    )


def _active_cache(memory: NodeMemory, node: AuditedNode) -> int | None:
    """Return the active page cache in bytes, if the node would have enough memory without it."""
    sizes = [meminfo_bytes(node.tree.meminfo, name) for name in ("Active(file)", "MemAvailable")]
    return sizes[0] if all(size and size >= _margin(memory) for size in sizes) else None


def _check_kernel(memory: NodeMemory, node: AuditedNode) -> Iterator[Finding]:
    """Report that the kernel is running out of memory, although kubelet sees enough."""
    available, real = memory.available_bytes, meminfo_bytes(node.tree.meminfo, "MemAvailable")
    if available is None or real is None or not real < _margin(memory) <= available:
        return
    # MemAvailable excludes the free memory below the watermarks (si_mem_available).
    watermarks = (meminfo_bytes(node.tree.meminfo, "MemFree") or 0) - real
    hugepages = 0 if _counts_hugepages(node) else node.plan.node.hugepage_bytes or 0
    significant = (available - real) * _EXPLAINS_PERCENT / 100
    message = (
        f"MemAvailable is {format_bytes(real)}, but kubelet's memory.available is "
        f"{format_bytes(available)}, so the kernel can kill before kubelet evicts."
    )
    remedies = []
    if hugepages >= significant:
        message += f" kubelet counts {format_bytes(hugepages)} of hugepages as available."
        remedies.append(
            "Shrink the hugepage pool, or use kubelet 1.37 or later with HugepageAwareEviction."
        )
    if watermarks >= significant:
        message += f" The kernel's watermarks hold back at least {format_bytes(watermarks)}."
        remedies.append("Check vm.min_free_kbytes and vm.watermark_scale_factor.")
    remedy = " ".join(remedies) or "Look for kernel memory, such as slab, in /proc/meminfo."
    yield Finding(
        rule=rules.EVICTION_HEADROOM,
        message=message,
        summary=f"the kernel has only {format_bytes(real)} available",
        evidence={"actual": str(available), "mem_available_bytes": real},
        advice=fix(remedy),
    )


def _free_memory(memory: NodeMemory, node: AuditedNode) -> Advice:
    """Advise moving pods only if they hold most of the memory in use."""
    kubepods = {item.path for item in node.cgroups if item.role == KUBEPODS}
    sizes = [_working_set(item) for item in node.tree.cgroups if item.path in kubepods]
    capacity, available = memory.capacity_bytes, memory.available_bytes
    if not sizes or None in sizes or capacity is None or available is None:
        return fix("Find out whether pods or the node's daemons use the memory.")
    used = capacity - available
    pods = sum(filter(None, sizes))
    if pods > used / 2:
        return fix(
            "Move pods to other nodes, or give the largest pods requests and limits that match "
            "their usage."
        )
    explanation = (
        f"Find what uses the memory outside kubepods. The pods use only {format_bytes(pods)} of "
        f"the {format_bytes(used)} in use."
    )
    if daemons := _daemons(node):
        explanation += f" Largest daemons: {_list_largest(daemons, node.tree)}."
    return fix(explanation)


class _PodUsage(NamedTuple):
    name: str
    working_set: int
    request: int
    priority: int
    is_listed: bool
    is_evictable: bool


def _eviction_rank(pod: _PodUsage) -> tuple[bool, int, int]:
    """Sort as ``rankMemoryPressure`` in kubelet's eviction manager does."""
    return pod.working_set <= pod.request, pod.priority, pod.request - pod.working_set


def _pod_usages(node: AuditedNode, names: CgroupNames) -> Iterator[_PodUsage]:
    """Yield the usage of each pod. kubelet never evicts static or critical pods."""
    pods = {pod.uid: pod for pod in node.pods.values()}
    for cgroup in node.tree.cgroups:
        identity = names.identities[cgroup.path]
        if identity.uid is None or not identity.role.startswith("pod:"):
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
        yield _PodUsage(name, working_set, request, priority, pod is not None, is_evictable)


def _daemons(node: AuditedNode) -> dict[str, int] | None:
    """Return the working set of each subtree outside kubepods, or None if it is unknown."""
    kubepods = [item.path for item in node.cgroups if item.role == KUBEPODS]
    if not kubepods or node.tree.is_subtree:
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


def _list_largest(daemons: dict[str, int], tree: CgroupTree) -> str:
    """List the largest daemons. The units in a systemd slice replace it, if they were measured."""
    sizes, slices = dict(daemons), set()
    for cgroup in tree.cgroups:
        parent = parent_of(cgroup.path)
        if parent in sizes and parent.endswith(".slice") and (size := _working_set(cgroup)):
            sizes[cgroup.path] = size
            slices.add(parent)
    largest = sorted((path for path in sizes if path not in slices), key=lambda path: -sizes[path])
    return ", ".join(f"{path} ({format_bytes(sizes[path])})" for path in largest[:_LISTED])


def _check_daemons(
    memory: NodeMemory, daemons: dict[str, int] | None, node: AuditedNode
) -> Iterator[Finding]:
    used, reserved = memory.daemons_bytes, memory.reserved_bytes
    if daemons is None or used is None or reserved is None or used <= reserved:
        return
    listed = _list_largest(daemons, node.tree)
    total = f"only {format_bytes(reserved)}" if reserved else "no memory"
    yield Finding(
        rule=rules.RESERVATION_EXCEEDED,
        message=f"The daemons outside kubepods have a working set of {format_bytes(used)}, but "
        f"kubeReserved and systemReserved reserve {total}. Largest: {listed}.",
        summary="the daemons use more than is reserved",
        evidence={"expected": str(reserved), "actual": str(used)},
        advice=fix(
            "Check the largest daemons for a leak. Only if their usage is normal, raise "
            "kubeReserved or systemReserved.",
            side_effects=reservation_effects(node),
        ),
    )


def reservation_effects(node: AuditedNode) -> Iterator[str]:
    """Yield the side effects of a higher reservation."""
    yield "Allocatable memory shrinks, so kubelet may evict or reject running pods."
    if node.plan.config.kubelet.memory_manager_policy == "Static":
        yield (
            "With the Static policy, kubelet does not start unless reservedMemory and the "
            "checkpoint change too. 'memqos reserve-memory' shows the steps."
        )
