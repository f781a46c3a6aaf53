"""A node's cgroups as the checks of an audit see them: with actual and expected values.

A value is *stale* if its file should have the kernel's default. A stale value is a *leftover* if
the kubelet configuration proves that without a pod list, as after Memory QoS is turned off.
A cgroup's *role* is its place in kubelet's hierarchy, such as ``kubepods`` or ``pod:<name>``.
"""

from __future__ import annotations

import posixpath
from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence

from attrs import evolve, frozen

from memqos.base.qos import QOSClass
from memqos.cgroup.paths import crun_child, parent_of
from memqos.cgroup.tree import CgroupFiles, CgroupTree
from memqos.cgroup.values import MAX, parse_flat, parse_size
from memqos.manifests.pods.pod import Pod, is_resizing
from memqos.manifests.pods.replicas import Workloads
from memqos.memory_qos.config import MemoryQOSConfig
from memqos.memory_qos.model import (
    BURSTABLE,
    KERNEL_DEFAULTS,
    KUBE_RESERVED,
    SYSTEM_RESERVED,
    Plan,
    role_kind,
)
from memqos.memory_qos.protection import CgroupMemory, EffectiveProtection, protect


#: The files that protect memory from reclaim.
PROTECTION = ("memory.min", "memory.low")
_LIMITS = ("memory.high", "memory.max", "memory.swap.max")
#: Every size that kubelet or the runtime writes.
SIZES = (*PROTECTION, *_LIMITS)
OOM_GROUP = "memory.oom.group"
# Reclaim keeps the usage of a cgroup that runs into a limit somewhat below it.
_AT_LIMIT_PERCENT = 90


@frozen(kw_only=True)
class AuditedCgroup:
    """The expected and actual values of one cgroup.

    Attributes:
        path: The absolute path within the cgroup mount.
        role: The role in the plan, such as ``kubepods``. Empty if kubelet does not manage it.
        desired: The values that kubelet writes, or None if they are unknown.
        actual: The file contents, or None if the cgroup is missing.
        sizes: The actual values in bytes. A missing file has the kernel's default.
        usage: memory.current in bytes, or None if it is unknown.
        unchecked: The files whose expected value is unknown.
        pod: ``Kind/namespace/name``, if the cgroup belongs to a planned pod.
        container: The container's name, if the cgroup is a planned container.
        qos: The QoS class that the path shows, or None outside a pod.
        parts: Under crun, a container's scope and its child as they were read. `actual` and
            `sizes` then have the values of the container as a whole. See `join_crun_child`.
    """

    path: str
    role: str
    desired: Mapping[str, str] | None
    actual: Mapping[str, str] | None
    sizes: Mapping[str, int]
    usage: int | None = None
    unchecked: Collection[str] = ()
    pod: str | None = None
    container: str | None = None
    qos: QOSClass | None = None
    parts: tuple[AuditedCgroup, ...] = ()

    @property
    def kind(self) -> str:
        """The kind of cgroup: ``pod``, ``container``, or a role such as ``kubepods``."""
        return role_kind(self.role)

    @property
    def parent(self) -> str:
        """The path of the parent cgroup."""
        return parent_of(self.path)

    @property
    def is_at_limit(self) -> bool:
        """Whether the usage is close to memory.high or memory.max, or above."""
        limit = min(self.sizes["memory.high"], self.sizes["memory.max"])
        return self.usage is not None and self.usage * 100 >= limit * _AT_LIMIT_PERCENT

    @property
    def files(self) -> CgroupFiles:
        """The `actual` files, in a form that can parse them."""
        return CgroupFiles(self.path, inode=0, files=self.actual or {})

    def stat(self, name: str, file: str = "memory.stat") -> int:
        """Return a counter in a flat-keyed file, or 0 if it is missing."""
        return (self.files.value(file, parse_flat) or {}).get(name, 0)

    def event_count(self, event: str) -> int:
        """Return a counter in memory.events, or 0 if it is missing."""
        return self.stat(event, "memory.events")

    def paths_with_value(self, file: str) -> list[str]:
        """Return the cgroups in which a file must be reset to clear its value."""
        default = parse_size(KERNEL_DEFAULTS[file])
        return [part.path for part in self.parts or (self,) if part.sizes[file] != default]

    def is_stale(self, file: str) -> bool:
        """Return whether a file has a value, although the kernel's default is expected."""
        if self.desired is None or file in self.unchecked:
            return False
        default = KERNEL_DEFAULTS[file]
        expects_default = self.desired.get(file, default) == default
        return expects_default and self.sizes[file] != parse_size(default)

    def is_leftover(self, file: str, config: MemoryQOSConfig) -> bool:
        """Return whether the configuration alone shows that a value is stale."""
        return self.is_stale(file) and file in self.unused_files(config)

    def unused_files(self, config: MemoryQOSConfig) -> set[str]:
        """Return the Memory QoS files in which no pod's request or limit can explain a value."""
        if not self.role:
            return set()
        if self.role in (SYSTEM_RESERVED, KUBE_RESERVED):
            return {"memory.min"}  # Only an enforced reservation can explain it.
        unused = set(PROTECTION)
        for qos in self._possible_qos_classes():
            unused -= config.protection_files(qos)
        if self.kind in ("pod", "container") and not config.throttles:
            unused.add("memory.high")
        return unused

    def _possible_qos_classes(self) -> Iterable[QOSClass]:
        if self.role == BURSTABLE:
            return [QOSClass.BURSTABLE]
        return [self.qos] if self.qos else QOSClass


@frozen(kw_only=True)
class AuditedNode:
    """The input of the audit checks: a node's cgroups, its plan and lookup tables.

    Attributes:
        tree: The cgroup tree.
        plan: The plan for the node and the pods in the pod list. The list may be empty.
        cgroups: All cgroups, with parents before their children.
        by_path: The cgroups by path.
        children: The cgroups by their parent's path.
        claims: The total protection of a cgroup's children in bytes, by (path, file name).
        protected: The effective protection under node-wide pressure, by path.
        pods: The listed pods, by ``Kind/namespace/name``.
        workloads: The listed pods of all nodes, by workload.
        has_usable_config: Whether the values can be compared with the plan's configuration.
        is_resizing: Whether a resize is in progress. kubelet updates kubepods and the QoS class
            cgroups before the pod's cgroup. Their protection can therefore be temporarily smaller
            than the total protection of their pods.
    """

    tree: CgroupTree
    plan: Plan
    cgroups: tuple[AuditedCgroup, ...]
    by_path: Mapping[str, AuditedCgroup]
    children: Mapping[str, Sequence[AuditedCgroup]]
    claims: Counter[tuple[str, str]]
    protected: Mapping[str, EffectiveProtection]
    pods: Mapping[str, Pod]
    workloads: Workloads
    has_usable_config: bool
    is_resizing: bool

    @property
    def has_full_config(self) -> bool:
        """Whether the configuration is also complete, so that an absent field has its default."""
        return self.has_usable_config and not self.plan.config.kubelet.source.is_partial

    def lineage(self, path: str) -> Iterator[AuditedCgroup]:
        """Yield a cgroup and then its ancestors, without the root."""
        while path in self.by_path:
            yield self.by_path[path]
            path = parent_of(path)

    def manifest(self, cgroup: AuditedCgroup) -> Pod | None:
        """Return the listed pod that a cgroup belongs to, if any."""
        return self.pods.get(cgroup.pod or "")

    def is_filled_by_children(self, cgroup: AuditedCgroup) -> bool:
        """Return whether the memory.min of a cgroup's children adds up to its limit.

        The kernel then cannot reclaim their page cache at that limit. Outside a pod, this is
        checked only for a cgroup whose own memory.min equals its limit.
        """
        limit = cgroup.sizes["memory.max"]
        if not 0 < limit < MAX:
            return False
        if cgroup.kind not in ("pod", "container") and cgroup.sizes["memory.min"] != limit:
            return False
        # The kernel rounds each value down, so the sum can lose a page for each further child.
        children = self.children.get(cgroup.path, ())
        protected_children = sum(child.sizes["memory.min"] > 0 for child in children)
        rounding = max(protected_children - 1, 0) * self.plan.node.page_size
        return self.claims[cgroup.path, "memory.min"] + rounding >= limit

    def is_filled_by_itself(self, cgroup: AuditedCgroup) -> bool:
        """Return whether memory.min equals the limit of a cgroup whose children are unknown."""
        return (
            cgroup.kind != "container"
            and cgroup.path not in self.children
            and 0 < cgroup.sizes["memory.min"] == cgroup.sizes["memory.max"] < MAX
        )

    def runtime(self, cgroup: AuditedCgroup) -> str | None:
        """Return the name of a cgroup's container runtime, or None if it is unknown."""
        pod = self.manifest(cgroup)
        if pod is not None and pod.runtime:
            return pod.runtime
        if posixpath.basename(cgroup.path).startswith("crio-"):
            return "cri-o"
        name, _, _version = (self.plan.node.runtime or "").partition("://")
        return name or None


def audited_node(
    tree: CgroupTree,
    plan: Plan,
    cgroups: Iterable[AuditedCgroup],
    pods: Iterable[Pod],
    *,
    has_usable_config: bool,
    pod_list: Iterable[Pod] = (),
) -> AuditedNode:
    """Index the cgroups and calculate their effective protection.

    `pods` are those of this node, and `pod_list` also has their replicas on other nodes.
    """
    all_cgroups = tuple(cgroups)
    pods = tuple(pods)
    # Under crun, a container has two cgroups: a scope and its child. The kernel distributes
    # protection by each one's own value, so `claims` and `protections` use the values as they were
    # read. Only then does each scope get the values of its container as a whole.
    claims: Counter[tuple[str, str]] = Counter()
    for cgroup in all_cgroups:
        for file in PROTECTION:
            claims[cgroup.parent, file] += cgroup.sizes[file]
    usages = _usages(all_cgroups)
    protections = protect(
        [
            CgroupMemory(
                cgroup.path,
                usages[cgroup.path],
                cgroup.sizes["memory.min"],
                cgroup.sizes["memory.low"],
            )
            for cgroup in all_cgroups
        ],
        recursive=tree.recursive is not False,  # memory_recursiveprot is assumed if unknown.
        page_size=plan.node.page_size,
    )
    by_path = {cgroup.path: cgroup for cgroup in all_cgroups}
    all_cgroups = tuple(join_crun_child(cgroup, by_path) for cgroup in all_cgroups)
    children: dict[str, list[AuditedCgroup]] = {}
    for cgroup in all_cgroups:
        children.setdefault(cgroup.parent, []).append(cgroup)
    return AuditedNode(
        tree=tree,
        plan=plan,
        cgroups=all_cgroups,
        pods={pod.path: pod for pod in pods},
        workloads=Workloads(pod_list),
        has_usable_config=has_usable_config,
        is_resizing=any(map(is_resizing, pods)),
        by_path={cgroup.path: cgroup for cgroup in all_cgroups},
        children=children,
        claims=claims,
        protected={item.cgroup.path: item for item in protections},
    )


def join_crun_child(scope: AuditedCgroup, by_path: Mapping[str, AuditedCgroup]) -> AuditedCgroup:
    """Give a container's scope the values that apply to its processes, if crun runs them.

    The scope and its child can differ: ``systemctl set-property`` changes only the scope, and crun
    sets memory.oom.group only in the child. Of two limits, the lower one applies. Protection must
    come through the scope, so the child's cannot replace a missing value, but it can be stale.
    """
    path = crun_child(scope.path, by_path)
    if path is None:
        return scope
    child = by_path[path]
    as_container = evolve(child, desired=scope.desired, unchecked=scope.unchecked)
    actual, sizes = dict(scope.actual or {}), dict(scope.sizes)
    # Under runc, a workload can create a child of this name. The scope's memory.oom.group covers
    # it, except in a kill at the child's own limit.
    is_killed_with_scope = actual.get(OOM_GROUP) == "1" and child.sizes["memory.max"] == MAX
    for file, text in (child.actual or {}).items():
        is_lower_limit = file in _LIMITS and child.sizes[file] < scope.sizes[file]
        is_old_protection = file in PROTECTION and as_container.is_stale(file)
        if is_lower_limit or is_old_protection:
            actual[file], sizes[file] = text, child.sizes[file]
        elif file == OOM_GROUP and not is_killed_with_scope:
            actual[file] = text
    return evolve(scope, actual=actual, sizes=sizes, parts=(scope, child))


def _usages(cgroups: tuple[AuditedCgroup, ...]) -> Mapping[str, int]:
    """Return the memory usage of each cgroup.

    A cgroup whose usage is unknown is assumed to use all of its protected memory.
    """
    usages = {}
    child_usage: Counter[str] = Counter()
    for cgroup in reversed(cgroups):  # Children come before their parents.
        usage = cgroup.usage
        if usage is None:
            protected = max(cgroup.sizes[file] for file in PROTECTION)
            usage = max(protected if protected < MAX else 0, child_usage[cgroup.path])
        usages[cgroup.path] = usage
        child_usage[cgroup.parent] += usage
    return usages
