"""Tests for replaying with another policy than the one that was recorded."""

from pathlib import Path
from typing import Any

import pytest

from hack.generate_example_actions import RECORDINGS, action_records, example
from memqos.core.policy import DEFAULT_TRIGGER
from memqos.oom.config import parse_oom_config
from memqos.oom.recording import replay
from memqos.oom.replay_summary import summarize
from memqos.oom.samples import Sample
from tests.support.commands.program import memqos
from tests.support.oom.commands import config_file
from tests.support.oom.talos_actions import action


DOUBLED_WAIT = DEFAULT_TRIGGER.replace('"5s"', '"10s"')
ACTIONS = RECORDINGS / "actions.yaml"


def steady_minute(rate: int) -> list[Sample]:
    """Return samples 500ms apart, in which System stalls for `rate` microseconds per second."""
    samples = []
    for number in range(120):
        line = f"avg10=6.00 avg60=0.00 avg300=0.00 total={number * rate // 2}\n"
        tree = {
            "init": {},
            "podruntime": {},
            "kubepods/burstable": {},
            "system": {"memory.pressure": f"some {line}full {line}"},
        }
        samples.append(Sample(number / 2, tree, {}))
    return samples


def fired(*records: str) -> list[int]:
    """Return the IDs of the actions for which the trigger with the doubled wait fires."""
    result = memqos(
        "replay-oom", "-", "--trigger", DOUBLED_WAIT, "-o", "json", stdin="".join(records).encode()
    )
    return [
        int(item["id"])
        for item in result.json["actions"]
        if item["verdicts"][0]["outcome"] == "fire"
    ]


@pytest.mark.parametrize("milliseconds", [100, 250, 500, 2000])
@pytest.mark.parametrize(("rate", "count"), [(250, 0), (500, 11)])
def test_interval_does_not_change_whether_steady_pressure_fires(
    milliseconds: int, rate: int, count: int
) -> None:
    config = parse_oom_config(interval_ns=milliseconds * 10**6)

    assert len(summarize(replay(config, steady_minute(rate))).fires) == count


@pytest.mark.parametrize(
    ("milliseconds", "used"), [(449, 500), (450, 450), (550, 550), (551, 500)]
)
def test_interval_within_a_tenth_of_the_spacing_is_used(milliseconds: int, used: int) -> None:
    samples = steady_minute(500)
    del samples[2:9]  # One stall of the recorder does not move the median.

    _, step, *_ = replay(parse_oom_config(interval_ns=milliseconds * 10**6), samples)

    assert step.values["d_qos_memory_full_total"][4] == pytest.approx(250_000 / used)


def test_recording_and_its_actions_agree_on_a_doubled_wait() -> None:
    samples = steady_minute(500)
    records = action_records(replay(parse_oom_config(), samples))

    recorded = summarize(replay(parse_oom_config(trigger=DOUBLED_WAIT), samples))

    assert len(fired(records)) == len(recorded.fires) == 6


def test_doubled_wait_fires_for_every_second_action_although_ids_sort_as_text() -> None:
    records = [action(number, number * 5.5) for number in sorted(range(50), key=str)]

    assert sorted(fired(*records)) == list(range(0, 50, 2))


def test_each_node_has_its_own_wait() -> None:
    records = [action(number, number * 5.5, node=node) for number in range(3) for node in "ab"]

    assert fired(*records) == [0, 0, 2, 2]


@pytest.mark.parametrize(
    ("number", "seconds", "expected"),
    [(8, 11, [7]), (9, 11, [7, 9]), (9, 9, [7]), (1, 9, [7, 1])],
    ids=["next record", "long gap", "short gap", "restart"],
)
def test_creation_time_counts_only_across_missing_records(
    number: int, seconds: int, expected: list[int]
) -> None:
    assert fired(action(7, 0), action(number, seconds)) == expected


def test_comparison_has_both_totals_and_does_not_grow_with_the_log(tmp_path: Path) -> None:
    config = config_file(tmp_path, triggerExpression=DOUBLED_WAIT, cgroupRankingExpression="1.0")

    def screen(count: int) -> list[str]:
        log = "".join(action(n, n * 5.5, program=f"job{n}") for n in range(count))
        path = tmp_path / "actions.json"
        path.write_text(log)
        return memqos("replay-oom", path, "--diff", config).out.splitlines()

    lines = screen(50)

    assert "proposed trigger would fire for 25 of 50" in lines[0]
    assert "current trigger would fire for 50 of 50" in lines[1]
    assert len(lines) == len(screen(20))


@pytest.mark.parametrize(
    "change", [{"cgroupRankingExpression": "1.0"}, {"strictCgroupClassOrdering": False}]
)
def test_actions_cannot_compare_the_choice_of_the_victim(
    tmp_path: Path, change: dict[str, Any]
) -> None:
    config = config_file(tmp_path, triggerExpression=DEFAULT_TRIGGER.replace("\n", " "), **change)

    result = memqos("replay-oom", ACTIONS, "--diff", config)

    assert result.code == 3
    assert "select-victim" in result.err
    assert memqos("replay-oom", ACTIONS, "--config", config).code == 0


def test_actions_cannot_test_the_class_ordering() -> None:
    assert memqos("replay-oom", ACTIONS, "--no-strict-class-order").code == 3


@pytest.mark.parametrize(
    "option",
    [
        "--interval=1s",
        "--time-since-trigger=1s",
        "--layout=talos",
        "--runtime-cgroup=a",
        "--system-cgroup=a",
        "--sum-children",
        "--follow-kills",
        "--skip-unpopulated",
        "--skip-unknown-limit",
        "--protect-uid=5f0c9a1e",
        "--unless-available=1Gi",
    ],
)
def test_options_for_a_recording_are_refused_with_actions(option: str) -> None:
    result = memqos("replay-oom", ACTIONS, option)

    assert result.code == 2
    assert f"{option.partition('=')[0]} needs a recording" in result.err


@pytest.mark.parametrize(
    ("stated", "options", "outcome"),
    [
        ("", (), "fire"),
        ("", ("--talos-version=1.13",), "fire"),
        ("", ("--talos-version=1.13.6",), "no-fire"),
        ("---\ntalosVersion: v1.13.6\n", (), "no-fire"),
    ],
)
def test_proposal_without_a_version_runs_on_the_current_one(
    tmp_path: Path, stated: str, options: tuple[str, ...], outcome: str
) -> None:
    current = tmp_path / "current.yaml"
    current.write_text("version: v1alpha1\nmachine: {install: {image: 'installer:v1.13.2'}}\n")
    # Talos 1.13.2 ignores a trigger without a ranking.
    patch = f"apiVersion: v1alpha1\nkind: OOMConfig\ntriggerExpression: 'false'\n{stated}"

    result = memqos(
        "replay-oom",
        ACTIONS,
        "--config",
        current,
        "--diff=-",
        "-o",
        "json",
        *options,
        stdin=patch.encode(),
    )

    assert result.json["actions"][0]["verdicts"][1]["outcome"] == outcome
    assert result.out.count("ignores Guaranteed pods") == 1


def test_pod_list_is_not_ignored_silently_with_talos_actions() -> None:
    result = memqos("replay-oom", ACTIONS, "-f", RECORDINGS / "pods.yaml")

    assert result.code == 0
    assert "-f is ignored" in result.err
    assert not memqos("replay-oom", ACTIONS).err


def test_example_actions_are_derived_from_the_storm_recording() -> None:
    assert ACTIONS.read_text(encoding="utf-8") == example()


def test_example_patch_still_stops_the_storm() -> None:
    result = memqos(
        "replay-oom",
        RECORDINGS / "storm.jsonl.gz",
        "--diff",
        RECORDINGS / "patch.yaml",
        "-o",
        "json",
    ).json

    assert result["compared"]["summary"]["fires"] == result["summary"]["fires"] != []


@pytest.mark.parametrize("log", [ACTIONS, RECORDINGS / "storm.jsonl.gz"], ids=["log", "recording"])
@pytest.mark.parametrize(("option", "code"), [("--config", 0), ("--diff", 3)])
@pytest.mark.parametrize(
    ("field", "text"), [("triggerExpression", "false"), ("cgroupRankingExpression", "1.0")]
)
def test_ignored_expression_is_unknown_only_in_a_proposal(
    tmp_path: Path, log: Path, option: str, code: int, field: str, text: str
) -> None:
    config = config_file(tmp_path, **{field: text})

    result = memqos("replay-oom", log, option, config, "--talos-version=1.13.2")

    assert result.code == code
    assert (field in result.out.splitlines()[0]) is (option == "--diff")
    assert (result.out + result.err).count("unless") == 1


def test_patch_that_replaces_an_ignored_trigger_is_tested(tmp_path: Path) -> None:
    current = config_file(tmp_path, triggerExpression="false")
    options = ("--config", current, "--diff", RECORDINGS / "patch.yaml", "--talos-version=1.13.2")

    assert memqos("replay-oom", ACTIONS, *options).code == 0


def test_trigger_that_cannot_be_evaluated_has_no_count() -> None:
    trigger = "--trigger=memory_full_avg10 > 1.0"

    text = memqos("replay-oom", "-", trigger, stdin=action(0, 0).encode()).out

    assert ["192.0.2.21", "agent", "1", "-"] in map(str.split, text.splitlines())
