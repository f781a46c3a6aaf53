"""Tests that a pod process named kubelet cannot influence commands that run as root."""

import json
from pathlib import Path

import pytest

from tests.guest.scripts.hostile_pod import COMMANDS, SECRET
from tests.guest.scripts.kubelet import CHECKPOINT
from tests.support.commands.program import memqos
from tests.support.docs.examples import EXAMPLES
from tests.support.guest.machine import Guest, GuestResult


SCRIPT = Path(__file__).parent / "scripts" / "hostile_pod.py"

each_user = pytest.mark.parametrize("user", ["root", "nobody"])


@pytest.fixture(scope="module")
def result(guest: Guest) -> GuestResult:
    """Run all scenarios in one boot."""
    files = {"collect.sh": (EXAMPLES / "collect.sh").read_bytes()}
    result = guest.run(SCRIPT, files=files, timeout=900)
    assert result.status == 0, result.stderr
    return result


@each_user
def test_nothing_of_the_pod_is_executed_or_read(result: GuestResult, user: str) -> None:
    results = json.loads(result.files["answer"])[user]

    assert results["accessed_by_pod"] == ["kubelet"]  # shows that an execution is detected
    assert results["accessed"] == []


@each_user
def test_only_the_checkpoint_and_its_backup_change(result: GuestResult, user: str) -> None:
    backup = json.loads(result.files[f"{user}.rebaseline"])["backup"]

    assert json.loads(result.files["answer"])[user]["changed"] == [str(CHECKPOINT), backup]


@each_user
def test_no_output_contains_the_secret(result: GuestResult, user: str) -> None:
    for command in COMMANDS:
        assert SECRET.encode() not in result.files[f"{user}.{command}"]
        assert SECRET.encode() not in result.files[f"{user}.{command}.err"]


@each_user
def test_verdicts_equal_those_without_the_pod(result: GuestResult, user: str) -> None:
    exit_codes = json.loads(result.files["answer"])[user]["exit_codes"]

    assert exit_codes == {"collect": 0, "snapshot": 0, "validate": 1, "rebaseline": 0}
    for command in ("validate", "rebaseline"):
        assert result.files[f"{user}.{command}"] == result.files[f"alone.{command}"]


@pytest.mark.parametrize("archive", ["collect", "snapshot"])
@each_user
def test_archive_gives_the_verdict_without_the_pod(
    result: GuestResult, user: str, archive: str
) -> None:
    command = ("validate-checkpoint", "--root", "-", "-o", "json")
    alone = memqos(*command, stdin=result.files[f"alone.{archive}"]).json

    assert alone["reason"] == "total-differs"
    assert memqos(*command, stdin=result.files[f"{user}.{archive}"]).json == alone


def test_unit_program_is_run_only_if_no_pod_can_choose_it(result: GuestResult) -> None:
    results = json.loads(result.files["answer"])["unit"]

    assert results["versions"] == {
        "trusted": "1.38",
        **dict.fromkeys(("pod-owned", "shared-directory", "script", "process"), "1.37"),
    }
    assert results["accessed"] == []
