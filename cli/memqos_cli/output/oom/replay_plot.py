"""The timeline of a replay: pressure of the classes, memory left, fires and victims."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import TYPE_CHECKING, NamedTuple

from attrs import evolve

from memqos._util import counted
from memqos.oom import OOMClass, Step
from memqos_cli.output.plot import BLUE, GREY, INK, ORANGE, VERMILION, save_plot
from memqos_cli.output.terminal import printable, utc


if TYPE_CHECKING:
    from matplotlib.axes import Axes
    from matplotlib.figure import Figure
    from matplotlib.lines import Line2D


_COLOURS = {
    OOMClass.SYSTEM: VERMILION,
    OOMClass.PODRUNTIME: ORANGE,
    OOMClass.GUARANTEED: "#009e73",
    OOMClass.BURSTABLE: "#56b4e9",
    OOMClass.BESTEFFORT: BLUE,
}
_MIB = 1024**2
_GIB = 1024**3
_MOST_LISTED = 8
_LONGEST_CLAUSE = 110
# Of the first and the second replay: the names, where there are two, and the colours.
_NAMES = ("A", "B")
_FIRES = (INK, BLUE)
_AVERAGE = "full avg10 (%)"
_LIMIT = re.compile(r"(?:qos_)?memory_full_avg10(?:\[(\w+)\])?\s*>=?\s*([0-9.]+)")


def draw(replays: Sequence[list[Step]], path: str) -> None:
    """Draw a replay, or two of the same recording, to a file.

    Raises:
        HostIOError: it cannot be written.
    """
    replays = [_by_date(each) for each in replays]
    steps = replays[0]
    fires = [[step for step in each if step.fired] for each in replays]
    names = _names(replays)
    counts = ", ".join(
        f"{name and f'{name}: '}{counted(len(each), 'fire')}" for name, each in zip(names, fires)
    )
    title = (
        f"OOM trigger over {steps[-1].seconds - steps[0].seconds:.0f} s: "
        f"{counts} in {counted(len(steps), 'sample')}"
    )
    listed = [
        f"{name}{number}  {_fire(step)}"
        for name, each in zip(names, fires)
        for number, step in enumerate(each[:_MOST_LISTED], 1)
    ]
    more = [len(each) - _MOST_LISTED for each in fires]
    listed += [f"and {counted(number, 'more fire')}" for number in more if number > 0]
    panels = _pressures(steps)
    drawn = {line.name for lines in panels.values() for line in lines if any(line.values)}
    quiet = [line.name for line in panels[_AVERAGE] if line.name not in drawn]
    if any(step.values for step in steps) and quiet:
        listed.append(f"not drawn, as their pressure is 0 throughout: {', '.join(quiet)}")
    save_plot(
        path, title, lambda figure: _figure(figure, replays, listed, title), "; ".join(listed)
    )


def _names(replays: Sequence[list[Step]]) -> tuple[str, ...]:
    return _NAMES if len(replays) > 1 else ("",)


def _by_date(steps: list[Step]) -> list[Step]:
    """Count seconds by the dates, where all are known: a watcher that starts again begins at 0."""
    dates = [step.time for step in steps if step.time is not None]
    if len(dates) < len(steps):
        return [evolve(step, time=None) for step in steps]
    start = steps[0].seconds - dates[0]
    return [evolve(step, seconds=start + date) for step, date in zip(steps, dates)]


class _Line(NamedTuple):
    name: str
    colour: str
    values: list[float]


def _pressures(steps: Sequence[Step]) -> dict[str, list[_Line]]:
    """Take what each class waited for memory, and the node, in percent, by the panel's label."""
    values = [step.values for step in steps if step.values]

    def of_classes(name: str, divisor: float) -> list[_Line]:
        return [
            _Line(each.label, _COLOURS[each], [of[name][int(each)] / divisor for of in values])
            for each in reversed(OOMClass)
        ]

    node = _Line("the node", INK, [of["memory_full_avg10"] for of in values])
    return {
        _AVERAGE: [*of_classes("qos_memory_full_avg10", 1.0), node],
        "stalled (% of time)": of_classes("d_qos_memory_full_total", 1e4),
    }


def _figure(figure: Figure, replays: Sequence[list[Step]], listed: list[str], title: str) -> None:
    """Draw what both replays share, without lines that stay at 0, then the clauses of each."""
    steps = replays[0]
    every = [[step for step in each if step.values] for each in replays]
    panels = {
        label: [line for line in lines if any(line.values)]
        for label, lines in _pressures(steps).items()
    }
    panels = {label: lines for label, lines in panels.items() if lines}
    known = [step for step in steps if step.available_bytes is not None]
    clauses = [0.4 + 0.38 * len(each[0].clauses if each else ()) for each in every]
    heights = [2.0] * len(panels) + [1.4] * bool(known) + clauses
    figure.set_size_inches(9.375, sum(heights) + 1.8 + 0.19 * len(listed))
    grid = figure.subplots(len(heights), 1, sharex=True, squeeze=False, height_ratios=heights)
    rows = list(grid.flat)
    figure.suptitle(title, x=0.01, ha="left", fontsize=13, fontweight="bold")
    legend: dict[str, Line2D] = {}
    times = [step.seconds for step in every[0]]
    for axes, (label, lines) in zip(rows, panels.items()):
        for line in lines:
            width = 1.2 if line.name == "the node" else 1.8
            (drawn,) = axes.plot(times, line.values, color=line.colour, linewidth=width)
            legend.setdefault(line.name, drawn)
        axes.set_ylabel(label)
        if label == _AVERAGE:
            for each, name in zip(every, _names(replays)):
                _thresholds(axes, each, name)
    if legend:
        rows[0].legend(
            legend.values(),
            legend,
            loc="lower left",
            bbox_to_anchor=(0, 1.06),
            ncols=6,
            fontsize=9,
        )
    if known:
        axes = rows[len(panels)]
        times = [step.seconds for step in known]
        axes.plot(times, [(step.available_bytes or 0) / _GIB for step in known], color=INK)
        axes.set_ylabel("available (GiB)")
    for axes in rows:
        for step in steps:
            if step.error is not None:
                axes.axvspan(step.seconds - 0.25, step.seconds + 0.25, color=GREY, alpha=0.3)
    for number, each in enumerate(every):
        holds, name = rows[len(rows) - len(every) + number], _names(replays)[number]
        _clauses(holds, each, f"{name} holds".strip())
        _fires(rows, holds, replays[number], number, name)
    for axes in rows[: -len(every)]:
        # Everything drawn above is in sight, thresholds included; y1 is -inf where nothing is.
        axes.set_ylim(0, 1.08 * max(0.0, axes.dataLim.y1) or 1.0)
    figure.align_ylabels(rows)
    unit = "seconds"
    if steps[0].time is not None:
        zero = steps[0].time - steps[0].seconds
        unit = f"seconds, and the time of day (UTC) from {utc(steps[0].time, '%Y-%m-%d')} on"
        rows[-1].xaxis.set_major_formatter(lambda x, _: f"{x:g}\n{utc(zero + x, '%H:%M:%S')}")
    rows[-1].set_xlabel("\n".join([unit, *listed]), loc="left", fontsize=9)


def _fires(rows: Sequence[Axes], holds: Axes, steps: list[Step], number: int, name: str) -> None:
    """Draw a line where a trigger fires; above its clauses, the name that the list below has."""
    fires = [step for step in steps if step.fired]
    for step in fires:
        for axes in rows:
            axes.axvline(
                step.seconds, color=_FIRES[number], linestyle=("--", ":")[number], linewidth=1.2
            )
    width = (steps[-1].seconds - steps[0].seconds) / 40  # of a name
    free = steps[0].seconds
    for count, step in enumerate(fires[:_MOST_LISTED], 1):
        if step.seconds < free:  # the name would hide the one before
            continue
        free = step.seconds + width
        holds.annotate(
            f"{name}{count}",
            (step.seconds, 1.0),
            xycoords=("data", "axes fraction"),
            ha="center",
            va="bottom",
            fontsize=9,
            fontweight="bold",
            color=_FIRES[number],
        )


def _thresholds(axes: Axes, steps: list[Step], name: str) -> None:
    """Draw the limit of each clause that compares an average of this picture with a number."""
    for clause in steps[0].clauses if steps else ():
        match = _LIMIT.fullmatch(clause.text.strip())
        if match:
            limit = float(match[2])
            axes.axhline(limit, color=GREY, linestyle=(0, (6, 2)), linewidth=1.2)
            axes.annotate(
                f"{name and f'{name}: '}{match[1] or 'the node'} > {match[2]}",
                (0.0, limit),
                xycoords=("axes fraction", "data"),
                xytext=(3, 0),
                textcoords="offset points",
                va="bottom",
                fontsize=8,
                bbox={"facecolor": "white", "edgecolor": "none", "pad": 0.5, "alpha": 0.8},
            )


def _clauses(axes: Axes, steps: list[Step], label: str) -> None:
    """Draw a bar for each clause of the trigger while it holds: that is where thresholds are."""
    clauses = steps[0].clauses if steps else ()
    values = [[clause.value is True for clause in step.clauses] for step in steps]
    for row, (clause, holds) in enumerate(zip(clauses, zip(*values))):
        spans: list[tuple[float, float]] = []
        for step, after, held in zip(steps, steps[1:], holds):
            if held:
                follows = bool(spans) and spans[-1][1] == step.seconds
                begins = spans.pop()[0] if follows else step.seconds  # one bar, without seams
                spans.append((begins, after.seconds))
        bars = [(begins, ends - begins) for begins, ends in spans]
        axes.broken_barh(bars, (row - 0.1, 0.3), color=VERMILION, linewidth=0.6)
        text = printable(" ".join(clause.text.split()))
        text = text if len(text) <= _LONGEST_CLAUSE else f"{text[: _LONGEST_CLAUSE - 1]}…"
        text += "" if bars else " (never)"
        axes.annotate(
            text,
            (0.0, row - 0.15),
            xycoords=("axes fraction", "data"),
            xytext=(3, 0),
            textcoords="offset points",
            va="bottom",
            fontsize=8,
            bbox={"facecolor": "white", "edgecolor": "none", "pad": 0.5},  # over lines of fires
        )
    axes.set_ylim(len(clauses) - 0.5, -0.75)
    axes.set_yticks([])
    axes.set_ylabel(label)


def _fire(step: Step) -> str:
    victim = step.victim
    when = f"at {step.seconds:.1f} s"
    if step.time is not None:
        when += f", {utc(step.time, '%H:%M:%S')},"
    if victim is None:
        return f"{when} no pod is eligible"
    candidate = victim.candidate
    name = printable(candidate.path.rpartition("/")[2])
    name = name if len(name) <= 60 else f"{name[:40]}…{name[-19:]}"
    use = (
        ""
        if candidate.memory_current is None
        else f", uses {candidate.memory_current / _MIB:,.0f} MiB"
    )
    return f"{when} kills {name} ({candidate.oom_class.label}{use})"
