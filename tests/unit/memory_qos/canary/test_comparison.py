"""Tests for comparing two measurements."""

from typing import Any

import pytest
from attrs import evolve

from memqos.memory_qos.audit.events import Window
from memqos.memory_qos.canary.comparison import compare_measurements
from memqos.memory_qos.canary.measurement import ContainerSample, Measurement
from memqos.memory_qos.canary.report import MeasuredEvents
from memqos.memory_qos.hierarchy import CgroupNames
from memqos.reporting.report import Report


BASE = ContainerSample(
    workload="shop/web",
    container="app",
    request_bytes=100 << 20,
    limit_bytes=200 << 20,
    throttles=100,
    limit_hits=100,
    oom_kills=2,
    stall_percent=3.0,
    usage_bytes=150 << 20,
)


def measurement(*samples: ContainerSample, seconds: int = 60, pressure: float = 0) -> Measurement:
    return Measurement(window=Window(0, seconds), node_stall_percent=pressure, containers=samples)


@pytest.mark.parametrize(
    ("changes", "verdict"),
    [
        ({"throttles": 105, "stall_percent": 3.5, "limit_bytes": 210 << 20}, "unchanged"),
        ({"oom_kills": 0}, "better"),
        ({"throttles": 0}, "better"),
        ({"throttles": 900, "usage_bytes": 1 << 20}, "worse"),
        ({"stall_percent": 9.0}, "worse"),
        ({"throttles": 900, "oom_kills": 0, "limit_hits": 0}, "trade-off"),
        ({"throttles": 101, "oom_kills": 0}, "trade-off"),
        ({"throttles": 0, "oom_kills": 5}, "trade-off"),
        ({"throttles": None, "oom_kills": 0}, "not-comparable"),
        ({"partial": True, "oom_kills": 0}, "not-comparable"),
    ],
)
def test_verdict_follows_the_direction_of_each_signal(
    changes: dict[str, Any], verdict: str
) -> None:
    comparison = compare_measurements(measurement(BASE), measurement(evolve(BASE, **changes)))

    assert [item.change for item in comparison.containers] == [verdict]


@pytest.mark.parametrize(
    ("current", "caveat"),
    [
        (
            measurement(evolve(BASE, request_bytes=150 << 20)),
            "request changed from 100Mi to 150Mi",
        ),
        (measurement(evolve(BASE, limit_bytes=0)), "limit changed from 200Mi to none"),
        (measurement(BASE, pressure=20), "pressure changed from 0.0% to 20.0%"),
    ],
)
def test_different_conditions_are_flagged(current: Measurement, caveat: str) -> None:
    (item,) = compare_measurements(measurement(BASE), current).containers

    assert item.change == "not-comparable"
    assert caveat in item.caveats[0]


def test_rates_are_per_minute_and_replica() -> None:
    doubled = evolve(BASE, throttles=200, limit_hits=200, oom_kills=4)

    (item,) = compare_measurements(
        measurement(BASE), measurement(doubled, doubled, seconds=120)
    ).containers

    assert item.current is not None
    assert (item.change, item.current.replicas, item.current.event_rates) == (
        "unchanged",
        2,
        (100, 100, 2),
    )


def test_fewer_pod_level_kills_are_a_trade_off_if_a_container_is_throttled_more() -> None:
    pod = evolve(BASE, container="(pod)")
    current = measurement(evolve(pod, oom_kills=0), evolve(BASE, throttles=900))

    comparison = compare_measurements(measurement(pod, BASE), current)

    assert [item.change for item in comparison.containers] == ["trade-off", "worse"]


def test_other_namespace_is_not_matched() -> None:
    comparison = compare_measurements(
        measurement(BASE), measurement(evolve(BASE, workload="test/web"))
    )

    assert [item.change for item in comparison.containers] == ["unmatched", "unmatched"]


@pytest.mark.parametrize(("workload", "is_conclusive"), [("shop/web", True), ("shop/db", False)])
def test_comparison_needs_a_container_in_common(workload: str, is_conclusive: bool) -> None:
    earlier = measurement(evolve(BASE, workload=workload))
    current = MeasuredEvents(
        report=Report(),
        deltas={},
        measurement=measurement(BASE),
        names=CgroupNames(identities={}, pods={}, containers={}),
        interval_seconds=60,
    )

    assert current.compared_with(earlier).report.is_conclusive is is_conclusive
