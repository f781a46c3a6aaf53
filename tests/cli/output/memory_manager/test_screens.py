"""Tests for the screen layout of the Memory Manager commands."""

import re
from pathlib import Path

import pytest

from tests.support.commands.fixes import first_fix
from tests.support.commands.frame import check_frame
from tests.support.commands.program import memqos


@pytest.fixture(autouse=True)
def _in_repository(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(Path(__file__).parents[4])


@pytest.mark.parametrize(
    "node", ["nodes/drifted", "nodes/lost-dimm", "nodes/corrupt", "kep-6232", "before-reboot"]
)
@pytest.mark.parametrize(
    "command",
    [
        "validate-checkpoint",
        "rebaseline-checkpoint",
        "derive-tolerance",
        "reserve-memory",
    ],
)
def test_screen_starts_with_the_verdict_and_fits_80_columns(command: str, node: str) -> None:
    result = memqos(command, "--root", f"examples/{node}")

    lines = result.out.splitlines()
    assert lines[0].startswith({0: "OK: ", 1: "FAIL: "}[result.code])
    check_frame(result)
    for line in lines[1:]:
        assert len(line) <= 80 or line.split()[0] in ("kubectl", "memqos", "mv", "sudo")
    for code in re.findall(r"error\[(.+?)\]", result.out):
        assert memqos("explain", code).code == 0


@pytest.mark.parametrize(
    ("output", "row"),
    [
        ("text", "0 1006.6Mi 969.8Mi -36.8Mi none (must match exactly)"),
        ("wide", "0 1055453184 1016893440 -38559744 none (must match exactly)"),
    ],
)
def test_drift_table_has_exact_bytes_only_in_wide_output(output: str, row: str) -> None:
    result = memqos("validate-checkpoint", "--root", "examples/nodes/drifted", "-o", output)

    assert result.out.splitlines()[3].split() == row.split()


@pytest.mark.parametrize("node", ["lost-dimm", "corrupt"])
def test_json_has_no_command_that_moves_the_checkpoint_of_a_running_kubelet(node: str) -> None:
    result = memqos("validate-checkpoint", "--root", f"examples/nodes/{node}", "-o", "json")

    fix = first_fix(result.json)
    assert [step["argv"][0] for step in fix["steps"] if step["argv"]] == [
        "kubectl",
        "mv",
        "kubectl",
    ]
    assert fix["command"] is None


def test_json_has_no_command_if_a_step_edits_the_configuration() -> None:
    options = ("--root", "examples/before-reboot", "--system-reserved", "memory=200Mi")
    remedy = memqos("reserve-memory", *options, "-o", "json").json["advice"]

    assert remedy["command"] is None
    assert any(step["argv"] for step in remedy["steps"])
