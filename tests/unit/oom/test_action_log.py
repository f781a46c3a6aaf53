"""Tests for parsing and formatting action logs."""

import json

import pytest

from memqos.core.expression import NEVER_NS, OOMClass, compile_trigger
from memqos.errors import InputError
from memqos.oom.action_log import (
    ActionRecord,
    append_record,
    evaluate_actions,
    parse_action_log,
    parse_actions,
    record_line,
    trigger_context,
)
from memqos.oom.candidates import SkipReason


def test_context_has_only_used_variables_and_finite_numbers() -> None:
    text = (
        "qos_memory_current[Burstable] > memory_full_avg10 && time_since_trigger > duration('1s')"
    )
    trigger = compile_trigger(text)
    values = {
        "qos_memory_current": {0: 1.5, 1: float("nan"), 4: 2.0},
        "memory_full_avg10": float("inf"),
        "memory_full_avg60": 1.0,
        "time_since_trigger": NEVER_NS,
    }
    assert trigger_context(values, trigger) == (
        '{"qos_memory_current":{"1":0.0},"memory_full_avg10":0.0,'
        '"time_since_trigger":9223372036854775807}'
    )


def test_log_keeps_the_last_50_records() -> None:
    lines: tuple[str, ...] = ()
    for number in range(53):
        record = ActionRecord(id=number, time=0.0, outcome="none", trigger_context="{}")
        lines = append_record(lines, record)
    assert [json.loads(line)["id"] for line in lines] == [str(id_) for id_ in range(3, 53)]


def test_log_lines_survive_a_round_trip() -> None:
    record = ActionRecord(
        id=0, time=0.0, outcome="none", trigger_context="{}", processes=("a\n\u2028\x85b",)
    )
    lines = append_record(append_record((), record), record)
    assert parse_action_log("".join(f"{line}\n" for line in lines)) == lines
    assert parse_action_log("") == ()


@pytest.mark.parametrize("line", ["", "x", "1", "[]", "{}", '{"id": "0"}', "[" * 100_000])
def test_line_that_is_not_a_record_is_rejected(line: str) -> None:
    record = ActionRecord(id=0, time=0.0, outcome="none", trigger_context="{}")
    with pytest.raises(InputError) as caught:
        parse_action_log(f"{record_line(record)}\n{line}\n")
    assert caught.value.line == 2


def test_record_is_one_json_line_with_all_fields() -> None:
    record = ActionRecord(
        id=7,
        time=1.5,
        outcome="killed",
        trigger_context="{}",
        score=2.0,
        path="/sys/fs/cgroup/x",
        oom_class=OOMClass.BURSTABLE,
        processes=("sleep 60",),
        skipped=(("/sys/fs/cgroup/y", SkipReason.STATIC_POD),),
    )
    assert json.loads(record_line(record)) == {
        "id": "7",
        "time": 1.5,
        "outcome": "killed",
        "path": "/sys/fs/cgroup/x",
        "class": "Burstable",
        "score": 2.0,
        "processes": ["sleep 60"],
        "error": None,
        "skipped": {"/sys/fs/cgroup/y": "static-pod"},
        "triggerContext": "{}",
    }
    assert "\n" not in record_line(record)


@pytest.mark.parametrize(
    ("score", "expected"),
    [
        (float("inf"), "Infinity"),
        (float("-inf"), "-Infinity"),
        (float("nan"), "NaN"),
    ],
)
def test_non_finite_score_is_written_as_a_string(score: float, expected: str) -> None:
    record = ActionRecord(id=0, time=0.0, outcome="killed", trigger_context="{}", score=score)

    def refuse(name: str) -> None:
        raise AssertionError(name)

    assert json.loads(record_line(record), parse_constant=refuse)["score"] == expected


def test_long_process_list_is_truncated() -> None:
    names = tuple(f"\x01 {number} {'x' * 4000}" for number in range(3000))
    record = ActionRecord(id=0, time=0.0, outcome="killed", trigger_context="{}", processes=names)
    line = record_line(record)
    assert len(line) < 70_000
    processes = json.loads(line)["processes"]
    assert processes[:-1] == list(names[: len(processes) - 1])
    assert processes[-1] == f"and {3000 - len(processes) + 1} more"


def test_non_utf8_process_name_survives_a_round_trip() -> None:
    name = b"caf\xe9 \xc3\xa9".decode("utf-8", "surrogateescape")
    record = ActionRecord(
        id=0, time=0.0, outcome="killed", trigger_context="{}", path=name, processes=(name,)
    )
    line = record_line(record).encode()
    assert b"caf\\udce9 \xc3\xa9" in line
    assert json.loads(line)["processes"] == [name]


def test_talosctl_table_is_rejected() -> None:
    table = "NODE NAMESPACE TYPE ID VERSION\n192.0.2.1 runtime OOMAction 3 1\n"
    with pytest.raises(InputError, match="pass the output of 'talosctl get oomactions -o yaml'"):
        parse_actions(table)


def test_only_the_logged_waits_add_up_across_missing_records_without_times() -> None:
    trigger = compile_trigger("time_since_trigger > duration('5s')")
    three_seconds = json.dumps({"time_since_trigger": 3 * 10**9})
    actions = [
        ActionRecord(id=number, time=None, outcome="killed", trigger_context=three_seconds)
        for number in (0, 10, 20)
    ]

    cycles = evaluate_actions(trigger, actions)

    assert [cycle.outcome == "fire" for cycle in cycles] == [True, False, True]
