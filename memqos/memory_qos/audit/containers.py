"""Say what the findings of an audit mean for each container."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from enum import StrEnum

from memqos.cgroup.paths import parent_of
from memqos.memory_qos.audit.result import Audit, AuditedContainer
from memqos.memory_qos.hierarchy import CgroupNames
from memqos.memory_qos.updates import When
from memqos.reporting.findings import Finding, expand_findings
from memqos.reporting.rules import Severity
from memqos.reporting.rules import memory_qos as rules


class ContainerStatus(StrEnum):
    """The state of a container in one word. The first that applies is used."""

    ERROR = "error"
    STALE = "stale"
    WARNING = "warning"
    RESIZING = "resizing"
    OK = "ok"


def container_statuses(audit: Audit) -> dict[str, ContainerStatus]:
    """Return the status of each container, by its cgroup path.

    It includes the findings about the container's descendant cgroups and its pod cgroup.
    """
    in_cgroup = defaultdict(list)
    in_subtree = defaultdict(list)
    for finding in expand_findings(audit.report.findings):
        path = finding.path
        in_cgroup[path].append(finding)
        while path:
            in_subtree[path].append(finding)
            path = parent_of(path)
    return {
        item.path: _status(in_subtree[item.path] + in_cgroup[parent_of(item.path)])
        for item in audit.containers
    }


def _status(findings: Sequence[Finding]) -> ContainerStatus:
    severities = {finding.severity for finding in findings if not cleared_by(finding)}
    if Severity.ERROR in severities:
        return ContainerStatus.ERROR
    if any(map(cleared_by, findings)):
        return ContainerStatus.STALE
    if Severity.WARNING in severities:
        return ContainerStatus.WARNING
    is_resizing = any(finding.rule == rules.RESIZE_IN_PROGRESS for finding in findings)
    return ContainerStatus.RESIZING if is_resizing else ContainerStatus.OK


def cleared_by(finding: Finding) -> When | None:
    """Return the event that clears a finding's stale value, or None if it has none."""
    event = finding.evidence.get("cleared_by")
    return When(event) if event else None


def without_sandboxes(
    containers: Sequence[AuditedContainer], names: CgroupNames
) -> Sequence[AuditedContainer]:
    """Filter out pause containers, which have a named sibling, but no name or memory settings."""
    named = {
        path
        for path, identity in names.identities.items()
        if identity.role and identity.container_id in names.containers
    }
    named_pods = set(map(parent_of, named))
    return [
        item
        for item in containers
        if item.path in named
        or parent_of(item.path) not in named_pods
        or any((item.min, item.low, item.high, item.max))
    ]


def is_partly_active(finding: Finding, *, is_container: bool) -> bool:
    """Return whether an inactive stale value still applies when the pod reaches its limit."""
    return is_container and finding.file == "memory.min"
