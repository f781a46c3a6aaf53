"""What should be in the cgroups of a live tree: by a plan, after a rollback, or not known."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Collection, Iterable, Mapping

from attrs import evolve, frozen

from memqos.cgroup import MAX, CgroupFiles, CgroupTree, parent_of, parse_size
from memqos.kubelet.validation.features import GATED_POLICIES, Policy
from memqos.manifests.pod import Container, ContainerRole, Pod
from memqos.memory_qos.calculator import plan_files
from memqos.memory_qos.hierarchy import PARTITION, Identity, stray_containers
from memqos.memory_qos.model import (
    BESTEFFORT,
    BURSTABLE,
    KERNEL_DEFAULTS,
    KUBE_RESERVED,
    KUBEPODS,
    SYSTEM_RESERVED,
    Plan,
    PlannedCgroup,
)
from memqos.memory_qos.paths import reserved_path
from memqos.memory_qos.protection import CgroupMemory, EffectiveProtection, protect


PROTECTION = ("memory.min", "memory.low")
#: Every size that kubelet or the runtime writes.
SIZES = (*PROTECTION, "memory.high", "memory.max", "memory.swap.max")


@frozen(kw_only=True)
class AuditedCgroup:
    """One cgroup of the node.

    Attributes:
        path: absolute within the mount.
        role: as plans name it (``kubepods``, ``pod:…``), or empty for one that is not kubelet's.
        desired: the files that kubelet writes; None where nothing is known to be desired.
        actual: the files as read; None where the directory is missing.
        sizes: the same as bytes, with the kernel's default where a file is missing.
        usage: memory.current in bytes, None if unknown.
        unchecked: files whose right value is not known.
        pod: ``Kind/namespace/name`` of a plan, None where no plan names it.
        container: its name, None outside the containers of a plan.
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

    @property
    def parent(self) -> str:
        """The path of the cgroup above."""
        return parent_of(self.path)

    def is_stale(self, file: str) -> bool:
        """Return whether a file has a value although the configuration gives it none."""
        if self.desired is None or file in self.unchecked:
            return False
        default = KERNEL_DEFAULTS[file]
        return self.desired.get(file, default) == default and self.sizes[file] != parse_size(
            default
        )

    @property
    def kind(self) -> str:
        """``pod``, ``container``, or the whole role of another cgroup."""
        kind, colon, _ = self.role.partition(":")
        return kind if colon and kind in ("pod", "container") else self.role


Children = Mapping[str, "list[AuditedCgroup]"]


@frozen(kw_only=True)
class AuditedNode:
    """All that the rules look at.

    Attributes:
        tree: as it was read.
        plan: for the pods that are known; its configuration and node count in any case.
        cgroups: parents before children.
        known: the same by path.
        children: the same by their parent's path.
        claims: the sum of a file over the children of a path, by both; bytes.
        protected: effective protection under global pressure, by path.
        pods: the known pods, by ``Kind/namespace/name``.
        has_config: whether the plan's configuration is the node's, and not assumed.
    """

    tree: CgroupTree
    plan: Plan
    cgroups: tuple[AuditedCgroup, ...]
    known: Mapping[str, AuditedCgroup]
    children: Children
    claims: Counter[tuple[str, str]]
    protected: Mapping[str, EffectiveProtection]
    pods: Mapping[str, Pod]
    has_config: bool

    def runtime(self, cgroup: AuditedCgroup) -> str | None:
        """Return the name of a cgroup's container runtime, or None if it is unknown."""
        pod = self.pods.get(cgroup.pod or "")
        if pod is not None and pod.runtime:
            return pod.runtime
        if cgroup.path.rpartition("/")[2].startswith("crio-"):
            return "cri-o"
        return (self.plan.node.runtime or "").partition("://")[0] or None

    def file(self, path: str, name: str) -> str:
        """Return where a cgroup's file can be written."""
        return f"{self.tree.mount}{path}/{name}"


def audited_node(
    tree: CgroupTree,
    plan: Plan,
    cgroups: Iterable[AuditedCgroup],
    pods: Iterable[Pod],
    *,
    has_config: bool,
) -> AuditedNode:
    """Put the cgroups in order, and work out what their protection is worth."""
    every = tuple(cgroups)
    children: dict[str, list[AuditedCgroup]] = {}
    claims: Counter[tuple[str, str]] = Counter()
    for cgroup in every:
        parent = cgroup.parent
        children.setdefault(parent, []).append(cgroup)
        for file in PROTECTION:
            claims[parent, file] += cgroup.sizes[file]
    usages = _usages(every)
    found = protect(
        [
            CgroupMemory(
                cgroup.path,
                usages[cgroup.path],
                cgroup.sizes["memory.min"],
                cgroup.sizes["memory.low"],
            )
            for cgroup in every
        ],
        recursive=tree.recursive is not False,
        page_size=plan.node.page_size,
    )
    return AuditedNode(
        tree=tree,
        plan=plan,
        cgroups=every,
        pods={pod.path: pod for pod in pods},
        has_config=has_config,
        known={cgroup.path: cgroup for cgroup in every},
        children=children,
        claims=claims,
        protected={item.cgroup.path: item for item in found},
    )


def _usages(every: tuple[AuditedCgroup, ...]) -> Mapping[str, int]:
    """Return what each cgroup uses; one that does not say counts with what is claimed in it."""
    found: dict[str, int] = {}
    inner: dict[str, int] = {}
    for cgroup in reversed(every):
        if cgroup.usage is None:
            own = max(cgroup.sizes[file] for file in PROTECTION)
            usage = max(own if own < MAX else 0, inner.get(cgroup.path, 0))
        else:
            usage = cgroup.usage
        found[cgroup.path] = usage
        inner[cgroup.parent] = inner.get(cgroup.parent, 0) + usage
    return found


_DEFAULT_SIZES = {file: parse_size(KERNEL_DEFAULTS[file]) for file in SIZES}
_SANDBOX = re.compile("gvisor|runsc|kata|firecracker", re.IGNORECASE)
_RUNC = re.compile("runc|crun|youki|nvidia", re.IGNORECASE)


def is_sandboxed(pod: Pod, identities: Mapping[str, Identity]) -> bool:
    """Return whether a pod's containers have no cgroups as runc makes them.

    gVisor and Kata run them in one sandbox. A RuntimeClass can have any name: where it says
    nothing, a pod counts as such if none of its containers has a cgroup.
    """
    if pod.runtime_class is None or _RUNC.search(pod.runtime_class):
        return False
    present = {item.container_id for item in identities.values() if item.uid == pod.uid}
    ids = {identifier for _, identifier in pod.container_ids}
    return bool(_SANDBOX.search(pod.runtime_class)) or (bool(ids) and not ids & present)


def expect_plan(
    tree: CgroupTree,
    identities: Mapping[str, Identity],
    plan: Plan,
    pods: Iterable[Pod],
    sandboxed: Collection[Pod],
) -> list[AuditedCgroup]:
    """Lay a plan over a tree: what it names, what else is there, and what is missing."""
    pods = tuple(pods)
    listed = {pod.uid for pod in pods}
    resets = _files_by_kind(plan)
    roles = {f"pod:{pod.uid}": f"pod:{pod.path}" for pod in pods}
    # Other containers of a pod, its sandbox among them, are left alone.
    strays = stray_containers(identities)
    containers = {
        identifier: f"container:{pod.path}/{name}"
        for pod in pods
        if pod not in sandboxed
        for name, identifier in pod.container_ids
        if identifier not in strays
    }
    planned = {cgroup.role: cgroup for cgroup in plan.cgroups}
    reserved = {
        f"/{planned[role].path}": role
        for role in (SYSTEM_RESERVED, KUBE_RESERVED)
        if role in planned
    }
    found = []
    for item in tree.cgroups:
        identity = identities[item.path]
        role = reserved.get(item.path) or roles.get(identity.role, identity.role)
        if identity.container_id is not None:
            role = containers.get(identity.container_id, "") if identity.role else ""
        if identity.uid and identity.uid not in listed:
            found.append(_expect_disabled(item, identity.role, resets, plan))
        elif item.path != "/":
            found.append(_audited(item, role, planned.get(role), plan))
    if plan.config.kubelet.cgroups_per_qos:
        # A pod whose containers do not run yet may have no cgroup yet, either.
        present = {cgroup.role for cgroup in found}
        running = {
            *(f"pod:{pod.path}" for pod in pods if pod.container_ids),
            *containers.values(),
        }
        found += [
            AuditedCgroup(
                path=f"/{cgroup.path}",
                role=role,
                desired=cgroup.files,
                actual=None,
                sizes=_DEFAULT_SIZES,
                pod=cgroup.pod,
                container=cgroup.container,
            )
            for role, cgroup in planned.items()
            if role not in present and (cgroup.pod is None or role in running)
        ]
    resizing = {pod.path for pod in pods if pod.resize and pod.resize.in_progress}
    found = _unjudge(found, {item.role for item in found if item.pod in resizing}, SIZES)
    if plan.config.protects and (
        resizing
        or any(item.uid and item.uid not in listed for item in identities.values())
        or [cgroup.role for cgroup in found].count(KUBEPODS) > 1
    ):
        # kubelet sums up the requests of all its pods: some are unknown or changing.
        found = _unjudge(found, (KUBEPODS, BURSTABLE), {"memory.min", "memory.low"})
    return _beside_partition(found, identities)


def expect_config(
    tree: CgroupTree, identities: Mapping[str, Identity], plan: Plan, *, rollback: bool
) -> list[AuditedCgroup]:
    """Expect no value from a feature that the configuration disables, whatever the pods are.

    An administrator may protect a reserved cgroup that kubelet does not enforce, so such a cgroup
    is checked only for an explicit `rollback`.
    """
    kubelet = plan.config.kubelet
    reserved = {
        f"/{reserved_path(cgroup, plan.driver)}": role
        for role, cgroup in (
            (SYSTEM_RESERVED, kubelet.system_reserved_cgroup),
            (KUBE_RESERVED, kubelet.kube_reserved_cgroup),
        )
        if cgroup and (rollback or role in kubelet.enforce_node_allocatable)
    }
    resets = _files_by_kind(plan)
    cgroups = [
        _expect_disabled(item, reserved.get(item.path, identities[item.path].role), resets, plan)
        for item in tree.cgroups
        if item.path != "/"
    ]
    return _beside_partition(cgroups, identities)


def _files_by_kind(plan: Plan) -> Mapping[str, Mapping[str, str]]:
    """Return the files that kubelet writes even for a pod without requests or limits."""
    pod = Pod(kind="Pod", namespace="", name="", containers=(Container("", ContainerRole.APP),))
    *node_cgroups, pod_cgroup, container_cgroup = plan_files(plan.config, plan.node, [pod]).cgroups
    files = {cgroup.role: cgroup.files for cgroup in node_cgroups}
    return {**files, "pod": pod_cgroup.files, "container": container_cgroup.files}


def _expect_disabled(
    item: CgroupFiles, role: str, files_by_kind: Mapping[str, Mapping[str, str]], plan: Plan
) -> AuditedCgroup:
    """Check only the files of a cgroup that belong to a disabled feature."""
    cgroup = _audited(item, role, None, plan)
    written = files_by_kind.get(cgroup.kind, {})
    disabled: set[str] = set()
    if role in (SYSTEM_RESERVED, KUBE_RESERVED):
        disabled = {"memory.min"} - written.keys()
    elif role and not plan.config.protects:
        disabled = set(PROTECTION)
    elif role and plan.config.policy in GATED_POLICIES:
        disabled = {"memory.low" if plan.config.policy is Policy.HARD else "memory.min"}
        if cgroup.kind == "container":
            written = {}  # kubelet does not zero the other file of a container with a request.
    if cgroup.kind in ("pod", "container") and not plan.config.throttles:
        disabled.add("memory.high")
    disabled &= item.files.keys()
    if not disabled:
        return cgroup
    desired = {file: value for file, value in written.items() if file in disabled}
    return evolve(cgroup, desired=desired, unchecked=set(SIZES) - disabled)


def _beside_partition(
    cgroups: list[AuditedCgroup], identities: Mapping[str, Identity]
) -> list[AuditedCgroup]:
    """Leave memory.low of the QoS cgroups out where pods of a system partition share in it."""
    if not any(item.role.startswith(PARTITION) for item in identities.values()):
        return cgroups
    return _unjudge(cgroups, (BURSTABLE, BESTEFFORT), {"memory.low"})


def _unjudge(
    cgroups: Iterable[AuditedCgroup], roles: Collection[str], files: Collection[str]
) -> list[AuditedCgroup]:
    """Say that the right values of some files are not known."""
    return [
        evolve(cgroup, unchecked={*cgroup.unchecked, *files}) if cgroup.role in roles else cgroup
        for cgroup in cgroups
    ]


def expect_nothing(
    tree: CgroupTree, identities: Mapping[str, Identity], plan: Plan
) -> list[AuditedCgroup]:
    """Compare no values."""
    return [
        _audited(item, identities[item.path].role, None, plan)
        for item in tree.cgroups
        if item.path != "/"
    ]


def _audited(
    item: CgroupFiles, role: str, planned: PlannedCgroup | None, plan: Plan
) -> AuditedCgroup:
    return AuditedCgroup(
        path=item.path,
        role=role,
        desired=None if planned is None else planned.files,
        actual={name: text.strip() for name, text in item.files.items()},
        sizes={
            file: default if (size := item.value(file, parse_size)) is None else size
            for file, default in _DEFAULT_SIZES.items()
        },
        usage=item.value("memory.current", parse_size),
        unchecked=() if planned is None else _unjudged(role, planned.files, plan),
        pod=None if planned is None else planned.pod,
        container=None if planned is None else planned.container,
    )


def _unjudged(role: str, files: Mapping[str, str], plan: Plan) -> Collection[str]:
    """Name the files whose right value is not known."""
    found = set()
    if plan.node.capacity_bytes is None:
        if role == KUBEPODS:
            found.add("memory.max")
        # Without a limit memory.high comes from what the node can allocate.
        if plan.config.throttles and "memory.high" not in files:
            found.add("memory.high")
    # Without swap it does not matter whether the runtime wrote memory.swap.max.
    if not role.startswith("container:") or not plan.node.swap_bytes:
        found.add("memory.swap.max")
    return found
