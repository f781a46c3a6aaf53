"""Explain the kills on a node."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import TYPE_CHECKING, NamedTuple

from attrs import evolve

from memqos.base.distributions import Distribution
from memqos.kubelet.config import may_be_static
from memqos.memory_qos.audit.usage_checks import pods_killed_from_outside
from memqos.memory_qos.hierarchy import CgroupNames, name_cgroups, node_of
from memqos.placement.site import site_of
from memqos.reporting.advice import MissingInput, SkippedCheck
from memqos.reporting.findings import Report
from memqos.triage.doctor.memory_min import min_equals_max


if TYPE_CHECKING:  # A healthy node needs few of these.
    from memqos.cgroup.tree import CgroupTree
    from memqos.manifests.pod import Pod
    from memqos.memory_qos.audit.auditor import Audit
    from memqos.triage.postmortem.analysis import OOMAnalysis
    from memqos.triage.postmortem.current_node import CurrentNode
    from memqos.triage.postmortem.parsing.parser import ParsedLog
    from memqos.triage.postmortem.parsing.pod_statuses import PodObjects


NO_KERNEL_LOG = SkippedCheck("kernel-kills", MissingInput.KERNEL_LOG)
NO_PODS = SkippedCheck("evictions", MissingInput.PODS)
NO_PODS_OF_NODE = SkippedCheck("evictions", MissingInput.NODE_NAME)


class KillRecords(NamedTuple):
    """What was read from a node about its kills.

    Attributes:
        log: The kernel log, or None if it was not read or mentions no kill.
        source: The name of that log.
        gaps: Why it was not read.
        node_name: The name of the Node, or None if it is unknown.
        log_names: The entries of /var/log/pods and of /var/log/containers.
        has_pod_logs: Whether /var/log/pods could be listed.
        distribution: The node's distribution.
        is_live: See `CurrentNode`.
    """

    log: ParsedLog | None
    source: str
    gaps: Report
    node_name: str | None
    log_names: tuple[list[str], list[str]]
    has_pod_logs: bool
    distribution: Distribution
    is_live: bool


def analyze_kills(
    records: KillRecords,
    pods: Sequence[Pod] | None,
    objects: PodObjects,
    *,
    names: CgroupNames | None,
    audit: Audit | None,
    tree: CgroupTree | None,
    hidden_pods: Collection[str],
) -> tuple[OOMAnalysis | None, CurrentNode | None, Report]:
    """Explain the kills in the kernel log and in the statuses of this node's pods.

    Return the arguments ``analysis``, ``node`` and ``gaps`` of `oom_area`.
    """
    gaps, node, own = records.gaps, None, []
    if pods is not None:
        node = records.node_name or node_of(pods, names.identities if names else {})
        own = [pod for pod in pods if pod.node and pod.node == node]
    if not own:
        gaps += Report(skipped=[NO_PODS if pods is None else NO_PODS_OF_NODE])
    if records.log is None and not own:
        return None, None, gaps
    # These modules are slow to import.
    from memqos.triage.postmortem.causes.incident import KnownNode  # noqa: PLC0415
    from memqos.triage.postmortem.current_node import CurrentNode  # noqa: PLC0415
    from memqos.triage.postmortem.parsing.parser import ParsedLog  # noqa: PLC0415
    from memqos.triage.postmortem.parsing.pod_statuses import add_statuses  # noqa: PLC0415
    from memqos.triage.postmortem.rejections import find_rejections  # noqa: PLC0415
    from memqos.triage.postmortem.report import explain_log  # noqa: PLC0415

    log = records.log or ParsedLog((), 0)
    if own:
        log = add_statuses(log, own, objects, [node] if node else [])
    logged = name_cgroups((), logs=records.log_names)
    config = audit.config.kubelet if audit and audit.has_config else None
    known = KnownNode(
        pod_names={**logged.pods, **(names.pods if names else {})},
        container_names=logged.containers,
        running_pods={item.uid for item in names.identities.values() if item.uid} if names else (),
        killed_from_outside=pods_killed_from_outside(tree) if tree else (),
        capacity_bytes=audit.memory.capacity_bytes if audit else None,
        allocatable_bytes=audit.memory.allocatable_bytes if audit else None,
        above_request=audit.memory.above_request if audit else (),
        site=site_of(config, records.distribution),
    )
    analysis = explain_log(
        log,
        pods,
        source=records.source,
        min_equals_max=min_equals_max(audit) if audit else None,
        node=known,
    )
    rejections = find_rejections(own, objects, may_be_static=may_be_static(config))
    analysis = evolve(analysis, node_findings=(*analysis.node_findings, *rejections))
    if tree is None:
        return analysis, None, gaps
    uids = logged.pods if records.has_pod_logs else None
    # Any pod can claim to be a mirror, so its own UID counts too.
    own_uids = {uid for pod in own for uid in (pod.uid, pod.mirror_uid) if uid}
    listed = own_uids.union(hidden_pods) if own else ()
    current = CurrentNode(
        tree, records.source, uids, logged.containers, listed_pods=listed, is_live=records.is_live
    )
    return analysis, current, gaps


def was_log_read(gaps: Report) -> bool:
    """Return whether the kernel log was read, given the ``gaps`` of `oom_area`."""
    return gaps.is_conclusive and NO_KERNEL_LOG not in gaps.skipped
