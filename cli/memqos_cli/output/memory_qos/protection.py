"""Render effective protection as JSON fields and as an indented table."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from memqos._util import counted
from memqos.memory_qos import EffectiveProtection, Finding
from memqos_cli.output import document
from memqos_cli.output.memory_qos.findings import FindingsView
from memqos_cli.output.memory_qos.labels import DisplayName, leaf_name, size_cell
from memqos_cli.output.results import advice_fields
from memqos_cli.output.screen import sections
from memqos_cli.output.terminal import color, table


_HEADER = ("CGROUP", "USAGE", "MIN", "EFF. MIN", "LOW", "EFF. LOW")


def is_ineffective(item: EffectiveProtection) -> bool:
    """Return whether a cgroup has a setting that protects nothing."""
    return any(shortfall.effective == 0 for shortfall in item.shortfalls)


def protection_summary(cgroups: Sequence[EffectiveProtection]) -> str:
    """Return a sentence that counts the ineffective and the reduced settings."""
    limited = [shortfall for item in cgroups for shortfall in item.shortfalls]
    if not limited:
        return "No protection is limited by a parent cgroup."
    ineffective = sum(shortfall.effective == 0 for shortfall in limited)
    return (
        f"Parent cgroups limit {counted(len(limited), 'setting')}: "
        f"{ineffective:,} ineffective, {len(limited) - ineffective:,} reduced."
    )


def protection_fields(item: EffectiveProtection) -> dict[str, Any]:
    """Convert the protection of one cgroup to JSON."""
    cgroup = item.cgroup
    return {
        **document.pick(cgroup, "path usage min low"),
        **document.pick(item, "effective_min effective_low"),
        "limitedBy": item.min_limited_by if cgroup.min else item.low_limited_by,
    }


def finding_fields(finding: Finding) -> dict[str, Any]:
    """Convert a finding about limited protection to JSON."""
    return {
        **document.pick(finding, "code severity message path file ancestor"),
        "symptoms": [
            document.pick(item, "code severity message path") for item in finding.symptoms
        ],
        "next": advice_fields(finding.advice),
    }


def protection_text(cgroups: Sequence[EffectiveProtection], view: FindingsView) -> str:
    """Format effective protection as text. In `cgroups`, parents must precede children."""
    footnote = "\n* Limited by an ancestor." if view.findings else ""
    return sections(
        view.verdict(),
        _table(cgroups, view.names, wide=view.wide) + footnote,
        view.details(),
        view.summary(counted(len(cgroups), "cgroup")),
    )


def _table(
    cgroups: Sequence[EffectiveProtection], names: Mapping[str, DisplayName], *, wide: bool
) -> str:
    top_depth = min(item.cgroup.path.count("/") for item in cgroups)
    rows = []
    for item in cgroups:
        cgroup = item.cgroup
        indent = "  " * (cgroup.path.count("/") - top_depth)
        markers = {shortfall.setting: "*" for shortfall in item.shortfalls}
        rows.append(
            (
                cgroup.path if wide else indent + leaf_name(cgroup.path, names),
                size_cell(cgroup.usage, exact=wide),
                size_cell(cgroup.min, exact=wide),
                size_cell(item.effective_min, exact=wide) + markers.get("min", ""),
                size_cell(cgroup.low, exact=wide),
                size_cell(item.effective_low, exact=wide) + markers.get("low", ""),
            )
        )
    header, *lines = table(_HEADER, rows, align_right=range(1, len(_HEADER))).splitlines()
    return "\n".join([header, *map(_highlight, lines, cgroups)])


def _highlight(line: str, item: EffectiveProtection) -> str:
    if not item.shortfalls:
        return line
    return color(line, "red" if is_ineffective(item) else "yellow")
