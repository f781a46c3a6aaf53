"""Compare the NUMA nodes that containers may use with the Memory Manager's assignments."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import SupportsIndex

from attrs import field, frozen

from memqos.base.arguments import plain_int, plain_scalar
from memqos.base.qos import QOSClass
from memqos.cgroup.values import MAX
from memqos.formats.cpu_list import format_cpu_list, parse_cpu_list
from memqos.memory_qos.audit.audited import AuditedCgroup, AuditedNode
from memqos.memory_qos.hierarchy import CgroupNames
from memqos.reporting.advice import fix
from memqos.reporting.findings import Finding
from memqos.reporting.missing_inputs import MissingInput, SkippedCheck
from memqos.reporting.report import Report
from memqos.reporting.rules import Severity
from memqos.reporting.rules import memory_qos as rules


def _plain_ids(ids: Iterable[SupportsIndex]) -> frozenset[int]:
    return frozenset(map(plain_int, ids))


def _plain_pods(
    pods: Mapping[str, Mapping[str, Iterable[SupportsIndex]]],
) -> Mapping[str, Mapping[str, frozenset[int]]]:
    """Convert each container's NUMA node IDs to a set of built-in integers."""
    return {uid: {name: _plain_ids(ids) for name, ids in pod.items()} for uid, pod in pods.items()}


@frozen
class NUMAAssignments:
    """The NUMA node IDs in a Memory Manager checkpoint.

    Attributes:
        nodes: All NUMA nodes of the machine.
        containers: The nodes assigned to each container, by pod UID and container name.
        is_static: Whether the checkpoint's own policy is Static, so that it should have every
            Guaranteed pod.
    """

    nodes: frozenset[int] = field(converter=_plain_ids)
    containers: Mapping[str, Mapping[str, frozenset[int]]] = field(converter=_plain_pods)
    is_static: bool = field(default=False, converter=plain_scalar)


def check_pinning(
    node: AuditedNode, names: CgroupNames, assignments: NUMAAssignments | None
) -> Report:
    """Report each container whose cpuset.mems differs from its assignment, or that has none.

    Source: ``PreCreateContainer`` in kubelet's cm package, which sets cpuset.mems only once.
    """
    if assignments is None:
        is_static = node.plan.config.kubelet.memory_manager_policy == "Static"
        check = SkippedCheck(rules.NUMA_PINNING.code, MissingInput.NUMA_ASSIGNMENTS)
        return Report(skipped=[check] if is_static else [])
    findings, skipped = [], []
    running, identified = set(), set()
    for cgroup in node.tree.cgroups:
        identity = names.identities[cgroup.path]
        in_pod = assignments.containers.get(identity.uid or "")
        if not in_pod or not identity.role or identity.container_id is None:
            continue
        running.add(identity.uid)
        pinned = cgroup.value("cpuset.mems", lambda text: parse_cpu_list(text.strip()))
        name = names.containers.get(identity.container_id)
        if name is None:
            # The sandbox has no name and is never pinned. Any other container needs an assignment.
            expected = set(in_pod.values()) if pinned else set()
        else:
            expected = {in_pod[name]} if name in in_pod else set()
        if not expected:
            continue
        identified.add(identity.uid)
        if "cpuset.mems" not in cgroup.files:
            skipped.append(SkippedCheck(rules.NUMA_PINNING.code, MissingInput.CPUSETS))
        elif (pinned or assignments.nodes) not in expected:
            findings.append(_mismatch(cgroup.path, format_cpu_list(pinned or ()), expected))
    if running - identified:
        needs = MissingInput.CURRENT_PODS if node.pods else MissingInput.PODS
        skipped.append(SkippedCheck(rules.NUMA_PINNING.code, needs))
    if assignments.is_static:
        findings += _unassigned(node, names, assignments)
    return Report(findings=findings, skipped=skipped)


def _unassigned(
    node: AuditedNode, names: CgroupNames, assignments: NUMAAssignments
) -> Iterator[Finding]:
    """Report the running Guaranteed pods that the checkpoint lacks."""
    pods = {pod.uid: pod for pod in node.pods.values()}
    for path, identity in names.identities.items():
        is_guaranteed = identity.is_pod and identity.qos is QOSClass.GUARANTEED
        if not is_guaranteed or identity.uid in assignments.containers:
            continue
        pod = pods.get(identity.uid)
        if pod is not None and (pod.requests is not None or pod.limits is not None):
            continue  # The Static policy skips a pod with pod-level resources.
        if not any(map(_is_running_container, node.children.get(path, ()))):
            continue
        message = (
            "The pod is Guaranteed, but the Memory Manager checkpoint has no assignment for it. "
            "kubelet does not pin it to a NUMA node, and counts its memory as free."
        )
        if pod is None:
            message += " This is expected only if the pod has pod-level resources."
        yield Finding(
            rule=rules.NUMA_PINNING,
            severity=Severity.WARNING,
            path=path,
            message=message,
            summary="a Guaranteed pod has no NUMA assignment",
            predicate="is Guaranteed but has no NUMA assignment",
            advice=fix(
                "Recreate the pod. A restart of its containers is not enough, because kubelet "
                "assigns memory when it admits a pod.",
                side_effects=["kubelet will reject the new pod if its memory no longer fits."],
            ),
        )


def _is_running_container(cgroup: AuditedCgroup) -> bool:
    # Page cache stays charged to a cgroup after its last process has exited.
    is_empty = cgroup.usage == 0 or "populated 0" in (cgroup.actual or {}).get("cgroup.events", "")
    # Of the containers of a Guaranteed pod, only the sandbox has no limit.
    return cgroup.sizes["memory.max"] < MAX and not is_empty


def _mismatch(path: str, actual: str, assigned: set[frozenset[int]]) -> Finding:
    expected = " or ".join(sorted(map(format_cpu_list, assigned)))
    return Finding(
        rule=rules.NUMA_PINNING,
        path=path,
        message=f"cpuset.mems is {actual or 'empty'}, but the Memory Manager checkpoint assigns "
        f"the container to NUMA node {expected}. kubelet may give the memory that the container "
        "actually uses to another pod, which can cause an OOM kill while other NUMA nodes have "
        "free memory.",
        summary=f"a container is not pinned to its assigned NUMA node {expected}",
        predicate=f"is not pinned to its assigned NUMA node {expected}",
        evidence={"file": "cpuset.mems", "expected": expected, "actual": actual},
    )
