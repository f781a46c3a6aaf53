"""Render the result of list-killable."""

from __future__ import annotations

from collections.abc import Sequence
from operator import attrgetter

from memqos.base._util import group_by
from memqos.base.quantity import format_size
from memqos.base.subjects import Subject
from memqos.base.wording import counted
from memqos.oom.killable import KillablePod, KillablePods, kill_order
from memqos.reporting.findings import Finding
from memqos.reporting.report import Status
from memqos.reporting.rules.oom import PROTECTED_POD_KILLABLE
from memqos_cli.output.model import Output, Screen
from memqos_cli.output.oom.labels import class_label
from memqos_cli.output.replicas import MAX_ROWS, group_name, omitted_rows_text
from memqos_cli.output.screen import paragraph
from memqos_cli.output.terminal import table


def killable_screen(result: KillablePods, output: Output, *, talos: str, assumed: str) -> Screen:
    """List the pods in the order in which they would be killed, as far as it is known."""
    status = result.report.status(output.fail_on)
    if not result.pods:
        return Screen(headline=_problem_headline(result, status))
    total = _count_killable(result.pods)
    rows = _rows(result, is_complete=output.verbose or output.is_wide)
    omitted = omitted_rows_text(len(result.pods), rows)
    return Screen(
        headline=total if status is Status.OK else _problem_headline(result, status),
        caveat="" if status is Status.OK or len(result.pods) == 1 else total,
        assumed=assumed,
        body=_table(rows, is_wide=output.is_wide) + omitted + _explain_ties(result.pods),
        describe=_describe,
        lists_edits=True,
        workloads={pod.pod: pod.workload for pod in result.pods},
        has_details=not omitted and len(rows) < len(result.pods),
        scope="" if assumed else f"{counted(len(result.pods), 'pod')} for {talos}",
    )


def _problem_headline(result: KillablePods, status: Status) -> str | None:
    """Return the headline of a check that did not pass, or None to describe its first failure."""
    if status is Status.UNKNOWN:
        if all(pod.eligible is not None for pod in result.pods):
            return "memqos did not find all of the pods that it was asked to check."
        return "memqos cannot tell for every pod whether Talos can kill it."
    violations = sum(item.rule is PROTECTED_POD_KILLABLE for item in result.report.findings)
    return f"{violations} pods that must be protected could be killed." if violations > 1 else None


def _count_killable(pods: Sequence[KillablePod]) -> str:
    total = counted(len(pods), "pod")
    if nodes := {pod.node for pod in pods if pod.node}:
        total += f" on {counted(len(nodes), 'node')}"
    text = f"{sum(pod.eligible is True for pod in pods):,} of {total} can be killed by Talos"
    if unknown := sum(pod.eligible is None for pod in pods):
        text += f", and the result is unknown for {counted(unknown, 'pod')}"
    return f"{text}."


def _rows(result: KillablePods, *, is_complete: bool) -> list[list[KillablePod]]:
    """Return the pods of each row in kill order. A short table keeps the pods that fail."""
    pods = sorted(result.pods, key=kill_order)
    if is_complete:
        return [[pod] for pod in pods]
    rows = group_by(pods, attrgetter("workload", "oom_class", "memory_max", "eligible", "order"))
    failing = {finding.pod for finding in result.report.failures()}
    rows.sort(key=lambda row: failing.isdisjoint(pod.pod for pod in row))
    return sorted(rows[:MAX_ROWS], key=lambda row: kill_order(row[0]))


def _table(rows: Sequence[Sequence[KillablePod]], *, is_wide: bool) -> str:
    pods = [row[0] for row in rows]
    names = [
        group_name(pod.pod if is_wide else pod.name, pod.workload, len(row))
        for pod, row in zip(pods, rows, strict=True)
    ]
    columns = {"POD": names}
    if any(pod.node for row in rows for pod in row):
        columns["NODE"] = [_node_label(row) for row in rows]
    columns["CLASS"] = [class_label(pod.oom_class) for pod in pods]
    columns["LIMIT"] = [
        "none" if pod.memory_max is None else format_size(pod.memory_max, exact=is_wide)
        for pod in pods
    ]
    columns["KILL ORDER"] = [_order_label(pod) for pod in pods]
    if is_wide:
        columns["REASON"] = [pod.reason for pod in pods]
    return table(list(columns), zip(*columns.values(), strict=True))


def _node_label(pods: Sequence[KillablePod]) -> str:
    nodes = {pod.node for pod in pods if pod.node}
    return counted(len(nodes), "node") if len(nodes) > 1 else next(iter(nodes), "-")


def _order_label(pod: KillablePod) -> str:
    if pod.eligible is None:
        return "unknown"
    return str(pod.order or "by score") if pod.eligible else "never"


def _explain_ties(pods: Sequence[KillablePod]) -> str:
    orders = [pod.order for pod in pods if pod.eligible]
    if len(set(orders)) == len(orders):
        return ""
    return "\n" + paragraph(
        "Among pods with the same KILL ORDER, Talos first kills the one that gets the highest "
        "score from cgroupRankingExpression. To see the scores, run 'memqos select-victim'."
    )


def _describe(finding: Finding) -> tuple[str, str]:
    return finding.setting or Subject.parse(finding.subject).without_kind, finding.message
