"""Compare memqos with captures of the real OOM controller of Talos 1.13.9."""

import re
from pathlib import Path
from typing import Any

import pytest

from tests.support.commands.program import memqos


CAPTURES = Path(__file__).parents[2] / "data" / "talos-controller"
#: How many actions Talos recorded in each scenario.
ACTIONS = {
    "besteffort-leak": 6,
    "burstable-leak": 7,
    "custom-policy": 2,
    "extension-leak": 1,
    "guaranteed-hog": 8,
    "harmless-churn": 0,
    "kills-blocked": 3,
    "only-limited-pods": 3,
}


def replay(scenario: str) -> Any:
    recording, config = (
        CAPTURES / scenario / "record.jsonl.gz",
        CAPTURES / scenario / "current.yaml",
    )
    options = (f"--config={config}", "--talos-version=1.13.9", "-o", "json")
    return memqos("replay-oom", recording, *options).json["summary"]


def explain(scenario: str, log: str) -> Any:
    capture = CAPTURES / scenario
    return memqos("explain-oom", capture / log, "-f", capture / "pods.json", "-o", "json").json[
        "findings"
    ]


@pytest.mark.parametrize("scenario", ACTIONS)
def test_replay_fires_as_often_as_talos(scenario: str) -> None:
    assert len(replay(scenario)["fires"]) == ACTIONS[scenario]


@pytest.mark.parametrize("scenario", ["custom-policy", "extension-leak", "kills-blocked"])
def test_replay_selects_the_victims_of_talos(scenario: str) -> None:
    log = (CAPTURES / scenario / "controller-runtime.log").read_text()
    victims = re.findall(r'Sending SIGKILL to cgroup .*"cgroup": "(.*?)"', log)

    assert len(victims) == ACTIONS[scenario]
    assert replay(scenario)["victims"] == victims


@pytest.mark.parametrize("log", ["actions.yaml", "controller-runtime.log", "dmesg.txt.gz"])
@pytest.mark.parametrize("scenario", [name for name, count in ACTIONS.items() if count])
def test_advice_blames_neither_kubelet_nor_the_runtime(scenario: str, log: str) -> None:
    fixes = " ".join(finding["advice"]["explanation"] for finding in explain(scenario, log))

    assert fixes
    assert not re.search("kubelet|container runtime|containerd", fixes)


def test_logged_kill_of_a_pod_does_not_hide_the_shortage_in_its_status() -> None:
    findings = explain("guaranteed-hog", "controller-runtime.log")

    assert [item["code"] for item in findings if item["container"] == "web"] == ["overcommitted"]
