"""Render the result of list-killable."""

from __future__ import annotations

from collections.abc import Sequence

from memqos._util import counted
from memqos.findings import Finding
from memqos.oom.killable import KillablePod, KillablePods, kill_order
from memqos.quantity import format_size
from memqos.rules.oom import PROTECTED_POD_KILLABLE
from memqos_cli.output.model import Screen
from memqos_cli.output.oom.labels import class_label
from memqos_cli.output.screen import paragraph
from memqos_cli.output.terminal import table


def killable_screen(result: KillablePods, *, talos: str, assumed: str, is_wide: bool) -> Screen:
    """List the pods in the order in which they would be killed, as far as it is known."""
    return Screen(
        headline=_headline(result),
        assumed=assumed,
        body=_table(sorted(result.pods, key=kill_order), is_wide=is_wide)
        + _explain_ties(result.pods),
        describe=_describe,
        groups_findings=True,
        scope="" if assumed else talos,
    )


def _headline(result: KillablePods) -> str:
    violations = [item for item in result.report.findings if item.rule is PROTECTED_POD_KILLABLE]
    if len(violations) == 1:
        return f"the protected pod {_describe(violations[0])[0]} could be killed."
    if violations:
        return f"{len(violations)} protected pods could be killed."
    pods = result.pods
    total = counted(len(pods), "pod")
    if nodes := {pod.node for pod in pods if pod.node}:
        total += f" on {counted(len(nodes), 'node')}"
    text = f"{sum(pod.eligible is True for pod in pods)} of {total} can be killed."
    if unknown := sum(pod.eligible is None for pod in pods):
        text += f" The ranking expression fails for {counted(unknown, 'pod')}."
    return text


def _table(pods: Sequence[KillablePod], *, is_wide: bool) -> str:
    columns = {"POD": [pod.pod if is_wide else pod.name for pod in pods]}
    if any(pod.node for pod in pods):
        columns["NODE"] = [pod.node or "-" for pod in pods]
    columns["CLASS"] = [class_label(pod.oom_class) for pod in pods]
    columns["LIMIT"] = [format_size(pod.memory_max, exact=is_wide) for pod in pods]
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
        "Where KILL ORDER is the same, the highest score goes first. "
        "To see the scores, run memqos select-victim."
    )


def _describe(finding: Finding) -> tuple[str, str]:
    return finding.setting or finding.subject.partition("/")[2], finding.message
