"""Render the memory events that occurred between two readings of a cgroup tree."""

from __future__ import annotations

from collections.abc import Mapping
from functools import partial

from memqos.base.wording import counted
from memqos.memory_qos.audit.events import CgroupState, EventDelta, join_crun_deltas
from memqos.memory_qos.canary.report import MeasuredEvents
from memqos.reporting.missing_inputs import MissingInput
from memqos.reporting.report import Status
from memqos_cli.output.advice import HINTS
from memqos_cli.output.memory_qos.comparison import comparison_summary, comparison_text
from memqos_cli.output.memory_qos.findings import describe_finding
from memqos_cli.output.memory_qos.labels import DisplayName, cgroup_subject, row_name
from memqos_cli.output.model import Output, Screen
from memqos_cli.output.prometheus import gauge, render
from memqos_cli.output.screen import paragraph
from memqos_cli.output.terminal import table


COMPARISON_HINTS = HINTS | {
    MissingInput.PODS: "Pass the pods with -f when you take each of the two measurements."
}
_EVENTS = ("low", "high", "max", "oom", "oom_kill")
_LEGEND = (
    "LOW through OOM_KILL count the new events in each cgroup's memory.events file (- if it has "
    "no such counter). STALLED is the time that all of its tasks spent waiting for memory."
)


def events_screen(
    measured: MeasuredEvents, names: Mapping[str, DisplayName], output: Output
) -> Screen:
    """Format the events of each cgroup, or the comparison with an earlier measurement."""
    header = ""
    if measured.comparison:
        header = paragraph(comparison_summary(measured.comparison))
        body = comparison_text(measured.comparison)
    else:
        body = _event_table(measured, names, wide=output.is_wide)
    scope = counted(len(measured.deltas), "cgroup")
    if measured.interval_seconds is not None:
        scope += f" over {round(measured.interval_seconds, 2):g}s"
    describe = partial(describe_finding, names=names, wide=output.is_wide)
    is_unknown = measured.report.status(output.fail_on) is Status.UNKNOWN
    has_failed_comparison = is_unknown and measured.comparison is not None
    return Screen(
        headline="memqos could not compare the two measurements."
        if has_failed_comparison
        else None,
        name_subject=cgroup_subject,
        subject=scope,
        header=header,
        body=body,
        describe=describe,
        scope=scope,
    )


def _event_table(measured: MeasuredEvents, names: Mapping[str, DisplayName], *, wide: bool) -> str:
    """Format a row for each cgroup that had events, stalled, appeared or disappeared."""
    rows = []
    deltas = measured.deltas if wide else join_crun_deltas(measured.deltas)
    for path, delta in deltas.items():
        counts = (delta.events if delta.local is None else delta.local) or {}
        name = path if wide else row_name(path, names)
        if delta.state is not CgroupState.SAME:
            name += f" ({delta.state})"
        elif not any(counts.values()) and not delta.stall_full_us:
            continue
        rows.append((name, *(str(counts.get(event, "-")) for event in _EVENTS), _stall(delta)))
    if not rows:
        return "" if measured.report.findings else "There were no memory events or stalls."
    header = ("CGROUP", *(event.upper() for event in _EVENTS), "STALLED")
    return table(header, rows, align_right=range(1, len(header))) + paragraph(_LEGEND)


def _stall(delta: EventDelta) -> str:
    """Format the time stalled on memory as a percentage of the measurement interval.

    If the length of the interval is unknown, format the stall time in seconds.
    """
    if delta.stall_percent is not None:
        return f"{delta.stall_percent:.1f}%"
    return "-" if delta.stall_full_us is None else f"{delta.stall_full_us / 1e6:.2f}s"


def event_metrics(deltas: Mapping[str, EventDelta]) -> str:
    """Return Prometheus metrics with the events and stall time of each cgroup."""
    events = tuple(
        ({"cgroup": path, "event": key}, value)
        for path, delta in deltas.items()
        for key, value in (delta.local or {}).items()
    )
    stalls = tuple(
        ({"cgroup": path}, delta.stall_full_us / 1e6)
        for path, delta in deltas.items()
        if delta.stall_full_us is not None
    )
    return render(
        [
            gauge(
                "memqos_cgroup_events_delta",
                "Increase of memory.events.local in the last interval.",
                events,
            ),
            gauge(
                "memqos_cgroup_stall_full_seconds_delta",
                "Time that all tasks spent stalled on memory in the last interval.",
                stalls,
            ),
        ]
    )
