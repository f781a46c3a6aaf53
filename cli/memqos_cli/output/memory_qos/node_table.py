"""Render the settings of a cluster's nodes, with one row for the nodes that are equal.

Nodes are equal if they show the same settings, before and after a proposed change, and have the
same result. Their pods can differ, so a row has the range of their protected shares.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterator, Sequence
from typing import Final

from memqos.base._util import group_by
from memqos.base.wording import counted
from memqos.memory_qos.cluster_results import ClusterStatus, NodeChange, NodeSettings, NodeStatus
from memqos.memory_qos.updates import When
from memqos.reporting.report import Status
from memqos.reporting.rules import Severity
from memqos_cli.output.model import Output
from memqos_cli.output.replicas import MAX_ROWS
from memqos_cli.output.screen import paragraph
from memqos_cli.output.terminal import table


_WORST_FIRST: Final = (Status.FAIL, Status.UNKNOWN, Status.OK)
# Matches the vendor's suffix in "v1.34.3-eks-1".
_VENDOR_SUFFIX: Final = re.compile(r"(?<=\d)[-+].*")


def node_table(status: ClusterStatus, output: Output) -> str:
    """Format the table. If it would be too long, keep the rows with the worst results."""
    groups = _equal_nodes(status, output)
    if not groups:
        return ""
    shown = groups
    if len(groups) > MAX_ROWS and not (output.verbose or output.is_wide):
        shown = sorted(groups, key=lambda nodes: _rank(nodes[0], output))[:MAX_ROWS]
    rows = [
        _row(nodes, status, output) | {"FINDINGS": _findings_cell(nodes[0], counts, output)}
        for nodes, counts in zip(shown, _count_findings(shown, status), strict=True)
    ]
    text = table(list(rows[0]), (list(row.values()) for row in rows))
    if omitted := len(status.nodes) - sum(map(len, shown)):
        text += f"Pass -v to see {counted(omitted, 'more node')}.\n"
    return text


def _equal_nodes(status: ClusterStatus, output: Output) -> Sequence[Sequence[NodeStatus]]:
    if output.is_wide:
        return [[node] for node in status.nodes]

    def appearance(node: NodeStatus) -> object:
        settings = tuple(_setting_cells(node, status, output).values())
        verdict = node.report.status(output.fail_on)
        return settings, node.proposed is None, verdict, _worst_severity(node)

    return list(group_by(status.nodes, appearance))


def _rank(node: NodeStatus, output: Output) -> tuple[int, int]:
    problems = node.report.failures([Severity.WARNING])
    return _WORST_FIRST.index(node.report.status(output.fail_on)), -len(problems)


def _worst_severity(node: NodeStatus) -> Severity:
    return max((finding.severity for finding in node.report.findings), default=Severity.INFO)


def _row(nodes: Sequence[NodeStatus], status: ClusterStatus, output: Output) -> dict[str, str]:
    """Return the cells of equal nodes, by the name of their column."""
    first, *others = nodes
    name = first.node.name or ""
    protected = _protected_cell(nodes)
    if changes := [node.proposed for node in nodes if node.proposed]:
        protected = _change_cell(protected, _protected_cell(changes))
    return {
        "NODE": f"{name} (+{len(others):,})" if others else name,
        **_setting_cells(first, status, output),
        "PROTECTED": protected,
        **(_wide_cells(first, status, output) if output.is_wide else {}),
    }


def _setting_cells(node: NodeStatus, status: ClusterStatus, output: Output) -> dict[str, str]:
    cells = {"KUBELET": node.node.kubelet_version or "-", "KERNEL": node.node.kernel or "-"}
    if not output.is_wide:
        cells = {column: _VENDOR_SUFFIX.sub("", version) for column, version in cells.items()}
        if status.proposal:  # The new values need the room, and a proposal cannot change this one.
            del cells["KERNEL"]
    cells |= _policy_cells(node.settings, wide=output.is_wide)
    if node.settings and node.proposed:
        old, new = node.settings, node.proposed.settings
        if new.kubelet_version != old.kubelet_version:
            current = cells["KUBELET"] if output.is_wide else old.kubelet_version
            cells["KUBELET"] = _change_cell(current, new.kubelet_version)
        for column, value in _policy_cells(new, wide=output.is_wide).items():
            cells[column] = _change_cell(cells[column], value)
    return cells


def _policy_cells(settings: NodeSettings | None, *, wide: bool) -> dict[str, str]:
    if settings is None:
        return dict.fromkeys(("FACTOR", "POLICY", "MANAGER"), "-")
    mark = "*" if settings.factor_is_old_default else ""
    policy = settings.memory_reservation_policy
    return {
        "FACTOR": f"{settings.memory_throttling_factor or 'off'}{mark}",
        "POLICY": policy if wide else policy.removesuffix("Reservation"),
        "MANAGER": settings.memory_manager_policy,
    }


def _change_cell(current: str, proposed: str) -> str:
    return current if proposed == current else f"{current}->{proposed}"


def _protected_cell(states: Sequence[NodeStatus | NodeChange]) -> str:
    """Format the protected shares, such as ``82%`` or ``6-82%``."""
    shares = (state.protection.share for state in states if state.protection)
    percents = [round(share * 100) for share in shares if share is not None]
    if not percents:
        return "-"
    lowest, highest = min(percents), max(percents)
    return f"{highest}%" if lowest == highest else f"{lowest}-{highest}%"


def _wide_cells(node: NodeStatus, status: ClusterStatus, output: Output) -> dict[str, str]:
    cells = {"PODS": "-" if node.pods is None else str(node.pods), **_total_cells(node)}
    if node.proposed:
        for column, value in _total_cells(node.proposed).items():
            cells[column] = _change_cell(cells[column], value)
    cells["RUNTIME"] = node.node.runtime or "-"
    if status.proposal:
        cells["CHANGED VALUES"] = _changed_values_cell(node.proposed) if node.proposed else "-"
    return cells | {"STATUS": node.report.status(output.fail_on)}


def _total_cells(state: NodeStatus | NodeChange) -> dict[str, str]:
    cells = dict.fromkeys(("MIN", "LOW", "ALLOCATABLE", "SWAP"), "-")
    if protection := state.protection:
        cells |= {"MIN": str(protection.min_bytes), "LOW": str(protection.low_bytes)}
        if protection.allocatable_bytes is not None:
            cells["ALLOCATABLE"] = str(protection.allocatable_bytes)
    if state.settings:
        cells["SWAP"] = state.settings.swap_behavior
    return cells


def _changed_values_cell(change: NodeChange) -> str:
    total = sum(change.changed_values.values())
    delayed = total - change.changed_values.get(When.KUBELET_START, 0)
    return f"{total} ({delayed} delayed)" if delayed else str(total)


def _count_findings(
    rows: Sequence[Sequence[NodeStatus]], status: ClusterStatus
) -> list[Counter[Severity]]:
    """Count the findings of each row. As in the rest of the screen, replicas count once."""
    row_of = {node.node.name: index for index, nodes in enumerate(rows) for node in nodes}
    counts: list[Counter[Severity]] = [Counter() for _ in rows]
    for group in status.findings:
        for index in {row_of[name] for name in group.nodes if name in row_of}:
            counts[index][group.example.severity] += 1
    return counts


def _findings_cell(first: NodeStatus, counts: Counter[Severity], output: Output) -> str:
    """Format the number of findings with a row's highest severity, such as ``2 errors``."""
    verdict, severity = first.report.status(output.fail_on), _worst_severity(first)
    if verdict is Status.UNKNOWN:
        return verdict
    if any(finding.prevents_startup for finding in first.report.findings):
        return "will not start"
    count = counts[severity]
    if severity is not Severity.INFO:
        return counted(count, severity)
    # Without errors or warnings, a node fails only if --fail-on selects informational findings.
    return f"{count} informational" if verdict is Status.FAIL else "none"


def node_legend(status: ClusterStatus, output: Output) -> str:
    """Explain the columns of the table, and the values that occur in them."""
    return "".join(paragraph(text, hanging=2) for text in _legend(status, output))


def _legend(status: ClusterStatus, output: Output) -> Iterator[str]:
    states = [state for node in status.nodes for state in (node, node.proposed) if state]
    settings = [state.settings for state in states if state.settings]
    policies = {each.memory_reservation_policy for each in settings}
    changes = [node.proposed for node in status.nodes if node.proposed]
    if settings:
        yield (
            "In the table of nodes, FACTOR is memoryThrottlingFactor, POLICY is "
            "memoryReservationPolicy, and MANAGER is memoryManagerPolicy. PROTECTED is the share "
            "of allocatable memory that the pods' memory.min and memory.low protect from reclaim."
        )
    if changes:
        yield "An arrow leads to the value after the proposed change, which all findings assume."
    if len(_equal_nodes(status, output)) < len(status.nodes):
        yield (
            "A number after a node's name counts the other nodes with the same settings and "
            "result. Pass -o wide to see each node."
        )
    if any(each.factor_is_old_default for each in settings):
        yield (
            "A * means that kubelet reports a factor of 0.9. That was the default before 1.37, "
            "so it might not have been set explicitly."
        )
    if any(
        each.memory_throttling_factor is None and each.memory_reservation_policy == "None"
        for each in settings
    ):
        yield (
            "If FACTOR is off and POLICY is None, Memory QoS is inactive, even if the MemoryQoS "
            "feature gate is enabled."
        )
    if "TieredReservation" in policies:
        yield "The TieredReservation policy protects requests with memory.min and memory.low."
    if "Legacy" in policies:
        yield "Legacy is Memory QoS before 1.36, which protects all requests with memory.min."
    if any(each.memory_manager_policy == "Static" for each in settings):
        yield (
            "If MANAGER is Static, kubelet might fail to start after a reboot. To check, run "
            "'memqos doctor' on the node."
        )
    if output.is_wide and any(change.changed_values for change in changes):
        yield (
            "CHANGED VALUES counts cgroup files. Restarting kubelet does not update those that "
            "are marked as delayed."
        )
