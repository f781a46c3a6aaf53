"""The starts of many kubelets at once: how they were decided, and how far the nodes drifted."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Mapping
from fractions import Fraction
from heapq import nsmallest
from typing import Any, ClassVar, Generic, TypeVar

from attrs import asdict, define, field, frozen

from memqos.memory_manager.config import DriftAssumption
from memqos.memory_manager.fleet.results import NodeFailure, NodeOutcome, NodeResult
from memqos.memory_manager.iomem import KernelImage
from memqos.memory_manager.reasons import Reason, UnknownReason, Verdict


Item = TypeVar("Item")

# How many failures a report names; it counts all.
_FAILURES_KEPT = 20


@frozen(kw_only=True)
class DriftReport:
    """What many outcomes come to.

    Attributes:
        verdicts: results per verdict.
        unknown: results without a verdict, for each reason.
        reasons: results per reason.
        starting: results in which kubelet starts.
        refused: results in which it does not.
        failures: inputs that gave no result.
        first_failures: the first of them by name.
        order_dependent: results with another verdict in another order of the pods.
        assumed: results with an assumed configuration.
        drift_assumptions: the number of results that assume KEP-6232, by reason.
        newest_kubelet: the highest minor version among the results, or 0.
        histogram: bucket number to NUMA nodes whose absolute drift is in it. Bucket n starts at
            n times `BUCKET_BYTES`, the last one at `OVERFLOW_BYTES`; nodes without any drift are
            in none.
        unchanged: NUMA nodes without any drift.
        grace_used_bytes: how much of the grace was needed: by what the largest change within its
            ``auto`` bound, of drifts and recorded reboots, exceeds the kernel image. None without
            any.
        histogram_over_bound: the part of `histogram` that drifted by more than its own ``auto``
            bound.
        bound_unknown: NUMA nodes whose ``auto`` bound is not known.
        drift_range: the lowest and highest drift, signed; None without any NUMA node.
        bound_range: the lowest and highest ``auto`` bound of a result; None without any.
        reboots: that the nodes' records of boots have.
        largest_move_bytes: by how much one of them changed a NUMA node; None without any.
        attention: the results to look at, the most urgent first.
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
    drift_assumptions: Mapping[DriftAssumption, int] = field(factory=dict)
    newest_kubelet: int = 0
    histogram: Mapping[int, int] = field(factory=dict)
    histogram_over_bound: Mapping[int, int] = field(factory=dict)
    unchanged: int = 0
    grace_used_bytes: int | None = None
    bound_unknown: int = 0
    drift_range: tuple[int, int] | None = None
    bound_range: tuple[int, int] | None = None
    reboots: int = 0
    largest_move_bytes: int | None = None
    attention: tuple[NodeResult, ...] = ()

    @property
    def results(self) -> int:
        """Inputs that gave a result, be it that the verdict is unknown."""
        return sum(self.verdicts.values()) + sum(self.unknown.values())

    @property
    def is_complete(self) -> bool:
        """Whether every input gave a verdict."""
        return not self.failures and not any(self.unknown.values())

    @property
    def numa_nodes(self) -> int:
        """NUMA nodes whose drift is known."""
        return self.unchanged + sum(self.histogram.values())

    @property
    def over_bound(self) -> int:
        """NUMA nodes that drifted by more than their own ``auto`` bound."""
        return sum(self.histogram_over_bound.values())


def report_drift(outcomes: Iterable[NodeOutcome], *, attention: int = 20) -> DriftReport:
    """Summarise the starts of many nodes; their order does not matter.

    Args:
        outcomes: read once, and not kept but for `attention` results and some failures.
        attention: how many results to name as worth a look.
    """
    verdicts: Counter[Verdict] = Counter()
    unknown: Counter[UnknownReason] = Counter()
    reasons: Counter[Reason] = Counter()
    totals: Counter[str] = Counter()
    failures: _First[NodeFailure] = _First(_FAILURES_KEPT, lambda failure: failure)
    worth: _First[NodeResult] = _First(attention, _attention_key)
    drifts = _Drifts()
    move: int | None = None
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
        if outcome.drift_assumption is not None:
            totals[outcome.drift_assumption] += 1
        totals["kubelet"] = max(totals["kubelet"], outcome.kubelet_version or 0)
        totals["reboots"] += outcome.reboots
        if outcome.largest_move_bytes is not None:
            move = max(move or 0, outcome.largest_move_bytes)
        drifts.add(outcome)
        if outcome.needs_attention:
            worth.add(outcome)
    return DriftReport(
        verdicts=verdicts,
        unknown={reason: unknown[reason] for reason in UnknownReason},
        reasons=reasons,
        first_failures=failures.items(),
        largest_move_bytes=move,
        attention=worth.items(),
        starting=totals["starting"],
        refused=totals["refused"],
        failures=totals["failures"],
        order_dependent=totals["order_dependent"],
        assumed=totals["assumed"],
        drift_assumptions={reason: totals[reason] for reason in DriftAssumption if totals[reason]},
        newest_kubelet=totals["kubelet"],
        reboots=totals["reboots"],
        **asdict(drifts, recurse=False),
    )


@define
class _Drifts:
    """What the drift of NUMA nodes adds up to; the fields are those of `DriftReport`."""

    histogram: Counter[int] = field(factory=Counter)
    histogram_over_bound: Counter[int] = field(factory=Counter)
    unchanged: int = 0
    grace_used_bytes: int | None = None
    bound_unknown: int = 0
    drift_range: tuple[int, int] | None = None
    bound_range: tuple[int, int] | None = None

    def add(self, result: NodeResult) -> None:
        bound = result.auto_bound_bytes
        if bound is not None:
            self.bound_range = _widen(self.bound_range, bound)
            changes = [abs(drift.drift_bytes) for drift in result.drifts]
            changes += filter(None, [result.largest_move_bytes])
            for change in changes:
                if change <= bound:
                    used = max(0, change - (bound - KernelImage.GRACE_BYTES))
                    self.grace_used_bytes = max(self.grace_used_bytes or 0, used)
        for drift in result.drifts:
            size = abs(drift.drift_bytes)
            self.drift_range = _widen(self.drift_range, drift.drift_bytes)
            bucket = min(size, DriftReport.OVERFLOW_BYTES) // DriftReport.BUCKET_BYTES
            if size:
                self.histogram[bucket] += 1
            if bound is not None and size > bound:
                self.histogram_over_bound[bucket] += 1
            self.unchanged += not size
            self.bound_unknown += bound is None


def _widen(known: tuple[int, int] | None, value: int) -> tuple[int, int]:
    low, high = known or (value, value)
    return min(low, value), max(high, value)


class _First(Generic[Item]):
    """The first few of many items by a key, without keeping the others."""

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
    """Order by what to look at first: refused, unknown, order-dependent, nearest to the bound.

    Where a node's bound is unknown, the grace stands in: no bound can be smaller. Ties go by
    name, then by whatever else differs.
    """
    nearness = Fraction(result.worst_bytes, result.auto_bound_bytes or KernelImage.GRACE_BYTES)
    ranks = (result.is_refused, result.verdict is None, result.order_dependent, True)
    rank = ranks.index(True)
    return (rank, -nearness, result.name, repr(result))
