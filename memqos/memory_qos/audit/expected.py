"""Pair each cgroup in a tree with the values that kubelet is expected to set in it.

With the kubelet configuration and the pods, the *plan* has every value. The configuration alone
shows only which files must be unset. Either way, each file of a compared cgroup is one of these:

- *unchecked*, if its value cannot be known;
- *desired*, if kubelet writes it, and then it must have that value;
- neither, and then it must have the kernel's default.

The plan lists cgroups by *role*, such as ``kubepods``, and knows pods and containers by name.
A path shows only their IDs, in an `Identity`. The pod list connects the two.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Mapping, Sequence

from attrs import evolve

from memqos.cgroup.drivers import reserved_path
from memqos.cgroup.tree import CgroupFiles, CgroupTree
from memqos.cgroup.values import parse_size
from memqos.manifests.pods.pod import Container, ContainerRole, Pod, is_resizing
from memqos.memory_qos.audit.audited import PROTECTION, SIZES, AuditedCgroup, join_crun_child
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
    container_role,
    pod_role,
    role_kind,
)
from memqos.memory_qos.plan.node.values import plan_files


_DEFAULT_SIZES = {file: parse_size(KERNEL_DEFAULTS[file]) for file in SIZES}
_RESERVED_ROLES = (SYSTEM_RESERVED, KUBE_RESERVED)
#: The role of a cgroup for which kubelet sets no values, such as that of a pause container.
_NO_ROLE = ""
# Parts of RuntimeClass names: `kata` is a sandbox, and `nvidia` runs ordinary containers.
_SANDBOX = re.compile("gvisor|runsc|kata|firecracker", re.IGNORECASE)
_RUNC = re.compile("runc|crun|youki|nvidia", re.IGNORECASE)

#: The values that kubelet writes even without a request or limit, by kind of cgroup and by file.
type _BaseValues = Mapping[str, Mapping[str, str]]


def expect_plan(
    tree: CgroupTree,
    identities: Mapping[str, Identity],
    plan: Plan,
    pods: Sequence[Pod],
    sandboxed: Collection[Pod],
) -> list[AuditedCgroup]:
    """Match a tree's cgroups with the plan for `pods`, and add those that are missing."""
    container_roles = _container_roles(pods, sandboxed, identities)
    cgroups = _match_with_plan(tree, identities, plan, pods, container_roles)
    if plan.config.kubelet.cgroups_per_qos:
        cgroups += _missing_cgroups(cgroups, plan, pods, container_roles.values())

    # The remaining steps only mark files as unchecked, so their order does not matter.
    resizing_pods = {pod.path for pod in pods if is_resizing(pod)}
    resizing_roles = {cgroup.role for cgroup in cgroups if cgroup.pod in resizing_pods}
    cgroups = _skip_files(cgroups, resizing_roles, SIZES)
    if plan.config.protects and (resizing_pods or _has_other_pods(cgroups, identities, pods)):
        # These cgroups hold the total of all requests, some of which are changing or unknown.
        cgroups = _skip_files(cgroups, (KUBEPODS, BURSTABLE), PROTECTION)
    return _skip_partition_totals(cgroups, identities)


def expect_config(
    tree: CgroupTree, identities: Mapping[str, Identity], plan: Plan, *, rollback: bool
) -> list[AuditedCgroup]:
    """Pair each cgroup with the values expected from the configuration alone, without pods.

    A reserved cgroup that is not listed in enforceNodeAllocatable is checked only after a
    `rollback` of protection. An administrator may have protected that cgroup on purpose.
    """
    kubelet = plan.config.kubelet
    ends_protection = rollback and not plan.config.protects
    reserved = {}
    for role, name in (
        (SYSTEM_RESERVED, kubelet.system_reserved_cgroup),
        (KUBE_RESERVED, kubelet.kube_reserved_cgroup),
    ):
        if name and (ends_protection or role in kubelet.enforce_node_allocatable):
            reserved[f"/{reserved_path(name, plan.driver)}"] = Identity(role)

    base_values = _base_values(plan)
    cgroups = []
    for item in tree.cgroups:
        if item.path != "/":
            identity = reserved.get(item.path, identities[item.path])
            cgroups.append(_expect_unset(item, identity, base_values, plan))
    cgroups = _with_unrecognized_containers(cgroups, base_values, plan)
    return _skip_partition_totals(cgroups, identities)


def expect_nothing(tree: CgroupTree, identities: Mapping[str, Identity]) -> list[AuditedCgroup]:
    """Return a tree's cgroups without expected values, if there is no usable configuration."""
    return [
        _parse_cgroup(item, identities[item.path]) for item in tree.cgroups if item.path != "/"
    ]


# Matching the cgroups with the pod list


def is_sandboxed(pod: Pod, identities: Mapping[str, Identity]) -> bool:
    """Return whether a pod runs in a sandbox, such as gVisor or Kata, without container cgroups.

    If the RuntimeClass name is not recognized, the pod counts as sandboxed when none of its
    containers has a cgroup.
    """
    if pod.runtime_class is None:
        return False
    if _SANDBOX.search(pod.runtime_class):  # This comes first because of `kata-qemu-nvidia-gpu`.
        return True
    if _RUNC.search(pod.runtime_class):
        return False
    ids_in_tree = {item.container_id for item in identities.values() if item.uid == pod.uid}
    ids_in_status = {container_id for _, container_id in pod.container_ids}
    return bool(ids_in_status) and ids_in_status.isdisjoint(ids_in_tree)


def _container_roles(
    pods: Sequence[Pod], sandboxed: Collection[Pod], identities: Mapping[str, Identity]
) -> dict[str, str]:
    """Return the plan's role for each container that should have a cgroup in its pod, by ID."""
    outside_their_pod = stray_containers(identities)  # These are reported as a driver mismatch.
    return {
        container_id: container_role(pod.path, name)
        for pod in pods
        if pod not in sandboxed
        for name, container_id in pod.container_ids
        if container_id not in outside_their_pod
    }


def _match_with_plan(
    tree: CgroupTree,
    identities: Mapping[str, Identity],
    plan: Plan,
    pods: Sequence[Pod],
    container_roles: Mapping[str, str],
) -> list[AuditedCgroup]:
    """Give each existing cgroup its planned values, or else check it for leftovers."""
    pod_roles = {pod.uid: pod_role(pod.path) for pod in pods}
    planned = {cgroup.role: cgroup for cgroup in plan.cgroups}
    reserved_roles = {
        f"/{planned[role].path}": role for role in _RESERVED_ROLES if role in planned
    }

    def role_in_plan(path: str, identity: Identity) -> str:
        if identity.container_id is not None:
            if identity.role == _NO_ROLE:  # The cgroup is nested inside the container's own.
                return _NO_ROLE
            return container_roles.get(identity.container_id, _NO_ROLE)
        if path in reserved_roles:
            return reserved_roles[path]
        return pod_roles[identity.uid] if identity.is_pod else identity.role

    base_values = _base_values(plan)
    cgroups = []
    for item in tree.cgroups:
        if item.path == "/":
            continue
        identity = identities[item.path]
        if identity.uid and identity.uid not in pod_roles:  # The pod is not in the pod list.
            cgroups.append(_expect_unset(item, identity, base_values, plan))
            continue
        role = role_in_plan(item.path, identity)
        match = planned.get(role)
        unchecked = _files_that_need_node_facts(match, plan) if match else ()
        cgroups.append(_parse_cgroup(item, evolve(identity, role=role), match, unchecked))
    return _with_unrecognized_containers(cgroups, base_values, plan)


def _missing_cgroups(
    existing: Iterable[AuditedCgroup],
    plan: Plan,
    pods: Sequence[Pod],
    container_roles: Iterable[str],
) -> list[AuditedCgroup]:
    """Return the planned cgroups that should exist by now, but do not."""
    existing_roles = {cgroup.role for cgroup in existing}
    running_roles = {pod_role(pod.path) for pod in pods if pod.container_ids}.union(
        container_roles
    )
    deleted_pods = {pod.path for pod in pods if pod.is_being_deleted}
    planned = {cgroup.role: cgroup for cgroup in plan.cgroups}
    missing = []
    for role, cgroup in planned.items():
        if role in existing_roles or cgroup.pod in deleted_pods:
            continue
        if cgroup.pod is not None and role not in running_roles:
            continue  # A pod without running containers may not have a cgroup yet.
        missing.append(
            AuditedCgroup(
                path=f"/{cgroup.path}",
                role=role,
                desired=cgroup.files,
                actual=None,
                sizes=_DEFAULT_SIZES,
                pod=cgroup.pod,
                container=cgroup.container,
            )
        )
    return missing


def _has_other_pods(
    cgroups: Sequence[AuditedCgroup], identities: Mapping[str, Identity], pods: Sequence[Pod]
) -> bool:
    """Return whether a kubelet may be running another set of pods than the listed `pods`."""
    listed_uids = {pod.uid for pod in pods}
    has_unlisted_pod = any(
        item.uid and item.uid not in listed_uids for item in identities.values()
    )
    has_several_kubelets = sum(cgroup.role == KUBEPODS for cgroup in cgroups) > 1
    return has_unlisted_pod or has_several_kubelets or has_departed_pod(pods, cgroups)


def has_departed_pod(pods: Iterable[Pod], cgroups: Iterable[AuditedCgroup]) -> bool:
    """Return whether a pod that is listed as being deleted has already lost its cgroup."""
    present = {cgroup.pod for cgroup in cgroups}
    return any(pod.active and pod.is_being_deleted and pod.path not in present for pod in pods)


# What the configuration shows without the pod list


def _base_values(plan: Plan) -> _BaseValues:
    """Plan a node with one pod that has no resources, to see what kubelet writes regardless."""
    pod = Pod(kind="Pod", namespace="", name="", containers=(Container("", ContainerRole.APP),))
    *node_cgroups, pod_cgroup, container_cgroup = plan_files(plan.config, plan.node, [pod]).cgroups
    files = {cgroup.role: cgroup.files for cgroup in node_cgroups}
    return {**files, "pod": pod_cgroup.files, "container": container_cgroup.files}


def _expect_unset(
    item: CgroupFiles, identity: Identity, base_values: _BaseValues, plan: Plan
) -> AuditedCgroup:
    """Expect the kernel's default in the files that the configuration does not use."""
    cgroup = _parse_cgroup(item, identity)
    written = base_values.get(cgroup.kind, {})
    must_be_unset = cgroup.unused_files(plan.config) & item.files.keys()
    if cgroup.role in _RESERVED_ROLES:
        must_be_unset -= written.keys()  # kubelet sets these for an enforced reservation.
    if not must_be_unset:
        return cgroup

    # kubelet resets some unused files by writing their default, and never touches the others.
    # The advice for a leftover value depends on which of the two applies.
    resets = {file: value for file, value in written.items() if file in must_be_unset}
    if cgroup.kind == "container" and plan.config.protects:
        # The base values are those of a container without a request. If it has one, kubelet sets
        # either memory.min or memory.low, and does not zero the other.
        resets = {file: value for file, value in resets.items() if file not in PROTECTION}
    return evolve(cgroup, desired=resets, unchecked=set(SIZES) - must_be_unset)


def _with_unrecognized_containers(
    cgroups: list[AuditedCgroup], base_values: _BaseValues, plan: Plan
) -> list[AuditedCgroup]:
    """Treat any direct child of a pod as a container, if that reveals a stale value in it.

    A child whose name or ID matches no known container has no role, and so no expected values. A
    value left in it would otherwise go unreported.
    """
    pod_paths = {cgroup.path for cgroup in cgroups if cgroup.kind == "pod"}
    by_path = {cgroup.path: cgroup for cgroup in cgroups}

    def as_container_if_stale(cgroup: AuditedCgroup) -> AuditedCgroup:
        if cgroup.role != _NO_ROLE or cgroup.parent not in pod_paths:
            return cgroup
        identity = Identity(f"container:{cgroup.path}", qos=cgroup.qos)
        container = _expect_unset(cgroup.files, identity, base_values, plan)
        joined = join_crun_child(container, by_path)
        return container if any(joined.is_stale(file) for file in SIZES) else cgroup

    return [as_container_if_stale(cgroup) for cgroup in cgroups]


def _parse_cgroup(
    item: CgroupFiles,
    identity: Identity,
    planned: PlannedCgroup | None = None,
    unchecked: Collection[str] = (),
) -> AuditedCgroup:
    return AuditedCgroup(
        path=item.path,
        role=identity.role,
        desired=None if planned is None else planned.files,
        actual={name: text.strip() for name, text in item.files.items()},
        sizes={
            file: default if (size := item.value(file, parse_size)) is None else size
            for file, default in _DEFAULT_SIZES.items()
        },
        usage=item.value("memory.current", parse_size),
        unchecked=unchecked,
        pod=None if planned is None else planned.pod,
        container=None if planned is None else planned.container,
        qos=identity.qos,
    )


# Files whose expected value is unknown


def _files_that_need_node_facts(cgroup: PlannedCgroup, plan: Plan) -> set[str]:
    """Return the files whose planned value depends on memory or swap that is unknown or absent."""
    unchecked = set()
    if plan.allocatable.absolute is None:
        if cgroup.role == KUBEPODS:
            unchecked.add("memory.max")
        # For a container without a limit, memory.high depends on node allocatable memory, so the
        # plan omits it. An omitted value then does not prove that kubelet leaves the file unset.
        if plan.config.throttles and "memory.high" not in cgroup.files:
            unchecked.add("memory.high")
    # Without swap it does not matter whether the runtime wrote memory.swap.max.
    if not plan.node.swap_bytes or role_kind(cgroup.role) != "container":
        unchecked.add("memory.swap.max")
    return unchecked


def _skip_partition_totals(
    cgroups: list[AuditedCgroup], identities: Mapping[str, Identity]
) -> list[AuditedCgroup]:
    """Leave memory.low of the QoS class cgroups unchecked if the node uses NodeSystemPartition.

    That feature gate moves some pods to a second set of QoS class cgroups. Each of them protects
    only its own pods, and the plan does not know how the pods are divided.
    """
    if not any(item.role.startswith(PARTITION) for item in identities.values()):
        return cgroups
    return _skip_files(cgroups, (BURSTABLE, BESTEFFORT), {"memory.low"})


def _skip_files(
    cgroups: Iterable[AuditedCgroup], roles: Collection[str], files: Collection[str]
) -> list[AuditedCgroup]:
    """Mark files as unchecked in the cgroups that have one of the given roles."""
    return [
        evolve(cgroup, unchecked={*cgroup.unchecked, *files}) if cgroup.role in roles else cgroup
        for cgroup in cgroups
    ]
