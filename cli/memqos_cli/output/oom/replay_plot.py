"""Plot a replay's timeline: pressure by class, available memory, triggers and victims."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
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


_COLORS = {
    OOMClass.SYSTEM: VERMILION,
    OOMClass.PODRUNTIME: ORANGE,
    OOMClass.GUARANTEED: "#009e73",
    OOMClass.BURSTABLE: "#56b4e9",
    OOMClass.BESTEFFORT: BLUE,
}
_GIB = 1024**3
_MAX_LISTED = 8
_MAX_CLAUSE_LENGTH = 110
# The names and colors of the current and the proposed configuration.
_NAMES = ("A", "B")
_TRIGGER_COLORS = (INK, BLUE)
_AVERAGE = "PSI full avg10 (%)"
# A clause such as "memory_full_avg10 > 12.0" or "qos_memory_full_avg10[System] > 5.0".
_LIMIT = re.compile(r"(?:qos_)?memory_full_avg10(?:\[(\w+)\])?\s*>=?\s*([0-9.]+)")


def draw(replays: Sequence[list[ReplayedSample]], pod_names: Mapping[str, str], path: str) -> None:
    """Plot one replay, or two replays of the same recording, to a file.

    Raises:
        HostIOError: The file cannot be written.
    """
    replays = [_use_wall_clock(replay) for replay in replays]
    steps = replays[0]
    fires = [[step for step in replay if step.fired] for replay in replays]
    names = _names(replays)
    counts = ", ".join(
        f"{name and f'{name}: '}{counted(len(fired), 'trigger')}"
        for name, fired in zip(names, fires)
    )
    title = (
        f"OOM replay over {steps[-1].seconds - steps[0].seconds:.0f} s: "
        f"{counts} in {counted(len(steps), 'sample')}"
    )
    caption = [
        f"Trigger {name}{number} {_describe_trigger(step, pod_names)}"
        for name, fired in zip(names, fires)
        for number, step in enumerate(fired[:_MAX_LISTED], 1)
    ]
    unlisted = [len(fired) - _MAX_LISTED for fired in fires]
    caption += [f"and {counted(number, 'more trigger')}" for number in unlisted if number > 0]
    panels = _pressures(steps)
    drawn = {line.name for lines in panels.values() for line in lines if any(line.values)}
    quiet = [line.name for line in panels[_AVERAGE] if line.name not in drawn]
    if any(step.values for step in steps) and quiet:
        caption.append(f"Omitted because their pressure is 0 throughout: {', '.join(quiet)}")
    save_plot(
        path,
        title,
        lambda figure: _draw_panels(figure, replays, caption, title),
        "; ".join(caption),
    )


def _names(replays: Sequence[list[ReplayedSample]]) -> tuple[str, ...]:
    return _NAMES if len(replays) > 1 else ("",)


def _use_wall_clock(steps: list[ReplayedSample]) -> list[ReplayedSample]:
    """If every step has a wall-clock time, use those times to recalculate `seconds`.

    Wall-clock time is preferred because a restart resets the recorded monotonic time.
    """
    dates = [step.time for step in steps if step.time is not None]
    if len(dates) < len(steps):
        return [evolve(step, time=None) for step in steps]
    start = steps[0].seconds - dates[0]
    return [evolve(step, seconds=start + date) for step, date in zip(steps, dates)]


class _Line(NamedTuple):
    name: str
    color: str
    values: list[float]
    width: float = 1.8


def _pressures(steps: Sequence[ReplayedSample]) -> dict[str, list[_Line]]:
    """Return the pressure series in percent, keyed by the label of their panel."""
    values = [step.values for step in steps if step.values]

    def class_series(name: str, divisor: float) -> list[_Line]:
        return [
            _Line(
                class_label(oom_class),
                _COLORS[oom_class],
                [sample[name][int(oom_class)] / divisor for sample in values],
            )
            for oom_class in reversed(OOMClass)
        ]

    node = _Line("whole node", INK, [sample["memory_full_avg10"] for sample in values], width=1.2)
    return {
        _AVERAGE: [*class_series("qos_memory_full_avg10", 1.0), node],
        "stalled (% of time)": class_series("d_qos_memory_full_total", 1e4),
    }


def _draw_panels(
    figure: Figure, replays: Sequence[list[ReplayedSample]], caption: list[str], title: str
) -> None:
    """Draw the panels for memory pressure and available memory.

    Below them, draw one panel per replay that shows when each clause of the trigger was true.
    """
    steps = replays[0]
    measured = [[step for step in replay if step.values] for replay in replays]
    panels = {
        label: [line for line in lines if any(line.values)]
        for label, lines in _pressures(steps).items()
    }
    panels = {label: lines for label, lines in panels.items() if lines}
    with_meminfo = [step for step in steps if step.available_bytes is not None]

    # Sizes are in inches. The figure grows with each clause and each line of the caption.
    clause_heights = [0.4 + 0.38 * len(replay[0].clauses if replay else ()) for replay in measured]
    heights = [2.0] * len(panels) + [1.4] * bool(with_meminfo) + clause_heights
    figure.set_size_inches(9.375, sum(heights) + 1.8 + 0.19 * len(caption))
    grid = figure.subplots(len(heights), 1, sharex=True, squeeze=False, height_ratios=heights)
    rows = list(grid.flat)
    value_rows, clause_rows = rows[: -len(replays)], rows[-len(replays) :]
    figure.suptitle(title, x=0.01, ha="left", fontsize=13, fontweight="bold")

    _draw_pressures(rows, panels, measured)
    if with_meminfo:
        axes = value_rows[-1]
        times = [step.seconds for step in with_meminfo]
        axes.plot(times, [(step.available_bytes or 0) / _GIB for step in with_meminfo], color=INK)
        axes.set_ylabel("available (Gi)")
    for axes in rows:  # Shade the samples that could not be evaluated.
        for step in steps:
            if step.error is not None:
                axes.axvspan(step.seconds - 0.25, step.seconds + 0.25, color=GRAY, alpha=0.3)
    for number, replay in enumerate(measured):
        clause_axes, name = clause_rows[number], _names(replays)[number]
        _draw_clauses(clause_axes, replay, f"true clauses ({name})" if name else "true clauses")
        _draw_triggers(rows, clause_axes, replays[number], number, name)

    for axes in value_rows:
        # Keep the thresholds visible. y1 is -inf for an empty panel.
        axes.set_ylim(0, 1.08 * max(0.0, axes.dataLim.y1) or 1.0)
    figure.align_ylabels(rows)
    _label_time_axis(rows[-1], steps[0], caption)


def _draw_pressures(
    rows: Sequence[Axes],
    panels: Mapping[str, list[_Line]],
    measured: Sequence[list[ReplayedSample]],
) -> None:
    """Fill the top rows with the pressure panels, below one legend for all of them."""
    legend: dict[str, Line2D] = {}
    times = [step.seconds for step in measured[0]]
    for axes, (label, lines) in zip(rows, panels.items()):
        for line in lines:
            (drawn,) = axes.plot(times, line.values, color=line.color, linewidth=line.width)
            legend.setdefault(line.name, drawn)
        axes.set_ylabel(label)
        if label == _AVERAGE:
            for replay, name in zip(measured, _names(measured)):
                _draw_thresholds(axes, replay, name)
    if legend:
        rows[0].legend(
            legend.values(),
            legend,
            loc="lower left",
            bbox_to_anchor=(0, 1.06),
            ncols=6,
            fontsize=9,
        )


def _label_time_axis(axes: Axes, first: ReplayedSample, caption: Sequence[str]) -> None:
    """Label the axis that all panels share. The caption is a part of its label."""
    unit = "seconds"
    if first.time is not None:
        zero = first.time - first.seconds
        unit = f"elapsed seconds and UTC time, starting on {utc(first.time, '%Y-%m-%d')}"
        axes.xaxis.set_major_formatter(lambda x, _: f"{x:g}\n{utc(zero + x, '%H:%M:%S')}")
    axes.set_xlabel("\n".join([unit, "", *caption]), loc="left", fontsize=9)


def _draw_triggers(
    rows: Sequence[Axes], clause_axes: Axes, steps: list[ReplayedSample], number: int, name: str
) -> None:
    """Draw a vertical line at each time that the OOM trigger fired.

    The numbers on the lines match the numbered entries in the plot's caption.
    """
    fires = [step for step in steps if step.fired]
    for step in fires:
        for axes in rows:
            axes.axvline(
                step.seconds,
                alpha=0.35 if axes is clause_axes else 1,  # keep the clause labels readable
                color=_TRIGGER_COLORS[number],
                linestyle=("--", ":")[number],
                linewidth=1.2,
            )
    label_width = (steps[-1].seconds - steps[0].seconds) / 40
    next_label_at = steps[0].seconds
    for count, step in enumerate(fires[:_MAX_LISTED], 1):
        if step.seconds < next_label_at:  # The label would overlap the previous one.
            continue
        next_label_at = step.seconds + label_width
        clause_axes.annotate(
            f"{name}{count}",
            (step.seconds, 1.0),
            xycoords=("data", "axes fraction"),
            ha="center",
            va="bottom",
            fontsize=9,
            fontweight="bold",
            color=_TRIGGER_COLORS[number],
        )


def _draw_thresholds(axes: Axes, steps: list[ReplayedSample], name: str) -> None:
    """Draw a horizontal line for each pressure threshold in the trigger."""
    for clause in steps[0].clauses if steps else ():
        match = _LIMIT.fullmatch(clause.text.strip())
        if match:
            limit = float(match[2])
            axes.axhline(limit, color=GRAY, linestyle=(0, (6, 2)), linewidth=1.2)
            axes.annotate(
                f"{name and f'{name}: '}{match[1] or 'whole node'} > {match[2]}",
                (0.0, limit),
                xycoords=("axes fraction", "data"),
                xytext=(3, 0),
                textcoords="offset points",
                va="bottom",
                fontsize=8,
                bbox={"facecolor": "white", "edgecolor": "none", "pad": 0.5, "alpha": 0.8},
            )


def _draw_clauses(axes: Axes, steps: list[ReplayedSample], label: str) -> None:
    """Draw one row per clause, with a bar wherever the clause is true."""
    clauses = steps[0].clauses if steps else ()
    values = [[clause.value is True for clause in step.clauses] for step in steps]
    for row, (clause, results) in enumerate(zip(clauses, zip(*values))):
        spans: list[tuple[float, float]] = []
        # The last sample has no duration, so its bar is only a line.
        for step, after, held in zip(steps, [*steps[1:], steps[-1]], results):
            if held:
                is_adjacent = bool(spans) and spans[-1][1] == step.seconds
                start = spans.pop()[0] if is_adjacent else step.seconds  # Merge adjacent bars.
                spans.append((start, after.seconds))
        bars = [(start, end - start) for start, end in spans]
        axes.broken_barh(bars, (row - 0.1, 0.3), color=VERMILION, linewidth=0.6)
        text = elide(printable(" ".join(clause.text.split())), _MAX_CLAUSE_LENGTH)
        text += "" if bars else " (never)"
        axes.annotate(
            text,
            (0.0, row - 0.15),
            xycoords=("axes fraction", "data"),
            xytext=(3, 0),
            textcoords="offset points",
            va="bottom",
            fontsize=8,
            bbox={"facecolor": "white", "edgecolor": "none", "pad": 0.5},  # Covers trigger lines.
        )
    axes.set_ylim(len(clauses) - 0.5, -0.75)
    axes.set_yticks([])
    axes.set_ylabel(label)


def _describe_trigger(step: ReplayedSample, pod_names: Mapping[str, str]) -> str:
    victim = step.victim
    when = f"at {step.seconds:.1f} s"
    if step.time is not None:
        when += f", {utc(step.time, '%H:%M:%S')},"
    if victim is None:
        return f"{when} no pod is eligible"
    candidate = victim.candidate
    name = elide(printable(cgroup_label(candidate.path, pod_names, full_uid=True)), 60, tail=19)
    usage = format_size(candidate.memory_current)
    return f"{when} would kill {name} ({class_label(candidate.oom_class)}, {usage})"
