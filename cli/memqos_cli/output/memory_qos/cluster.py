"""Render the status of a cluster."""

from __future__ import annotations

import re
from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from typing import Any, Final

from attrs import evolve

from memqos._util import counted
from memqos.findings import Report, Severity
from memqos.memory_qos import (
    ClusterStatus,
    FindingGroup,
    Health,
    NodeChange,
    NodeProtection,
    NodeSettings,
    NodeStatus,
    When,
)
from memqos.results import MissingInput
from memqos.serialize import pick
from memqos_cli.output.memory_qos.findings import ALWAYS_SHOWN
from memqos_cli.output.report import symptoms_text
from memqos_cli.output.results import advice_text, skipped_fields, skipped_text
from memqos_cli.output.screen import finding_block, paragraph, sections, summary_line, verdict_line
from memqos_cli.output.terminal import table


_MAX_NAMES: Final = 3
_MAX_GROUPS_PER_CODE: Final = 10
_COLUMNS: Final = ("NODE", "KUBELET", "KERNEL", "FACTOR", "POLICY", "MANAGER", "PROTECTED")
_WIDE_COLUMNS: Final = ("PODS", "MIN", "LOW", "ALLOCATABLE", "SWAP", "RUNTIME", "STATUS")
_HINTS: Final = {
    **dict.fromkeys(MissingInput, "Needs the node's files; run validate-checkpoint on the node."),
    MissingInput.KERNEL_VERSION: "Needs status.nodeInfo.kernelVersion in the Node object.",
    MissingInput.SWAP_CAPACITY: "Needs status.nodeInfo.swap in the Node object.",
    MissingInput.VALID_KUBELET_CONFIG: "Correct the proposed configuration, and run again.",
}
_PASSED: Final = {Health.OK: True, Health.FAIL: False, Health.UNKNOWN: None}
_FINDING_KEYS = ("container", "code", "severity", "message", "duplicateOf", "advice")


def status_text(status: ClusterStatus, *, wide: bool, verbose: bool) -> str:
    """Format the verdict, the node table, findings, differences and a summary."""
    header = (*_COLUMNS, *(_WIDE_COLUMNS if wide else ()), "FINDINGS")
    return sections(
        _verdict(status),
        table(header, [_row(node, wide=wide) for node in status.nodes]),
        _paragraphs(*_legend(status)),
        _proposal_table(status, wide=wide) if status.proposal else "",
        *_unchecked_nodes(status),
        *_findings(status, verbose=verbose),
        _differences(status, wide=wide),
        _paragraphs(*status.assumptions) + _skipped(status) + _summary(status, verbose=verbose),
    )


def status_fields(status: ClusterStatus) -> dict[str, Any]:
    """Convert the status to the fields of a ClusterStatus document."""
    return {
        "status": status.health,
        "nodes": [_node_fields(node) for node in status.nodes],
        "findings": [
            {**pick(group, "workload nodes pods"), **{key: entry[key] for key in _FINDING_KEYS}}
            for group in status.findings
            for entry in Report(findings=[group.example]).to_dict()["findings"]
        ],
        "differences": [pick(item, "setting value common nodes") for item in status.differences],
        "assumptions": status.assumptions,
    }


def _verdict(status: ClusterStatus) -> str:
    counts = Counter(node.health for node in status.nodes)
    words = {Health.OK: "passed", Health.FAIL: "failed"}
    parts = [f"{counts[each]} {words.get(each, each.lower())}" for each in Health if counts[each]]
    scope = " with the proposed change" if status.proposal else ""
    nodes = counted(len(status.nodes), "node")
    return verdict_line(_PASSED[status.health], f"{nodes}{scope}: {', '.join(parts)}")


def _row(status: NodeStatus, *, wide: bool) -> list[str]:
    node = status.node
    versions = [node.kubelet_version or "-", node.kernel or "-"]
    if not wide:
        versions = [re.sub(r"(?<=\d)[-+].*", "", version) for version in versions]
    row = [node.name or "", *versions, *_state_cells(status, wide=wide)]
    if wide:
        totals: Sequence[int | None] = [None] * 3
        if protection := status.protection:
            totals = (protection.min_bytes, protection.low_bytes, protection.allocatable_bytes)
        row.append("-" if status.pods is None else str(status.pods))
        row += ["-" if size is None else str(size) for size in totals]
        row.append(status.settings.swap_behavior if status.settings else "-")
        row += [node.runtime or "-", status.health]
    return [*row, _findings_cell(status)]


def _state_cells(state: NodeStatus | NodeChange, *, wide: bool) -> list[str]:
    """Format the FACTOR, POLICY, MANAGER and PROTECTED cells."""
    settings = state.settings
    if settings is None:
        return ["-"] * 4
    mark = "*" if settings.factor_is_old_default else ""
    policy = settings.memory_reservation_policy
    share = state.protection.share if state.protection else None
    return [
        f"{settings.memory_throttling_factor or 'off'}{mark}",
        policy if wide else policy.removesuffix("Reservation"),
        settings.memory_manager_policy,
        "-" if share is None else f"{share:.0%}",
    ]


def _findings_cell(status: NodeStatus) -> str:
    """Format a node's FINDINGS cell, such as ``2 errors``.

    The cell counts only the findings with the highest severity found on that node.
    """
    if status.reason:
        return status.health
    counts = Counter(finding.severity for finding in status.findings)
    for severity in (Severity.ERROR, Severity.WARNING):
        if counts[severity]:
            return counted(counts[severity], severity)
    return f"{counts[Severity.INFO]} info" if status.health is Health.FAIL else "none"


def _legend(status: ClusterStatus) -> Iterator[str]:
    states = [state for node in status.nodes for state in (node, node.proposed) if state]
    settings = [state.settings for state in states if state.settings]
    policies = {each.memory_reservation_policy for each in settings}
    if any(each.factor_is_old_default for each in settings):
        yield "*: 0.9 was the default before 1.37, so it might not have been set explicitly."
    if any(
        each.memory_throttling_factor is None and each.memory_reservation_policy == "None"
        for each in settings
    ):
        yield "With FACTOR off and POLICY None, Memory QoS is inactive even if its gate is on."
    if "TieredReservation" in policies:
        yield "Tiered: TieredReservation protects requests with memory.min and memory.low."
    if "Legacy" in policies:
        yield "Legacy: Before 1.36, Memory QoS protects all requests with memory.min."
    if any(each.memory_manager_policy == "Static" for each in settings):
        yield "Static: kubelet may fail to start after a reboot. Run forecast-reboot."


def _proposal_table(status: ClusterStatus, *, wide: bool) -> str:
    rows = []
    for node in status.nodes:
        if change := node.proposed:
            total = sum(change.changed_values.values())
            delayed = total - change.changed_values.get(When.KUBELET_START, 0)
            values = f"{total} ({delayed} delayed)" if delayed else str(total)
            cells = [change.settings.kubelet_version, *_state_cells(change, wide=wide), values]
        else:
            cells = [*["-"] * 5, node.health if node.reason else "will not start"]
        rows.append([node.node.name or "", *cells])
    header = [*(column for column in _COLUMNS if column != "KERNEL"), "CHANGED VALUES"]
    return f"With the proposed change (all findings refer to this state):\n{table(header, rows)}"


def _unchecked_nodes(status: ClusterStatus) -> Iterator[str]:
    """Explain why nodes are UNKNOWN or SKIPPED. Nodes with the same reason are grouped."""
    groups = defaultdict(list)
    for node in status.nodes:
        if node.reason:
            cause = node.reason.replace(f'"{node.node.name}"', "")
            groups[re.sub(r"(\d+\.){3}\d+", "", cause)].append(node)
    for nodes in groups.values():
        names = _names([node.node.name or "" for node in nodes])
        yield _paragraphs(f"{names}: {nodes[0].health}") + paragraph(nodes[0].reason or "", 2)


def _shown_groups(status: ClusterStatus, *, verbose: bool) -> list[FindingGroup]:
    criteria = {Severity.INFO if verbose else Severity.WARNING, *ALWAYS_SHOWN, *status.fail_on}
    return [group for group in status.findings if group.example.matches(criteria)]


def _findings(status: ClusterStatus, *, verbose: bool) -> Iterator[str]:
    """Format the findings, grouped by code.

    Unless `verbose` is set, only the first finding in each group is shown in full. For the rest,
    only the affected workloads or nodes are listed.
    """
    by_code = defaultdict(list)
    for group in _shown_groups(status, verbose=verbose):
        finding = group.example
        reason = finding.message if finding.code in ALWAYS_SHOWN else None
        by_code[finding.severity, finding.code, reason].append(group)
    for groups in by_code.values():
        if verbose:
            yield from map(_details, groups)
            continue
        first, *others = groups
        text = _details(first)
        if others:
            text += paragraph(f"{len(others)} more (show details with -v):", 2)
            text += "".join(paragraph(_subject(each), 4) for each in others[:_MAX_GROUPS_PER_CODE])
        if len(others) > _MAX_GROUPS_PER_CODE:
            text += paragraph("...", 4)
        yield text


def _details(group: FindingGroup) -> str:
    finding = group.example
    message = finding.message
    if group.workload is None and len(group.nodes) > 1:
        message = f"On {group.nodes[0]}: {message}"
    problem = finding_block(finding.severity, finding.code, _subject(group), message)
    return problem + symptoms_text(finding) + advice_text(finding.advice, indent=2)


def _subject(group: FindingGroup) -> str:
    if group.workload is None:
        return _names(group.nodes)
    container = f", container {group.example.container}" if group.example.container else ""
    nodes = group.nodes[0] if len(group.nodes) == 1 else f"{len(group.nodes)} nodes"
    return f"{group.workload}{container} ({counted(group.pods, 'pod')} on {nodes})"


def _differences(status: ClusterStatus, *, wide: bool) -> str:
    if not status.differences:
        return ""
    rows = [
        (item.setting, item.common, item.value, (", ".join if wide else _names)(item.nodes))
        for item in status.differences
    ]
    header = ("SETTING", "MOST COMMON", "VALUE", "NODES")
    return f"Nodes that differ from the rest:\n{table(header, rows)}"


def _skipped(status: ClusterStatus) -> str:
    counts = Counter(check for node in status.nodes for check in node.skipped)
    checks = (
        evolve(item, check=f"{item.check} ({counted(count, 'node')})")
        for item, count in counts.items()
    )
    return skipped_text(checks, _HINTS)


def _summary(status: ClusterStatus, *, verbose: bool) -> str:
    scope = f"{counted(sum(node.pods or 0 for node in status.nodes), 'pod')} checked"
    if ignored := sum(node.ignored for node in status.nodes):
        scope += f", {counted(ignored, 'finding')} ignored by annotations"
    hidden = len(status.findings) - len(_shown_groups(status, verbose=verbose))
    return summary_line(
        scope, (group.example.severity for group in status.findings), hidden=hidden
    )


def _names(names: Sequence[str]) -> str:
    more = f" and {len(names) - _MAX_NAMES} more" if len(names) > _MAX_NAMES else ""
    return ", ".join(names[:_MAX_NAMES]) + more


def _paragraphs(*texts: str) -> str:
    return "".join(paragraph(text, hanging=2) for text in texts)


def _node_fields(status: NodeStatus) -> dict[str, Any]:
    proposed = None
    if change := status.proposed:
        proposed = _state_fields(change.settings, change.protection)
        proposed["changedValues"] = dict(change.changed_values)
    return {
        **pick(status.node, "name kubelet_version kernel runtime"),
        "status": status.health,
        **pick(status, "reason pods ignored"),
        **_state_fields(status.settings, status.protection),
        "proposed": proposed,
        "skippedChecks": skipped_fields(status.skipped),
        "findings": dict(Counter(code for item in status.findings for code in item.codes)),
    }


def _state_fields(
    settings: NodeSettings | None, protection: NodeProtection | None
) -> dict[str, Any]:
    setting_names = (
        "kubelet_version memory_throttling_factor factor_is_old_default "
        "memory_reservation_policy memory_manager_policy swap_behavior"
    )
    protection_names = "min_bytes low_bytes allocatable_bytes share"
    return {
        "settings": pick(settings, setting_names) if settings else None,
        "protection": pick(protection, protection_names) if protection else None,
    }
