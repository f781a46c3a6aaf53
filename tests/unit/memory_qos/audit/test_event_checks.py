"""Tests for the findings about the events and stalls of a measurement window."""

import re

import pytest
from attrs import evolve

from memqos.cgroup.pressure import parse_pressure
from memqos.memory_qos.audit.event_checks import event_findings
from memqos.memory_qos.audit.events import CounterSample, EventDelta, Window, event_delta
from memqos.reporting.advice import Advice
from memqos.reporting.cautions import REQUEST_FOLLOWS_LIMIT
from memqos.reporting.findings import expand_findings
from tests.support.memory_qos.audit_trees import BURSTABLE, CONTAINER, MIB, POD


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


@pytest.mark.parametrize(
    ("waited", "cache", "high", "expected"),
    [
        (97, 0, 99, THROTTLED | {"livelock-suspected": "error"}),
        (10.01, 0, 99, THROTTLED | {"livelock-suspected": "error"}),
        (10, 0, 99, {"throttled": "info"}),
        (97, 1, 99, {"throttled": "info"}),  # Reclaim can bring it down to memory.high.
        (97, 0, None, {"throttled": "info"}),
    ],
)
def test_one_waiting_task_counts_only_if_reclaim_cannot_reach_memory_high(
    waited: float, cache: int, high: int | None, expected: dict[str, str]
) -> None:
    line = "avg10=0.00 avg60=0.00 avg300=0.00 total={}\n"
    sample = CounterSample(
        events={"high": 1},
        pressure=parse_pressure(f"some {line.format(round(waited * 1e6))}full {line.format(9)}"),
        usage=100 * MIB,
        stat={"file": cache * MIB, "active_file": 0, "inactive_file": cache * MIB},
        high=high and high * MIB,
    )
    delta = event_delta(None, sample, Window(0, 100))

    findings = expand_findings(tuple(event_findings({"/app.service": delta})))

    assert {item.code: item.severity for item in findings} == expected
    assert delta.stall_seconds == 9e-6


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


def change(stall: float = 0, limit: int | None = None, **events: int) -> EventDelta:
    """Return a cgroup's own events and its seconds of stall in a window of 100 seconds."""
    line = f"avg10=0.00 avg60=0.00 avg300=0.00 total={round(stall * 1e6)}"
    pressure = parse_pressure(f"some {line}\nfull {line}\n")
    sample = CounterSample(events=events, local=events, pressure=pressure, limit=limit)
    return event_delta(None, sample, Window(0, 100))


REMOVED = event_delta(CounterSample(), None)


@pytest.mark.parametrize(
    ("parent", "child", "problems"),
    [
        (change(oom=1), change(oom_kill=1), [{"oom", "oom-kill"}]),
        (change(oom=1), change(oom=1, oom_kill=1), [{"oom"}, {"oom-kill"}]),
        (change(max=1), change(oom_kill=1), [{"max-hit"}, {"oom-kill"}]),
        (change(7, high=1), change(7), [{"throttled", "pressure"}]),
        (change(7, max=1), change(7), [{"max-hit", "pressure"}]),
        (change(7, high=1), change(7, max=1), [{"throttled"}, {"max-hit", "pressure"}]),
        (change(7), change(7), [{"pressure"}]),
        (change(limit=MIB, max=1), change(limit=MIB, oom=1), [{"max-hit", "oom"}]),
        (change(limit=2 * MIB, max=1), change(limit=MIB, oom=1), [{"max-hit"}, {"oom"}]),
        # The parent's total still includes the events of a removed child.
        (evolve(change(oom=1), events={"oom": 1, "oom_kill": 1}), REMOVED, [{"oom", "oom-kill"}]),
        (
            evolve(change(oom=1), events={"oom": 2, "oom_kill": 1}),
            REMOVED,
            [{"oom-kill"}, {"oom"}],
        ),
    ],
)
def test_kill_or_stall_is_one_problem_with_the_nearest_limit_that_explains_it(
    parent: EventDelta, child: EventDelta, problems: list[set[str]]
) -> None:
    findings = event_findings({"/a": parent, "/a/b": child})

    assert [set(item.codes) for item in findings] == problems


@pytest.mark.parametrize(
    ("total", "child", "severity"),
    [
        ({}, change(), "info"),
        ({}, change(oom_kill=1), "warning"),  # With memory_localevents, there is no total.
        ({"oom_kill": 1}, REMOVED, "warning"),
    ],
)
def test_reaching_the_limit_is_a_warning_after_a_kill_in_a_child(
    total: dict[str, int], child: EventDelta, severity: str
) -> None:
    parent = evolve(change(max=1), events={"max": 1, **total})

    findings = event_findings({"/a": parent, "/a/b": child})

    assert [item.severity for item in findings if item.code == "max-hit"] == [severity]


@pytest.mark.parametrize(
    ("event", "stall", "severity"),
    [("oom_kill", 0, "error"), ("high", 0, "info"), ("high", 1, "warning")],
)
def test_events_of_a_removed_child_are_the_rest_of_the_parents_total(
    event: str, stall: int, severity: str
) -> None:
    parent = evolve(change(stall), local={event: 2}, events={event: 7})

    findings = expand_findings(event_findings({"/a": parent, "/a/b": REMOVED, "/a/c": change()}))

    assert {item.evidence["actual"]: item.severity for item in findings} == {
        "2": severity,
        "5": severity,
    }


@pytest.mark.parametrize(
    ("subtree", "expected"),
    [("/a/removed", [("/a", "oom-kill")]), ("/a/running", [("/a/running", "max-hit")])],
)
def test_kill_in_a_removed_cgroup_is_reported_only_if_that_cgroup_is_selected(
    subtree: str, expected: list[tuple[str, str]]
) -> None:
    parent = evolve(change(), events={"oom_kill": 1, "max": 1})
    deltas = {"/a": parent, "/a/removed": REMOVED, "/a/running": change(max=1)}

    findings = event_findings(deltas, subtrees=[subtree])

    assert [(item.path, item.code) for item in findings] == expected


@pytest.mark.parametrize(("window", "expected"), [(100, {}), (None, {"pressure": "warning"})])
def test_average_from_before_the_window_is_dismissed_only_if_the_window_is_known(
    window: int | None, expected: dict[str, str]
) -> None:
    assert severities(0, window, avg10=50) == expected


def test_stall_is_rounded_to_two_decimals_like_the_kernels_averages() -> None:
    (finding,) = event_findings({"/a": change(7.126)})

    assert finding.evidence["actual"] == "7.13"


def advice_for(path: str, delta: EventDelta) -> Advice:
    """Return the advice for the only cgroup of a node that had events."""
    idle = dict.fromkeys(("/kubepods", BURSTABLE, POD), change())
    (finding,) = event_findings(idle | {path: delta})
    return finding.advice


@pytest.mark.parametrize(
    ("path", "files"),
    [(CONTAINER, [f"/sys/fs/cgroup{CONTAINER}/memory.high"]), ("/app.service", [])],
)
def test_command_that_stops_throttling_is_only_for_a_pod(path: str, files: list[str]) -> None:
    advice = advice_for(path, change(2, high=1))

    assert [command.output_file for command in advice.commands] == files


@pytest.mark.parametrize(
    ("path", "setting"),
    [
        ("/kubepods", "requests.memory"),
        (BURSTABLE, "requests.memory"),
        (CONTAINER, "limits.memory"),
        (CONTAINER.removeprefix("/kubepods"), "limits.memory"),
        ("/app.service", "MemoryMax"),
    ],
)
def test_advice_at_a_limit_changes_the_setting_that_decides_it(path: str, setting: str) -> None:
    advice = advice_for(path, change(oom=1))

    assert setting in advice.explanation
    assert advice.raises_request is (setting == "requests.memory")
    assert (REQUEST_FOLLOWS_LIMIT in advice.side_effects) is (setting == "limits.memory")


@pytest.mark.parametrize("path", [CONTAINER, "/app.service"])
def test_more_protection_raises_a_request_only_in_a_pod(path: str) -> None:
    assert advice_for(path, change(low=1)).raises_request is (path == CONTAINER)


@pytest.mark.parametrize(
    ("path", "setting"),
    [
        (CONTAINER.removeprefix("/kubepods"), "memoryThrottlingFactor"),
        ("/app.service", "MemoryHigh"),
    ],
)
def test_advice_on_throttling_changes_the_setting_behind_memory_high(
    path: str, setting: str
) -> None:
    assert setting in advice_for(path, change(2, high=1)).explanation


@pytest.mark.parametrize(("cache", "sizes"), [(None, []), (MIB - 1, []), (MIB, ["1Mi", "100Mi"])])
def test_reclaimable_memory_has_a_size_from_1_percent_of_the_usage(
    cache: int | None, sizes: list[str]
) -> None:
    rest = cache and 100 * MIB - cache
    delta = evolve(change(2, high=1), usage=100 * MIB, unreclaimable=rest, may_swap=False)

    (finding,) = event_findings({"/a": delta})

    assert re.findall(r"\d+Mi", finding.message) == sizes
