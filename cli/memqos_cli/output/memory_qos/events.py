"""What happened between two readings: JSON, YAML, Prometheus, and text."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from attrs import frozen

from memqos._util import counted
from memqos.cgroup import Pressure
from memqos.memory_qos import (
    CgroupState,
    EventDelta,
    Finding,
    Measurement,
    MeasurementComparison,
    event_findings,
    merge_stall_findings,
)
from memqos.results import MissingInput
from memqos_cli.output import document
from memqos_cli.output.memory_qos.comparison import (
    comparison_fields,
    comparison_text,
    window_fields,
)
from memqos_cli.output.memory_qos.findings import grouped
from memqos_cli.output.memory_qos.labels import short_path
from memqos_cli.output.prometheus import gauge
from memqos_cli.output.prometheus import render as render_metrics
from memqos_cli.output.results import HINTS, advice_fields, skipped_fields, skipped_text
from memqos_cli.output.terminal import table


_KEYS = ("low", "high", "max", "oom", "oom_kill")
_SAMPLE_FIELDS = (
    "workload container request_bytes limit_bytes throttles limit_hits oom_kills stall_percent "
    "usage_bytes partial"
)
_COMPARISON_HINTS = HINTS | {MissingInput.PODS: "Pass -f for both measurements."}


@frozen(kw_only=True)
class EventReport:
    """The results for one window. `deltas` and `labels` are indexed by cgroup path."""

    deltas: Mapping[str, EventDelta]
    labels: Mapping[str, str]
    measurement: Measurement
    interval_seconds: float | None
    comparison: MeasurementComparison | None = None


def render(report: EventReport, output: str, *, stream: bool) -> str:
    """Format a report as ``text``, ``json``, ``yaml`` or ``prometheus``.

    If `stream` is set, more reports follow: JSON takes one line, and YAML starts with ``---``.
    """
    deltas, measurement, comparison = report.deltas, report.measurement, report.comparison
    if output == "prometheus":
        return _prometheus(deltas)
    findings = list(event_findings(deltas))
    skipped = (*measurement.skipped, *(comparison.skipped if comparison else ()))
    hints = _COMPARISON_HINTS if comparison else HINTS
    if output == "text":
        if comparison:
            body = comparison_text(comparison)
        else:
            body = _text(deltas, merge_stall_findings(findings), report.labels)
        return f"{body.rstrip()}\n\n{skipped_text(skipped, hints)}" if skipped else body
    by_path: dict[str, list[Finding]] = {}
    for finding in findings:
        by_path.setdefault(finding.path or "", []).append(finding)
    fields = {
        "intervalSeconds": report.interval_seconds,
        **window_fields(measurement.window),
        "nodeStallPercent": measurement.node_stall_percent,
        "cgroups": [_fields(path, delta, by_path.get(path, [])) for path, delta in deltas.items()],
        "containers": [document.pick(sample, _SAMPLE_FIELDS) for sample in measurement.containers],
        "comparison": comparison_fields(comparison) if comparison else None,
        "skippedChecks": skipped_fields(skipped, hints),
    }
    text = document.render("EventDeltas", fields, output)
    if stream and output == "json":
        return " ".join(line.strip() for line in text.split("\n")).strip() + "\n"
    return f"---\n{text}" if stream else text


def _fields(path: str, delta: EventDelta, findings: list[Finding]) -> dict[str, Any]:
    return {
        "path": path,
        **document.pick(delta, "state events local"),
        "stallSomeMicroseconds": delta.stall_some_us,
        "stallFullMicroseconds": delta.stall_full_us,
        "pressure": _pressure(delta.pressure),
        **document.pick(delta, "stall_percent usage usage_change"),
        "findings": [
            {**document.pick(item, "code severity message"), "next": advice_fields(item.advice)}
            for item in findings
        ],
    }


def _pressure(pressure: Pressure | None) -> dict[str, Any] | None:
    if pressure is None:
        return None
    return {
        kind: None if line is None else document.pick(line, "avg10 avg60 avg300")
        for kind, line in (("some", pressure.some), ("full", pressure.full))
    }


def _text(
    deltas: Mapping[str, EventDelta], findings: list[Finding], labels: Mapping[str, str]
) -> str:
    rows = []
    for path, delta in deltas.items():
        counts = delta.local if delta.local is not None else delta.events
        grown = counts is not None and any(counts.values())
        if not (grown or delta.stall_full_us or delta.state is not CgroupState.SAME):
            continue
        stall = "-" if delta.stall_full_us is None else f"{delta.stall_full_us / 1e6:.2f}s"
        rows.append(
            (
                labels.get(path) or _tail(short_path(path)),
                "" if delta.state is CgroupState.SAME else str(delta.state),
                *("-" if counts is None else str(counts.get(key, "-")) for key in _KEYS),
                stall,
                "-" if delta.stall_percent is None else f"{delta.stall_percent:.1f}%",
            )
        )
    if not rows and not findings:
        return f"nothing happened in {counted(len(deltas), 'cgroup')}\n"
    header = ("CGROUP", "", *(key.upper() for key in _KEYS), "STALLED", "STALL%")
    rendered = table(header, rows, figures=range(2, len(header))) if rows else ""
    return rendered + ("\n" if rows and findings else "") + grouped(findings, labels)


_ROOM = 46


def _tail(path: str) -> str:
    """Keep the end of a long path: it says most."""
    if len(path) <= _ROOM:
        return path
    names = path.split("/")
    while len(names) > 1 and len("/".join(names)) > _ROOM - 2:
        names.pop(0)
    return "…/" + "/".join(names)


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
            gauge("memqos_cgroup_events_delta", "Own memory events of the last interval.", events),
            gauge(
                "memqos_cgroup_stall_full_seconds_delta",
                "Time in which all tasks stalled for memory in the last interval.",
                stalls,
            ),
        ]
    )
