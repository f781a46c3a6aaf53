"""Render the result of list-killable."""

from __future__ import annotations

from collections.abc import Sequence

from memqos._util import counted
from memqos.findings import Finding, Status
from memqos.oom.killable import KillablePod, KillablePods, kill_order
from memqos.quantity import format_size
from memqos.rules.oom import PROTECTED_POD_KILLABLE
from memqos_cli.output.model import Output, Screen
from memqos_cli.output.oom.labels import class_label
from memqos_cli.output.screen import paragraph
from memqos_cli.output.terminal import table


def killable_screen(result: KillablePods, output: Output, *, talos: str, assumed: str) -> Screen:
    """List the pods in the order in which they would be killed, as far as it is known."""
    status = result.report.status(output.fail_on)
    total = _count_killable(result.pods)
    return Screen(
        headline=total if status is Status.OK else _problem_headline(result, status),
        caveat="" if status is Status.OK else total,
        assumed=assumed,
        body=_table(sorted(result.pods, key=kill_order), is_wide=output.is_wide)
        + _explain_ties(result.pods),
        describe=_describe,
        groups_findings=True,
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
    text = f"{sum(pod.eligible is True for pod in pods)} of {total} can be killed by Talos"
    if unknown := sum(pod.eligible is None for pod in pods):
        text += f", and the result is unknown for {counted(unknown, 'pod')}"
    return f"{text}."


def _table(pods: Sequence[KillablePod], *, is_wide: bool) -> str:
    columns = {"POD": [pod.pod if is_wide else pod.name for pod in pods]}
    if any(pod.node for pod in pods):
        columns["NODE"] = [pod.node or "-" for pod in pods]
    columns["CLASS"] = [class_label(pod.oom_class) for pod in pods]
    columns["LIMIT"] = [
        "none" if pod.memory_max is None else format_size(pod.memory_max, exact=is_wide)
        for pod in pods
    ]
    columns["KILL ORDER"] = [_order_label(pod) for pod in pods]
    if is_wide:
        columns["REASON"] = [pod.reason for pod in pods]
    return table(list(columns), zip(*columns.values()))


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
    return finding.setting or finding.subject.partition("/")[2], finding.message
