"""Plot a histogram of NUMA memory drift against the automatic tolerance."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from math import ceil
from typing import TYPE_CHECKING

from memqos._util import counted
from memqos.memory_manager import KernelImage, Verdict
from memqos.memory_manager.fleet.report import DriftReport
from memqos.quantity import format_change
from memqos_cli.output.memory_manager.drift import largest_drift
from memqos_cli.output.plot import BLUE, GRAY, INK, VERMILION, save_plot
from memqos_cli.output.terminal import escape


if TYPE_CHECKING:
    from matplotlib.axes import Axes
    from matplotlib.figure import Figure


_MIB = 1024 * 1024
_MAX_BARS = 64
_MAX_NAMES = 3
_MAX_NAME_LENGTH = 32
_LOG_SCALE_RATIO = 30  # beyond this ratio, the shortest bar is barely visible


def save_drift_plot(path: str, report: DriftReport) -> None:
    """Save the plot in the format that the file extension selects."""

    def draw(figure: Figure) -> None:
        draw_drift(figure, report)

    save_plot(path, drift_title(report), draw, drift_description(report))


def drift_title(report: DriftReport) -> str:
    """Return the title of the plot."""
    return (
        f"Memory drift of {counted(report.numa_nodes, 'NUMA node')} "
        f"in {counted(report.results, 'snapshot')}"
    )


def draw_drift(figure: Figure, report: DriftReport) -> None:
    """Draw the histogram of absolute drift."""
    axes = figure.add_subplot()
    axes.set_title(drift_title(report), loc="left", fontsize=13, fontweight="bold", pad=34)
    axes.text(0, 1.045, _subtitle(report), transform=axes.transAxes, fontsize=10.5, va="bottom")
    label = "Absolute drift (Mi)"
    if report.drift_range is not None:
        low, high = (value / _MIB for value in report.drift_range)
        label += f"; signed range {low:+,.1f} to {high:+,.1f}"
    axes.set_xlabel(label)
    axes.set_ylabel("NUMA nodes")
    limit, step = _scale(report)
    top = _draw_bars(axes, report, limit, step)
    _draw_limits(axes, report, limit, top)
    _list_failing_nodes(axes, report)
    axes.set_xlim(-1.6 * _margin(limit), limit + 1.6 * _margin(limit))


def _list_failing_nodes(axes: Axes, report: DriftReport) -> None:
    failing = [result for result in report.attention if result.starts is False][:_MAX_NAMES]
    if not failing:
        return
    lines = ["kubelet does not start on:"]
    for result in failing:
        name = escape(result.name)
        if len(name) > _MAX_NAME_LENGTH:
            name = "…" + name[-_MAX_NAME_LENGTH:]
        drift = largest_drift(result)
        lines.append(f"{name} ({format_change(drift.drift_bytes)})" if drift else name)
    if unlisted := report.refused - len(failing):
        lines.append(f"and {unlisted:,} more")
    axes.text(0.6, -0.22, "\n".join(lines), transform=axes.transAxes, va="top", parse_math=False)


def _subtitle(report: DriftReport) -> str:
    parts = [f"{report.verdicts.get(verdict, 0):,} {verdict}" for verdict in Verdict]
    unknown = sum(report.unknown.values())
    if unknown:
        parts.append(f"{unknown:,} unknown")
    if report.failures:
        parts.append(f"{report.failures:,} unreadable")
    return "Checkpoint verdicts: " + ", ".join(parts)


def drift_description(report: DriftReport) -> str:
    """Return the alternative text for screen readers."""
    exceeded = sum(report.histogram_over_tolerance.values())
    return (
        f"{_subtitle(report)}. {counted(exceeded, 'NUMA node')} exceeded the automatic tolerance."
    )


def _scale(report: DriftReport) -> tuple[int, int]:
    """Return the upper limit of the x-axis and the bar width, in MiB."""
    tolerance = max(KernelImage.GRACE_BYTES, *(report.tolerance_range or (0,)))
    tolerance_mib = ceil(min(tolerance, DriftReport.OVERFLOW_BYTES) / _MIB)
    last = max(report.histogram, default=0) * DriftReport.BUCKET_BYTES // _MIB + 1
    # Show the tolerance with some space to its right, and drift up to twice the tolerance.
    limit = max(min(last, 2 * tolerance_mib), tolerance_mib * 9 // 8)
    limit = min(limit, DriftReport.OVERFLOW_BYTES // _MIB)
    step = 1
    while limit > step * _MAX_BARS:
        step *= 2
    tick = _tick_interval(limit)
    return ceil(limit / tick) * tick, step


def _margin(limit: int) -> float:
    """Return the width, in MiB, of the gap on each side of the histogram.

    The gaps set apart two special bars: one for no drift and one for drift beyond the axis limit.
    """
    return limit / 25


def _bars(histogram: Mapping[int, int], limit: int, step: int) -> Counter[float]:
    """Return the number of NUMA nodes in each bar, keyed by the bar's center in MiB.

    Each bar covers `step` MiB. All drift of `limit` MiB or more is counted in one overflow bar.
    """
    bars: Counter[float] = Counter()
    for bucket, count in histogram.items():
        start = bucket * DriftReport.BUCKET_BYTES // _MIB
        position = limit + _margin(limit) if start >= limit else start // step * step + step / 2
        bars[position] += count
    return bars


def _draw_bars(axes: Axes, report: DriftReport, limit: int, step: int) -> float:
    bars = _bars(report.histogram, limit, step)
    exceeded = _bars(report.histogram_over_tolerance, limit, step)
    within = bars - exceeded
    tallest = max([*bars.values(), report.unchanged, 1])
    lowest = min([count for count in (*bars.values(), *exceeded.values()) if count], default=1)
    logarithmic = tallest > _LOG_SCALE_RATIO * lowest
    if logarithmic:
        axes.set_yscale("log")
        axes.set_ylabel("NUMA nodes (logarithmic)")
    else:
        axes.locator_params(axis="y", integer=True)
    width = step * 0.9
    unit = f"{step}Mi per bar"
    unknown = (
        f", {report.tolerance_unknown:,} with unknown tolerance"
        if report.tolerance_unknown
        else ""
    )
    if report.unchanged:
        axes.bar(
            -_margin(limit),
            report.unchanged,
            width,
            color=GRAY,
            label=f"no drift: {report.unchanged:,}",
        )
    tolerated = sum(within.values())
    if tolerated:
        label = f"within auto tolerance: {tolerated:,}{unknown} ({unit})"
        axes.bar(list(within), list(within.values()), width, color=BLUE, label=label)
    if exceeded:
        axes.bar(
            list(exceeded),
            list(exceeded.values()),
            width,
            [within[position] for position in exceeded],
            color=VERMILION,
            edgecolor="white",
            linewidth=0,
            hatch="////",
            label=f"exceeds auto tolerance: {sum(exceeded.values()):,}",
        )
    top = tallest * (4.0 if logarithmic else 1.22)
    axes.set_ylim(0.6 if logarithmic else 0, top)
    axes.yaxis.set_major_formatter(lambda value, _: f"{value:,.0f}" if value % 1 == 0 else "")
    ticks: list[float] = list(range(0, limit + 1, _tick_interval(limit)))
    labels = [f"{position:g}" for position in ticks]
    if report.unchanged:
        ticks.insert(0, -_margin(limit))
        labels.insert(0, "none")
    if any(position > limit for position in bars):
        ticks[-1] = limit + _margin(limit)
        labels[-1] = f"≥ {limit}"
    axes.set_xticks(ticks, labels)
    if report.numa_nodes:
        axes.legend(loc="upper left", bbox_to_anchor=(0, -0.18), ncols=1)
    else:
        axes.text(0.02, 0.5, "No drift data", transform=axes.transAxes)
    return top


def _tick_interval(limit: int) -> int:
    return next((step for step in (8, 16, 32, 64, 128) if limit <= 10 * step), 256)


def _draw_limits(axes: Axes, report: DriftReport, limit: int, top: float) -> None:
    grace = KernelImage.GRACE_BYTES / _MIB
    axes.axvline(grace, color=INK, linewidth=1.2, linestyle=(0, (2, 2)))
    _label(axes, f"safety margin {grace:g}Mi", (grace, top), left=True)
    if report.tolerance_range is None:
        return
    low, high = (value / _MIB for value in report.tolerance_range)
    text = f"{low:.1f}" if low == high else f"{low:.1f} to {high:.1f}"
    if low != high:
        axes.axvspan(low, high, color=INK, alpha=0.1, linewidth=0, zorder=0)
    for position in sorted({low, high}):
        axes.axvline(position, color=INK, linewidth=1.4)
    if high <= limit:
        _label(axes, f"auto tolerance {text}Mi", (high, top), left=False)
    else:
        _label(axes, f"auto tolerance {text}Mi →", (limit, top), left=True)


def _label(axes: Axes, text: str, position: tuple[float, float], *, left: bool) -> None:
    axes.annotate(
        text,
        position,
        (-5 if left else 5, -2),
        textcoords="offset points",
        ha="right" if left else "left",
        va="top",
        fontsize=9.5,
    )
