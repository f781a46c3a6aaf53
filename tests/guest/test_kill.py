"""Verify on a real kernel that a kill affects the entire selected cgroup and nothing else."""

import sys
from typing import Any

import pytest

from tests.support.guest.machine import Guest
from tests.support.guest.watchers import run_watchers


BOTH = ["one", "two"]


@pytest.fixture(scope="module")
def results(guest: Guest) -> dict[str, Any]:
    """Run all scenarios in one boot."""
    result = run_watchers(guest, "kill.py", timeout=600)
    sys.stdout.write(f"\nguest: {result['transcript']}")
    return result


def reports(results: dict[str, Any], scenario: str) -> list[dict[str, Any]]:
    """Return the kill reports of a race scenario. The last kill was undisturbed."""
    kills: list[dict[str, Any]] = results[scenario]
    *disturbed, undisturbed = kills
    assert len(disturbed) > 20
    assert (undisturbed["outcome"], undisturbed["names"]) == ("killed", BOTH)
    assert undisturbed["alive"] == []
    return disturbed


def test_kill_spares_recreated_cgroup(results: dict[str, Any]) -> None:
    for report in reports(results, "replaced"):
        assert report["alive"] == ["innocent"]
        if report["outcome"] == "killed":
            assert report["names"] == BOTH
        else:
            assert report["outcome"] in ("gone", "empty")
            assert report["names"] == []


def test_kill_spares_process_with_reused_pid(results: dict[str, Any]) -> None:
    for report in reports(results, "reused"):
        assert report["alive"] == ["innocent"]
        assert report["outcome"] == "killed"
        assert report["names"] in (["two"], BOTH)


def test_kill_spares_process_that_left_the_cgroup(results: dict[str, Any]) -> None:
    for report in reports(results, "moved"):
        assert report["outcome"] == "killed"
        assert sorted(report["alive"] + report["names"]) == BOTH


def test_kill_terminates_entire_fork_bomb(results: dict[str, Any]) -> None:
    result = results["forking"]
    assert (result["outcome"], result["left"], result["populated"]) == ("killed", 0, False)


def test_kill_counts_processes_beyond_descriptor_limit(results: dict[str, Any]) -> None:
    result = results["many"]
    assert (result["outcome"], result["left"], len(result["names"])) == ("killed", 0, 151)


def test_kill_counts_leader_of_surviving_process_group(results: dict[str, Any]) -> None:
    result = results["reaped"]
    assert (result["outcome"], result["names"], result["left"]) == ("killed", ["one"], 0)
    assert result["alive"]


def test_ineffective_write_reports_no_kill(results: dict[str, Any]) -> None:
    result = results["unreached"]
    assert result["alive"]
    assert (result["outcome"], result["names"], result["left"]) == ("failed", [], 1)


def test_kill_releases_memory_of_uninterruptible_process(results: dict[str, Any]) -> None:
    result = results["unending"]
    assert (result["report"]["outcome"], result["report"]["left"]) == ("failed", 1)
    assert result["released"]
    assert not result["released_otherwise"]


def test_kill_rejects_own_cgroup(results: dict[str, Any]) -> None:
    result = results["ourselves"]
    assert (result["outcome"], result["error"]) == ("refused", "memqos runs in this cgroup")
    assert result["contains_self"] == {
        "test": True,
        "test/victim": True,
        "test/victim/inner": True,
        "other": False,
        "test/vic": False,
    }
    assert result["unlisted"] == "refused"
    assert not result["holds_us_later"]


def test_kill_includes_threaded_child_cgroup(results: dict[str, Any]) -> None:
    assert (results["threaded"]["outcome"], results["threaded"]["names"]) == ("killed", ["one"])


def test_kill_includes_other_pid_namespaces(results: dict[str, Any]) -> None:
    assert results["strangers"]["outcome"] == "killed"
    assert not results["strangers"]["alive"]


def test_preflight_detects_read_only_mount(results: dict[str, Any]) -> None:
    assert results["obstacles"]["none"] is None
    assert "read-only" in results["obstacles"]["read-only"]
