"""An audit: JSON, YAML, Prometheus, and text grouped by cgroup."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from memqos._util import counted, parse_int
from memqos.cgroup import CgroupTree, parent_of
from memqos.memory_qos import Audit, EffectiveProtection, Finding, FindingCode, When
from memqos_cli.output import document
from memqos_cli.output.memory_qos.findings import grouped, severity_counts
from memqos_cli.output.memory_qos.labels import short_name, short_size
from memqos_cli.output.memory_qos.metrics import audit_metrics
from memqos_cli.output.memory_qos.protection import protection_fields
from memqos_cli.output.memory_qos.state import state_fields, state_text, version_text
from memqos_cli.output.results import advice_fields, skipped_fields, skipped_text
from memqos_cli.output.terminal import table


_CLEARED_BY = {
    When.KUBELET_START: "kubelet start",
    When.RESIZE: "restart or resize",
    When.CONTAINER_RESTART: "restart",
    When.POD_RECREATE: "a new pod",
    When.NEVER: "a manual write",
}


def render(
    found: Audit, tree: CgroupTree, labels: Mapping[str, str], output: str, *, rollback: bool
) -> str:
    """Render as ``text``, ``json``, ``yaml`` or ``prometheus``.

    Args:
        found: the audit.
        tree: what was audited.
        labels: what pods and containers are called, by path.
        output: the format.
        rollback: whether only what is left over was asked for.
    """
    if output == "text":
        body = _rollback(found, labels) if rollback else _text(found, labels)
        return f"{_state(found, tree)}\n{body}"
    if output == "prometheus":
        return audit_metrics(found, tree)
    fields: dict[str, Any] = {
        "kubeletVersion": f"1.{found.config.minor_version}",
        "kubeletVersionAssumed": found.version_assumed,
        "state": state_fields(found.config, tree.version) if found.has_config else None,
        "skippedChecks": skipped_fields(found.skipped),
        "assumptions": list(found.notes),
        "cgroupVersion": tree.version,
        "memoryRecursiveprot": tree.recursive,
        "findings": [
            {
                **document.pick(
                    finding, "code severity path file expected actual ancestor message"
                ),
                "clearedBy": finding.cleared_by,
                "next": advice_fields(finding.advice),
            }
            for finding in found.findings
        ],
        "containers": [
            {"name": labels.get(item.path), **document.pick(item, "path usage min low high max")}
            for item in found.containers
        ],
        "effective": [
            {key: value for key, value in protection_fields(item).items() if key != "limitedBy"}
            for _, item in sorted(found.protected.items())
        ],
    }
    return document.render("CgroupAudit", fields, output)


# --- text --------------------------------------------------------------------------------------


def _state(audit: Audit, tree: CgroupTree) -> str:
    if audit.has_config:
        return state_text(audit.config, tree.version, version_assumed=audit.version_assumed)
    return f"{version_text(audit.config, assumed=audit.version_assumed)}: configuration unknown\n"


def _text(audit: Audit, labels: Mapping[str, str]) -> str:
    summary = f"{counted(len(audit.protected), 'cgroup')}: {severity_counts(audit.findings)}\n"
    return (
        _containers(audit, labels)
        + grouped(audit.findings, labels)
        + skipped_text(audit.skipped)
        + summary
    )


def _containers(audit: Audit, labels: Mapping[str, str]) -> str:
    if not audit.containers:
        return ""
    stale = {(finding.path, finding.file) for finding in audit.findings if finding.cleared_by}
    rows = []
    for container in audit.containers:
        row = [labels.get(container.path) or _last(container.path), short_size(container.usage)]
        for file, size in (
            ("memory.min", container.min or None),
            ("memory.low", container.low or None),
            ("memory.high", container.high),
            ("memory.max", container.max),
        ):
            marker = "*" if (container.path, file) in stale else ""
            row.append("-" if size is None else short_size(size) + marker)
        rows.append(row)
    text = table(("CONTAINER", "USAGE", "MIN", "LOW", "HIGH", "MAX"), rows, figures=range(1, 6))
    return text + ("* Left from an earlier configuration.\n\n" if stale else "\n")


def _rollback(report: Audit, labels: Mapping[str, str]) -> str:
    """Answer what is still in force, in which cgroup, and what clears it."""
    node_findings = [finding for finding in report.findings if finding.path is None]
    lines = [grouped(node_findings, labels), skipped_text(report.skipped)]
    full = sum(item.code is FindingCode.MIN_EQUALS_MAX for item in report.findings)
    left = [item for item in report.findings if item.code.startswith("stale-")]
    count = counted(len(report.protected), "cgroup")
    if not left and report.skipped:
        return "".join(lines) + "The rollback could not be verified.\n"
    if not left:
        return "".join(lines) + f"nothing is left of Memory QoS in {count}\n"
    left.sort(key=lambda finding: finding.code is FindingCode.STALE_PROTECTION_NEUTRAL)
    rows = []
    for finding in left:
        path = finding.path or ""
        rows.append(
            (
                labels.get(path) or _last(path),
                finding.file or "",
                short_size(parse_int(finding.actual or "0"))
                if (finding.actual or "").isdigit()
                else "",
                _in_force(finding, report.protected.get(path)),
                _CLEARED_BY[finding.cleared_by or When.NEVER],
            )
        )
    acts = sum(finding.code is not FindingCode.STALE_PROTECTION_NEUTRAL for finding in left)
    header = ("CGROUP", "FILE", "VALUE", "IN FORCE", "CLEARED BY")
    lines.append(table(header, rows))
    if full:
        lines.append(
            f"\nIn {counted(full, 'pod')}, memory.min still equals the limit, so page cache can "
            "cause an OOM kill.\n"
        )
    lines.append(
        "\n-o json has the command that clears each\n"
        f"{counted(len(left), 'value')} left of Memory QoS in {count}, {acts} in force\n"
    )
    return "".join(lines)


def _last(path: str) -> str:
    """Keep the last two names of a path, which tell pod and container."""
    parent = parent_of(path)
    names = [short_name(path)] if parent in ("", "/") else [short_name(parent), short_name(path)]
    return "/".join(
        name.removesuffix(".slice").removesuffix(".scope").removeprefix("cri-containerd-")
        for name in names
    )


def _in_force(finding: Finding, protected: EffectiveProtection | None) -> str:
    if finding.code is FindingCode.STALE_PROTECTION_NEUTRAL:
        in_container = finding.path is not None and "its pod's own limit" in finding.message
        return "at the pod's limit" if in_container and finding.file == "memory.min" else "no"
    if finding.code is FindingCode.STALE_HIGH or protected is None:
        return "throttles"
    is_min = finding.file == "memory.min"
    return f"keeps {short_size(protected.effective_min if is_min else protected.effective_low)}"
