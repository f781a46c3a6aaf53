"""Plot the usage, configured protection and effective protection of a cgroup tree."""

from __future__ import annotations

import heapq
from collections.abc import Iterable, Iterator, Mapping
from types import MappingProxyType
from typing import TYPE_CHECKING, NamedTuple

from memqos._util import counted
from memqos.cgroup.paths import parent_of
from memqos.cgroup.values import MAX
from memqos.memory_qos.protection import EffectiveProtection, Shortfall
from memqos_cli.output.memory_qos.labels import DisplayName, leaf_name, size_cell
from memqos_cli.output.memory_qos.protection import (
    is_ineffective,
    protection_summary,
)
from memqos_cli.output.plot import BLUE, INK, ORANGE, VERMILION, save_plot
from memqos_cli.output.terminal import elide


if TYPE_CHECKING:
    from matplotlib.axes import Axes
    from matplotlib.figure import Figure


_MAX_ROWS = 48
_MAX_NOTE_LENGTH = 44
# Sizes in inches.
_WIDTH = 9.375  # 900 CSS pixels
_ROW_HEIGHT = 0.235
_HEADER_HEIGHT = 0.95
_FOOTER_HEIGHT = 0.85
# Fractions of the width.
_LABEL_COLUMN = 0.27
_NOTE_COLUMN = 0.32
_MARGIN = 0.03
_INDENT = 0.0095
_CHARACTER = 0.0064
# Above this ratio of largest to smallest bar, a linear axis would hide the smallest.
_LOG_SCALE_RATIO = 30
_FILL_OPACITY = 0.5  # keeps the outline of the configured value visible
_USAGE_COLOR = "#d9d9d9"
_STRIPE_COLOR = "#f5f5f5"


class Row(NamedTuple):
    """One row of the plot. Sizes are in bytes.

    Attributes:
        label: The name of the cgroup. A row that combines several cgroups shows their count.
        depth: The indentation level.
        usage: memory.current.
        configured: memory.min and memory.low.
        effective: The effective values of memory.min and memory.low.
        note: Describes limited protection. Empty if there is none.
        is_ineffective: Whether a setting protects nothing.
    """

    label: str
    depth: int
    usage: int
    configured: tuple[int, int]
    effective: tuple[int, int]
    note: str
    is_ineffective: bool


def draw(
    cgroups: tuple[EffectiveProtection, ...], file: str, names: Mapping[str, DisplayName]
) -> None:
    """Save the plot to `file`. `names` maps cgroup paths to pod and container names.

    Raises:
        HostIOError: The file cannot be written.
    """
    save_plot(
        file,
        plot_title(cgroups),
        lambda figure: draw_tree(figure, cgroups, names),
        protection_summary(cgroups),
    )


def plot_title(cgroups: tuple[EffectiveProtection, ...]) -> str:
    """Return the title of the plot."""
    return f"Memory protection of {counted(len(cgroups), 'cgroup')}"


def plot_rows(
    cgroups: tuple[EffectiveProtection, ...],
    max_rows: int = _MAX_ROWS,
    names: Mapping[str, DisplayName] = MappingProxyType({}),
) -> list[Row]:
    """Return a row for each of the largest cgroups, in tree order.

    The remaining children of each parent share one row, which shows their total usage and
    protection.
    """
    known = {item.cgroup.path: item for item in cgroups}
    children: dict[str, list[EffectiveProtection]] = {}
    for item in cgroups:
        parent = parent_of(item.cgroup.path)
        children.setdefault(parent if parent in known else "", []).append(item)
    chosen = _select_largest(children, max_rows)
    rows: list[Row] = []
    # Depth first without recursion; a tuple holds siblings that share one row.
    stack: list[tuple[int, EffectiveProtection | tuple[EffectiveProtection, ...]]] = []

    def push(depth: int, path: str) -> None:
        siblings = sorted(children.get(path, ()), key=_size, reverse=True)
        rest = tuple(item for item in siblings if item.cgroup.path not in chosen)
        if rest:
            stack.append((depth, rest))
        stack.extend((depth, item) for item in reversed(siblings) if item.cgroup.path in chosen)

    push(0, "")
    while stack:
        depth, entry = stack.pop()
        if isinstance(entry, EffectiveProtection):
            rows.append(_row(entry, depth, names))
            push(depth + 1, entry.cgroup.path)
        else:
            rows.append(_summary_row(entry, children, depth))
    return rows


def _size(item: EffectiveProtection) -> int:
    """Return the largest of a cgroup's usage, memory.min and memory.low.

    A setting of ``max`` is ignored.
    """
    cgroup = item.cgroup
    return max(cgroup.usage or 0, *(value for value in (cgroup.min, cgroup.low) if value < MAX), 0)


def _select_largest(children: Mapping[str, list[EffectiveProtection]], max_rows: int) -> set[str]:
    """Select the largest cgroups, including their ancestors."""
    chosen: set[str] = set()
    heap = [(-_size(item), item.cgroup.path) for item in children.get("", ())]
    heapq.heapify(heap)
    while heap and len(chosen) < max_rows:
        _, path = heapq.heappop(heap)
        chosen.add(path)
        for item in children.get(path, ()):
            heapq.heappush(heap, (-_size(item), item.cgroup.path))
    return chosen


def _row(item: EffectiveProtection, depth: int, names: Mapping[str, DisplayName]) -> Row:
    cgroup = item.cgroup
    return Row(
        label=leaf_name(cgroup.path, names),
        depth=depth,
        usage=cgroup.usage or 0,
        configured=(cgroup.min, cgroup.low),
        effective=(item.effective_min or 0, item.effective_low or 0),
        note="; ".join(_describe(shortfall, names) for shortfall in item.shortfalls),
        is_ineffective=is_ineffective(item),
    )


def _describe(shortfall: Shortfall, names: Mapping[str, DisplayName]) -> str:
    text = f"{shortfall.setting} limited to {size_cell(shortfall.effective)}"
    if shortfall.limited_by is None:
        return text
    return f"{text} by {leaf_name(shortfall.limited_by, names)}"


def _summary_row(
    rest: tuple[EffectiveProtection, ...],
    children: Mapping[str, list[EffectiveProtection]],
    depth: int,
) -> Row:
    omitted = list(_with_descendants(rest, children))
    ineffective = sum(map(is_ineffective, omitted))

    def total(values: Iterable[int]) -> int:
        return min(sum(values), MAX)

    return Row(
        f"{len(omitted):,} more",
        depth,
        total(item.cgroup.usage or 0 for item in rest),
        (total(item.cgroup.min for item in rest), total(item.cgroup.low for item in rest)),
        (
            total(item.effective_min or 0 for item in rest),
            total(item.effective_low or 0 for item in rest),
        ),
        f"{ineffective:,} with ineffective protection" if ineffective else "",
        bool(ineffective),
    )


def _with_descendants(
    items: Iterable[EffectiveProtection], children: Mapping[str, list[EffectiveProtection]]
) -> Iterator[EffectiveProtection]:
    stack = list(items)
    while stack:
        item = stack.pop()
        yield item
        stack += children.get(item.cgroup.path, ())


def draw_tree(
    figure: Figure, cgroups: tuple[EffectiveProtection, ...], names: Mapping[str, DisplayName]
) -> None:
    """Draw horizontal bars for each cgroup.

    Usage is a gray bar. Configured protection is an outline. Effective protection is a colored
    bar.
    """
    rows = plot_rows(cgroups, names=names)
    width = 1 - _LABEL_COLUMN - (_NOTE_COLUMN if any(row.note for row in rows) else _MARGIN)
    height = _HEADER_HEIGHT + _FOOTER_HEIGHT + _ROW_HEIGHT * max(len(rows), 2)
    figure.set_layout_engine("none")
    figure.set_size_inches(_WIDTH, height)
    axes = figure.add_axes(
        (
            _LABEL_COLUMN,
            _FOOTER_HEIGHT / height,
            width,
            1 - (_HEADER_HEIGHT + _FOOTER_HEIGHT) / height,
        )
    )
    figure.text(
        0.012, 1 - 0.28 / height, plot_title(cgroups), fontsize=13, fontweight="bold", va="center"
    )
    figure.text(0.012, 1 - 0.52 / height, protection_summary(cgroups), fontsize=10.5, va="center")
    x_max = _scale(axes, rows)
    axes.set_ylim(max(len(rows), 2) - 0.5, -0.5)
    axes.set_yticks([])
    axes.grid(visible=True, axis="x", color="#dddddd")
    axes.grid(visible=False, axis="y")
    for index, row in enumerate(rows):
        if index % 2:
            _draw_stripe(axes, index, width)
        _draw_row(axes, index, row, x_max, width)
    if not rows:
        axes.text(0.02, 0.5, "there are no cgroups", transform=axes.transAxes)
    _legend(figure, has_ineffective=any(row.is_ineffective for row in rows))


def _scale(axes: Axes, rows: list[Row]) -> float:
    """Configure the x axis and return its upper limit in bytes."""
    sizes = [
        value
        for row in rows
        for value in (row.usage, *row.configured, *row.effective)
        if 0 < value < MAX
    ]
    configured = [value for row in rows for value in row.configured if 0 < value < MAX]
    largest = max(sizes, default=1 << 20)
    smallest = min(configured, default=largest)
    logarithmic = largest > _LOG_SCALE_RATIO * smallest
    x_min = 0.0
    x_max = largest * 1.04
    if logarithmic:
        x_min = float(1 << max(smallest.bit_length() - 5, 12))
        x_max = largest * 1.5
        axes.set_xscale("log", base=2)
    axes.set_xlim(x_min, x_max)
    ticks = list(_ticks(int(x_min), largest, logarithmic=logarithmic))
    axes.set_xticks(ticks, [size_cell(tick) for tick in ticks])
    axes.minorticks_off()
    axes.tick_params(length=3, labelsize=9.5)
    if logarithmic:
        axes.set_xlabel("memory (log scale)", fontsize=9.5, labelpad=1)
    return x_max


def _ticks(x_min: int, largest: int, *, logarithmic: bool) -> Iterator[int]:
    """Yield about five tick positions at round binary sizes."""
    if not logarithmic:
        step = 1
        while largest > step * 5:
            step *= 2
        yield from range(0, largest + 1, step)
        return
    tick = 1 << max(x_min - 1, 1).bit_length()
    step = max(1, (max(largest // tick, 1).bit_length() + 5) // 6)
    while tick <= largest:
        yield tick
        tick <<= step


def _draw_stripe(axes: Axes, index: int, width: float) -> None:
    """Shade a row across the full width of the figure."""
    from matplotlib.patches import Rectangle  # noqa: PLC0415 - optional dependency

    axes.add_patch(
        Rectangle(
            (-_LABEL_COLUMN / width, index - 0.5),
            1 / width,
            1,
            transform=axes.get_yaxis_transform(),
            color=_STRIPE_COLOR,
            linewidth=0,
            clip_on=False,
            zorder=-1,
        )
    )


def _draw_row(axes: Axes, index: int, row: Row, x_max: float, width: float) -> None:
    transform = axes.get_yaxis_transform()  # x in fractions of the axes, y in rows
    indent = min(row.depth, 12) * _INDENT
    start = (-_LABEL_COLUMN + _INDENT + indent) / width
    max_length = int((_LABEL_COLUMN - 1.5 * _INDENT - indent) / _CHARACTER)
    label = elide(row.label, max_length, tail=5)
    text_color = VERMILION if row.is_ineffective else INK
    axes.text(start, index, label, transform=transform, fontsize=9, va="center", color=text_color)
    axes.barh(index, min(row.usage, x_max), 0.78, color=_USAGE_COLOR, zorder=1)
    for offset, shade, configured, effective in (
        (-0.17, BLUE, row.configured[0], row.effective[0]),
        (0.17, ORANGE, row.configured[1], row.effective[1]),
    ):
        axes.barh(
            index + offset, min(effective, x_max), 0.24, color=shade, alpha=_FILL_OPACITY, zorder=2
        )
        if configured:
            axes.barh(
                index + offset,
                min(configured, x_max),
                0.24,
                fill=False,
                edgecolor=shade,
                linewidth=1.1,
                zorder=3,
            )
        if configured and row.is_ineffective and not effective and row.usage:
            axes.plot(
                [min(configured, x_max * 0.99)],
                [index + offset],
                marker="x",
                markersize=6,
                markeredgewidth=2,
                color=VERMILION,
                zorder=4,
                clip_on=False,
            )
    if row.note:
        text = elide(row.note, _MAX_NOTE_LENGTH)
        axes.text(
            1.025, index, text, transform=transform, fontsize=9, va="center", color=text_color
        )


def _legend(figure: Figure, *, has_ineffective: bool) -> None:
    from matplotlib.lines import Line2D  # noqa: PLC0415 - optional dependency
    from matplotlib.patches import Patch  # noqa: PLC0415 - optional dependency

    handles: list[Patch | Line2D] = [
        Patch(color=_USAGE_COLOR, label="usage"),
        Patch(facecolor="none", edgecolor=BLUE, label="memory.min"),
        Patch(color=BLUE, alpha=_FILL_OPACITY, label="effective min"),
        Patch(facecolor="none", edgecolor=ORANGE, label="memory.low"),
        Patch(color=ORANGE, alpha=_FILL_OPACITY, label="effective low"),
    ]
    if has_ineffective:
        handles.append(
            Line2D(
                [],
                [],
                linestyle="",
                marker="x",
                markeredgewidth=2,
                color=VERMILION,
                label="no effect",
            )
        )
    figure.legend(
        handles=handles,
        loc="lower left",
        bbox_to_anchor=(0.0, 0.0),
        ncols=len(handles),
        fontsize=9.5,
        handlelength=1.4,
        columnspacing=1.4,
    )
