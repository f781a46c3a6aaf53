"""The kill on a real kernel: it hits the cgroup that was chosen, whole, or nobody."""

import sys
from typing import Any

import pytest

from tests.support.guest import Guest
from tests.support.watchers import run_watchers


BOTH = ["one", "two"]


@pytest.fixture(scope="module")
def answer(guest: Guest) -> dict[str, Any]:
    """Boot once and go through the scenarios."""
    found = run_watchers(guest, "kill.py", timeout=600)
    sys.stdout.write(f"\nguest: {found['told']}")
    return found


def reports(answer: dict[str, Any], scenario: str) -> list[dict[str, Any]]:
    """Return the reports of kills that were interfered with; the last one had its way."""
    disturbed: list[dict[str, Any]]
    *disturbed, undisturbed = answer[scenario]
    assert len(disturbed) > 20
    assert (undisturbed["outcome"], undisturbed["names"]) == ("killed", BOTH)
    assert undisturbed["alive"] == []
    return disturbed


def test_a_cgroup_that_was_made_again(answer: dict[str, Any]) -> None:
    """Whenever it took the chosen one's path, its process lives; the report names no other."""
    for report in reports(answer, "replaced"):
        assert report["alive"] == ["innocent"]
        if report["outcome"] == "killed":
            assert report["names"] == BOTH
        else:
            assert report["outcome"] in ("gone", "empty")
            assert report["names"] == []


def test_a_pid_that_was_reused(answer: dict[str, Any]) -> None:
    """Whoever has it now lives, and is not reported as killed."""
    for report in reports(answer, "reused"):
        assert report["alive"] == ["innocent"]
        assert report["outcome"] == "killed"
        assert report["names"] in (["two"], BOTH)


def test_a_process_that_moved(answer: dict[str, Any]) -> None:
    """Before the kill it is out of reach; the report says who died."""
    for report in reports(answer, "moved"):
        assert report["outcome"] == "killed"
        assert sorted(report["alive"] + report["names"]) == BOTH


def test_a_fork_bomb(answer: dict[str, Any]) -> None:
    """It dies whole."""
    found = answer["forking"]
    assert (found["outcome"], found["left"], found["populated"]) == ("killed", 0, False)


def test_more_processes_than_descriptors(answer: dict[str, Any]) -> None:
    """All 151 die, and each is counted."""
    found = answer["many"]
    assert (found["outcome"], found["left"], len(found["names"])) == ("killed", 0, 151)


def test_the_leader_of_a_group_that_lives_on(answer: dict[str, Any]) -> None:
    """It counts as killed, although its pid still names the group."""
    found = answer["reaped"]
    assert (found["outcome"], found["names"], found["left"]) == ("killed", ["one"], 0)
    assert found["alive"]


def test_a_write_that_does_not_reach_the_kernel(answer: dict[str, Any]) -> None:
    """Nobody died, and nobody is said to have."""
    found = answer["unreached"]
    assert found["alive"]
    assert (found["outcome"], found["names"], found["left"]) == ("failed", [], 1)


def test_a_process_that_cannot_end(answer: dict[str, Any]) -> None:
    """Its memory is freed by process_mrelease, which alone can do it."""
    found = answer["unending"]
    assert (found["report"]["outcome"], found["report"]["left"]) == ("failed", 1)
    assert found["released"]
    assert not found["released_otherwise"]


def test_ourselves(answer: dict[str, Any]) -> None:
    """A cgroup in which memqos runs is refused, however deep."""
    found = answer["ourselves"]
    assert (found["outcome"], found["error"]) == ("refused", "memqos runs in this cgroup")
    assert found["contains_self"] == {
        "test": True,
        "test/victim": True,
        "test/victim/inner": True,
        "other": False,
        "test/vic": False,
    }
    assert not found["holds_us_later"]


def test_a_threaded_cgroup(answer: dict[str, Any]) -> None:
    """Its processes are listed further up."""
    assert (answer["threaded"]["outcome"], answer["threaded"]["names"]) == ("killed", ["one"])


def test_another_pid_namespace(answer: dict[str, Any]) -> None:
    """Processes that we cannot see die, too."""
    assert answer["strangers"]["outcome"] == "killed"
    assert not answer["strangers"]["alive"]


def test_obstacles(answer: dict[str, Any]) -> None:
    """A mount that is read-only is found at the start."""
    assert answer["obstacles"]["none"] is None
    assert "read-only" in answer["obstacles"]["read-only"]
