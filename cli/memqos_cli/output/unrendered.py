"""List the targets that were not rendered, by cause."""

from __future__ import annotations

from collections.abc import Iterable

from attrs import evolve

from memqos._util import format_names
from memqos.findings import Finding
from memqos.rules.manifests import NOT_RENDERED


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
