"""Findings as text: the worst first, and what to do about them."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping

from memqos._util import counted
from memqos.memory_qos import Finding, FindingCode, Severity
from memqos_cli.output.memory_qos.labels import short_path, short_text
from memqos_cli.output.results import advice_text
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
    """Format findings with their advice, the most severe first.

    Findings caused by the same ancestor are shown once. Others are limited to a few per code.

    Args:
        findings: in the order of the tree or the manifests.
        labels: the names of pods and containers, by cgroup path.
    """
    groups: dict[tuple[FindingCode, str | None, str | None], list[Finding]] = {}
    for finding in sorted(findings, key=lambda finding: _RANK[finding.severity]):
        key = (finding.code, finding.ancestor, finding.ancestor and finding.file)
        groups.setdefault(key, []).append(finding)
    parts = []
    for (code, ancestor, _), group in groups.items():
        shown = 1 if ancestor else MOST_ALIKE
        parts += [_finding_text(finding, labels) for finding in group[:shown]]
        if len(group) > shown:
            parts.append(f"... and {len(group) - shown} more with {code} (-o json has them all)\n")
    return "".join(f"{part}\n" for part in parts)


def _finding_text(finding: Finding, labels: Mapping[str, str]) -> str:
    subject = printable(finding.subject) or "node"
    if finding.path is not None:
        subject = _place(finding.path, labels)
    heading = colour(f"{finding.severity} {finding.code}", _COLOURS[finding.severity])
    message = wrap(short_text(finding.message), indent=2)
    return f"{heading} {subject}:\n  {message}\n{advice_text(finding.advice, indent=2)}"


def _place(path: str, labels: Mapping[str, str]) -> str:
    label = labels.get(path)
    return short_path(path) if not label else f"{printable(label)} ({short_path(path)})"
