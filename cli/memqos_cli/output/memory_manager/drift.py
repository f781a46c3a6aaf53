"""Render a fleet drift report as text or CSV."""

from __future__ import annotations

import re
from collections.abc import Iterable
from math import ceil

from memqos._util import counted
from memqos.findings import Status
from memqos.memory_manager import KernelImage, NodeDrift, Verdict
from memqos.memory_manager.fleet.report import DriftReport
from memqos.memory_manager.fleet.results import NodeFailure, NodeResult
from memqos.quantity import format_bytes, format_change
from memqos.results import MissingInput
from memqos_cli.output.report import Output, Screen
from memqos_cli.output.results import HINTS
from memqos_cli.output.screen import labeled, sections
from memqos_cli.output.terminal import printable, table


_COLUMNS = (
    "name",
    "verdict",
    "reason",
    "numaNode",
    "recordedBytes",
    "driftBytes",
    "toleranceBytes",
    "autoBoundBytes",
    "kubeletVersion",
    "kernelRelease",
)


_HISTOGRAM_EDGES_MIB = (0, 1, 16, 32, 48, 64, 96, 128, 192, 256, 512, 1024)
_MAX_BAR_WIDTH = 40
_HINTS = HINTS | {
    MissingInput.CHECKPOINT: "Needs the node's memory_manager_state file.",
    MissingInput.IOMEM: "Take the snapshot as root.",
    MissingInput.KUBELET_CONFIG: "Needs the node's kubelet configuration.",
}
# The start of a spreadsheet formula. The exception, "-:1", names a line of standard input.
_FORMULA = re.compile(r"[=+@]|-(?!:\d+\Z)")


def csv_rows(outcome: NodeResult | NodeFailure) -> str:
    """Format one CSV row per NUMA node. Unknown values are empty.

    Text that a spreadsheet would evaluate as a formula is prefixed with an apostrophe.
    """
    if isinstance(outcome, NodeFailure):
        return _csv_row((outcome.name, *[None] * (len(_COLUMNS) - 1)))
    head = (outcome.name, outcome.verdict, outcome.reason)
    tail = (
        outcome.tolerance_bytes,
        outcome.auto_tolerance_bytes,
        outcome.kubelet_release,
        outcome.kernel_release,
    )
    if not outcome.drifts:
        return _csv_row((*head, None, None, None, *tail))
    return "".join(
        _csv_row((*head, drift.numa_node, drift.recorded_bytes, drift.drift_bytes, *tail))
        for drift in outcome.drifts
    )


def csv_header() -> str:
    """Format the CSV header row."""
    return _csv_row(_COLUMNS)


def _csv_row(row: Iterable[object]) -> str:
    return ",".join(map(_csv_field, row)) + "\n"


def _csv_field(value: object) -> str:
    text = "" if value is None else printable(str(value))
    if isinstance(value, str) and _FORMULA.match(text):
        text = f"'{text}"
    if "," in text or '"' in text:
        return '"' + text.replace('"', '""') + '"'
    return text


def drift_hints(report: DriftReport) -> dict[MissingInput, str]:
    """Return how to supply each missing input, and how many nodes lack it."""
    return _HINTS | {
        needs: f"{_HINTS[needs]} Affects {counted(count, 'node')}."
        for needs, count in report.missing_inputs.items()
    }


def drift_screen(report: DriftReport, output: Output) -> Screen:
    """Build the screen of a report. Wide output adds exact bytes and the drift histogram."""
    reasons = [(reason, f"{count:,}") for reason, count in report.reasons.items()]
    return Screen(
        headline=_headline(report, output),
        body=sections(
            _attention_table(report, wide=output.is_wide) if report.attention else "",
            table(("REASON", "NODES"), reasons, align_right=(1,)) if reasons else "",
            _histogram(report) if report.numa_nodes and (output.is_wide or output.verbose) else "",
            _statistics(report),
        ),
        describe=lambda finding: ("", finding.message),
        scope=counted(report.results, "node"),
    )


def largest_drift(result: NodeResult) -> NodeDrift | None:
    """Return the memory drift with the largest absolute value.

    Return None if the node's memory was not compared with a checkpoint.
    """
    return max(result.drifts, key=lambda drift: abs(drift.drift_bytes), default=None)


def _headline(report: DriftReport, output: Output) -> str | None:
    if report.refused:
        return f"kubelet would refuse to start on {report.share(report.refused)}."
    status = report.report.status(output.fail_on)
    if status is Status.UNKNOWN:
        missing = report.failures + sum(report.unknown.values())
        return (
            f"no verdict for {missing:,} of {counted(report.failures + report.results, 'input')}."
        )
    if status is Status.OK:
        return f"the startup checks pass on {report.share(report.starting)}."
    return None


def _attention_table(report: DriftReport, *, wide: bool) -> str:
    header = ["NODE", "KUBELET", "REASON", "DRIFT"]
    if wide:
        header += ["NUMA NODE", "AUTO TOLERANCE", "VERDICT"]
    rows = (_attention_row(result, wide=wide)[: len(header)] for result in report.attention)
    text = table(header, rows, align_right=(3, 5))
    if (hidden := report.refused - len(report.attention)) > 0:
        text += f"{counted(hidden, 'more failing node')} hidden; raise --attention to list them.\n"
    return text


def _attention_row(result: NodeResult, *, wide: bool) -> tuple[str, ...]:
    drift = largest_drift(result)
    status = {True: "starts", False: "fails", None: "unknown"}[result.starts]
    fails_elsewhere = result.starts is False and result.verdict in (
        Verdict.EXACT,
        Verdict.TOLERATED,
    )
    return (
        result.name,
        "may fail" if result.order_dependent else status,
        next(iter(result.failed_checks), "(another check)") if fails_elsewhere else result.reason,
        format_change(drift.drift_bytes, exact=wide) if drift else "-",
        str(drift.numa_node) if drift else "-",
        str(result.auto_tolerance_bytes or "unknown"),
        result.verdict or "unknown",
    )


def _histogram(report: DriftReport) -> str:
    edges = _HISTOGRAM_EDGES_MIB
    ranges = [("none", report.unchanged)]
    for low, high in zip(edges, edges[1:]):
        count = sum(report.histogram.get(bucket, 0) for bucket in range(low, high))
        ranges.append((f"{low}Mi to {high}Mi", count))
    ranges.append((f"{edges[-1]}Mi or more", report.histogram.get(edges[-1], 0)))
    while not ranges[-1][1]:
        ranges.pop()
    largest = max(count for _, count in ranges)
    rows = [
        (name, str(count), "#" * ceil(_MAX_BAR_WIDTH * count / largest)) for name, count in ranges
    ]
    return table(("DRIFT", "NUMA NODES", ""), rows, align_right=(1,))


def _statistics(report: DriftReport) -> str:
    verdicts = [f"{report.verdicts.get(verdict, 0):,} {verdict}" for verdict in Verdict]
    facts = [("Verdicts", ", ".join(verdicts))]
    if report.drift_range is not None:
        span = " to ".join(map(format_change, sorted(set(report.drift_range))))
        facts.append(("Drift", f"{span} on {counted(report.numa_nodes, 'NUMA node')}"))
    tolerance = []
    if report.tolerance_range is not None:
        span = " to ".join(map(format_bytes, sorted(set(report.tolerance_range))))
        tolerance.append(f"{span}, exceeded by {counted(report.over_tolerance, 'NUMA node')}")
    if report.tolerance_unknown:
        tolerance.append(f"unknown for {counted(report.tolerance_unknown, 'NUMA node')}")
    if tolerance:
        facts.append(("Auto tolerance", "; ".join(tolerance)))
    if report.grace_used_bytes is not None:
        used = format_bytes(report.grace_used_bytes)
        facts.append(("Safety margin", f"{used} of {format_bytes(KernelImage.GRACE_BYTES)} used"))
    if report.largest_move_bytes is not None:
        change = format_bytes(report.largest_move_bytes)
        facts.append(
            ("Reboots", f"{report.reboots:,} recorded; NUMA node memory changed by up to {change}")
        )
    return "".join(labeled(label, text, width=16) for label, text in facts)
