"""Pair each cgroup in a tree with the values that kubelet is expected to set in it."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Mapping

from attrs import evolve

from memqos.cgroup.tree import CgroupFiles, CgroupTree
from memqos.cgroup.values import parse_size
from memqos.manifests.pod import Container, ContainerRole, Pod, is_resizing
from memqos.memory_qos.audit.audited import PROTECTION, SIZES, AuditedCgroup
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
    role_kind,
)
from memqos.memory_qos.paths import reserved_path
from memqos.memory_qos.plan.values import plan_files


_DEFAULT_SIZES = {file: parse_size(KERNEL_DEFAULTS[file]) for file in SIZES}
_SANDBOX = re.compile("gvisor|runsc|kata|firecracker", re.IGNORECASE)
_RUNC = re.compile("runc|crun|youki|nvidia", re.IGNORECASE)


def expect_plan(
    tree: CgroupTree,
    identities: Mapping[str, Identity],
    plan: Plan,
    pods: Iterable[Pod],
    sandboxed: Collection[Pod],
) -> list[AuditedCgroup]:
    """Match a tree's cgroups with a plan, and add the planned cgroups that are missing."""
    pods = tuple(pods)
    listed = {pod.uid for pod in pods}
    resets = _files_by_kind(plan)
    roles = {f"pod:{pod.uid}": f"pod:{pod.path}" for pod in pods}
    # Containers that the pod status does not list, such as the sandbox, are not checked.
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
    audited = []
    for item in tree.cgroups:
        identity = identities[item.path]
        role = reserved.get(item.path) or roles.get(identity.role, identity.role)
        if identity.container_id is not None:
            role = containers.get(identity.container_id, "") if identity.role else ""
        if identity.uid and identity.uid not in listed:
            audited.append(_expect_disabled(item, identity, resets, plan))
        elif item.path != "/":
            audited.append(
                _parse_cgroup(item, evolve(identity, role=role), planned.get(role), plan)
            )
    audited = _with_unknown_children(audited, resets, plan)
    if plan.config.kubelet.cgroups_per_qos:
        # A pod without running containers may not have a cgroup yet.
        present = {cgroup.role for cgroup in audited}
        running = {
            *(f"pod:{pod.path}" for pod in pods if pod.container_ids),
            *containers.values(),
        }
        deleted = {pod.path for pod in pods if pod.is_being_deleted}
        audited += [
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
            if role not in present
            and cgroup.pod not in deleted
            and (cgroup.pod is None or role in running)
        ]
    resizing = {pod.path for pod in pods if is_resizing(pod)}
    audited = _skip_files(audited, {item.role for item in audited if item.pod in resizing}, SIZES)
    has_unlisted_pods = any(item.uid and item.uid not in listed for item in identities.values())
    kubelets = sum(cgroup.role == KUBEPODS for cgroup in audited)
    is_changing = bool(resizing) or has_departed_pod(pods, audited)
    if plan.config.protects and (is_changing or has_unlisted_pods or kubelets > 1):
        # These cgroups hold the total of all requests, some of which are unknown or changing.
        audited = _skip_files(audited, (KUBEPODS, BURSTABLE), {"memory.min", "memory.low"})
    return _skip_partition_totals(audited, identities)


def expect_config(
    tree: CgroupTree, identities: Mapping[str, Identity], plan: Plan, *, rollback: bool
) -> list[AuditedCgroup]:
    """Pair each cgroup with the values expected from the configuration alone, without pods.

    A reserved cgroup that is not listed in enforceNodeAllocatable is checked only after a
    `rollback` of protection. An administrator may have protected that cgroup on purpose.
    """
    kubelet = plan.config.kubelet
    ends_protection = rollback and not plan.config.protects
    reserved = {
        f"/{reserved_path(cgroup, plan.driver)}": Identity(role)
        for role, cgroup in (
            (SYSTEM_RESERVED, kubelet.system_reserved_cgroup),
            (KUBE_RESERVED, kubelet.kube_reserved_cgroup),
        )
        if cgroup and (ends_protection or role in kubelet.enforce_node_allocatable)
    }
    resets = _files_by_kind(plan)
    cgroups = [
        _expect_disabled(item, reserved.get(item.path, identities[item.path]), resets, plan)
        for item in tree.cgroups
        if item.path != "/"
    ]
    return _skip_partition_totals(_with_unknown_children(cgroups, resets, plan), identities)


def expect_nothing(
    tree: CgroupTree, identities: Mapping[str, Identity], plan: Plan
) -> list[AuditedCgroup]:
    """Return a tree's cgroups without expected values.

    This is used when the kubelet configuration is unknown.
    """
    return [
        _parse_cgroup(item, identities[item.path], None, plan)
        for item in tree.cgroups
        if item.path != "/"
    ]


def is_sandboxed(pod: Pod, identities: Mapping[str, Identity]) -> bool:
    """Return whether a pod runs in a sandbox, such as gVisor or Kata, without container cgroups.

    If the RuntimeClass name is not recognized, the pod counts as sandboxed when none of its
    containers has a cgroup.
    """
    if pod.runtime_class is None or _RUNC.search(pod.runtime_class):
        return False
    present = {item.container_id for item in identities.values() if item.uid == pod.uid}
    ids = {identifier for _, identifier in pod.container_ids}
    return bool(_SANDBOX.search(pod.runtime_class)) or (bool(ids) and not ids & present)


def has_departed_pod(pods: Iterable[Pod], cgroups: Iterable[AuditedCgroup]) -> bool:
    """Return whether a pod that is listed as being deleted has already lost its cgroup."""
    present = {cgroup.pod for cgroup in cgroups}
    return any(pod.active and pod.is_being_deleted and pod.path not in present for pod in pods)


def _files_by_kind(plan: Plan) -> Mapping[str, Mapping[str, str]]:
    """Return the files that kubelet always writes, for each kind of cgroup."""
    pod = Pod(kind="Pod", namespace="", name="", containers=(Container("", ContainerRole.APP),))
    *node_cgroups, pod_cgroup, container_cgroup = plan_files(plan.config, plan.node, [pod]).cgroups
    files = {cgroup.role: cgroup.files for cgroup in node_cgroups}
    return {**files, "pod": pod_cgroup.files, "container": container_cgroup.files}


def _expect_disabled(
    item: CgroupFiles,
    identity: Identity,
    files_by_kind: Mapping[str, Mapping[str, str]],
    plan: Plan,
) -> AuditedCgroup:
    """Set the expected value of unused Memory QoS files to the kernel's default.

    All other files are left unchecked.
    """
    cgroup = _parse_cgroup(item, identity, None, plan)
    written = files_by_kind.get(cgroup.kind, {})
    disabled = cgroup.unused_files(plan.config) & item.files.keys()
    if cgroup.role in (SYSTEM_RESERVED, KUBE_RESERVED):
        disabled -= written.keys()
    elif cgroup.kind == "container" and plan.config.protects:
        # kubelet does not zero the other file of a container with a request.
        written = {file: value for file, value in written.items() if file not in PROTECTION}
    if not disabled:
        return cgroup
    desired = {file: value for file, value in written.items() if file in disabled}
    return evolve(cgroup, desired=desired, unchecked=set(SIZES) - disabled)


def _with_unknown_children(
    cgroups: list[AuditedCgroup], files_by_kind: Mapping[str, Mapping[str, str]], plan: Plan
) -> list[AuditedCgroup]:
    """Treat any direct child of a pod's cgroup as a container, if it has a leftover."""
    pods = {cgroup.path for cgroup in cgroups if cgroup.kind == "pod"}

    def expect(cgroup: AuditedCgroup) -> AuditedCgroup:
        if cgroup.role or cgroup.parent not in pods:
            return cgroup
        files = CgroupFiles(cgroup.path, 0, cgroup.actual or {})
        identity = Identity(f"container:{cgroup.path}", qos=cgroup.qos)
        container = _expect_disabled(files, identity, files_by_kind, plan)
        return container if any(map(container.is_stale, SIZES)) else cgroup

    return list(map(expect, cgroups))


def _skip_partition_totals(
    cgroups: list[AuditedCgroup], identities: Mapping[str, Identity]
) -> list[AuditedCgroup]:
    """Leave memory.low of the QoS class cgroups unchecked if the node uses NodeSystemPartition."""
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


def _parse_cgroup(
    item: CgroupFiles, identity: Identity, planned: PlannedCgroup | None, plan: Plan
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
        unchecked=() if planned is None else _unchecked_files(identity.role, planned.files, plan),
        pod=None if planned is None else planned.pod,
        container=None if planned is None else planned.container,
        qos=identity.qos,
    )


def _unchecked_files(role: str, files: Mapping[str, str], plan: Plan) -> Collection[str]:
    """Return the files whose expected value depends on missing node facts."""
    unchecked = set()
    if plan.allocatable.absolute is None:
        if role == KUBEPODS:
            unchecked.add("memory.max")
        # Without a limit, memory.high depends on node allocatable memory.
        if plan.config.throttles and "memory.high" not in files:
            unchecked.add("memory.high")
    # Without swap it does not matter whether the runtime wrote memory.swap.max.
    if not plan.node.swap_bytes or role_kind(role) != "container":
        unchecked.add("memory.swap.max")
    return unchecked
