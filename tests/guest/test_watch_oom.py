"""Test watch-oom under memory pressure on a real kernel, in each cgroup layout."""

import json
import sys
from typing import Any

import pytest

from tests.support.guest.machine import Guest
from tests.support.guest.watchers import run_watchers


LAYOUTS = ("talos", "cgroupfs", "systemd")
SCENARIOS = ("replayed", "mechanics", "safeguards", *LAYOUTS)
MOUNT = "/sys/fs/cgroup/"
MIB = 1 << 20
# Memory usage of the protected pod; must match the guest script.
SAFE_MIB = 450
# The processes of the memory hog.
HOG = ["bash", "memtool", "memtool", "sleep", "sleep"]
# The minimum of time_since_trigger in the default trigger.
COOLDOWN_NS = 5_000_000_000
PODRUNTIME, SYSTEM = "3", "4"


@pytest.fixture(scope="module")
def results(guest: Guest) -> dict[str, Any]:
    """Run all scenarios in one boot."""
    result = run_watchers(guest, "watch_oom.py", *SCENARIOS, timeout=1800)
    sys.stdout.write(f"\nguest: {result['transcript']}")
    return result


def default_trigger_fires(action: dict[str, Any]) -> bool:
    """Evaluate Talos' default trigger on an action's variables without using memqos."""
    values = json.loads(action["triggerContext"])
    total, average = values["d_qos_memory_full_total"], values["qos_memory_full_avg10"]
    return bool(
        8 * total[SYSTEM] + 4 * total[PODRUNTIME] > 3000
        and average[SYSTEM] + average[PODRUNTIME] > 5
    )


def only_these_are_empty(populated: dict[str, bool], *dead: str) -> bool:
    """Return whether exactly these cgroups are empty."""
    return populated == {path: path not in dead for path in populated}


def test_kernel_oom_killer_does_not_run(results: dict[str, Any]) -> None:
    assert results["oom_kills"] == 0


def test_dry_run_reports_victim_without_killing(results: dict[str, Any]) -> None:
    result = results["talos"]
    assert result["dry_ready"]
    assert result["fired"]
    action = result["dry"]["actions"][0]
    assert default_trigger_fires(action)
    assert (action["outcome"], action["class"]) == ("dry-run", "Besteffort")
    assert action["path"] == MOUNT + result["hog"]
    assert action["processes"] == []
    line = f"trigger fired: would kill {MOUNT}{result['hog']} (score {action['score']:g})\n"
    assert result["dry"]["out"].startswith(line)
    assert all(result["after_dry"].values())


def test_sigterm_stops_watcher_under_pressure(results: dict[str, Any]) -> None:
    result = results["talos"]
    assert result["available_mib"] < 100
    assert result["dry"]["code"] == 0


def test_memory_is_locked_only_with_kill(results: dict[str, Any]) -> None:
    result = results["talos"]
    assert result["locked_kib"] > 0
    assert result["dry_locked_kib"] == 0
    assert "cannot lock" not in result["kill"]["err"]


@pytest.mark.parametrize("layout", LAYOUTS)
def test_services_recover_after_kill(results: dict[str, Any], layout: str) -> None:
    assert results[layout]["recovered"]


def test_replay_matches_live_variables_and_decisions(results: dict[str, Any]) -> None:
    result = results["replayed"]
    assert result["killed"]
    assert result["different"] == []
    assert all(live == replayed for live, replayed in result["fires"])


@pytest.mark.parametrize("layout", LAYOUTS)
def test_default_trigger_kills_only_the_entire_hog(results: dict[str, Any], layout: str) -> None:
    result = results[layout]
    hog = result["hog"]
    assert result["ready"]
    assert result["killed"]
    action = result["kill"]["actions"][0]
    assert default_trigger_fires(action)
    assert (action["outcome"], action["error"]) == ("killed", None)
    assert action["path"] == MOUNT + hog
    assert sorted(action["processes"]) == HOG
    assert only_these_are_empty(result["after_kill"], hog)
    assert result["kill"]["out"].startswith(
        f"trigger fired: killed {MOUNT}{hog} (score {action['score']:g}), 5 processes gone\n"
    )


@pytest.mark.parametrize("layout", LAYOUTS)
def test_larger_protected_pod_is_skipped(results: dict[str, Any], layout: str) -> None:
    action = results[layout]["kill"]["actions"][0]
    assert action["path"] == MOUNT + results[layout]["hog"]
    assert 0 < action["score"] < SAFE_MIB * MIB


@pytest.mark.parametrize("layout", LAYOUTS)
def test_further_kills_need_the_cooldown_and_a_new_stall(
    results: dict[str, Any], layout: str
) -> None:
    # Whether the services still stall after the cooldown depends on the machine's speed.
    result = results[layout]["kill"]
    actions = result["actions"]
    for action in actions[1:]:
        assert json.loads(action["triggerContext"])["time_since_trigger"] > COOLDOWN_NS
        assert default_trigger_fires(action)
    kills = sum(action["outcome"] == "killed" for action in actions)
    assert f'memqos_oom_actions_total{{outcome="killed"}} {kills}.0\n' in result["metrics"]
    assert result["code"] == 0


def test_protected_pod_survives_as_last_candidate(results: dict[str, Any]) -> None:
    result = results["mechanics"]
    large, middle, small = result["paths"]
    assert all(result["before"].values())
    assert result["acted"]
    actions = result["kill"]["actions"][:3]
    assert [(action["outcome"], action["path"]) for action in actions] == [
        ("killed", MOUNT + middle),
        ("killed", MOUNT + small),
        ("none", None),
    ]
    assert result["after"] == {large: True, middle: False, small: False}
    assert 80 * MIB < actions[0]["score"] < 100 * MIB
    assert 70 * MIB < actions[1]["score"] < 90 * MIB


def test_static_pod_and_empty_cgroup_are_skipped_by_default(results: dict[str, Any]) -> None:
    static, empty, ordinary = results["safeguards"]["paths"]
    result = results["safeguards"]["default"]
    first, second = result["actions"][:2]
    assert (first["outcome"], first["path"]) == ("killed", MOUNT + ordinary)
    assert first["skipped"] == {MOUNT + static: "static-pod", MOUNT + empty: "unpopulated"}
    assert second["outcome"] == "none"
    assert result["after"] == {static: True, empty: False, ordinary: False}
    assert f"skipped {MOUNT}{static}," in result["out"]


def test_options_restore_the_choice_of_talos(results: dict[str, Any]) -> None:
    static, empty, _ = results["safeguards"]["paths"]
    actions = results["safeguards"]["talos"]["actions"][:2]
    assert [(action["outcome"], action["path"]) for action in actions] == [
        ("killed", MOUNT + static),
        ("empty", MOUNT + empty),
    ]
