"""Findings as text: by cgroup, the worst first, and what to do about them."""

from __future__ import annotations

import os
from collections import Counter
from collections.abc import Iterable, Mapping
from shlex import join
from typing import Any

from attrs import evolve

from memqos._util import counted
from memqos.memory_qos import Finding, FindingCode, NextStep, Severity
from memqos_cli.output.memory_qos.labels import short_path, short_text
from memqos_cli.output.terminal import colour, printable, wrap


#: how many of the same are shown
MOST_ALIKE = 5
_COLOURS = {Severity.ERROR: "red", Severity.WARNING: "yellow", Severity.INFO: "green"}
_RANK = {severity: rank for rank, severity in enumerate(reversed(Severity))}


def severity_counts(findings: Iterable[Finding]) -> str:
    """Count findings by severity, the worst first."""
    counts = Counter(finding.severity for finding in findings)
    errors, warnings = counts[Severity.ERROR], counts[Severity.WARNING]
    return (
        f"{counted(errors, 'error')}, {counted(warnings, 'warning')}, {counts[Severity.INFO]} info"
    )


def grouped(findings: Iterable[Finding], labels: Mapping[str, str]) -> str:
    """Write findings by cgroup; of many cgroups with the same ones, show a few.

    Args:
        findings: in the order of the tree.
        labels: what pods and containers are called, by path.
    """
    groups: dict[str | None, list[Finding]] = {}
    for finding in findings:
        groups.setdefault(finding.path, []).append(finding)
    for inner in groups.values():
        inner.sort(key=lambda finding: _RANK[finding.severity])
    # Stable: cgroups of the same severity stay in the order of the tree.
    order = sorted(groups, key=lambda path: _RANK[groups[path][0].severity])
    alike: Counter[tuple[tuple[FindingCode, str | None], ...]] = Counter()
    parts = []
    for path in order:
        inner = groups[path]
        kind = tuple((finding.code, finding.file) for finding in inner)
        alike[kind] += 1
        if alike[kind] <= MOST_ALIKE:
            parts.append(_group(path, inner, labels))
    parts += [
        f"... and {count - MOST_ALIKE} more with "
        + ", ".join(dict.fromkeys(str(code) for code, _ in kind))
        + " (-o json has them all)\n"
        for kind, count in alike.items()
        if count > MOST_ALIKE
    ]
    return "".join(f"{part}\n" for part in parts)


def _group(path: str | None, inner: list[Finding], labels: Mapping[str, str]) -> str:
    lines = ["the node\n" if path is None else f"{_place(path, labels)}\n"]
    for finding in inner:
        head = f"{finding.severity} {finding.code}"
        body = wrap(f"{head}: {short_text(finding.message)}", indent=4).removeprefix(head)
        lines.append(f"  {colour(head, _COLOURS[finding.severity])}{body}\n")
    # One remedy a cgroup, that of the worst finding, for all that it fits.
    worst = inner[0].next
    alike = [item.next for item in inner if item.next.explanation == worst.explanation]
    if inner[0].code.startswith("stale-"):  # it names what clears the value
        text = f"cleared by {worst.explanation}; at once by"
        alike = [evolve(step, explanation=text) for step in alike]
    lines.append(step_text(*alike, indent=2))
    return "".join(lines)


def step_fields(step: NextStep) -> dict[str, Any]:
    """Lay out a next step as the contract has it."""
    return {
        "explanation": step.explanation,
        "command": _command(step),
        "place": step.place,
        "fields": step.fields or None,
    }


def step_text(step: NextStep, *others: NextStep, indent: int) -> str:
    """Write a next step: why, then the command or the lines, whole, to be pasted.

    Others with the same explanation add their commands or lines.
    """
    text, lines = short_text(step.explanation), list[str]()
    for item in (step, *others):
        command = _command(item)
        lines += item.lines if command is None else [command]
    if step.lines:
        text += f"; set in {step.place}"
    lines = list(dict.fromkeys(lines))
    margin = " " * indent
    return f"{margin}-> {wrap(f'{text}:' if lines else text, indent=indent + 3)}\n" + "".join(
        f"{margin}   {printable(line)}\n" for line in lines
    )


def _command(step: NextStep) -> str | None:
    """Return the command as it works for the user who asked."""
    if step.command is None or not step.needs_root or os.geteuid() == 0:
        return step.command
    return join(["sudo", "sh", "-c", step.command])


def _place(path: str, labels: Mapping[str, str]) -> str:
    label = labels.get(path)
    return short_path(path) if not label else f"{printable(label)} ({short_path(path)})"
