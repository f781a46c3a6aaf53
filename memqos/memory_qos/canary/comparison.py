"""Compare two measurements by workload and container."""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from enum import StrEnum
from typing import Any

from attrs import evolve, frozen

from memqos.base.quantity import format_bytes
from memqos.errors import InputError
from memqos.memory_qos.audit.events import Window
from memqos.memory_qos.canary.measurement import POD_LEVEL, ContainerSample, Measurement
from memqos.reporting.missing_inputs import MissingInput, SkippedCheck
from memqos.reporting.serialize import pick


#: Rates, requests and limits within this fraction of the larger value count as equal.
RELATIVE_TOLERANCE = 0.1
#: Stalls within this many percentage points count as equal.
STALL_TOLERANCE = 1.0
NODE_STALL_TOLERANCE = 5.0
_RATE_FIELDS = (
    "replicas throttles_per_minute limit_hits_per_minute oom_kills_per_minute stall_percent "
    "usage_bytes request_bytes limit_bytes partial"
)


class Trend(StrEnum):
    """How a container's memory behavior changed. Usage and latency are not evaluated.

    Attributes:
        BETTER: Throttling, limit hits, OOM kills or stalls fell, and none rose.
        WORSE: At least one rose, and none fell.
        TRADE_OFF: Some fell and others rose. This also replaces BETTER if throttling rose at all
            in any container of the same workload.
        UNCHANGED: All are within their tolerance.
        NOT_COMPARABLE: The conditions differ too much, or counters are missing.
        UNMATCHED: The container is in only one measurement.
    """

    BETTER = "better"
    WORSE = "worse"
    TRADE_OFF = "trade-off"
    UNCHANGED = "unchanged"
    NOT_COMPARABLE = "not-comparable"
    UNMATCHED = "unmatched"


@frozen(kw_only=True)
class ContainerRates:
    """A container's measurements, averaged over its replicas. Unmeasured values are None.

    Attributes:
        replicas: The number of replicas that were measured.
        throttles_per_minute: How often a replica exceeded memory.high.
        limit_hits_per_minute: How often a replica reached memory.max.
        oom_kills_per_minute: How many processes the kernel killed in a replica.
        stall_percent: The share of the window in which all tasks waited for memory.
        usage_bytes: The usage at the end of the window.
        request_bytes: The memory request; 0 if there is none.
        limit_bytes: memory.max; 0 if it is unlimited.
        partial: Whether any replica's counters cover only part of the window.
    """

    replicas: int
    throttles_per_minute: float | None
    limit_hits_per_minute: float | None
    oom_kills_per_minute: float | None
    stall_percent: float | None
    usage_bytes: int | None
    request_bytes: int | None
    limit_bytes: int | None
    partial: bool

    @property
    def event_rates(self) -> tuple[float | None, ...]:
        """The rates of throttling, limit hits and OOM kills."""
        return self.throttles_per_minute, self.limit_hits_per_minute, self.oom_kills_per_minute


@frozen(kw_only=True)
class ContainerComparison:
    """A container's rates in two measurements.

    Attributes:
        workload: The workload's ``namespace/name``.
        container: The container's name.
        earlier: The baseline rates, or None if the container was not in that measurement.
        current: The current rates, or None if the container is gone.
        change: Whether the container's behavior improved.
        caveats: The reasons why the rates may not be comparable.
    """

    workload: str
    container: str
    earlier: ContainerRates | None
    current: ContainerRates | None
    change: Trend
    caveats: tuple[str, ...] = ()


@frozen
class QueryComparison:
    """An application metric, such as latency, in two measurements.

    Attributes:
        name: The name to display.
        query: The PromQL expression.
        earlier: The mean over the baseline window, or None without data.
        current: The mean over the current window, or None without data.
    """

    name: str
    query: str
    earlier: float | None
    current: float | None


@frozen(kw_only=True)
class MeasurementComparison:
    """The result of `compare_measurements`.

    Attributes:
        earlier_window: The times of the baseline.
        current_window: The times of the current measurement.
        containers: The comparison of each container, sorted by workload and name.
        queries: The application metrics.
        skipped: The checks that lacked an input.
    """

    earlier_window: Window
    current_window: Window
    containers: tuple[ContainerComparison, ...]
    queries: tuple[QueryComparison, ...]
    skipped: tuple[SkippedCheck, ...]

    def to_dict(self) -> dict[str, Any]:
        """Convert the comparison to JSON."""
        return {
            "earlier": self.earlier_window.to_dict(),
            "containers": [
                {
                    **pick(item, "workload container change caveats"),
                    "earlier": item.earlier and pick(item.earlier, _RATE_FIELDS),
                    "current": item.current and pick(item.current, _RATE_FIELDS),
                }
                for item in self.containers
            ],
            "queries": [pick(query, "name query earlier current") for query in self.queries],
        }


def compare_measurements(
    earlier: Measurement, current: Measurement, queries: Sequence[QueryComparison] = ()
) -> MeasurementComparison:
    """Compare throttling, limit hits, OOM kills, stalls and usage between two windows.

    Containers are matched by workload and name, so their pods may have been recreated.

    The thresholds for a significant change are specific to memqos.

    Args:
        earlier: The baseline, from `measure_events` or `parse_measurement`.
        current: The measurement after the change.
        queries: Application metrics, such as latency, to include in the result.

    Returns:
        Each container's rates in both windows, and whether they improved.

    Raises:
        InputError: A measurement has no window times.
    """
    earlier_window, current_window = require_window(earlier), require_window(current)
    old = _rates_by_container(earlier.containers, earlier_window)
    new = _rates_by_container(current.containers, current_window)
    node_caveats = tuple(_node_caveats(earlier.node_stall_percent, current.node_stall_percent))
    containers = [
        _compare(*key, old.get(key), new.get(key), node_caveats) for key in sorted({*old, *new})
    ]
    return MeasurementComparison(
        earlier_window=earlier_window,
        current_window=current_window,
        containers=tuple(
            item for item in _account_for_throttling(containers) if not _is_idle_pod(item)
        ),
        queries=tuple(queries),
        skipped=tuple(_skipped_checks(earlier, current, queries)),
    )


def require_window(measurement: Measurement) -> Window:
    """Check that a measurement has start and end times.

    Args:
        measurement: The measurement to check.

    Returns:
        The measurement's window.

    Raises:
        InputError: The times are unknown.
    """
    if measurement.window is None:
        raise InputError(
            "the measurements have no start and end times, so rates cannot be compared; use two "
            "snapshots taken at different times"
        )
    return measurement.window


def _rates_by_container(
    samples: Iterable[ContainerSample], window: Window
) -> dict[tuple[str, str], ContainerRates]:
    replicas: dict[tuple[str, str], list[ContainerSample]] = defaultdict(list)
    for sample in samples:
        replicas[sample.workload, sample.container].append(sample)
    return {key: _rates(group, window.seconds / 60) for key, group in replicas.items()}


def _rates(samples: Sequence[ContainerSample], minutes: float) -> ContainerRates:
    return ContainerRates(
        replicas=len(samples),
        throttles_per_minute=_mean_rate((sample.throttles for sample in samples), minutes),
        limit_hits_per_minute=_mean_rate((sample.limit_hits for sample in samples), minutes),
        oom_kills_per_minute=_mean_rate((sample.oom_kills for sample in samples), minutes),
        stall_percent=_mean(sample.stall_percent for sample in samples),
        usage_bytes=_mean_bytes(sample.usage_bytes for sample in samples),
        request_bytes=_mean_bytes(sample.request_bytes for sample in samples),
        limit_bytes=_mean_bytes(sample.limit_bytes for sample in samples),
        partial=any(sample.partial for sample in samples),
    )


def _mean(values: Iterable[float | None]) -> float | None:
    known = [value for value in values if value is not None]
    return sum(known) / len(known) if known else None


def _mean_rate(counts: Iterable[int | None], minutes: float) -> float | None:
    mean = _mean(counts)
    return None if mean is None else mean / minutes


def _mean_bytes(values: Iterable[int | None]) -> int | None:
    mean = _mean(values)
    return None if mean is None else round(mean)


def _compare(
    workload: str,
    container: str,
    earlier: ContainerRates | None,
    current: ContainerRates | None,
    node_caveats: tuple[str, ...],
) -> ContainerComparison:
    change = Trend.UNMATCHED
    caveats: tuple[str, ...] = ()
    if earlier and current:
        caveats = (*_container_caveats(earlier, current), *node_caveats)
        change = Trend.NOT_COMPARABLE if caveats else _classify(earlier, current)
    return ContainerComparison(
        workload=workload,
        container=container,
        earlier=earlier,
        current=current,
        change=change,
        caveats=caveats,
    )


def _classify(earlier: ContainerRates, current: ContainerRates) -> Trend:
    differences = [
        new - old
        for old, new in zip(earlier.event_rates, current.event_rates, strict=True)
        if old is not None and new is not None and _differ(old, new)
    ]
    if earlier.stall_percent is not None and current.stall_percent is not None:
        stall_difference = current.stall_percent - earlier.stall_percent
        if abs(stall_difference) > STALL_TOLERANCE:
            differences.append(stall_difference)
    if not differences:
        return Trend.UNCHANGED
    if min(differences) > 0:
        return Trend.WORSE
    return Trend.TRADE_OFF if max(differences) > 0 else Trend.BETTER


def _account_for_throttling(
    containers: Sequence[ContainerComparison],
) -> Iterator[ContainerComparison]:
    """Change a BETTER result to TRADE_OFF if throttling increased anywhere in the workload."""
    throttled = {
        item.workload
        for item in containers
        if item.earlier
        and item.current
        and (item.current.throttles_per_minute or 0) > (item.earlier.throttles_per_minute or 0)
    }
    for item in containers:
        has_cost = item.change is Trend.BETTER and item.workload in throttled
        yield evolve(item, change=Trend.TRADE_OFF) if has_cost else item


def _differ(old: float, new: float) -> bool:
    return not math.isclose(old, new, rel_tol=RELATIVE_TOLERANCE)


def _container_caveats(earlier: ContainerRates, current: ContainerRates) -> Iterator[str]:
    for name, old, new in (
        ("request", earlier.request_bytes, current.request_bytes),
        ("limit", earlier.limit_bytes, current.limit_bytes),
    ):
        if old is not None and new is not None and _differ(old, new):
            old_text, new_text = (format_bytes(size) if size else "none" for size in (old, new))
            yield f"The memory {name} changed from {old_text} to {new_text}."
    if earlier.partial or current.partial:
        yield "A container started or stopped during a measurement, so its counts are incomplete."
    elif earlier.throttles_per_minute is None or current.throttles_per_minute is None:
        yield "Throttling was not measured in at least one of the two measurements."


def _node_caveats(earlier: float | None, current: float | None) -> Iterator[str]:
    if (
        earlier is not None
        and current is not None
        and abs(current - earlier) > NODE_STALL_TOLERANCE
    ):
        yield f"Node memory pressure changed from {earlier:.1f}% to {current:.1f}%."


def _is_idle_pod(item: ContainerComparison) -> bool:
    """Return whether this is the extra row for a pod's own events, and it has none to show."""
    has_events = any(any(rates.event_rates) for rates in (item.earlier, item.current) if rates)
    return item.container == POD_LEVEL and not has_events


def _skipped_checks(
    earlier: Measurement, current: Measurement, queries: Sequence[QueryComparison]
) -> Iterator[SkippedCheck]:
    samples = (*earlier.containers, *current.containers)
    if any(sample.request_bytes is None and sample.container != POD_LEVEL for sample in samples):
        yield SkippedCheck("equal-requests", MissingInput.PODS)
    if earlier.node_stall_percent is None or current.node_stall_percent is None:
        yield SkippedCheck("equal-node-pressure", MissingInput.PRESSURE)
    if not queries:
        yield SkippedCheck("latency", MissingInput.QUERIES)
