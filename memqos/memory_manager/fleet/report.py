"""Aggregate checkpoint verdicts and memory drift across many nodes."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Mapping
from fractions import Fraction
from heapq import nsmallest
from typing import Any, ClassVar, Generic, TypeVar

from attrs import asdict, astuple, define, field, frozen

from memqos.memory_manager.config import DriftAssumption
from memqos.memory_manager.fleet.results import NodeFailure, NodeOutcome, NodeResult
from memqos.memory_manager.iomem import KernelImage
from memqos.memory_manager.reasons import Reason, UnknownReason, Verdict
from memqos.results import SkippedCheck


Item = TypeVar("Item")

# A report counts all failures, but lists only this many.
_MAX_LISTED_FAILURES = 20


@frozen(kw_only=True)
class DriftReport:
    """A summary of checkpoint validation across many nodes.

    Attributes:
        verdicts: The number of nodes by verdict.
        unknown: The number of nodes without a verdict, by reason.
        reasons: The number of nodes with a verdict, by reason.
        starting: The number of nodes that pass the startup checks.
        refused: The number of nodes on which kubelet refuses to start.
        failures: The number of unreadable inputs.
        first_failures: The first 20 unreadable inputs, sorted by name.
        order_dependent: The number of nodes whose verdict depends on the order in which kubelet
            processes pods.
        assumed: The number of nodes with an assumed configuration.
        skipped: The number of nodes on which each check was skipped.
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
    def passed(self) -> bool | None:
        """The verdict for the fleet.

        False if kubelet fails on any node. Otherwise, None if any verdict is unknown or there are
        no nodes. True if every node passes.
        """
        if self.refused:
            return False
        return True if self.results and self.is_complete else None

    @property
    def is_complete(self) -> bool:
        """Whether every input produced a verdict."""
        return not self.failures and not any(self.unknown.values())

    @property
    def numa_nodes(self) -> int:
        """The number of NUMA nodes whose drift is known."""
        return self.unchanged + sum(self.histogram.values())

    @property
    def over_tolerance(self) -> int:
        """The number of NUMA nodes whose drift exceeds the automatic tolerance."""
        return sum(self.histogram_over_tolerance.values())


def report_drift(outcomes: Iterable[NodeOutcome], *, attention: int = 20) -> DriftReport:
    """Summarize the results of many nodes without keeping all of them in memory.

    Args:
        outcomes: The results, in any order. They are iterated once.
        attention: The maximum number of nodes to list in `DriftReport.attention`.

    Returns:
        The verdict counts, the drift histogram and the nodes that need attention.
    """
    verdicts: Counter[Verdict] = Counter()
    unknown: Counter[UnknownReason] = Counter()
    reasons: Counter[Reason] = Counter()
    skipped: Counter[SkippedCheck] = Counter()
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
        if outcome.drift_assumption is not None:
            totals[outcome.drift_assumption] += 1
        totals["kubelet"] = max(totals["kubelet"], outcome.kubelet_version or 0)
        totals["reboots"] += outcome.reboots
        if outcome.largest_move_bytes is not None:
            largest_move = max(largest_move or 0, outcome.largest_move_bytes)
        drifts.add(outcome)
        if outcome.needs_attention:
            most_urgent.add(outcome)
    return DriftReport(
        verdicts=verdicts,
        unknown={reason: unknown[reason] for reason in UnknownReason},
        reasons=reasons,
        first_failures=failures.items(),
        largest_move_bytes=largest_move,
        attention=most_urgent.items(),
        starting=totals["starting"],
        refused=totals["refused"],
        failures=totals["failures"],
        order_dependent=totals["order_dependent"],
        assumed=totals["assumed"],
        skipped={item: skipped[item] for item in sorted(skipped, key=astuple)},
        drift_assumptions={reason: totals[reason] for reason in DriftAssumption if totals[reason]},
        newest_kubelet=totals["kubelet"],
        reboots=totals["reboots"],
        **asdict(drifts, recurse=False),
    )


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
