"""Match one reading of a node's cgroups with the pod list, and report what does not match.

The list comes from the API server, so it can cover the whole cluster, or be older than the
cgroups. A *survey* holds what follows from the two, whichever configuration is then audited.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from attrs import evolve

from memqos.base.wording import counted
from memqos.cgroup.drivers import Driver
from memqos.cgroup.tree import CgroupTree, tree_notes
from memqos.errors import InputError
from memqos.manifests.node import NodeFacts
from memqos.manifests.pods.pod import Pod
from memqos.memory_qos.config import MemoryQOSConfig
from memqos.memory_qos.hierarchy import (
    CgroupNames,
    identify,
    name_cgroups,
    node_of,
    pods_of_node,
    starts_at_kubepods,
)
from memqos.memory_qos.model import KUBEPODS, Plan
from memqos.memory_qos.plan.node.checks import validate_and_calculate
from memqos.reporting.findings import Finding, Note
from memqos.reporting.missing_inputs import MissingInput, SkippedCheck
from memqos.reporting.report import Report


OTHER_PODS = Note("none of the listed pods has a cgroup here, so pass the pods of this node")
_NO_CGROUPS = Note("there are no cgroups to audit", MissingInput.NODE_ROOT)


class Survey(NamedTuple):
    """A node's cgroups, and the pods that they belong to."""

    tree: CgroupTree
    node: NodeFacts
    pod_list: Sequence[Pod] | None  # the pods of all nodes; None if there is no usable list
    node_pods: Sequence[Pod]
    names: CgroupNames
    is_config_given: bool  # whether or not kubelet would accept that configuration
    notes: Sequence[Note]  # about input that was ignored

    @property
    def kubepods(self) -> list[str]:
        """The paths of the kubepods cgroups."""
        return [path for path, item in self.names.identities.items() if item.role == KUBEPODS]

    @property
    def has_foreign_list(self) -> bool:
        """Whether the node has pods, but all of the listed ones belong to other nodes."""
        has_pods = any(item.uid for item in self.names.identities.values())
        return has_pods and not self.node_pods and any(pod.node for pod in self.pod_list or ())

    def plan(self, config: MemoryQOSConfig) -> Plan:
        """Return what kubelet writes for the node's pods under a configuration."""
        is_systemd = any(path.endswith(".slice") for path in self.kubepods)
        driver = Driver.SYSTEMD if is_systemd else Driver.CGROUPFS
        return validate_and_calculate(config, self.node, self.node_pods, driver, is_running=True)


def survey_node(
    tree: CgroupTree,
    node: NodeFacts,
    pods: Sequence[Pod] | None,
    names: CgroupNames | None,
    *,
    is_config_given: bool,
) -> Survey:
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
    return Survey(
        tree=tree,
        node=node,
        pod_list=pods,
        node_pods=node_pods,
        # The tree may have been read again since it was named.
        names=evolve(names or name_cgroups(identities, node_pods), identities=identities),
        is_config_given=is_config_given,
        notes=notes,
    )


def build_report(
    survey: Survey,
    plan: Plan,
    *,
    findings: Iterable[Finding],
    skipped: Iterable[SkippedCheck],
    notes: Iterable[Note],
) -> Report:
    """Combine the results of the checks with what the survey and the plan have to report."""
    skipped = [*plan.report.skipped, *skipped]
    if survey.is_config_given:
        skipped = [_with_reason_for_unused_config(check, plan) for check in skipped]
    if not survey.kubepods:
        skipped.append(SkippedCheck("pod-cgroups", MissingInput.POD_CGROUPS))
    return Report(
        findings=(*plan.report.findings, *map(survey.names.add_subject, findings)),
        skipped=skipped,
        notes=(*survey.notes, *notes, *tree_notes(survey.tree)),
        unchecked=plan.report.unchecked,
    )


def _with_reason_for_unused_config(check: SkippedCheck, plan: Plan) -> SkippedCheck:
    """Keep a skipped check from asking for the configuration that the user already gave."""
    if check.needs is not MissingInput.KUBELET_CONFIG:
        return check
    for skipped in plan.report.skipped:
        if skipped.check == "cgroup-values":  # The plan knows why it has no values.
            return evolve(check, needs=skipped.needs)
    return evolve(check, needs=MissingInput.COMPLETE_KUBELET_CONFIG)


def as_nothing_to_audit(report: Report) -> Report:
    """Make a report UNKNOWN for lack of cgroups. That one reason replaces its skipped checks."""
    return evolve(report, skipped=()) + Report(unchecked=[_NO_CGROUPS])


def skipped_pod_notes(survey: Survey, sandboxed: Sequence[Pod]) -> list[Note]:
    """Explain what could not be compared with the pod list, and why."""
    if survey.has_foreign_list:
        return []  # The audit reports `OTHER_PODS` as unchecked input instead.
    messages = (
        *_describe_unused_entries(survey),
        *_describe_unchecked_totals(survey),
        *_describe_unchecked_containers(survey, sandboxed),
    )
    return [Note(message) for message in messages]


def _describe_unused_entries(survey: Survey) -> Iterator[str]:
    entries = survey.pod_list or ()
    live_pods = [pod for pod in entries if pod.uid is not None]
    if len(live_pods) < len(entries):
        yield f"skipped {counted(len(entries) - len(live_pods), 'object')} without a pod UID"
    if live_pods and not survey.node_pods and survey.node.name is None:
        # Unlike with a foreign list, the node has no pod cgroups or no listed pod is scheduled.
        yield OTHER_PODS.message
    elif len(survey.node_pods) < len(live_pods):
        others = counted(len(live_pods) - len(survey.node_pods), "pod")
        yield f"skipped {others} on other nodes or not yet scheduled"


def _describe_unchecked_totals(survey: Survey) -> Iterator[str]:
    uids_in_tree = {identity.uid for identity in survey.names.identities.values() if identity.uid}
    if unlisted := uids_in_tree - {pod.uid for pod in survey.node_pods}:
        yield (
            f"skipped {counted(len(unlisted), 'pod')} missing from the pod list, so the node's "
            "total protected memory was not checked"
        )
    kubelets = len(survey.kubepods)
    if kubelets > 1:
        yield (
            f"did not check the node's total protected memory, because the tree has {kubelets} "
            "kubepods cgroups"
        )


def _describe_unchecked_containers(survey: Survey, sandboxed: Sequence[Pod]) -> Iterator[str]:
    identities = survey.names.identities.values()
    uids_with_containers = {identity.uid for identity in identities if identity.container_id}
    without_ids = []
    for pod in survey.node_pods:
        # A crashed pod lists only ended containers, but its pause container still has a cgroup.
        has_ids = pod.container_ids or pod.ended_ids
        if pod.uid in uids_with_containers and not has_ids and pod not in sandboxed:
            without_ids.append(pod)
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
