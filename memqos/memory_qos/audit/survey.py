"""Match one reading of the cgroups with the pod list."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence

from attrs import evolve, frozen

from memqos.base.wording import counted
from memqos.cgroup.tree import CgroupTree, tree_notes
from memqos.errors import InputError
from memqos.manifests.node import NodeFacts
from memqos.manifests.pod import Pod
from memqos.memory_qos.config import MemoryQOSConfig
from memqos.memory_qos.hierarchy import (
    CgroupNames,
    Identity,
    identify,
    name_cgroups,
    node_of,
    pods_of_node,
    starts_at_kubepods,
)
from memqos.memory_qos.model import KUBEPODS, Plan
from memqos.memory_qos.paths import Driver
from memqos.memory_qos.plan.checks import validate_and_calculate
from memqos.reporting.advice import MissingInput, SkippedCheck
from memqos.reporting.findings import Finding, Note, Report


_OTHER_PODS = Note("none of the listed pods has a cgroup here, so pass the pods of this node")
_NO_CGROUPS = Note("there are no cgroups to audit", MissingInput.NODE_ROOT)


@frozen(kw_only=True)
class _Survey:
    """One reading of a node: what an audit and a rollback know, whatever the configuration.

    Attributes:
        tree: The cgroups.
        node: The facts about the node.
        listed: All pods of the pod list, or None if there is no usable list.
        pods: Those that belong to this node.
        names: The identities of the cgroups, and the names of their pods and containers.
        has_config: Whether the kubelet configuration was provided.
        notes: The input that was ignored.
    """

    tree: CgroupTree
    node: NodeFacts
    listed: Sequence[Pod] | None
    pods: Sequence[Pod]
    names: CgroupNames
    has_config: bool
    notes: Sequence[Note]

    @property
    def kubepods(self) -> list[str]:
        """The paths of the kubepods cgroups."""
        return [path for path, item in self.names.identities.items() if item.role == KUBEPODS]

    @property
    def has_foreign_list(self) -> bool:
        """Whether the node has pods, but all of the listed ones belong to other nodes."""
        has_pods = any(item.uid for item in self.names.identities.values())
        return has_pods and not self.pods and any(pod.node for pod in self.listed or ())

    def plan(self, config: MemoryQOSConfig) -> Plan:
        """Return what kubelet writes for the node's pods under a configuration."""
        is_systemd = any(path.endswith(".slice") for path in self.kubepods)
        driver = Driver.SYSTEMD if is_systemd else Driver.CGROUPFS
        return validate_and_calculate(config, self.node, self.pods, driver, is_running=True)


def _survey(
    tree: CgroupTree,
    node: NodeFacts,
    pods: Sequence[Pod] | None,
    names: CgroupNames | None,
    *,
    has_config: bool,
) -> _Survey:
    """Identify the cgroups of a tree, and select the pods of its node."""
    identities = identify(cgroup.path for cgroup in tree.cgroups)
    if starts_at_kubepods(identities):
        raise InputError("the tree starts at kubepods; pass the complete cgroup tree")
    notes = []
    if pods is not None and not pods and any(item.uid for item in identities.values()):
        notes.append(Note("ignored the empty pod list, because the node has pod cgroups"))
        pods = None
    live_pods = [pod for pod in pods or () if pod.uid is not None]
    node = evolve(node, name=node.name or node_of(live_pods, identities))
    node_pods = pods_of_node(live_pods, identities, node.name)
    return _Survey(
        tree=tree,
        node=node,
        listed=pods,
        pods=node_pods,
        # The tree may have been read again since it was named.
        names=evolve(names or name_cgroups(identities, node_pods), identities=identities),
        has_config=has_config,
        notes=notes,
    )


def _report(
    survey: _Survey,
    plan: Plan,
    *,
    findings: Iterable[Finding],
    skipped: Iterable[SkippedCheck],
    notes: Iterable[Note],
) -> Report:
    """Combine the results of the checks with what the survey and the plan have to report."""
    skipped = [*plan.report.skipped, *skipped]
    if survey.has_config:
        needs = _config_need(plan)
        skipped = [
            evolve(item, needs=needs) if item.needs is MissingInput.KUBELET_CONFIG else item
            for item in skipped
        ]
    if not survey.kubepods:
        skipped.append(SkippedCheck("pod-cgroups", MissingInput.POD_CGROUPS))
    return Report(
        findings=(*plan.report.findings, *map(survey.names.add_subject, findings)),
        skipped=skipped,
        notes=(*survey.notes, *notes, *tree_notes(survey.tree)),
        unchecked=plan.report.unchecked,
    )


def _config_need(plan: Plan) -> MissingInput:
    """Return what a check lacks if it could not use the configuration that was read."""
    reasons = (item.needs for item in plan.report.skipped if item.check == "cgroup-values")
    return next(reasons, MissingInput.COMPLETE_KUBELET_CONFIG)


def _pod_notes(
    pods: Sequence[Pod],
    node_pods: Sequence[Pod],
    sandboxed: Sequence[Pod],
    identities: Mapping[str, Identity],
    node: NodeFacts,
) -> Iterator[str]:
    """Explain which pods were skipped, and why."""
    listed = [pod for pod in pods if pod.uid is not None]
    if len(listed) < len(pods):
        yield f"skipped {counted(len(pods) - len(listed), 'object')} without a pod UID"
    if listed and not node_pods and node.name is None:
        yield _OTHER_PODS.message
    elif len(node_pods) < len(listed):
        others = counted(len(listed) - len(node_pods), "pod")
        yield f"skipped {others} on other nodes or not yet scheduled"
    present = {identity.uid for identity in identities.values() if identity.uid}
    if unlisted := present - {pod.uid for pod in node_pods}:
        yield (
            f"skipped {counted(len(unlisted), 'pod')} missing from the pod list, so the node's "
            "total protected memory was not checked"
        )
    kubelets = sum(identity.role == KUBEPODS for identity in identities.values())
    if kubelets > 1:
        yield (
            f"did not check the node's total protected memory, because the tree has {kubelets} "
            "kubepods cgroups"
        )
    running = {identity.uid for identity in identities.values() if identity.container_id}
    without_ids = [
        pod
        for pod in node_pods
        if pod.uid in running
        and not (pod.container_ids or pod.ended_ids)  # A crashed pod still has its sandbox.
        and pod not in sandboxed
    ]
    if without_ids:
        yield (
            f"skipped the containers of {counted(len(without_ids), 'pod')} without container IDs "
            "in status.containerStatuses"
        )
    if sandboxed:
        names = ", ".join(sorted({pod.runtime_class or "" for pod in sandboxed}))
        yield (
            f"skipped the containers of {counted(len(sandboxed), 'sandboxed pod')} "
            f"(runtimeClassName {names})"
        )
