"""A replay's headline and notes must agree with its table."""

import json
from pathlib import Path

import pytest

from memqos_cli.output.oom.labels import score_labels
from tests.support.commands.cases import CASES
from tests.support.commands.program import memqos
from tests.support.oom.commands import unwrap


CASE = CASES / "replay-oom/needless-kill-is-named-by-uid"
RECORDING = CASE / "recording.jsonl"
PODS = ("-f", str(CASE / "pods.yaml"))


@pytest.mark.parametrize("options", [(), PODS, (*PODS, "-o", "wide")], ids=["UID", "name", "wide"])
def test_note_has_the_name_and_the_clock_of_the_table(options: tuple[str, ...]) -> None:
    samples = map(json.loads, RECORDING.read_text().splitlines())
    dated = "\n".join(json.dumps(item | {"time": 1_800_000_000 + item["t"]}) for item in samples)
    out = memqos("replay-oom", "-", "--interval", "3s", *options, stdin=dated.encode()).out
    *_, row = (line for line in out.splitlines() if line.startswith("2027-"))
    time, name, *_ = (cell.strip() for cell in row.split("  ") if cell)
    assert time == "2027-01-15 08:00:09 UTC"
    assert f"again at {time}" in unwrap(out)
    assert f"killing {name} may" in unwrap(out)


@pytest.mark.parametrize(("current", "proposed"), [("1.0", "0.0"), ("0.0", "1.0"), ("0.0", "0.0")])
def test_comparison_says_if_no_pod_can_be_killed(
    tmp_path: Path, current: str, proposed: str
) -> None:
    config = tmp_path / "oom.yaml"
    config.write_text(
        f"apiVersion: v1alpha1\nkind: OOMConfig\ncgroupRankingExpression: {proposed}"
    )
    options = ("--interval", "3s", "--ranking", current, "--diff", config)
    assert "no pod" in memqos("replay-oom", RECORDING, *options).out.splitlines()[0].lower()


def test_column_of_scores_has_one_notation() -> None:
    assert score_labels([2.0**24, 110592.0, 0.5, None]) == ["16Mi", "108Ki", "0.5", "-"]
    assert score_labels([5000.0, 1.0]) == ["5000", "1"]
