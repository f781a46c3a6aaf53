"""Tests for counting a kill once, and finding its cause, with the OOM Events of a node."""

from datetime import UTC, datetime, timedelta
from typing import Any
from unittest.mock import Mock

import pytest

from memqos import explain_oom
from memqos.formats.timestamps import parse_timestamp
from memqos.triage.postmortem.parsing import node_events
from tests.support.oom.logs import killed_pod, log_text, node_report


FULL, AT_LIMIT = "Out of memory", "Memory cgroup out of memory"
COMBINED = "(combined from similar events): "


def at(second: int) -> str:
    """Return a time relative to the end of a `killed_pod`."""
    return f"{datetime(2026, 1, 1, tzinfo=UTC) + timedelta(seconds=second):%FT%TZ}"


def event(reason: str, message: str, second: int, node: str = "node") -> dict[str, Any]:
    return {
        "apiVersion": "v1",
        "kind": "Event",
        "involvedObject": {"kind": "Node", "name": node},
        "reason": reason,
        "message": message,
        "lastTimestamp": at(second),
    }


def system_oom(second: int = 0, pid: int = 8, name: str = "server", node: str = "node") -> Any:
    message = f"System OOM encountered, victim process: {name}, pid: {pid}"
    return event("SystemOOM", message, second, node)


def detected(scope: str, pid: int = 8, name: str = "server", score: int = 900) -> Any:
    sizes = "total-vm:9000kB, anon-rss:8000kB, file-rss:4kB, shmem-rss:0kB, UID:0 pgtables:64kB"
    message = f"{scope}: Killed process {pid} ({name}) {sizes} oom_score_adj:{score}"
    return event("OOMKilling", message, 0)


def ended(name: str = "web", reason: str = "OOMKilled", second: int = 0) -> Any:
    pod = killed_pod(name, uid=name)
    state = pod["status"]["containerStatuses"][0]["lastState"]["terminated"]
    state.update(reason=reason, finishedAt=at(second))
    return pod


def causes(*objects: Any, log: str | None = None) -> list[tuple[str, str]]:
    kills = explain_oom(log, list(objects)).kills
    return [(kill.workload, kill.diagnoses[0].code) for kill in kills]


@pytest.mark.parametrize("reason", ["OOMKilled", "Error"])
@pytest.mark.parametrize(
    "events",
    [
        [system_oom(-5)],
        [system_oom(5)],
        [detected(FULL)],
        [detected(FULL), system_oom(), system_oom(600)],
        [detected(FULL, 7, "app"), detected(FULL), detected(FULL, 9), system_oom(-1)],
        [system_oom() | {"message": "System OOM encountered"}],
        [system_oom() | {"message": COMBINED + system_oom()["message"]}],
        [system_oom(600) | {"count": 2, "firstTimestamp": at(0)}],
    ],
    ids=["before", "after", "detector", "repeats", "group", "no-pid", "combined", "counted"],
)
def test_event_of_a_full_node_and_a_container_are_one_kill(reason: str, events: list[Any]) -> None:
    analysis = explain_oom(None, [ended(reason=reason), *events])

    (kill,) = analysis.kills
    (cause,) = kill.diagnoses
    assert (kill.pod, kill.event.count, cause.code) == ("default/web", 1, "overcommitted")
    assert not cause.evidence["certain"]
    assert (cause.advice.raises_request, cause.advice.edits) == (True, ())
    assert "journalctl" in str(cause.advice.steps[0].command)
    assert ("OOMKilled" in kill.message) is (reason == "OOMKilled")
    assert analysis.exits == ()


@pytest.mark.parametrize("other", [system_oom(-6), system_oom(6), system_oom(node="other")])
def test_event_of_another_time_or_node_is_another_kill(other: Any) -> None:
    alone = ("server", "overcommitted")

    assert set(causes(ended(), other)) == {("default/web", "process-memory"), alone}
    assert causes(ended(reason="Error"), other) == [alone]


@pytest.mark.parametrize("others", [[], [detected(AT_LIMIT, 9, "sh")], [system_oom()]])
def test_event_that_quotes_a_limit_changes_no_advice(others: list[Any]) -> None:
    (kill,) = explain_oom(None, [ended(), detected(AT_LIMIT), *others]).kills

    assert kill.diagnoses == explain_oom(None, [ended()]).kills[0].diagnoses


@pytest.mark.parametrize(
    "events",
    [
        [system_oom(-3, 7, "agent"), system_oom(-1)],
        [system_oom(0, 7, "agent"), system_oom(-1, name="app")],
        [system_oom(0, 7, "agent"), system_oom(-1, name="web")],
        [detected(FULL, 7, "agent", score=0), system_oom(), detected(FULL)],
        [detected(AT_LIMIT), detected(AT_LIMIT, 7, "agent") | {"lastTimestamp": at(3)}],
    ],
    ids=["nearest", "name-of-container", "name-of-workload", "other-score", "later"],
)
def test_daemon_that_was_killed_in_the_same_shortage_is_reported(events: list[Any]) -> None:
    assert {name for name, _ in causes(ended(), *events)} == {"agent", "default/web"}


def test_one_event_explains_the_marked_container_and_not_an_exit_next_to_it() -> None:
    analysis = explain_oom(None, [ended("probed", "Error"), ended(second=1), system_oom()])

    assert [kill.pod for kill in analysis.kills] == ["default/web"]
    assert [finding.pod for finding in analysis.exits] == ["Pod/default/probed"]


def test_replicas_with_the_same_score_each_get_their_event() -> None:
    exits = ended("a", "Error"), ended("b", "Error")

    found = causes(*exits, detected(FULL, 7), detected(FULL, 8))

    assert found == [("default/a", "overcommitted"), ("default/b", "overcommitted")]


def test_no_victim_of_a_shortage_gets_a_higher_limit_if_an_event_is_missing() -> None:
    found = causes(ended("a"), ended("b", second=2), system_oom())

    assert found == [("default/a", "overcommitted"), ("default/b", "overcommitted")]


def test_exit_that_becomes_a_kill_keeps_its_place_in_time() -> None:
    found = causes(ended("late", second=60), ended("early", "Error"), system_oom())

    assert [name for name, _ in found] == ["default/early", "default/late"]


def test_container_stands_for_one_kill_of_a_combined_event() -> None:
    combined = system_oom() | {"message": COMBINED + system_oom()["message"], "count": 3}

    assert explain_oom(None, [ended(), combined]).count_events() == "3 OOM kills"


def test_repeat_is_dated_by_the_first_event_and_explains_no_later_kill() -> None:
    kills = explain_oom(None, [system_oom(0), system_oom(-600), ended()]).kills

    found = [(kill.event.when, kill.diagnoses[0].code) for kill in kills]
    assert found == [(at(-600), "overcommitted"), (at(0), "process-memory")]


@pytest.mark.parametrize("other", [{"pid": 9}, {"name": "other"}, {"node": "other"}])
def test_events_with_another_victim_are_no_repeats(other: dict[str, Any]) -> None:
    assert len(causes(system_oom(), system_oom(**other))) == 2


def test_name_of_a_process_cannot_forge_its_pid() -> None:
    (kill,) = explain_oom(None, [system_oom(name="a\n, pid: 1")]).kills

    assert [(process.name, process.pid) for process in kill.event.processes] == [
        ("a\n, pid: 1", 8)
    ]


@pytest.mark.parametrize(
    ("events", "count"),
    [
        ([system_oom(name="app")], 1),
        ([system_oom(name="other")], 2),
        ([system_oom(name="app"), system_oom(name="app", node="other")], 3),
        ([event("SystemOOM", "System OOM encountered", 0, node) for node in "ab"], 3),
    ],
    ids=["same-process", "other-process", "two-nodes", "no-pid"],
)
def test_log_of_an_unknown_node_stands_only_for_its_own_victim(
    events: list[Any], count: int
) -> None:
    log = log_text(node_report(7000))  # The victim is app, with PID 8.

    assert len(causes(*events, system_oom(pid=1, node="third"), log=log)) == count + 1


def test_events_are_not_compared_with_each_other(monkeypatch: pytest.MonkeyPatch) -> None:
    compared = []
    monkeypatch.setattr(node_events, "_may_report", lambda *pair, **_: compared.append(pair))
    events = [system_oom(pid=pid) for pid in range(1, 301)]

    assert len(causes(*events, log=log_text(node_report(7000)))) == 301
    assert len(compared) == 1


def test_containers_are_not_compared_with_each_event(monkeypatch: pytest.MonkeyPatch) -> None:
    parse = Mock(wraps=parse_timestamp)
    monkeypatch.setattr("memqos.triage.postmortem.parsing.timeline.parse_timestamp", parse)

    def lookups(count: int) -> int:
        parse.reset_mock()
        pods = [ended(f"web{number}") for number in range(count)]
        assert len(causes(*pods, *(system_oom(pid=pid + 1) for pid in range(count)))) == count
        return parse.call_count

    assert 0 < lookups(100) <= 2 * lookups(50)
