"""Render the result of list-killable."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from typing import Any

from memqos._util import counted
from memqos.adapters.source_map import SourceMap
from memqos.oom import Eligibility, KillablePod
from memqos.serialize import pick
from memqos_cli.output.oom.labels import class_label, fix_text, size_label
from memqos_cli.output.screen import finding_block, sections, summary_line, verdict_line
from memqos_cli.output.terminal import is_verbose, table


_MAX_WARNINGS = 10


def killable_fields(pods: Sequence[KillablePod], nodes: Mapping[str, str]) -> dict[str, Any]:
    """Return the fields of a KillablePods document. `nodes` maps pods to node names."""
    return {
        "pods": [
            {
                "pod": pod.pod,
                "node": nodes.get(pod.pod),
                "class": pod.oom_class.label,
                **pick(pod, "memory_max eligible order reason remedy"),
            }
            for pod in pods
        ]
    }


def killable_text(
    pods: Sequence[KillablePod],
    nodes: Mapping[str, str],
    violations: Collection[KillablePod],
    sources: SourceMap,
    *,
    talos: str,
    is_wide: bool,
) -> str:
    """Format the pods in the order in which they would be killed.

    `violations` lists the pods that should be protected but could be killed. They are reported as
    errors.
    """
    pods = sorted(pods, key=_kill_order)
    errors = [pod for pod in pods if pod in violations]
    warnings = [pod for pod in pods if pod.eligible is not False and pod not in violations]
    shown = warnings if is_verbose() else warnings[:_MAX_WARNINGS]
    severities = ["error"] * len(errors) + ["warning"] * len(warnings)
    return sections(
        _verdict(pods, nodes, len(errors)),
        _table(pods, nodes, is_wide=is_wide),
        *(_finding("error", pod, sources) for pod in errors),
        *(_finding("warning", pod, sources) for pod in shown),
        summary_line(talos, severities, hidden=len(warnings) - len(shown)),
    )


def _kill_order(pod: KillablePod) -> tuple[bool, bool, int, str]:
    return (pod.eligible is False, pod.eligible is None, pod.order or 0, pod.pod)


def _verdict(pods: Sequence[KillablePod], nodes: Mapping[str, str], violations: int) -> str:
    if violations:
        return verdict_line(False, f"{counted(violations, 'protected pod')} could be killed.")
    total = counted(len(pods), "pod")
    if nodes:
        total += f" on {counted(len(set(nodes.values())), 'node')}"
    text = f"{sum(pod.eligible is True for pod in pods)} of {total} can be killed."
    if unknown := sum(pod.eligible is None for pod in pods):
        text += f" The ranking expression fails for {counted(unknown, 'pod')}."
    return verdict_line(True, text)


def _table(pods: Sequence[KillablePod], nodes: Mapping[str, str], *, is_wide: bool) -> str:
    columns = {"POD": [pod.pod if is_wide else pod.name for pod in pods]}
    if nodes:
        columns["NODE"] = [nodes.get(pod.pod, "-") for pod in pods]
    columns["CLASS"] = [class_label(pod.oom_class) for pod in pods]
    columns["LIMIT"] = [size_label(pod.memory_max, exact=is_wide) for pod in pods]
    columns["KILL ORDER"] = [
        "unknown" if pod.eligible is None else str(pod.order or "never") for pod in pods
    ]
    if is_wide:
        columns["REASON"] = [pod.reason for pod in pods]
    return table(list(columns), zip(*columns.values()))


def _finding(severity: str, pod: KillablePod, sources: SourceMap) -> str:
    source = sources.locate_pod(pod.pod)
    location = f"{source.file}:{source.line}" if source and source.file != "-" else None
    code = Eligibility.ELIGIBLE if pod.eligible else Eligibility.ERROR
    message = f"The pod {'can' if pod.eligible else 'might'} be killed: {pod.reason}."
    block = finding_block(severity, code, pod.name, message, location=location)
    return block + fix_text(pod.remedy) if pod.remedy else block
