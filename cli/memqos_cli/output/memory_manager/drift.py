"""Render a fleet drift report as text, CSV or JSON."""

from __future__ import annotations

import re
from collections.abc import Iterable
from math import ceil
from typing import Any

from memqos._util import counted
from memqos.memory_manager import (
    DriftAssumption,
    DriftReport,
    KernelImage,
    NodeDrift,
    NodeFailure,
    NodeResult,
    Verdict,
)
from memqos.quantity import format_bytes, format_change
from memqos.results import MissingInput
from memqos.versions import kubelet_warning
from memqos_cli.output.memory_manager.formatting import verdict_message
from memqos_cli.output.results import HINTS, append_hint, skipped_fields
from memqos_cli.output.screen import labeled, paragraph, sections, sentence, verdict_line
from memqos_cli.output.terminal import is_verbose, printable, table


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
        _version(outcome),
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


def report_fields(report: DriftReport, nodes: Iterable[NodeResult]) -> dict[str, Any]:
    """Convert a report and its nodes to a DriftReport document."""
    bounds = report.tolerance_range or (None, None)
    drifts = report.drift_range or (None, None)
    return {
        "nodes": [_node_fields(result) for result in nodes],
        "snapshots": report.results,
        "unreadable": report.failures,
        "refused": report.refused,
        "unknown": report.unknown,
        "orderDependent": report.order_dependent,
        "assumedConfiguration": report.assumed,
        "skippedChecks": skipped_fields(report.skipped),
        "verdicts": {str(verdict): report.verdicts.get(verdict, 0) for verdict in Verdict},
        "reasons": {str(reason): count for reason, count in _reasons_by_count(report)},
        "autoBoundBytes": {"min": bounds[0], "max": bounds[1]},
        "graceBytes": KernelImage.GRACE_BYTES,
        "drift": {
            "numaNodes": report.numa_nodes,
            "unchanged": report.unchanged,
            "graceUsedBytes": report.grace_used_bytes,
            "overBound": report.over_tolerance,
            "boundUnknown": report.tolerance_unknown,
            "minBytes": drifts[0],
            "maxBytes": drifts[1],
            "bucketBytes": DriftReport.BUCKET_BYTES,
            "histogram": [_bucket_fields(report, bucket) for bucket in sorted(report.histogram)],
        },
        "reboots": {
            "recorded": report.reboots,
            "largestMoveBytes": report.largest_move_bytes,
        },
        "attention": [_node_fields(result) for result in report.attention],
        "failures": [
            {"name": _utf8(failure.name), "message": _utf8(failure.message)}
            for failure in report.first_failures
        ],
    }


def _bucket_fields(report: DriftReport, bucket: int) -> dict[str, Any]:
    start = bucket * DriftReport.BUCKET_BYTES
    is_last = start >= DriftReport.OVERFLOW_BYTES
    return {
        "fromBytes": start,
        "toBytes": None if is_last else start + DriftReport.BUCKET_BYTES,
        "numaNodes": report.histogram[bucket],
        "overBound": report.histogram_over_tolerance.get(bucket, 0),
    }


def _node_fields(result: NodeResult) -> dict[str, Any]:
    message = result.message
    if message is not None:
        message = _utf8(verdict_message(message, result.drift_assumption))
    return {
        "name": _utf8(result.name),
        "verdict": result.verdict,
        "reason": result.reason,
        "message": message,
        "kubeletStarts": result.starts,
        "orderDependent": result.order_dependent,
        "toleranceBytes": result.tolerance_bytes,
        "autoBoundBytes": result.auto_tolerance_bytes,
        "driftPerNode": {str(drift.numa_node): drift.drift_bytes for drift in result.drifts},
        "kubeletVersion": _version(result),
        "kernelRelease": result.kernel_release,
        "recordedReboots": result.reboots,
        "largestMoveBytes": result.largest_move_bytes,
    }


def _version(result: NodeResult) -> str | None:
    return None if result.kubelet_version is None else f"1.{result.kubelet_version}"


def _utf8(text: str) -> str:
    """Return a file name with a question mark in place of each invalid UTF-8 byte."""
    return text.encode("utf-8", "replace").decode()


def _reasons_by_count(report: DriftReport) -> list[tuple[str, int]]:
    return sorted(report.reasons.items(), key=lambda item: (-item[1], item[0]))


def report_problems(report: DriftReport) -> list[str]:
    """List the reasons that a report is incomplete, most serious first."""
    problems = []
    if report.failures:
        other_failures = report.failures - 1
        suffix = f" (and {other_failures} more that could not be read)" if other_failures else ""
        first = report.first_failures[0]
        problems.append(append_hint(first.message + suffix, first.needs))
    return problems + _unknown_nodes(report)


def report_assumptions(report: DriftReport) -> list[str]:
    """List the assumptions behind the verdicts, with the number of affected nodes."""
    lines = []
    if report.assumed:
        lines.append(
            f"{_share(report.assumed, report)}: no kubelet configuration found; the policy and "
            "reservations are assumed from the checkpoint"
        )
    assumptions = report.drift_assumptions
    # Saved results and metrics do not carry the assumption, but this verdict implies it.
    if not assumptions and (tolerated := report.verdicts.get(Verdict.TOLERATED)):
        assumptions = {DriftAssumption.NEWER_VERSION: tolerated}
    for assumption, count in assumptions.items():
        lines.append(f"{_share(count, report)}: {verdict_message(assumption.message, assumption)}")
    if warning := kubelet_warning(report.newest_kubelet):
        lines.append(warning)
    return lines


def report_text(report: DriftReport, *, wide: bool) -> str:
    """Format a report. `wide` adds exact bytes and the drift histogram."""
    reasons = [(reason, f"{count:,}") for reason, count in _reasons_by_count(report)]
    return sections(
        _verdict(report),
        _attention_table(report, wide=wide) if report.attention else "",
        table(("REASON", "NODES"), reasons, align_right=(1,)) if reasons else "",
        _histogram(report) if report.numa_nodes and (wide or is_verbose()) else "",
        _statistics(report),
        _failures(report),
        _summary(report),
    )


def largest_drift(result: NodeResult) -> NodeDrift | None:
    """Return the memory drift with the largest absolute value.

    Return None if the node's memory was not compared with a checkpoint.
    """
    return max(result.drifts, key=lambda drift: abs(drift.drift_bytes), default=None)


def _share(count: int, report: DriftReport) -> str:
    return f"{count:,} of {counted(report.results, 'node')}"


def _unknown_nodes(report: DriftReport) -> list[str]:
    return [
        f"{_share(count, report)}: {reason.message}"
        for reason, count in report.unknown.items()
        if count
    ]


def _verdict(report: DriftReport) -> str:
    if report.refused:
        return verdict_line(
            False, f"kubelet would refuse to start on {_share(report.refused, report)}."
        )
    if not report.is_complete:
        missing = report.failures + sum(report.unknown.values())
        total = counted(report.failures + report.results, "input")
        return verdict_line(None, f"no verdict for {missing:,} of {total}.")
    return verdict_line(True, f"the startup checks pass on {_share(report.starting, report)}.")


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
    facts = []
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
    if report.order_dependent:
        facts.append(
            ("Pod order", f"decides the verdict on {counted(report.order_dependent, 'node')}")
        )
    if report.largest_move_bytes is not None:
        change = format_bytes(report.largest_move_bytes)
        facts.append(
            ("Reboots", f"{report.reboots:,} recorded; NUMA node memory changed by up to {change}")
        )
    return "".join(labeled(label, text, width=16) for label, text in facts)


def _failures(report: DriftReport) -> str:
    if not report.failures:
        return ""
    lines = [append_hint(failure.message, failure.needs) for failure in report.first_failures]
    if other_failures := report.failures - len(lines):
        lines.append(f"and {other_failures} more")
    return "Unreadable inputs:\n" + "".join(paragraph(line, indent=2, hanging=2) for line in lines)


def _summary(report: DriftReport) -> str:
    lines = [f"Unknown for {text}" for text in _unknown_nodes(report)]
    lines += map(sentence, report_assumptions(report))
    lines += [
        f"Skipped on {counted(count, 'node')}: {item.check}. {_HINTS[item.needs]}"
        for item, count in report.skipped.items()
    ]
    if report.refused:
        lines.append("To see how to fix a node, run memqos validate-checkpoint on that node.")
    counts = ", ".join(
        f"{report.verdicts.get(verdict, 0):,} {verdict}"
        for verdict in Verdict
        if verdict is not Verdict.ERROR
    )
    errors = counted(report.verdicts.get(Verdict.ERROR, 0), "error")
    lines.append(f"{counted(report.results, 'node')}: {counts}, {errors}")
    return "".join(paragraph(line, hanging=2) for line in lines)
