"""Tests for the findings about the events and stalls of a measurement window."""

import pytest

from memqos.cgroup.pressure import parse_pressure
from memqos.findings import expand_findings
from memqos.memory_qos.audit.event_checks import event_findings
from memqos.memory_qos.audit.events import CounterSample, Window, event_delta


THROTTLED = {"throttled": "warning"}
STALLED = THROTTLED | {"pressure": "warning"}
LIVELOCKED = STALLED | {"livelock-suspected": "error"}


def severities(
    stall: float, window: int | None, avg10: float = 0, **events: int
) -> dict[str, str]:
    """Return the severity of each code, for a stall and a window that are given in seconds."""
    line = f"avg10={avg10:.2f} avg60=0.00 avg300=0.00 total={round(stall * 1e6)}"
    sample = CounterSample(events=events, pressure=parse_pressure(f"some {line}\nfull {line}\n"))
    delta = event_delta(None, sample, Window(0, window) if window else None)
    findings = expand_findings(tuple(event_findings({"/app.service": delta})))
    return {item.code: item.severity for item in findings}


@pytest.mark.parametrize(
    ("stall", "window", "avg10", "expected"),
    [
        # A negligible stall is below both 1% and 10 seconds.
        (0.99, 100, 0, {"throttled": "info"}),
        (1, 100, 0, THROTTLED),
        (9.99, 10_000, 0, {"throttled": "info"}),
        (10, 10_000, 0, THROTTLED),
        # KEP-2570 calls more than 5% significant, and suspects a livelock above 10%.
        (5, 100, 0, THROTTLED),
        (5.01, 100, 0, STALLED),
        (10, 100, 0, STALLED),
        (10.01, 100, 0, LIVELOCKED),
        # The last 10 seconds count only as far as the stall happened within the window.
        (1, 100, 90, STALLED),
        (1.01, 100, 90, LIVELOCKED),
        # No stall is negligible in a window of unknown length.
        (0.01, None, 0, THROTTLED),
        (9.99, None, 0, THROTTLED),
        (10, None, 0, STALLED),
    ],
)
def test_severity_of_throttling_follows_the_stall(
    stall: float, window: int | None, avg10: float, expected: dict[str, str]
) -> None:
    assert severities(stall, window, avg10, high=1) == expected


@pytest.mark.parametrize("event", ["max", "oom", "oom_kill"])
def test_cgroup_that_reaches_its_limit_is_not_in_a_livelock(event: str) -> None:
    found = severities(50, 100, high=1, **{event: 1})

    assert found.keys() & LIVELOCKED.keys() == STALLED.keys()


@pytest.mark.parametrize(
    ("stall", "ooms", "kills", "severity"),
    [(0.99, 0, 0, "info"), (1, 0, 0, "warning"), (0, 1, 0, "warning"), (0, 0, 1, "warning")],
)
def test_reaching_the_limit_is_harmless_without_a_stall_or_an_oom(
    stall: float, ooms: int, kills: int, severity: str
) -> None:
    assert severities(stall, 100, max=1, oom=ooms, oom_kill=kills)["max-hit"] == severity


@pytest.mark.parametrize(
    ("parent", "child", "code", "counts"),
    [
        ({"high": 3}, {"high": 3}, "throttled", {"/a/b": "3"}),
        ({"high": 4}, {"high": 3}, "throttled", {"/a": "1", "/a/b": "3"}),
        # The parent is read first, so its counter can lag behind.
        ({"high": 2}, {"high": 3}, "throttled", {"/a/b": "3"}),
        ({"low": 4}, {"low": 3}, "low-breached", {"/a/b": "3"}),
        ({"low": 4}, {"low": 0}, "low-breached", {"/a": "4"}),
    ],
)
def test_events_of_a_child_are_not_reported_again_for_its_parent(
    parent: dict[str, int], child: dict[str, int], code: str, counts: dict[str, str]
) -> None:
    deltas = {
        "/a": event_delta(None, CounterSample(events=parent)),
        "/a/b": event_delta(None, CounterSample(events=child)),
    }

    findings = list(event_findings(deltas))

    assert {item.code for item in findings} == {code}
    assert {item.path: item.evidence["actual"] for item in findings} == counts


@pytest.mark.parametrize(
    ("event", "count", "is_removed", "codes"),
    [
        ("high", 1, True, ["throttled"]),
        ("high", 0, True, []),
        ("high", 1, False, []),
        ("oom_kill", 1, False, ["oom-kill"]),
    ],
)
def test_surplus_of_throttling_needs_a_removed_child_but_a_surplus_of_kills_does_not(
    event: str, count: int, is_removed: bool, codes: list[str]
) -> None:
    idle = CounterSample(events={}, local={})
    deltas = {
        "/a": event_delta(idle, CounterSample(events={event: count}, local={})),
        "/a/b": event_delta(idle, None if is_removed else idle),
    }

    assert [item.code for item in event_findings(deltas)] == codes
