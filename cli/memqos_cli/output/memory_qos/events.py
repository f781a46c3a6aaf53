"""Render the memory events that occurred between two readings of a cgroup tree."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import partial
from typing import Any

from attrs import frozen

from memqos import serialize
from memqos._util import counted
from memqos.cgroup import Pressure
from memqos.findings import Finding, Note, Report
from memqos.memory_qos import (
    CgroupState,
    EventDelta,
    Measurement,
    MeasurementComparison,
    measurement_passes,
)
from memqos.results import MissingInput, SkippedCheck
from memqos.serialize import pick
from memqos_cli.output import document
from memqos_cli.output.memory_qos.comparison import (
    comparison_fields,
    comparison_summary,
    comparison_text,
    window_fields,
)
from memqos_cli.output.memory_qos.findings import describe_finding
from memqos_cli.output.memory_qos.labels import DisplayName, row_name
from memqos_cli.output.prometheus import gauge
from memqos_cli.output.prometheus import render as render_metrics
from memqos_cli.output.report import Output, Screen, report_text
from memqos_cli.output.results import HINTS, skipped_fields
from memqos_cli.output.screen import paragraph
from memqos_cli.output.terminal import is_verbose, table


_EVENTS = ("low", "high", "max", "oom", "oom_kill")
_SAMPLE_FIELDS = (
    "workload container request_bytes limit_bytes throttles limit_hits oom_kills stall_percent "
    "usage_bytes partial"
)
_COMPARISON_HINTS = HINTS | {
    MissingInput.PODS: "Pass the pods with -f when you take each of the two measurements."
}


@frozen(kw_only=True)
class EventReport:
    """The memory events and findings for one measurement interval.

    `deltas` and `names` are keyed by cgroup path.
    """

    deltas: Mapping[str, EventDelta]
    names: Mapping[str, DisplayName]
    findings: Sequence[Finding]
    fail_on: Sequence[str]
    measurement: Measurement
    interval_seconds: float | None
    comparison: MeasurementComparison | None = None

    @property
    def passed(self) -> bool | None:
        """Whether the report passes, which means that no finding matches `fail_on`.

        None if two measurements were compared and have no container in common.
        """
        return measurement_passes(self.findings, self.comparison, self.fail_on)


def render(report: EventReport, output: str, *, stream: bool) -> str:
    """Format a report as ``text``, ``wide``, ``json``, ``yaml`` or ``prometheus``.

    If `stream` is set, more reports follow: JSON takes one line, and YAML starts with ``---``.
    """
    deltas = report.deltas
    measurement = report.measurement
    comparison = report.comparison
    if output == "prometheus":
        return _prometheus(deltas)
    skipped = (*measurement.skipped, *(comparison.skipped if comparison else ()))
    hints = _COMPARISON_HINTS if comparison else HINTS
    if output in ("text", "wide"):
        screen = _text(report, skipped, hints, output)
        return f"{screen}\n" if stream else screen
    by_path: dict[str, list[dict[str, Any]]] = {}
    for entry in Report(findings=report.findings).to_dict()["findings"]:
        by_path.setdefault(entry["path"], []).append(entry)
    fields = {
        "intervalSeconds": report.interval_seconds,
        **window_fields(measurement.window),
        "nodeStallPercent": measurement.node_stall_percent,
        "cgroups": [_fields(path, delta, by_path.get(path, [])) for path, delta in deltas.items()],
        "containers": [pick(sample, _SAMPLE_FIELDS) for sample in measurement.containers],
        "comparison": comparison_fields(comparison) if comparison else None,
        "skippedChecks": skipped_fields(skipped),
    }
    text = document.render(serialize.document("EventDeltas", fields), output)
    if stream and output == "json":
        return " ".join(line.strip() for line in text.split("\n")).strip() + "\n"
    return f"---\n{text}" if stream else text


def _fields(path: str, delta: EventDelta, findings: list[dict[str, Any]]) -> dict[str, Any]:
    return {
        "path": path,
        **pick(delta, "state events local"),
        "stallSomeMicroseconds": delta.stall_some_us,
        "stallFullMicroseconds": delta.stall_full_us,
        "pressure": _pressure(delta.pressure),
        **pick(delta, "stall_percent usage usage_change"),
        "findings": findings,
    }


def _pressure(pressure: Pressure | None) -> dict[str, Any] | None:
    if pressure is None:
        return None
    return {
        kind: None if line is None else pick(line, "avg10 avg60 avg300")
        for kind, line in (("some", pressure.some), ("full", pressure.full))
    }


def _text(
    report: EventReport,
    skipped: Sequence[SkippedCheck],
    hints: Mapping[MissingInput, str],
    output: str,
) -> str:
    wide = output == "wide"
    unchecked = (
        [Note("no container appears in both measurements")] if report.passed is None else []
    )
    header = ""
    if report.comparison:
        header = paragraph(comparison_summary(report.comparison))
        values = comparison_text(report.comparison)
    else:
        values = _event_table(report, wide=wide)
    scope = counted(len(report.deltas), "cgroup")
    if report.interval_seconds is not None:
        scope += f" over {round(report.interval_seconds, 2):g}s"
    describe = partial(describe_finding, names=report.names, wide=wide)
    return report_text(
        Report(findings=report.findings, skipped=skipped, unchecked=unchecked),
        Output(
            format=output,
            command="measure-events",
            fail_on=tuple(report.fail_on),
            verbose=is_verbose(),
        ),
        Screen(header=header, body=values, describe=describe, scope=scope),
        hints,
    )


def _event_table(report: EventReport, *, wide: bool) -> str:
    """Format a row for each cgroup that had events, stalled, appeared or disappeared."""
    rows = []
    for path, delta in report.deltas.items():
        counts = (delta.events if delta.local is None else delta.local) or {}
        name = path if wide else row_name(path, report.names)
        if delta.state is not CgroupState.SAME:
            name += f" ({delta.state})"
        elif not any(counts.values()) and not delta.stall_full_us:
            continue
        rows.append((name, *(str(counts.get(event, "-")) for event in _EVENTS), _stall(delta)))
    if not rows:
        return "" if report.findings else "No memory events or stalls."
    header = ("CGROUP", *(event.upper() for event in _EVENTS), "STALLED")
    return table(header, rows, align_right=range(1, len(header)))


def _stall(delta: EventDelta) -> str:
    """Format the time stalled on memory as a percentage of the measurement interval.

    If the length of the interval is unknown, format the stall time in seconds.
    """
    if delta.stall_percent is not None:
        return f"{delta.stall_percent:.1f}%"
    return "-" if delta.stall_full_us is None else f"{delta.stall_full_us / 1e6:.2f}s"


def _prometheus(deltas: Mapping[str, EventDelta]) -> str:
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
    return render_metrics(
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
