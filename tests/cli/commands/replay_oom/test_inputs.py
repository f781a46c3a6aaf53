"""Tests for ``memqos replay-oom`` on recordings and action logs from public reports."""

import gzip
import json
import shutil
import subprocess
from pathlib import Path
from typing import Any

import pytest

from tests.support.commands.program import CommandResult, memqos
from tests.support.oom.talos_actions import action


ROOT = Path(__file__).parents[4]
REPORTS = ROOT / "tests/data/inputs/oom"
POD = "kubepods-besteffort-pod11111111_1111_4111_8111_111111111111.slice"


def replay(name: str, *arguments: str | Path) -> Any:
    """Replay a recording at the interval at which it was made."""
    words = ("replay-oom", REPORTS / name, "--interval", "500ms", *arguments, "-o", "json")
    return memqos(*words).json


def test_config_embedded_in_talosctl_output_is_applied() -> None:
    since = ("--time-since-trigger", "5500ms")
    config = ("--config", REPORTS / "config-fetched.yaml")
    assert replay("recording-bare-slices.jsonl", *since)["summary"]["fires"] == [0.5]
    assert replay("recording-bare-slices.jsonl", *since, *config)["summary"]["fires"] == []


def test_slices_without_units_are_read_directly() -> None:
    result = replay("recording-bare-slices.jsonl", "--metrics")
    metrics = result["steps"][1]["metrics"]
    assert metrics["d_qos_memory_full_total"] == {
        **dict.fromkeys(("Besteffort", "Burstable", "Guaranteed"), 0.0),
        "System": 400.0,
        "Podruntime": 200.0,
    }
    assert result["sources"]["System"] == ["init.scope", "system.slice"]
    assert result["sources"]["Podruntime"] == ["runtime.slice"]


def test_units_are_summed_only_on_request() -> None:
    """Eight services each stall 0.7% of the time, and their slice stalls 1%."""
    name = "recording-units-sum.jsonl"
    result = replay(name, "--metrics")
    assert result["steps"][0]["metrics"]["qos_memory_full_avg10"]["System"] == 1.0
    assert result["sources"]["System"] == ["init.scope", "system.slice"]
    assert result["summary"]["fires"] == []
    assert result["notes"][0]["needs"] == "runtime-cgroup"
    summed = replay(name, "--metrics", "--sum-children")
    average = summed["steps"][0]["metrics"]["qos_memory_full_avg10"]["System"]
    assert average == pytest.approx(5.6)
    assert summed["sources"]["System"] == ["init.scope", "system.slice/*"]


def test_runtime_slice_is_detected_by_its_units() -> None:
    result = replay("recording-runtime-slice.jsonl", "--follow-kills")
    assert result["sources"]["Podruntime"] == ["podruntime.slice/*"]
    assert result["summary"]["victims"][0].endswith(POD)
    named = replay("recording-runtime-slice.jsonl", "--runtime-cgroup", "/sys/fs/cgroup/x.slice")
    assert named["summary"]["fires"] == []
    assert named["notes"][0]["needs"] == "runtime-cgroup"


def test_k0s_unit_is_classified_as_runtime() -> None:
    """The stall rate of 500 µs/s would exceed the threshold with the System weight of 8."""
    result = replay("k0s-worker.jsonl", "--metrics")
    assert result["steps"][0]["metrics"]["qos_memory_current"]["Podruntime"] == 1268776960
    assert result["summary"]["fires"] == []


def test_recording_without_psi_is_unknown() -> None:
    result = memqos("replay-oom", REPORTS / "recording-without-psi.jsonl", "-o", "json")
    (note,) = result.json["notes"]
    assert (result.code, note["unchecked"]) == (3, True)
    assert "PSI is off" in note["message"]


def test_talos_action_shows_clauses_and_values() -> None:
    result = memqos("replay-oom", REPORTS / "oomactions.yaml", "-o", "json")
    (action,) = result.json["actions"]
    assert (action["id"], action["node"], action["t"]) == ("3", "192.0.2.21", None)
    assert (action["outcome"], action["score"]) == ("killed", 251658000.0)
    assert action["processes"] == ["/usr/bin/storage-manager --debug"]
    (verdict,) = action["verdicts"]
    assert verdict["outcome"] == "fire"
    assert [clause["value"] for clause in verdict["clauses"]] == [True, True, True]
    assert verdict["metrics"]["d_qos_memory_full_total"]["Podruntime"] == 1000.0
    text = memqos("replay-oom", REPORTS / "oomactions.yaml", "-v").out
    assert "qos_memory_full_avg10 = " in text
    assert "System 4" in text


def replay_actions(*arguments: str | Path) -> CommandResult:
    """Replay the example Talos action log."""
    return memqos("replay-oom", REPORTS / "oomactions.yaml", *arguments)


def test_unlogged_variable_is_an_error_only_if_the_result_depends_on_it() -> None:
    config = REPORTS / "config-short-cooldown.yaml"  # avg10 is 6.04 there, and not above 12
    both = replay_actions("--diff", config, "-o", "json").json["actions"][0]["verdicts"]
    assert [verdict["outcome"] for verdict in both] == ["fire", "no-fire"]
    trigger = "memory_full_avg10 > 6.0 && memory_some_avg10 > 1.0"
    (action,) = replay_actions("--trigger", trigger, "-o", "json").json["actions"]
    (verdict,) = action["verdicts"]
    assert verdict["outcome"] == "eval-error"
    assert "memory_some_avg10" in verdict["error"]
    assert [clause["value"] for clause in verdict["clauses"]] == [True, None]


def test_action_from_older_talos_suggests_talos_version(tmp_path: Path) -> None:
    values = {"memory_full_avg10": 12.95, "d_memory_full_avg10": 0.4}
    context = json.dumps({**values, "time_since_trigger": 501_000_000})
    spec = {"triggerContext": context, "score": 0.0, "processes": []}
    action = {
        "node": "a",
        "metadata": {"type": "OOMActions.talos.dev", "id": "7"},
        "spec": spec,
    }
    path = tmp_path / "pasted"
    path.write_text(f"{json.dumps(action)}\n")
    result = memqos("replay-oom", path, "-v")
    assert "Action 7 on a: no eligible pod, score 0" in result.out
    assert "pass --config or --talos-version" in " ".join(result.out.split())
    assert "did not fire" not in result.out
    assert "assumes Talos 1.12.10" in memqos("replay-oom", path, "--talos-version", "1.12").out
    result = memqos("replay-oom", path, "--talos-version", "1.12.1", "-v")
    assert "time_since_trigger = 0.501s" in result.out
    assert "In the replay, the trigger fired" in result.out
    assert "pass --config" not in " ".join(result.out.split())


def test_action_log_from_watch_oom_can_be_replayed(tmp_path: Path) -> None:
    tree, log = REPORTS / "tree-below-container-slice", tmp_path / "actions.jsonl"
    config = tmp_path / "oom.yaml"
    config.write_text(
        "{apiVersion: v1alpha1, kind: OOMConfig, "
        "triggerExpression: 'qos_memory_current[System] > 1.0'}"
    )
    arguments = ("--cgroup-root", tree, "--config", config, "--actions", log)
    assert memqos("watch-oom", "--once", *arguments).code == 1
    result = memqos("replay-oom", log, "--config", config, "-o", "json").json["actions"]
    assert [action["victim"].rpartition("/")[2] for action in result] == [POD, POD]
    assert [action["verdicts"][0]["outcome"] for action in result] == ["fire", "fire"]


@pytest.mark.parametrize(
    ("outcome", "is_victim"),
    [("killed", True), ("partly-killed", True), ("dry-run", True), ("held-back", False)],
)
def test_table_marks_a_cgroup_whose_kill_was_skipped(
    tmp_path: Path, outcome: str, is_victim: bool
) -> None:
    action = {"id": 0, "outcome": outcome, "triggerContext": "{}", "path": "system.slice/backup"}
    path = tmp_path / "actions.jsonl"
    path.write_text(json.dumps(action))
    rows = map(str.split, memqos("replay-oom", path, "--trigger", "true").out.splitlines())
    assert (["-", "system.slice/backup", "1", "1"] in rows) is is_victim


@pytest.mark.parametrize(
    "text",
    [
        '{"id":"0"}',
        "OOMActions",
        "metadata: {type: OOMActions.talos.dev}\nspec: {triggerContext: '['}\n",
        "metadata: {type: OOMActions.talos.dev}\nspec: {triggerContext: '{}', score: [1]}\n",
        "metadata: {type: OOMActions.talos.dev}\nspec: {triggerContext: '{}', score: x}\n",
    ],
)
def test_malformed_action_log_exits_3(tmp_path: Path, text: str) -> None:
    path = tmp_path / "log"
    path.write_text(text)
    result = memqos("replay-oom", path)
    assert (result.code, result.out, result.err.count("\n")) == (3, "", 1)


@pytest.mark.sweep
@pytest.mark.parametrize(
    ("arguments", "line", "option"),
    [
        (["--max-samples", "10"], 11, "--max-samples"),
        (["--max-size", "640"], 1, "--max-size"),  # one line is limited to 1/64 of the size
        (["--max-size", "1344"], 65, "--max-size"),
    ],
)
def test_oversized_recording_names_the_line_and_the_option(
    tmp_path: Path, arguments: list[str], line: int, option: str
) -> None:
    path = tmp_path / "bomb.gz"
    path.write_bytes(gzip.compress(b'{"t": 0, "tree": {}}\n' * 1000))  # 21 bytes each
    result = memqos("replay-oom", path, *arguments)
    assert (result.code, result.out, result.err.count("\n")) == (3, "", 1)
    assert f"line {line}: " in result.err
    assert option in result.err
    assert "1,000 samples" in memqos("replay-oom", path).out
    path.write_bytes(gzip.compress(b"\n" * 1000))
    assert (
        "line 11: the recording has more than 10 samples"
        in memqos("replay-oom", path, "--max-samples", "10").err
    )


@pytest.mark.parametrize("compressed", [False, True])
def test_truncated_recording_replays_its_complete_samples(
    compressed: bool, tmp_path: Path
) -> None:
    lines = gzip.decompress((ROOT / "tests/data/recordings/starve-classic.jsonl.gz").read_bytes())
    complete = lines[: lines.index(b"\n", len(lines) // 2) + 1]
    file = tmp_path / "r.jsonl"
    if compressed:
        data = gzip.compress(complete + lines[len(complete) : len(complete) + 5000])
        file.write_bytes(data[: len(data) * 3 // 4])
    else:
        file.write_bytes(complete + lines[len(complete) : len(complete) + 50])
    result = memqos("replay-oom", file, "-o", "json")
    assert (result.code, result.json["summary"]["fires"]) == (3, [])
    assert result.json["steps"]
    assert (
        sum("the recording is truncated" in note["message"] for note in result.json["notes"]) == 1
    )
    assert "the recording is truncated" in " ".join(memqos("replay-oom", file, "-q").out.split())


@pytest.mark.parametrize(("trigger", "code"), [("true", 0), ("false", 3)])
def test_truncated_recording_cannot_show_that_a_trigger_never_fires(
    trigger: str, code: int, tmp_path: Path
) -> None:
    file = tmp_path / "r.jsonl.gz"
    file.write_bytes((ROOT / "examples/recordings/storm.jsonl.gz").read_bytes()[:3000])

    assert memqos("replay-oom", file, "--trigger", trigger).code == code


def test_advice_for_a_rotated_recording_finds_the_incident(tmp_path: Path) -> None:
    directory = tmp_path / "my node"
    shutil.copytree(ROOT / "tests/data/reports/replay-oom/rotated-recording", directory)
    replay = ("replay-oom", "--config", directory / "oom.yaml")

    note = memqos(*replay, directory / "storm.jsonl", "-q").err.splitlines()[-1]
    subprocess.run(["sh", "-c", note[note.index("cat ") : note.rindex('"')]], check=True)
    joined = memqos(*replay, directory / "storm.jsonl.all", "-o", "json")

    assert len(joined.json["summary"]["fires"]) == 1
    assert "storm.jsonl.1" not in joined.out


def test_action_with_a_score_but_no_processes_chose_an_empty_cgroup() -> None:
    record = json.loads(action(0, 10))
    record["spec"]["processes"] = []

    result = memqos("replay-oom", "-", "-o", "wide", stdin=json.dumps(record).encode())

    assert "a cgroup that was already empty" in result.out
