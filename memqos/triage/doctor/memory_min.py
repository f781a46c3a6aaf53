"""Use a node's current cgroups to judge whether memory.min caused an OOM kill.

If memory.min equals a pod's limit, the kernel cannot reclaim the pod's page cache, and kills a
process instead. The kernel log does not show memory.min, so by itself it can only suggest this
cause, whose code is ``protected-page-cache``.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from attrs import evolve

from memqos.base.qos import QOSClass
from memqos.cgroup.paths import find_pod
from memqos.reporting.advice import Advice, fix
from memqos.reporting.findings import Finding
from memqos.reporting.rules import memory_qos as rules
from memqos.triage.doctor.areas import findings_of


if TYPE_CHECKING:  # Importing these at run time would slow the check of a healthy node.
    from memqos.memory_qos.audit.result import Audit
    from memqos.triage.postmortem.explanations import KillExplanation


def min_equals_max_fixes(audit: Audit) -> dict[str, Advice | None]:
    """Return the fix for each cgroup whose memory.min is at its limit, by cgroup path.

    None means that the cgroup does not have this problem. A cgroup is left out if its current
    value proves nothing.
    """
    fixes = {item.path: item.advice for item in findings_of(audit, rules.MIN_EQUALS_MAX)}
    return {
        path: fixes.get(path)
        for path in audit.protected
        if path in fixes or not _predates_memory_min(audit, path)
    }


def _predates_memory_min(audit: Audit, path: str) -> bool:
    """Return whether a pod lacks the memory.min that its containers get when they restart.

    Such a pod can have the problem although no cgroup shows it: its own cgroup is older than the
    setting, and a container in a crash loop usually has none.
    """
    pod = find_pod(path)
    if pod is None or audit.protected[path].cgroup.min:
        return False
    return audit.has_config and _sets_memory_min(audit, pod.qos)


def classes_with_memory_min(audit: Audit | None) -> set[QOSClass]:
    """Return the QoS classes whose requests get memory.min, if the configuration was read."""
    if audit is None or not audit.has_config:
        return set()
    return {qos for qos in QOSClass if _sets_memory_min(audit, qos)}


def without_outdated_advice(
    finding: Finding, kill: KillExplanation, audit: Audit | None
) -> Finding:
    """Withdraw the advice to lower a request if the pod is gone and new pods get no memory.min."""
    if finding.code != "protected-page-cache" or audit is None:
        return finding
    cgroup_exists = kill.event.limited_cgroup in audit.protected
    if cgroup_exists or _sets_memory_min(audit, kill.qos):
        return finding
    advice = fix(
        "Keep the pod's memory request, because the node does not currently set memory.min for "
        "such a pod. If a new pod is killed too, run memqos again while it exists."
    )
    return evolve(finding, advice=advice)


def _sets_memory_min(audit: Audit, qos: QOSClass | None) -> bool:
    """Return whether a new pod of a QoS class can get memory.min."""
    if not audit.has_config or qos is None:  # Then the other pods are the only evidence.
        return any(item.cgroup.min for path, item in audit.protected.items() if find_pod(path))
    return "memory.min" in audit.config.protection_files(qos)
