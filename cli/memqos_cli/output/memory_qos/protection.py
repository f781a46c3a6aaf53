"""Render effective protection as an indented table."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence

from memqos.base.wording import counted
from memqos.memory_qos.protection import EffectiveProtection
from memqos_cli.output.memory_qos.labels import DisplayName, leaf_name, short_path, size_cell
from memqos_cli.output.screen import paragraph, sections
from memqos_cli.output.terminal import color, table


_HEADER = ("CGROUP", "USAGE", "MIN", "EFF. MIN", "LOW", "EFF. LOW")
_LEGEND = "EFF. is the effective memory.min or memory.low, which the kernel applies."


def _summary(cgroups: Sequence[EffectiveProtection]) -> str:
    """Summarize how many memory.min and memory.low settings are limited by parent cgroups."""
    limited = [shortfall for item in cgroups for shortfall in item.shortfalls]
    if not limited:
        return "No protection is limited by a parent cgroup."
    ineffective = sum(shortfall.effective == 0 for shortfall in limited)
    return (
        f"Parent cgroups limit {counted(len(limited), 'protection setting')}. They cancel "
        f"{ineffective:,} and reduce {len(limited) - ineffective:,}."
    )


def protection_tree(
    cgroups: Sequence[EffectiveProtection], names: Mapping[str, DisplayName]
) -> str:
    """Format effective protection as text. In `cgroups`, parents must precede children."""
    if not cgroups:
        return ""
    return sections(_table(cgroups, names), _causes(cgroups, names), _summary(cgroups))


def _table(cgroups: Sequence[EffectiveProtection], names: Mapping[str, DisplayName]) -> str:
    top_depth = min(item.cgroup.path.count("/") for item in cgroups)
    rows = []
    for item in cgroups:
        cgroup = item.cgroup
        indent = "  " * (cgroup.path.count("/") - top_depth)
        markers = {shortfall.setting: "*" for shortfall in item.shortfalls}
        rows.append(
            (
                indent + leaf_name(cgroup.path, names),
                size_cell(cgroup.usage),
                size_cell(cgroup.min),
                size_cell(item.effective_min) + markers.get("min", ""),
                size_cell(cgroup.low),
                size_cell(item.effective_low) + markers.get("low", ""),
            )
        )
    header, *lines = table(_HEADER, rows, align_right=range(1, len(_HEADER))).splitlines()
    return "\n".join([header, *map(_highlight, lines, cgroups, strict=True), _LEGEND])


def _highlight(line: str, item: EffectiveProtection) -> str:
    if not item.shortfalls:
        return line
    is_ineffective = any(shortfall.effective == 0 for shortfall in item.shortfalls)
    return color(line, "red" if is_ineffective else "yellow")


def _causes(cgroups: Sequence[EffectiveProtection], names: Mapping[str, DisplayName]) -> str:
    """Format footnotes that name the ancestor cgroups that limit memory.min or memory.low."""
    counts = Counter(
        (shortfall.limited_by, shortfall.setting, shortfall.effective > 0)
        for item in cgroups
        for shortfall in item.shortfalls
    )
    footnotes = []
    for (path, setting, is_partial), count in counts.items():
        ancestor = "an ancestor" if path is None else names.get(path) or short_path(path)
        effect = "is reduced" if is_partial else "has no effect"
        text = (
            f"* memory.{setting} {effect} in {counted(count, 'cgroup')} because it is limited by "
            f"{ancestor}."
        )
        footnotes.append(paragraph(text, hanging=2))
    return "".join(footnotes)
