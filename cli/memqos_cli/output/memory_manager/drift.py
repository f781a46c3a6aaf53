"""A drift report as text, as rows of CSV, and as the fields of a document."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Any

from memqos._util import counted
from memqos.memory_manager import (
    DriftReport,
    KernelImage,
    NodeFailure,
    NodeResult,
    Verdict,
)
from memqos.quantity import mebibytes
from memqos.versions import kubelet_warning
from memqos_cli.output.memory_manager.assumptions import verdict_message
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


# What a spreadsheet takes for a formula; "-:1" is a line of standard input.
_FORMULA = re.compile(r"[=+@]|-(?!:\d+\Z)")


def csv_rows(outcome: NodeResult | NodeFailure) -> str:
    """Write one row per NUMA node; what is not known is empty.

    A name that a spreadsheet would take for a formula gets a ``'`` in front.
    """
    if isinstance(outcome, NodeFailure):
        return _csv_row((outcome.name, *[None] * (len(_COLUMNS) - 1)))
    head = (outcome.name, outcome.verdict, outcome.reason)
    tail = (
        outcome.tolerance_bytes,
        outcome.auto_bound_bytes,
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
    """Write the names of the columns."""
    return _csv_row(_COLUMNS)


def _csv_row(row: Iterable[object]) -> str:
    return ",".join(map(_csv_field, row)) + "\n"


def _csv_field(value: object) -> str:
    text = "" if value is None else printable(str(value))
    if isinstance(value, str) and _FORMULA.match(text):
        text = f"'{text}"
    return f'"{text.replace(chr(34), 2 * chr(34))}"' if re.search('[,"]', text) else text


def report_fields(summary: DriftReport, nodes: Iterable[NodeResult]) -> dict[str, Any]:
    """Lay out the report and every node in it."""
    bounds = summary.bound_range or (None, None)
    drifts = summary.drift_range or (None, None)
    return {
        "nodes": [_node(result) for result in nodes],
        "snapshots": summary.results,
        "unreadable": summary.failures,
        "refused": summary.refused,
        "unknown": summary.unknown,
        "orderDependent": summary.order_dependent,
        "assumedConfiguration": summary.assumed,
        "verdicts": {str(verdict): summary.verdicts.get(verdict, 0) for verdict in Verdict},
        "reasons": {str(reason): count for reason, count in _by_count(summary)},
        "autoBoundBytes": {"min": bounds[0], "max": bounds[1]},
        "graceBytes": KernelImage.GRACE_BYTES,
        "drift": {
            "numaNodes": summary.numa_nodes,
            "unchanged": summary.unchanged,
            "graceUsedBytes": summary.grace_used_bytes,
            "overBound": summary.over_bound,
            "boundUnknown": summary.bound_unknown,
            "minBytes": drifts[0],
            "maxBytes": drifts[1],
            "bucketBytes": DriftReport.BUCKET_BYTES,
            "histogram": [
                {
                    "fromBytes": bucket * DriftReport.BUCKET_BYTES,
                    "toBytes": None
                    if bucket * DriftReport.BUCKET_BYTES >= DriftReport.OVERFLOW_BYTES
                    else (bucket + 1) * DriftReport.BUCKET_BYTES,
                    "numaNodes": count,
                    "overBound": summary.histogram_over_bound.get(bucket, 0),
                }
                for bucket, count in sorted(summary.histogram.items())
            ],
        },
        "reboots": {
            "recorded": summary.reboots,
            "largestMoveBytes": summary.largest_move_bytes,
        },
        "attention": [_node(result) for result in summary.attention],
        "failures": [
            {"name": _utf8(failure.name), "message": _utf8(failure.message)}
            for failure in summary.first_failures
        ],
    }


def _node(result: NodeResult) -> dict[str, Any]:
    return {
        "name": _utf8(result.name),
        "verdict": result.verdict,
        "reason": result.reason,
        "message": None
        if result.message is None
        else _utf8(verdict_message(result.message, result.drift_assumption)),
        "kubeletStarts": result.starts,
        "orderDependent": result.order_dependent,
        "toleranceBytes": result.tolerance_bytes,
        "autoBoundBytes": result.auto_bound_bytes,
        "driftPerNode": {str(drift.numa_node): drift.drift_bytes for drift in result.drifts},
        "kubeletVersion": _version(result),
        "kernelRelease": result.kernel_release,
        "recordedReboots": result.reboots,
        "largestMoveBytes": result.largest_move_bytes,
    }


def _version(result: NodeResult) -> str | None:
    return None if result.kubelet_version is None else f"1.{result.kubelet_version}"


def _utf8(text: str) -> str:
    """Replace what a file name can hold and a document cannot."""
    return text.encode("utf-8", "replace").decode()


def _by_count(summary: DriftReport) -> list[tuple[str, int]]:
    return sorted(summary.reasons.items(), key=lambda item: (-item[1], item[0]))


def report_notes(summary: DriftReport) -> list[str]:
    """Say in lines what the report lacks or assumes, the worst first."""
    notes = []
    if summary.failures:
        more = summary.failures - 1
        text = f" (and {more} more that could not be read)" if more else ""
        notes.append(summary.first_failures[0].message + text)
    notes += [
        f"{count:,} of {counted(summary.results, 'node')}: {reason.message}"
        for reason, count in summary.unknown.items()
        if count
    ]
    if summary.assumed:
        notes.append(
            f"{summary.assumed:,} of {summary.results:,} without a kubelet configuration: policy "
            "and reservations are taken from the checkpoint, or assumed"
        )
    for assumption, count in summary.drift_assumptions.items():
        message = verdict_message(assumption.message, assumption)
        notes.append(f"{count:,} of {counted(summary.results, 'node')}: {message}")
    if warning := kubelet_warning(summary.newest_kubelet):
        notes.append(warning)
    return notes


# --- text ----------------------------------------------------------------------------------------

# The edges of the text's ranges in MiB; the grace is one of them.
_EDGES = (0, 1, 16, 32, 48, 64, 96, 128, 192, 256, 512, 1024)
_BAR = 40


def report_text(summary: DriftReport) -> str:
    """Write the report for a person."""
    parts = [_head(summary)]
    verdicts = [(str(verdict), f"{summary.verdicts.get(verdict, 0)}") for verdict in Verdict]
    verdicts += [
        (f"unknown: {reason.message}", str(count))
        for reason, count in summary.unknown.items()
        if count
    ]
    parts.append(table(("VERDICT", "NODES"), verdicts))
    if summary.reasons:
        rows = [(reason, str(count)) for reason, count in _by_count(summary)]
        parts.append(table(("REASON", "NODES"), rows))
    if summary.numa_nodes:
        parts += [_histogram(summary), _limits(summary)]
    if summary.largest_move_bytes is not None:
        parts.append(
            f"of {counted(summary.reboots, 'recorded reboot')}, the largest changed a NUMA node "
            f"by {mebibytes(summary.largest_move_bytes)}\n"
        )
    if summary.attention:
        parts.append(_attention(summary))
    if summary.failures:
        parts.append(_failures(summary))
    return "\n".join(parts)


def _head(summary: DriftReport) -> str:
    text = (
        f"kubelet starts on {summary.starting:,} of {counted(summary.results, 'node')}, and would "
        f"refuse to start on {summary.refused:,}"
    )
    unknown = sum(summary.unknown.values())
    if unknown:
        text += f"; of {unknown:,} it is not known"
    if summary.failures:
        text += f"; {counted(summary.failures, 'input')} could not be read"
    if summary.assumed:
        text += f"; for {summary.assumed:,} the kubelet configuration is assumed"
    return text + "\n"


def _histogram(summary: DriftReport) -> str:
    ranges = [("none", summary.unchanged)]
    buckets = summary.histogram.items()
    for low, high in zip(_EDGES, _EDGES[1:]):
        count = sum(number for bucket, number in buckets if low <= bucket < high)
        ranges.append((f"{low} to {high} MiB", count))
    ranges.append((f"{_EDGES[-1]} MiB or more", summary.histogram.get(_EDGES[-1], 0)))
    while not ranges[-1][1]:
        ranges.pop()
    most = max(count for _, count in ranges)
    rows = [(name, str(count), "#" * -(-_BAR * count // most)) for name, count in ranges]
    return table(("DRIFT", "NUMA NODES", ""), rows)


def _limits(summary: DriftReport) -> str:
    low, high = summary.drift_range or (0, 0)
    facts = [
        (
            "drift",
            f"{mebibytes(low, sign=True)} to {mebibytes(high, sign=True)}, counted by the MiB",
        ),
    ]
    if summary.bound_range is not None:
        least, largest = summary.bound_range
        bound = mebibytes(least)
        if least != largest:
            bound += f" to {mebibytes(largest)}"
        over_bound = counted(summary.over_bound, "NUMA node")
        whose = "its" if summary.over_bound == 1 else "their"
        facts.append(("auto bound", f"{bound}: {over_bound} drifted beyond {whose} own"))
    if summary.bound_unknown:
        facts.append(("", f"unknown for {counted(summary.bound_unknown, 'NUMA node')}"))
    if summary.grace_used_bytes is not None:
        grace, used = KernelImage.GRACE_BYTES, summary.grace_used_bytes
        text = f"{mebibytes(grace)} beside the kernel image: {mebibytes(used)} of it was needed"
        facts.append(("grace", text))
    if summary.order_dependent:
        nodes = counted(summary.order_dependent, "node")
        facts.append(("order", f"the random order of pods decides on {nodes}"))
    return "".join(f"{name:<11} {text}\n" for name, text in facts)


def _attention(summary: DriftReport) -> str:
    rows = []
    for result in summary.attention:
        worst = max(result.drifts, key=lambda drift: abs(drift.drift_bytes), default=None)
        bound = result.auto_bound_bytes
        rows.append(
            (
                result.name,
                f"{result.verdict or 'unknown'}{' or not' if result.order_dependent else ''}",
                result.reason,
                "-" if worst is None else str(worst.numa_node),
                "-" if worst is None else mebibytes(worst.drift_bytes, sign=True),
                "unknown" if bound is None else mebibytes(bound),
                "-"
                if bound is None or worst is None
                else f"{100 * abs(worst.drift_bytes) / bound:.0f} %",
            )
        )
    header = ("LOOK AT", "VERDICT", "REASON", "NUMA NODE", "DRIFT", "AUTO BOUND", "OF BOUND")
    return table(header, rows)


def _failures(summary: DriftReport) -> str:
    lines = [failure.message for failure in summary.first_failures]
    more = summary.failures - len(lines)
    return table(("NOT READ",), [(line,) for line in lines]) + (
        f"and {more} more\n" if more else ""
    )
