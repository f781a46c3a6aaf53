"""List the targets that were not rendered, by cause."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable

from attrs import evolve

from memqos._util import counted, format_names
from memqos.findings import Finding
from memqos.rules.manifests import NOT_RENDERED
from memqos_cli.output.screen import finding_line


_TARGETS_PER_CAUSE = 3


def group_unrendered(
    findings: Iterable[Finding], *, keeps_location: bool = False
) -> list[Finding]:
    """Replace the ``not-rendered`` findings with one for each cause, without the tools' messages.

    It names the first few targets, and has the advice for the first. Other findings come first.
    """
    shown = []
    causes: dict[str, list[Finding]] = {}
    for finding in findings:
        if finding.rule is NOT_RENDERED:
            causes.setdefault(finding.message, []).append(finding)
        else:
            shown.append(finding)
    for group in causes.values():
        names = format_names([item.subject for item in group], _TARGETS_PER_CAUSE)
        location = group[0].location if keeps_location else None
        shown.append(evolve(group[0], pod=names, location=location, evidence={}))
    return shown


def unrendered_line(findings: Iterable[Finding]) -> str:
    """Count ``not-rendered`` findings by cause, for a comparison."""
    causes = Counter(finding.evidence["reason"] for finding in findings)
    counts = ", ".join(f"{counted(count, 'target')} ({cause})" for cause, count in causes.items())
    return counts and finding_line(
        NOT_RENDERED.severity, NOT_RENDERED.code, f"Not previewed: {counts}."
    )
