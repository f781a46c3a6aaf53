"""Render a cgroup audit as text or JSON fields."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping, Sequence
from typing import Any

from attrs import evolve

from memqos._util import counted
from memqos.cgroup import CgroupTree, parent_of
from memqos.memory_qos import (
    ACTIVE_STALE_CODES,
    STALE_CODES,
    Audit,
    AuditedContainer,
    Finding,
    FindingCode,
    Severity,
    When,
    expand_findings,
    failing_findings,
)
from memqos_cli.output import document
from memqos_cli.output.memory_qos.findings import FindingsView, finding_entries
from memqos_cli.output.memory_qos.labels import (
    DisplayName,
    row_name,
    short_name,
    size_cell,
    value_cell,
)
from memqos_cli.output.memory_qos.protection import protection_fields
from memqos_cli.output.memory_qos.state import state_fields, state_text, version_text
from memqos_cli.output.results import skipped_fields, skipped_text
from memqos_cli.output.screen import labeled, sections, verdict_line
from memqos_cli.output.terminal import is_verbose, table


_FINDING_FIELDS = "code severity path file expected actual ancestor message cleared_by"
_CLEARED_BY = {
    When.KUBELET_START: "kubelet start",
    When.RESIZE: "restart/resize",
    When.CONTAINER_RESTART: "restart",
    When.POD_RECREATE: "new pod",
    When.NEVER: "manual write",
}


def audit_fields(audit: Audit, tree: CgroupTree, labels: Mapping[str, str]) -> dict[str, Any]:
    """Convert an audit to JSON. `labels` maps cgroup paths to pod and container names."""
    return {
        "kubeletVersion": f"1.{audit.config.minor_version}",
        "kubeletVersionAssumed": audit.version_assumed,
        "state": state_fields(audit.config, tree.version) if audit.has_config else None,
        "skippedChecks": skipped_fields(audit.skipped),
        "assumptions": list(audit.notes),
        "cgroupVersion": tree.version,
        "memoryRecursiveprot": tree.recursive,
        "findings": list(finding_entries(audit.findings, _FINDING_FIELDS)),
        "containers": [
            {"name": labels.get(item.path), **document.pick(item, "path usage min low high max")}
            for item in audit.containers
        ],
        "effective": [
            {key: value for key, value in protection_fields(item).items() if key != "limitedBy"}
            for _, item in sorted(audit.protected.items())
        ],
    }


def audit_text(audit: Audit, tree: CgroupTree, view: FindingsView) -> str:
    """Format the verdict, the values of each container, and the findings."""
    verdict = verdict_line(None, "nothing was checked.") if audit.all_skipped else view.verdict()
    return sections(
        verdict + _state(audit, tree),
        _container_table(audit, view),
        view.details(),
        skipped_text(audit.skipped) + view.summary(counted(len(audit.protected), "cgroup")),
    )


def rollback_text(audit: Audit, tree: CgroupTree, view: FindingsView) -> str:
    """Format the cgroup values left over from a previous configuration, and how to clear them.

    A value is shown as active if it still throttles or protects a cgroup.
    """
    stale = [item for item in expand_findings(audit.findings) if item.code in STALE_CODES]
    active = sum(finding.code in ACTIVE_STALE_CODES for finding in stale)
    verdict = _rollback_verdict(audit, view, active)
    fix = ""
    if stale and not is_verbose():
        view = evolve(
            view,
            findings=[
                item for item in expand_findings(view.findings) if item.code not in STALE_CODES
            ],
        )
        fix = labeled(
            "Fix",
            "Clear the values as shown under CLEARED BY. Pass -v for the commands.",
            width=0,
        )
    summary = (
        f"Found {counted(len(stale), 'stale value')} ({active} active) "
        f"in {counted(len(audit.protected), 'cgroup')}."
    )
    return sections(
        verdict + _state(audit, tree),
        _stale_table(stale, view),
        fix,
        view.details(),
        skipped_text(audit.skipped) + summary,
    )


def _rollback_verdict(audit: Audit, view: FindingsView, active: int) -> str:
    outcome = "a rollback would leave" if audit.is_preview else "the rollback left"
    passed = audit.passes(view.fail_on)
    if passed is None:
        return verdict_line(None, "the rollback could not be verified.")
    if active:
        return verdict_line(False, f"{outcome} {counted(active, 'stale value')} in effect.")
    if failing_findings(audit.findings, [Severity.WARNING, *view.fail_on]):
        return view.verdict()
    if audit.is_preview:
        return verdict_line(True, f"{outcome} no stale throttling or protection in effect.")
    return verdict_line(True, "no stale value still throttles or protects a cgroup.")


def _state(audit: Audit, tree: CgroupTree) -> str:
    if audit.has_config:
        return state_text(audit.config, tree.version, version_assumed=audit.version_assumed)
    return f"{version_text(audit.config, assumed=audit.version_assumed)}: configuration unknown\n"


def _container_table(audit: Audit, view: FindingsView) -> str:
    if not audit.containers:
        return ""
    findings = list(expand_findings(audit.findings))
    stale = {(finding.path, finding.file) for finding in findings if finding.cleared_by}
    by_container = _findings_by_container(audit.containers, findings)
    containers = audit.containers if view.wide else _without_sandboxes(audit.containers, view)
    rows = []
    for container in containers:
        name = view.names.get(container.path, DisplayName("-", short_name(container.path)))
        row = [name.pod, name.container or "-", size_cell(container.usage, exact=view.wide)]
        for file, size in (
            ("memory.min", container.min or None),
            ("memory.low", container.low or None),
            ("memory.high", container.high),
            ("memory.max", container.max),
        ):
            marker = "*" if (container.path, file) in stale else ""
            row.append(size_cell(size, exact=view.wide) + marker)
        row.append(_status(by_container[container.path]))
        rows.append([*row, container.path] if view.wide else row)
    header = ["POD", "CONTAINER", "USAGE", "MIN", "LOW", "HIGH", "MAX", "STATUS"]
    text = table([*header, "PATH"] if view.wide else header, sorted(rows), align_right=range(2, 7))
    return text + ("* Left over from a previous configuration." if stale else "")


def _without_sandboxes(
    containers: Sequence[AuditedContainer], view: FindingsView
) -> Sequence[AuditedContainer]:
    """Filter out pause containers.

    A container is treated as a pause container if it has no known name and no memory settings.
    """
    named = {path for path, name in view.names.items() if name.container and not name.is_id}
    named_pods = set(map(parent_of, named))
    return [
        item
        for item in containers
        if item.path in named
        or parent_of(item.path) not in named_pods
        or any((item.min, item.low, item.high, item.max))
    ]


def _findings_by_container(
    containers: Sequence[AuditedContainer], findings: Sequence[Finding]
) -> dict[str, list[Finding]]:
    """Return the findings for each container, keyed by the container's cgroup path.

    Each list includes the findings about the container's descendant cgroups and its pod cgroup.
    """
    in_cgroup = defaultdict(list)
    in_subtree = defaultdict(list)
    for finding in findings:
        path = finding.path
        in_cgroup[path].append(finding)
        while path:
            in_subtree[path].append(finding)
            path = parent_of(path)
    return {
        item.path: in_subtree[item.path] + in_cgroup[parent_of(item.path)] for item in containers
    }


def _status(findings: Sequence[Finding]) -> str:
    """Summarize the findings of a container and its pod in one word, for the STATUS column."""
    severities = {finding.severity for finding in findings if not finding.cleared_by}
    if Severity.ERROR in severities:
        return "error"
    if any(finding.cleared_by for finding in findings):
        return "stale"
    if Severity.WARNING in severities:
        return "warning"
    is_resizing = any(finding.code is FindingCode.RESIZE_IN_PROGRESS for finding in findings)
    return "resizing" if is_resizing else "ok"


def _stale_table(stale: Sequence[Finding], view: FindingsView) -> str:
    rows = []
    footnote = ""
    for finding in sorted(stale, key=lambda finding: finding.code not in ACTIVE_STALE_CODES):
        path = finding.path or "/"
        is_container = path in view.names and view.names[path].container is not None
        active = "no"
        if finding.code in ACTIVE_STALE_CODES:
            active = "yes"
        elif is_container and finding.file == "memory.min":
            active = "no*"
            footnote = "* This memory.min still applies when the pod reaches its own memory limit."
        rows.append(
            (
                path if view.wide else row_name(path, view.names),
                finding.file or "",
                value_cell(finding.actual, exact=view.wide),
                active,
                _CLEARED_BY[finding.cleared_by or When.NEVER],
            )
        )
    header = ("CGROUP", "FILE", "VALUE", "ACTIVE", "CLEARED BY")
    return table(header, rows, align_right=(2,)) + footnote if rows else ""
