"""Aggregate checkpoint verdicts and memory drift across many nodes."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from fractions import Fraction
from heapq import nsmallest
from typing import Any, ClassVar, Generic, TypeVar

from attrs import asdict, astuple, define, evolve, field, frozen

from memqos._util import counted
from memqos.findings import Finding, Note, Report
from memqos.memory_manager import rules
from memqos.memory_manager.config import DriftAssumption
from memqos.memory_manager.fleet.results import NodeFailure, NodeOutcome, NodeResult
from memqos.memory_manager.iomem import KernelImage
from memqos.memory_manager.reasons import Reason, UnknownReason, Verdict
from memqos.results import MissingInput, SkippedCheck
from memqos.serialize import document
from memqos.versions import kubelet_warning


Item = TypeVar("Item")

# A report counts all failures, but lists only this many.
_MAX_LISTED_FAILURES = 20


@frozen(kw_only=True)
class DriftReport:
    """A summary of checkpoint validation across many nodes.

    Attributes:
        report: The findings, the assumptions, and the inputs that produced no verdict.
        nodes: Every readable input, in order, unless ``keep_nodes`` was False.
        verdicts: The number of nodes by verdict.
        unknown: The number of nodes without a verdict, by reason.
        reasons: The number of nodes with a verdict, by reason, most frequent first.
        starting: The number of nodes that pass the startup checks.
        refused: The number of nodes on which kubelet refuses to start.
        failures: The number of unreadable inputs.
        first_failures: The first 20 unreadable inputs, sorted by name.
        order_dependent: The number of nodes whose verdict depends on the order in which kubelet
            processes pods.
        assumed: The number of nodes with an assumed configuration.
        skipped: The number of nodes on which each check was skipped.
        missing_inputs: The number of nodes that skipped a check for lack of each input.
        drift_assumptions: The number of verdicts that assume KEP-6232, by reason.
        newest_kubelet: The highest kubelet minor version, or 0.
        histogram: The number of drifted NUMA nodes by bucket. Bucket n starts at an absolute drift
            of n times `BUCKET_BYTES`. The last bucket starts at `OVERFLOW_BYTES`.
        histogram_over_tolerance: Like `histogram`, but only for NUMA nodes whose drift exceeds the
            automatic tolerance.
        unchanged: The number of NUMA nodes without drift.
        grace_used_bytes: The largest amount by which a NUMA node's memory change exceeded the
            kernel image size, or None without data. Only changes within the automatic tolerance
            (the image size plus 64Mi) count.
        tolerance_unknown: The number of NUMA nodes whose automatic tolerance is unknown.
        drift_range: The lowest and highest signed drift in bytes, or None without data.
        tolerance_range: The lowest and highest automatic tolerance in bytes, or None without data.
        reboots: The number of recorded reboots.
        largest_move_bytes: The largest change in a NUMA node's memory across one recorded reboot,
            if any.
        attention: The nodes that need attention, most urgent first.
    """

    BUCKET_BYTES: ClassVar = 1024 * 1024
    OVERFLOW_BYTES: ClassVar = 1024 * BUCKET_BYTES

    report: Report = field(factory=Report)
    nodes: tuple[NodeResult, ...] = ()
    verdicts: Mapping[Verdict, int] = field(factory=dict)
    unknown: Mapping[UnknownReason, int] = field(factory=dict)
    reasons: Mapping[Reason, int] = field(factory=dict)
    starting: int = 0
    refused: int = 0
    failures: int = 0
    first_failures: tuple[NodeFailure, ...] = ()
    order_dependent: int = 0
    assumed: int = 0
    skipped: Mapping[SkippedCheck, int] = field(factory=dict)
    missing_inputs: Mapping[MissingInput, int] = field(factory=dict)
    drift_assumptions: Mapping[DriftAssumption, int] = field(factory=dict)
    newest_kubelet: int = 0
    histogram: Mapping[int, int] = field(factory=dict)
    histogram_over_tolerance: Mapping[int, int] = field(factory=dict)
    unchanged: int = 0
    grace_used_bytes: int | None = None
    tolerance_unknown: int = 0
    drift_range: tuple[int, int] | None = None
    tolerance_range: tuple[int, int] | None = None
    reboots: int = 0
    largest_move_bytes: int | None = None
    attention: tuple[NodeResult, ...] = ()

    @property
    def results(self) -> int:
        """The number of readable inputs, including those without a verdict."""
        return sum(self.verdicts.values()) + sum(self.unknown.values())

    @property
    def numa_nodes(self) -> int:
        """The number of NUMA nodes whose drift is known."""
        return self.unchanged + sum(self.histogram.values())

    @property
    def over_tolerance(self) -> int:
        """The number of NUMA nodes whose drift exceeds the automatic tolerance."""
        return sum(self.histogram_over_tolerance.values())

    def share(self, count: int) -> str:
        """Format a number of nodes as a part of the fleet, such as ``2 of 6 nodes``."""
        return f"{count:,} of {counted(self.results, 'node')}"

    def to_dict(self, fail_on: Collection[str] = ()) -> dict[str, Any]:
        """Return the ``DriftReport`` document. See `Report.failures` for `fail_on`."""
        return document("DriftReport", self.report.to_dict(fail_on), _summary_fields(self))


def report_drift(
    outcomes: Iterable[NodeOutcome], *, attention: int = 20, keep_nodes: bool = True
) -> DriftReport:
    """Summarize the results of many nodes.

    Args:
        outcomes: The results, in any order. They are iterated once.
        attention: The maximum number of nodes to list in `DriftReport.attention`.
        keep_nodes: Whether to list every node in `DriftReport.nodes`. Without that list, memory
            use does not grow with the number of nodes.

    Returns:
        The verdict counts, the drift histogram and the nodes that need attention.
    """
    verdicts: Counter[Verdict] = Counter()
    unknown: Counter[UnknownReason] = Counter()
    reasons: Counter[Reason] = Counter()
    skipped: Counter[SkippedCheck] = Counter()
    missing_inputs: Counter[MissingInput] = Counter()
    nodes: list[NodeResult] = []
    totals: Counter[str] = Counter()
    failures: _Smallest[NodeFailure] = _Smallest(_MAX_LISTED_FAILURES, lambda failure: failure)
    most_urgent: _Smallest[NodeResult] = _Smallest(attention, _attention_key)
    drifts = _Drifts()
    largest_move: int | None = None
    for outcome in outcomes:
        if isinstance(outcome, NodeFailure):
            totals["failures"] += 1
            failures.add(outcome)
            continue
        if keep_nodes:
            nodes.append(outcome)
        if isinstance(outcome.reason, UnknownReason):
            unknown[outcome.reason] += 1
        elif outcome.verdict is not None:
            verdicts[outcome.verdict] += 1
            reasons[outcome.reason] += 1
        totals["starting"] += outcome.starts is True
        totals["refused"] += outcome.is_refused
        totals["order_dependent"] += outcome.order_dependent
        totals["assumed"] += outcome.assumed
        skipped.update(outcome.skipped)
        missing_inputs.update({item.needs for item in outcome.skipped})
        if outcome.drift_assumption is not None:
            totals[outcome.drift_assumption] += 1
        totals["kubelet"] = max(totals["kubelet"], outcome.kubelet_version or 0)
        totals["reboots"] += outcome.reboots
        if outcome.largest_move_bytes is not None:
            largest_move = max(largest_move or 0, outcome.largest_move_bytes)
        drifts.add(outcome)
        if outcome.needs_attention:
            most_urgent.add(outcome)
    summary = DriftReport(
        nodes=tuple(nodes),
        verdicts=verdicts,
        unknown={reason: unknown[reason] for reason in UnknownReason},
        reasons=dict(sorted(reasons.items(), key=lambda item: (-item[1], item[0]))),
        first_failures=failures.items(),
        largest_move_bytes=largest_move,
        attention=most_urgent.items(),
        starting=totals["starting"],
        refused=totals["refused"],
        failures=totals["failures"],
        order_dependent=totals["order_dependent"],
        assumed=totals["assumed"],
        skipped={item: skipped[item] for item in sorted(skipped, key=astuple)},
        missing_inputs=missing_inputs,
        drift_assumptions={reason: totals[reason] for reason in DriftAssumption if totals[reason]},
        newest_kubelet=totals["kubelet"],
        reboots=totals["reboots"],
        **asdict(drifts, recurse=False),
    )
    report = Report(
        findings=_findings(summary),
        skipped=summary.skipped,
        notes=_assumptions(summary),
        unchecked=_unchecked(summary),
    )
    return evolve(summary, report=report)


def _findings(summary: DriftReport) -> Iterator[Finding]:
    if summary.refused:
        yield Finding(
            rule=rules.NODES_FAIL_TO_START,
            message=f"The startup checks fail on {summary.share(summary.refused)}.",
            evidence={"nodes": summary.refused},
        )
    if count := summary.order_dependent:
        yield Finding(
            rule=rules.NODES_ORDER_DEPENDENT,
            message=f"The order of pods decides the verdict on {summary.share(count)}.",
            evidence={"nodes": count},
        )


def _unchecked(summary: DriftReport) -> Iterator[Note]:
    for failure in summary.first_failures:
        yield Note(_utf8(failure.message), failure.needs)
    if unlisted := summary.failures - len(summary.first_failures):
        yield Note(f"{counted(unlisted, 'more input')} could not be read")
    for reason, count in summary.unknown.items():
        if count:
            yield Note(f"{summary.share(count)}: {reason.message}")
    if not summary.results and not summary.failures:
        yield Note("the input contains no nodes")


def _assumptions(summary: DriftReport) -> Iterator[Note]:
    if summary.assumed:
        yield Note(
            f"{summary.share(summary.assumed)}: no kubelet configuration found; the policy and "
            "reservations are assumed from the checkpoint"
        )
    assumptions = summary.drift_assumptions
    # Saved results and metrics do not carry the assumption, but this verdict implies it.
    if not assumptions and (tolerated := summary.verdicts.get(Verdict.TOLERATED)):
        assumptions = {DriftAssumption.NEWER_VERSION: tolerated}
    for assumption, count in assumptions.items():
        yield Note(f"{summary.share(count)}: {assumption.message}", assumption.note.needs)
    if warning := kubelet_warning(summary.newest_kubelet):
        yield Note(warning)


def _summary_fields(report: DriftReport) -> dict[str, Any]:
    bounds = report.tolerance_range or (None, None)
    drifts = report.drift_range or (None, None)
    return {
        "nodes": [_node_fields(result) for result in report.nodes],
        "snapshots": report.results,
        "unreadable": report.failures,
        "refused": report.refused,
        "unknown": report.unknown,
        "orderDependent": report.order_dependent,
        "assumedConfiguration": report.assumed,
        "verdicts": {str(verdict): report.verdicts.get(verdict, 0) for verdict in Verdict},
        "reasons": report.reasons,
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
    return {
        "name": _utf8(result.name),
        "verdict": result.verdict,
        "reason": result.reason,
        "message": result.message and _utf8(result.message),
        "kubeletStarts": result.starts,
        "orderDependent": result.order_dependent,
        "toleranceBytes": result.tolerance_bytes,
        "autoBoundBytes": result.auto_tolerance_bytes,
        "driftPerNode": {str(drift.numa_node): drift.drift_bytes for drift in result.drifts},
        "kubeletVersion": result.kubelet_release,
        "kernelRelease": result.kernel_release,
        "recordedReboots": result.reboots,
        "largestMoveBytes": result.largest_move_bytes,
    }


def _utf8(text: str) -> str:
    """Return a file name with a question mark in place of each invalid UTF-8 byte."""
    return text.encode("utf-8", "replace").decode()


@define
class _Drifts:
    """An accumulator for the drift fields of `DriftReport`."""

    histogram: Counter[int] = field(factory=Counter)
    histogram_over_tolerance: Counter[int] = field(factory=Counter)
    unchanged: int = 0
    grace_used_bytes: int | None = None
    tolerance_unknown: int = 0
    drift_range: tuple[int, int] | None = None
    tolerance_range: tuple[int, int] | None = None

    def add(self, result: NodeResult) -> None:
        tolerance = result.auto_tolerance_bytes
        if tolerance is not None:
            self.tolerance_range = _widen(self.tolerance_range, tolerance)
            changes = [abs(drift.drift_bytes) for drift in result.drifts]
            changes += filter(None, [result.largest_move_bytes])
            for change in changes:
                if change <= tolerance:
                    used = max(0, change - (tolerance - KernelImage.GRACE_BYTES))
                    self.grace_used_bytes = max(self.grace_used_bytes or 0, used)
        for drift in result.drifts:
            size = abs(drift.drift_bytes)
            self.drift_range = _widen(self.drift_range, drift.drift_bytes)
            bucket = min(size, DriftReport.OVERFLOW_BYTES) // DriftReport.BUCKET_BYTES
            if size:
                self.histogram[bucket] += 1
            if tolerance is not None and size > tolerance:
                self.histogram_over_tolerance[bucket] += 1
            self.unchanged += not size
            self.tolerance_unknown += tolerance is None


def _widen(limits: tuple[int, int] | None, value: int) -> tuple[int, int]:
    low, high = limits or (value, value)
    return min(low, value), max(high, value)


class _Smallest(Generic[Item]):
    """A collector that keeps only the `count` smallest items by key."""

    def __init__(self, count: int, key: Callable[[Item], Any]) -> None:
        self._count = count
        self._key = key
        self._items: list[Item] = []

    def add(self, item: Item) -> None:
        self._items.append(item)
        if len(self._items) > 2 * self._count:
            self._items = nsmallest(self._count, self._items, self._key)

    def items(self) -> tuple[Item, ...]:
        return tuple(nsmallest(self._count, self._items, self._key))


def _attention_key(result: NodeResult) -> tuple[int, Fraction, str, str]:
    """Return the sort key that lists the most urgent nodes first.

    Failing nodes come first, followed by nodes without a verdict. Next are nodes whose verdict
    depends on the order of their pods, and then all others. Within each group, the node with the
    highest ratio of drift to automatic tolerance comes first. An unknown tolerance counts as 64Mi.
    """
    tolerance_used = Fraction(
        result.worst_bytes, result.auto_tolerance_bytes or KernelImage.GRACE_BYTES
    )
    ranks = (result.is_refused, result.verdict is None, result.order_dependent, True)
    rank = ranks.index(True)
    return (rank, -tolerance_used, result.name, repr(result))
