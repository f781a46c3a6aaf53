"""Plot a replay, which shows when an OOM trigger would have fired during a recording of a node.

The panels share one time axis. From the top, they show the memory pressure, the available memory,
and when each *clause* (one condition of the trigger) was true. A vertical line marks each time
that the trigger fired. To compare two configurations, each gets its own panel of clauses.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from itertools import compress, pairwise
from typing import TYPE_CHECKING, NamedTuple

from attrs import evolve

from memqos.base.quantity import format_size
from memqos.base.wording import counted
from memqos.core import OOMClass
from memqos.oom.recording import ReplayedSample
from memqos_cli.output.oom.labels import cgroup_label, class_label
from memqos_cli.output.plot import BLUE, GRAY, INK, ORANGE, VERMILION, save_plot
from memqos_cli.output.terminal import elide, printable, utc


if TYPE_CHECKING:
    from matplotlib.axes import Axes
    from matplotlib.figure import Figure
    from matplotlib.lines import Line2D


_CLASS_COLORS = {
    OOMClass.SYSTEM: VERMILION,
    OOMClass.PODRUNTIME: ORANGE,
    OOMClass.GUARANTEED: "#009e73",
    OOMClass.BURSTABLE: "#56b4e9",
    OOMClass.BESTEFFORT: BLUE,
}
_GIB = 1024**3
_MICROSECONDS_PER_PERCENT = 1e4  # A stall of 10 ms in each second is 1% of the time.
_MAX_LISTED_TRIGGERS = 8
_LABELS_ACROSS_AXIS = 40  # how many trigger numbers fit side by side
_MAX_CLAUSE_LENGTH = 110
_AVERAGE_LABEL = "PSI full avg10 (%)"
_STALLED_LABEL = "stalled (% of time)"
_AVAILABLE_LABEL = "available (Gi)"
# A clause such as "memory_full_avg10 > 12.0" or "qos_memory_full_avg10[System] > 5.0".
_THRESHOLD_CLAUSE = re.compile(
    r"(?:qos_)?memory_full_avg10(?:\[(?P<oom_class>\w+)\])?\s*>=?\s*(?P<percent>[0-9.]+)"
)

# These sizes are in inches.
_FIGURE_WIDTH = 9.375
_MARGINS_HEIGHT = 1.8
_PRESSURE_HEIGHT = 2.0
_AVAILABLE_HEIGHT = 1.4
_CLAUSE_PADDING = 0.4
_CLAUSE_HEIGHT = 0.38
_CAPTION_LINE_HEIGHT = 0.19


class _Replay(NamedTuple):
    """The result of one configuration, and how its triggers are drawn."""

    samples: list[ReplayedSample]
    name: str = ""  # A single replay needs none.
    color: str = INK
    linestyle: str = "--"

    @property
    def measured(self) -> list[ReplayedSample]:
        """The samples that have values for the trigger's variables."""
        return [sample for sample in self.samples if sample.values]

    @property
    def fired(self) -> list[ReplayedSample]:
        return [sample for sample in self.samples if sample.fired]

    @property
    def clauses(self) -> list[str]:
        measured = self.measured
        return [clause.text for clause in measured[0].clauses] if measured else []

    @property
    def duration(self) -> float:
        return self.samples[-1].seconds - self.samples[0].seconds

    def with_name(self, text: str) -> str:
        return f"{self.name}: {text}" if self.name else text


class _Curve(NamedTuple):
    """The pressure of one class or of the node, at each measured sample."""

    name: str
    color: str
    percents: list[float]
    width: float = 1.8


def draw(results: Sequence[list[ReplayedSample]], pod_names: Mapping[str, str], path: str) -> None:
    """Plot one replay, or two replays of the same recording, to a file.

    Raises:
        HostIOError: The file cannot be written.
    """
    if len(results) == 1:
        replays = [_Replay(_use_wall_clock(results[0]))]
    else:
        current, proposed = map(_use_wall_clock, results)
        replays = [_Replay(current, "A"), _Replay(proposed, "B", color=BLUE, linestyle=":")]
    title = _title(replays)
    caption = _caption(replays, pod_names)
    save_plot(
        path,
        title,
        lambda figure: _draw_figure(figure, replays, title, caption),
        description="; ".join(caption),
    )


def _use_wall_clock(samples: list[ReplayedSample]) -> list[ReplayedSample]:
    """If every sample has a wall-clock time, use those times to recalculate `seconds`.

    Wall-clock time is preferred because a restart resets the recorded monotonic time.
    """
    times = [sample.time for sample in samples if sample.time is not None]
    if len(times) < len(samples):
        return [evolve(sample, time=None) for sample in samples]
    offset = samples[0].seconds - times[0]
    return [
        evolve(sample, seconds=offset + time) for sample, time in zip(samples, times, strict=True)
    ]


def _title(replays: Sequence[_Replay]) -> str:
    triggers = ", ".join(item.with_name(counted(len(item.fired), "trigger")) for item in replays)
    samples = counted(len(replays[0].samples), "sample")
    return f"OOM replay over {replays[0].duration:.0f} s: {triggers} in {samples}"


def _caption(replays: Sequence[_Replay], pod_names: Mapping[str, str]) -> list[str]:
    """Return the lines that name the victim of each trigger, and what the plot leaves out."""
    lines = []
    for replay in replays:
        for number, sample in enumerate(replay.fired[:_MAX_LISTED_TRIGGERS], 1):
            lines.append(f"Trigger {replay.name}{number} {_describe_trigger(sample, pod_names)}")
    for replay in replays:
        unlisted = len(replay.fired) - _MAX_LISTED_TRIGGERS
        if unlisted > 0:
            lines.append(f"and {counted(unlisted, 'more trigger')}")

    measured = replays[0].measured
    panels = _pressure_panels(measured)
    drawn = {curve.name for curves in panels.values() for curve in curves}
    omitted = [curve.name for curve in _average_curves(measured) if curve.name not in drawn]
    if measured and omitted:
        lines.append(f"Omitted because their pressure is 0 throughout: {', '.join(omitted)}")
    return lines


def _describe_trigger(sample: ReplayedSample, pod_names: Mapping[str, str]) -> str:
    victim = sample.victim
    when = f"at {sample.seconds:.1f} s"
    if sample.time is not None:
        when += f", {utc(sample.time, '%H:%M:%S')},"
    if victim is None:
        return f"{when} no pod is eligible"
    candidate = victim.candidate
    name = elide(printable(cgroup_label(candidate.path, pod_names, full_uid=True)), 60, tail=19)
    usage = format_size(candidate.memory_current)
    return f"{when} would kill {name} ({class_label(candidate.oom_class)}, {usage})"


def _pressure_panels(samples: Sequence[ReplayedSample]) -> dict[str, list[_Curve]]:
    """Return the curves that are not 0 throughout, by the label of their panel."""
    averages = _average_curves(samples)
    stalls = _class_curves(samples, "d_qos_memory_full_total", _MICROSECONDS_PER_PERCENT)
    panels = {}
    for label, curves in ((_AVERAGE_LABEL, averages), (_STALLED_LABEL, stalls)):
        if visible := [curve for curve in curves if any(curve.percents)]:
            panels[label] = visible
    return panels


def _average_curves(samples: Sequence[ReplayedSample]) -> list[_Curve]:
    percents = [sample.values["memory_full_avg10"] for sample in samples]
    node = _Curve("whole node", INK, percents, width=1.2)
    return [*_class_curves(samples, "qos_memory_full_avg10"), node]


def _class_curves(
    samples: Sequence[ReplayedSample], variable: str, units_per_percent: float = 1.0
) -> list[_Curve]:
    curves = []
    for oom_class in reversed(OOMClass):
        values = [sample.values[variable][int(oom_class)] for sample in samples]
        percents = [value / units_per_percent for value in values]
        curves.append(_Curve(class_label(oom_class), _CLASS_COLORS[oom_class], percents))
    return curves


def _draw_figure(
    figure: Figure, replays: Sequence[_Replay], title: str, caption: Sequence[str]
) -> None:
    recording = replays[0]  # The measurements are drawn only once.
    pressures = _pressure_panels(recording.measured)
    with_meminfo = [sample for sample in recording.samples if sample.available_bytes is not None]

    heights = dict.fromkeys(pressures, _PRESSURE_HEIGHT)
    if with_meminfo:
        heights[_AVAILABLE_LABEL] = _AVAILABLE_HEIGHT
    for replay in replays:
        heights[_clauses_label(replay)] = _CLAUSE_PADDING + _CLAUSE_HEIGHT * len(replay.clauses)
    panels = _add_panels(figure, heights, caption_lines=len(caption))
    figure.suptitle(title, x=0.01, ha="left", fontsize=13, fontweight="bold")

    legend: dict[str, Line2D] = {}
    for label, curves in pressures.items():
        legend |= _draw_curves(panels[label], curves, recording.measured)
        if label == _AVERAGE_LABEL:
            for replay in replays:
                _draw_thresholds(panels[label], replay)
    if legend:
        _draw_legend(figure.axes[0], legend)
    if with_meminfo:
        _draw_available_memory(panels[_AVAILABLE_LABEL], with_meminfo)

    for axes in figure.axes:
        _shade_errors(axes, recording.samples)
    for replay in replays:
        clause_axes = panels[_clauses_label(replay)]
        _draw_clauses(clause_axes, replay)
        _draw_triggers(figure, clause_axes, replay)
        _number_triggers(clause_axes, replay)

    for label, axes in panels.items():
        if label in (_AVERAGE_LABEL, _STALLED_LABEL, _AVAILABLE_LABEL):
            _fit_value_axis(axes)
    figure.align_ylabels()
    _label_time_axis(figure.axes[-1], recording.samples[0], caption)


def _clauses_label(replay: _Replay) -> str:
    return f"true clauses ({replay.name})" if replay.name else "true clauses"


def _add_panels(
    figure: Figure, heights: Mapping[str, float], *, caption_lines: int
) -> dict[str, Axes]:
    """Stack an empty panel for each label in `heights`, and size the figure to fit them."""
    inches = list(heights.values())
    caption_height = _CAPTION_LINE_HEIGHT * caption_lines
    figure.set_size_inches(_FIGURE_WIDTH, sum(inches) + _MARGINS_HEIGHT + caption_height)
    figure.subplots(len(inches), 1, sharex=True, height_ratios=inches)
    panels = dict(zip(heights, figure.axes, strict=True))
    for label, axes in panels.items():
        axes.set_ylabel(label)
    return panels


def _draw_curves(
    axes: Axes, curves: Sequence[_Curve], samples: Sequence[ReplayedSample]
) -> dict[str, Line2D]:
    """Draw the curves, and return their entries for the legend."""
    times = [sample.seconds for sample in samples]
    lines = {}
    for curve in curves:
        (line,) = axes.plot(times, curve.percents, color=curve.color, linewidth=curve.width)
        lines[curve.name] = line
    return lines


def _draw_legend(axes: Axes, lines: Mapping[str, Line2D]) -> None:
    above_panel = (0, 1.06)
    axes.legend(
        lines.values(),
        lines.keys(),
        loc="lower left",
        bbox_to_anchor=above_panel,
        ncols=6,
        fontsize=9,
    )


def _draw_thresholds(axes: Axes, replay: _Replay) -> None:
    """Draw a horizontal line for each pressure threshold in the trigger."""
    for clause in replay.clauses:
        if match := _THRESHOLD_CLAUSE.fullmatch(clause.strip()):
            percent = float(match["percent"])
            axes.axhline(percent, color=GRAY, linestyle=(0, (6, 2)), linewidth=1.2)
            text = f"{match['oom_class'] or 'whole node'} > {match['percent']}"
            _write_at_left_edge(axes, replay.with_name(text), y=percent, background_alpha=0.8)


def _draw_available_memory(axes: Axes, samples: Sequence[ReplayedSample]) -> None:
    times = [sample.seconds for sample in samples]
    axes.plot(times, [(sample.available_bytes or 0) / _GIB for sample in samples], color=INK)


def _fit_value_axis(axes: Axes) -> None:
    """Show everything from 0 to just above the highest curve or threshold."""
    highest = axes.dataLim.y1
    axes.set_ylim(0, 1.08 * highest if highest > 0 else 1.0)


def _shade_errors(axes: Axes, samples: Sequence[ReplayedSample]) -> None:
    """Shade half a second around each sample that could not be evaluated."""
    for sample in samples:
        if sample.error is not None:
            axes.axvspan(sample.seconds - 0.25, sample.seconds + 0.25, color=GRAY, alpha=0.3)


def _draw_clauses(axes: Axes, replay: _Replay) -> None:
    """Draw one row per clause, with its text above a bar that shows when it was true."""
    times = [sample.seconds for sample in replay.measured]
    results_by_sample = [sample.clauses for sample in replay.measured]
    for row, clause in enumerate(replay.clauses):
        is_true = [results[row].value is True for results in results_by_sample]
        bars = [(start, end - start) for start, end in _true_periods(times, is_true)]
        axes.broken_barh(bars, (row - 0.1, 0.3), color=VERMILION, linewidth=0.6)
        text = elide(printable(" ".join(clause.split())), _MAX_CLAUSE_LENGTH)
        _write_at_left_edge(axes, text if bars else f"{text} (never)", y=row - 0.15)
    axes.set_ylim(bottom=len(replay.clauses) - 0.5, top=-0.75)  # Row 0 is at the top.
    axes.set_yticks([])


def _true_periods(times: Sequence[float], is_true: Sequence[bool]) -> list[tuple[float, float]]:
    """Return the start and the end of each period in which a clause was true."""
    # A sample lasts until the next one. The last has no duration, so its bar is only a line.
    spans = pairwise([*times, times[-1]])
    periods: list[tuple[float, float]] = []
    previous_end = None
    for start, end in compress(spans, is_true):
        if start == previous_end:
            previous_start, _ = periods.pop()
            periods.append((previous_start, end))
        else:
            periods.append((start, end))
        previous_end = end
    return periods


def _draw_triggers(figure: Figure, clause_axes: Axes, replay: _Replay) -> None:
    """Draw a vertical line through all panels at each time that the trigger fired."""
    for sample in replay.fired:
        for axes in figure.axes:
            axes.axvline(
                sample.seconds,
                alpha=0.35 if axes is clause_axes else 1,  # This keeps the clauses readable.
                color=replay.color,
                linestyle=replay.linestyle,
                linewidth=1.2,
            )


def _number_triggers(axes: Axes, replay: _Replay) -> None:
    """Label the lines of the triggers with the numbers that they have in the caption."""
    next_label_at = replay.samples[0].seconds
    for number, sample in enumerate(replay.fired[:_MAX_LISTED_TRIGGERS], 1):
        if sample.seconds < next_label_at:  # The label would overlap the previous one.
            continue
        next_label_at = sample.seconds + replay.duration / _LABELS_ACROSS_AXIS
        axes.annotate(
            f"{replay.name}{number}",
            (sample.seconds, 1.0),
            xycoords=("data", "axes fraction"),
            ha="center",
            va="bottom",
            fontsize=9,
            fontweight="bold",
            color=replay.color,
        )


def _write_at_left_edge(axes: Axes, text: str, *, y: float, background_alpha: float = 1) -> None:
    """Write text on a white background, which covers the lines behind it."""
    axes.annotate(
        text,
        (0.0, y),
        xycoords=("axes fraction", "data"),
        xytext=(3, 0),
        textcoords="offset points",
        va="bottom",
        fontsize=8,
        bbox={"facecolor": "white", "edgecolor": "none", "pad": 0.5, "alpha": background_alpha},
    )


def _label_time_axis(axes: Axes, first: ReplayedSample, caption: Sequence[str]) -> None:
    """Label the axis that all panels share. The caption is a part of its label."""
    unit = "seconds"
    if first.time is not None:
        zero = first.time - first.seconds
        unit = f"elapsed seconds and UTC time, starting on {utc(first.time, '%Y-%m-%d')}"
        axes.xaxis.set_major_formatter(lambda x, _: f"{x:g}\n{utc(zero + x, '%H:%M:%S')}")
    axes.set_xlabel("\n".join([unit, "", *caption]), loc="left", fontsize=9)
