"""Render a comparison of memory reservation policies."""

from __future__ import annotations

from typing import Any

from memqos.findings import Report
from memqos.memory_qos import PolicyComparison
from memqos.quantity import format_bytes
from memqos.versions import Feature, first_kubelet
from memqos_cli.output.memory_qos.labels import size_cell
from memqos_cli.output.report import Output, Screen, report_text
from memqos_cli.output.results import skipped_fields, skipped_text
from memqos_cli.output.screen import paragraph, sections, verdict_line
from memqos_cli.output.terminal import table


def comparison_fields(comparison: PolicyComparison) -> dict[str, Any]:
    """Convert a comparison to JSON."""
    return {
        "kubeletVersionAssumed": comparison.version_assumed,
        "policies": [
            {
                "policy": effect.policy,
                "proposed": effect.needs_upgrade,
                "neverReclaimedBytes": effect.hard_bytes,
                "shares": [
                    {
                        "owner": share.owner,
                        "usedBytes": share.used_bytes,
                        "neverReclaimedBytes": share.hard_bytes,
                        "reclaimedLastBytes": share.soft_bytes,
                    }
                    for share in effect.shares
                ],
            }
            for effect in comparison.effects
        ],
        "throttled": list(comparison.throttled),
        "skippedChecks": skipped_fields(comparison.skipped),
        "refusals": [finding.message for finding in comparison.startup_errors],
    }


def comparison_text(
    comparison: PolicyComparison, capacity_bytes: int | None, *, measured: bool, wide: bool
) -> str:
    """Format how much memory each reservation policy protects.

    `measured` is True if the memory usage was measured, and False if it was assumed.
    """
    skipped = skipped_text(comparison.skipped)
    if comparison.startup_errors:
        report = Report(findings=comparison.startup_errors, skipped=comparison.skipped)
        return report_text(report, Output(format="text", command="compare-policies"), Screen())
    version = f"1.{comparison.minor_version}{' (assumed)' if comparison.version_assumed else ''}"
    verdict = f"compared {len(comparison.effects)} policies for kubelet {version}."
    throttled = ""
    if comparison.throttled:
        label = "Throttled" if measured else "Throttled before reaching the limit"
        throttled = paragraph(
            f"{label}, under every policy: {', '.join(comparison.throttled)}", hanging=2
        )
    return sections(
        verdict_line(True, verdict),
        _table(comparison, measured=measured, wide=wide),
        throttled,
        skipped + _totals(comparison, capacity_bytes),
    )


def _table(comparison: PolicyComparison, *, measured: bool, wide: bool) -> str:
    rows = []
    for effect in comparison.effects:
        policy = effect.policy
        if effect.needs_upgrade:
            policy += f" (1.{first_kubelet(Feature.HARD_AND_SOFT)}+)"
        for index, share in enumerate(effect.shares):
            sizes = (share.used_bytes, share.hard_bytes, share.soft_bytes)
            cells = [size_cell(size or None, exact=wide) for size in sizes]
            rows.append(("" if index else policy, share.owner, *cells))
    usage = "USAGE" if measured else "ASSUMED USE"
    header = ("POLICY", "PODS", usage, "NEVER RECLAIMED", "RECLAIMED LAST")
    return table(header, rows, align_right=(2, 3, 4))


def _totals(comparison: PolicyComparison, capacity_bytes: int | None) -> str:
    capacity = "" if capacity_bytes is None else f" of the node's {format_bytes(capacity_bytes)}"
    lines = []
    for effect in comparison.effects:
        if not effect.hard_bytes:
            continue
        text = (
            f"{effect.policy}: {format_bytes(effect.hard_bytes)}{capacity} can never be reclaimed."
        )
        if capacity_bytes is not None and effect.hard_bytes > capacity_bytes:
            text += " These pods do not fit on one node."
        lines.append(paragraph(text, hanging=2))
    return "".join(lines) or "Under every policy, the kernel can reclaim the memory of these pods."
