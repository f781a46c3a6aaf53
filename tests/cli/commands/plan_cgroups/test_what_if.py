"""Tests for the options that try a Memory QoS setting without a file."""

import json
from pathlib import Path
from typing import Any

import pytest

from tests.support.commands.program import memqos
from tests.support.kubelet.header import KUBELET_TYPE
from tests.support.memory_qos.audit_command import pod_list
from tests.support.memory_qos.workloads import FACTOR, GATE_OFF, TIERED, plan, workload


pytestmark = pytest.mark.usefixtures("in_tmp_path")


THROTTLE = "--memory-throttling-factor"
PROTECT = "--memory-reservation-policy"
QOS = {"MemoryQoS": True}


@pytest.mark.parametrize(
    ("config", "version", "option", "fields"),
    [
        (FACTOR | TIERED, "1.37", f"{THROTTLE}=0.5", {"memoryThrottlingFactor": 0.5}),
        ({}, "1.34", f"{THROTTLE}=1", {"memoryThrottlingFactor": 1, "featureGates": QOS}),
        (GATE_OFF, "1.37", f"{PROTECT}=TieredReservation", TIERED | {"featureGates": QOS}),
        ({}, "1.36", f"{PROTECT}=None", {"memoryReservationPolicy": "None"}),
        (
            {},
            "1.38",
            f"{PROTECT}=Soft",
            {
                "memoryReservationPolicy": "Soft",
                "featureGates": {"NodeMemoryReservationPolicy": True},
            },
        ),
    ],
)
def test_option_gives_the_values_of_the_edited_file(
    config: dict[str, Any], version: str, option: str, fields: dict[str, Any]
) -> None:
    tried = plan(config, [workload()], f"--kubelet-version={version}", option)
    edited = plan(config | fields, [workload()], f"--kubelet-version={version}")

    assert (tried.code, tried.json["whatIf"]) == (0, fields)
    assert tried.json["cgroups"] == edited.json["cgroups"]


def test_other_feature_gates_are_kept() -> None:
    config = {"featureGates": {"MemoryQoS": False, "NoSuchGate": True}}

    result = plan(config, None, "--kubelet-version=1.37", f"{THROTTLE}=0.9")

    assert [item["code"] for item in result.json["findings"]] == ["gate-invalid"]


def test_option_overrides_only_the_proposed_configuration() -> None:
    Path("next.json").write_text(json.dumps({**KUBELET_TYPE, "memoryThrottlingFactor": 0.8}))

    change = plan(FACTOR, None, "--diff=next.json", f"{THROTTLE}=0.5").json["behavior"][
        "throttling"
    ]

    assert (change["before"], change["after"]) == (FACTOR["memoryThrottlingFactor"], 0.5)


@pytest.mark.parametrize(
    ("options", "code"),
    [
        *((f"{THROTTLE}={value}", 2) for value in ("0", "90", "nan", "high")),
        (f"{THROTTLE}=0.9 --kubelet-version=1.33", 2),
        (f"{PROTECT}=Hard", 2),
        (f"{PROTECT}=TieredReservation --kubelet-version=1.35", 2),
        (f"{PROTECT}=Soft --kubelet-version=1.38 --diff-version=1.37", 2),
        (f"{PROTECT}=Soft --kubelet-version=1.37 --diff-version=1.38", 0),
    ],
)
def test_value_must_suit_the_planned_version(options: str, code: int) -> None:
    assert plan({}, [workload()], *options.split()).code == code


@pytest.mark.parametrize("output", ["text", "table", "github", "junit"])
def test_what_if_is_labeled_once_even_if_quiet(output: str) -> None:
    result = plan({}, [workload()], f"{THROTTLE}=0.9", "-q", output=output)

    assert (result.out + result.err).lower().count("overrides") == 1


def test_what_if_names_each_setting_and_the_missing_file_once() -> None:
    options = (f"{THROTTLE}=0.85", f"{PROTECT}=TieredReservation", "--kubelet-version=1.36")

    result = memqos("plan-cgroups", "-", "--capacity=8Gi", *options, stdin=pod_list(workload()))

    for word in ("overrides", "0.85", "TieredReservation", "MemoryQoS", "--kubelet-config"):
        assert result.out.count(word) == 1
    assert not result.err


def test_screens_for_inactive_memory_qos_name_the_options() -> None:
    without_file = memqos("plan-cgroups", "-", stdin=pod_list(workload()))

    for result in (without_file, plan(GATE_OFF, [workload()], output="text")):
        assert THROTTLE in result.out
        assert PROTECT in result.out


@pytest.mark.parametrize(
    ("config", "options", "asks"),
    [
        ({"featureGates": QOS}, [], True),
        ({"featureGates": QOS}, ["--kubelet-version=1.37"], False),
        ({"featureGates": QOS} | FACTOR, [], False),
        ({}, [], False),
    ],
)
def test_gate_alone_asks_for_an_unknown_version(
    config: dict[str, Any], options: list[str], asks: bool
) -> None:
    notes = plan(config, [workload()], *options).json["notes"]

    assert any(item["needs"] == "kubelet-version" for item in notes) is asks


def test_github_summary_names_the_setting_that_was_tried() -> None:
    options = ("--kubelet-version=1.36", "--diff-version=1.37", f"{THROTTLE}=0.85")

    result = plan({}, [workload()], *options, output="github")

    (summary,) = (line for line in result.out.splitlines() if "title=memqos summary" in line)
    headline, _, _ = summary.partition("%0A")
    assert "0.85" in headline
