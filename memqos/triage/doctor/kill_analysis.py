"""Explain a node's OOM kills and evictions from every input that could be read.

The kernel log records OOM kills, and pod statuses record both kills and evictions. The cgroups
and kubelet's log directories add the names of the victims, and show what has changed since.
Each input is optional. The *gaps* are a report without findings that says which were not read.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import TYPE_CHECKING, NamedTuple

from memqos.base.distributions import Distribution
from memqos.memory_qos.audit.headroom.node_memory import NodeMemory
from memqos.memory_qos.audit.kill_checks import pods_killed_from_outside, reached_pods_limit
from memqos.memory_qos.hierarchy import CgroupNames, name_cgroups, node_of
from memqos.placement.site import Site, site_of
from memqos.reporting.missing_inputs import MissingInput, SkippedCheck
from memqos.reporting.report import Report
from memqos.triage.doctor.memory_min import classes_with_memory_min, min_equals_max_fixes


if TYPE_CHECKING:  # The postmortem package is slow to import, and a healthy node rarely needs it.
    from memqos.cgroup.tree import CgroupTree
    from memqos.manifests.pods.pod import Pod
    from memqos.memory_qos.audit.result import Audit
    from memqos.triage.doctor.possible_kills import NodeLog
    from memqos.triage.postmortem.analysis import OOMAnalysis
    from memqos.triage.postmortem.causes.incident import KnownNode
    from memqos.triage.postmortem.current_node import CurrentNode
    from memqos.triage.postmortem.parsing.parser import ParsedLog
    from memqos.triage.postmortem.parsing.pod_statuses import PodObjects


NO_KERNEL_LOG = SkippedCheck("kernel-kills", MissingInput.KERNEL_LOG)
NO_PODS = SkippedCheck("evictions", MissingInput.PODS)
NO_PODS_OF_NODE = SkippedCheck("evictions", MissingInput.NODE_NAME)


class KillRecords(NamedTuple):
    """What was read from a node about its kills.

    Attributes:
        log: The kernel log, or None if it was not read or is not needed.
        source: The name of that log.
        gaps: Why it was not read.
        node_name: The name of the Node, or None if it is unknown.
        log_names: The entries of /var/log/pods and of /var/log/containers.
        has_pod_logs: Whether /var/log/pods could be listed.
        distribution: The node's distribution.
        is_live: False if the user passed a separate log for a node that is not the local one, such
            as a snapshot. A kill can then be newer than the cgroups, in which case they cannot
            show what has changed since.
    """

    log: ParsedLog | None
    source: str
    gaps: Report
    node_name: str | None
    log_names: tuple[list[str], list[str]]
    has_pod_logs: bool
    distribution: Distribution
    is_live: bool


class AnalyzedKills(NamedTuple):
    """The kills on a node, and its current state to compare them with."""

    analysis: OOMAnalysis | None  # None if there is neither a log nor an object to read
    current_node: CurrentNode | None  # None without an analysis, or without the cgroups
    gaps: Report
    node_log: NodeLog | None = None  # None without an analysis


def analyze_kills(
    records: KillRecords,
    pods: Sequence[Pod] | None,
    objects: PodObjects,
    *,
    names: CgroupNames | None,
    audit: Audit | None,
    tree: CgroupTree | None,
    hidden_pods: Collection[str],
) -> AnalyzedKills:
    """Explain the kills in the kernel log and in the statuses of this node's pods.

    Args:
        records: The kernel log, and what identifies the pods in it.
        pods: The pod list, which can cover a whole cluster. None if the user passed none.
        objects: The same pods as the API server returns them, and any Events.
        names: The names of the cgroups. Like `audit` and `tree`, None if they were not read.
        audit: The audit of the cgroups.
        tree: The cgroups.
        hidden_pods: The UIDs of pods that exist, but that the diagnosis leaves out.
    """
    gaps = records.gaps
    node_name, node_pods = None, []
    if pods is None:
        gaps += Report(skipped=[NO_PODS])
    else:
        node_name = records.node_name or node_of(pods, names.identities if names else {})
        node_pods = [pod for pod in pods if pod.node and pod.node == node_name]
        if not node_pods:
            gaps += Report(skipped=[NO_PODS_OF_NODE])
    # The Events can be from this node, even if the pod list has none of its pods.
    if records.log is None and not node_pods and not (node_name and objects):
        return AnalyzedKills(None, None, gaps)

    # These modules are slow to import.
    from memqos.triage.doctor.possible_kills import NodeLog  # noqa: PLC0415
    from memqos.triage.postmortem.parsing.parser import ParsedLog  # noqa: PLC0415
    from memqos.triage.postmortem.parsing.pod_statuses import add_statuses  # noqa: PLC0415
    from memqos.triage.postmortem.report import explain_log  # noqa: PLC0415

    log = records.log or ParsedLog(events=(), unparsed_lines=0)
    # Without the node's name, the records of a whole cluster would be reported as this node's.
    log = add_statuses(log, node_pods, objects if node_name else {}, node_name)
    names_in_logs = name_cgroups((), logs=records.log_names)
    config = audit.config.kubelet if audit and audit.has_config else None
    site = site_of(config, records.distribution)
    analysis = explain_log(
        log,
        pods,
        source=records.source,
        pod_objects=objects,
        min_equals_max=min_equals_max_fixes(audit) if audit else None,
        node=_known_node(site, names_in_logs, names, audit, tree),
    )
    node_log = NodeLog(
        log, site_of(config, log.distribution, site.distribution, node=node_name or "")
    )
    if tree is None:
        return AnalyzedKills(analysis, None, gaps, node_log)
    node = _current_node(records, tree, names_in_logs, node_pods, hidden_pods)
    return AnalyzedKills(analysis, node, gaps, node_log)


def _known_node(
    site: Site,
    names_in_logs: CgroupNames,
    names: CgroupNames | None,
    audit: Audit | None,
    tree: CgroupTree | None,
) -> KnownNode:
    """Collect the facts that help to name the victim of a kill and to find its cause."""
    from memqos.triage.postmortem.causes.incident import KnownNode  # noqa: PLC0415 - slow

    pod_names = dict(names_in_logs.pods)
    running_uids = set()
    if names:
        pod_names.update(names.pods)
        running_uids = {item.uid for item in names.identities.values() if item.uid}
    memory = audit.memory if audit else NodeMemory()
    return KnownNode(
        pod_names=pod_names,
        container_names=names_in_logs.containers,
        running_pods=running_uids,
        killed_from_outside=pods_killed_from_outside(tree) if tree else (),
        reached_pods_limit=reached_pods_limit(tree) if tree else None,
        capacity_bytes=memory.capacity_bytes,
        allocatable_bytes=memory.allocatable_bytes,
        above_request=memory.above_request,
        classes_with_memory_min=classes_with_memory_min(audit),
        site=site,
    )


def _current_node(
    records: KillRecords,
    tree: CgroupTree,
    names_in_logs: CgroupNames,
    node_pods: Sequence[Pod],
    hidden_pods: Collection[str],
) -> CurrentNode:
    """Collect the facts that show whether a victim still exists, and with which limit."""
    from memqos.triage.postmortem.current_node import CurrentNode  # noqa: PLC0415 - slow to import

    return CurrentNode(
        tree,
        records.source,
        logged_pods=names_in_logs.pods if records.has_pod_logs else None,
        container_names=names_in_logs.containers,
        listed_pods=_listed_uids(node_pods, hidden_pods),
        specs=node_pods,
        is_live=records.is_live,
    )


def _listed_uids(node_pods: Sequence[Pod], hidden_pods: Collection[str]) -> set[str]:
    """Return the UIDs that the pod list shows to exist. Empty if it does not cover this node."""
    if not node_pods:
        return set()
    # A static pod's cgroup is named after kubelet's hash (`uid`), not after the UID of its mirror
    # pod in the API server (`mirror_uid`). An ordinary pod that only has a mirror pod's metadata
    # still uses the latter, so both count.
    uids = {uid for pod in node_pods for uid in (pod.uid, pod.mirror_uid) if uid}
    return uids.union(hidden_pods)


def was_log_read(gaps: Report) -> bool:
    """Return whether the kernel log was read, and so was neither missing nor unusable."""
    return gaps.is_conclusive and NO_KERNEL_LOG not in gaps.skipped


def were_statuses_read(gaps: Report) -> bool:
    """Return whether there was a pod list that has pods of this node."""
    return NO_PODS not in gaps.skipped and NO_PODS_OF_NODE not in gaps.skipped
