"""Regression tests for inputs taken from public reports about OOM handlers."""

import gzip
import json
from pathlib import Path
from typing import Any

import pytest

from tests.support.program import CommandResult, memqos


ROOT = Path(__file__).parents[2]
REPORTS = ROOT / "tests/data/inputs/oom"
MIB = 1024**2
POD = "kubepods-besteffort-pod11111111_1111_4111_8111_111111111111.slice"


def replay(name: str, *arguments: str | Path) -> Any:
    """Replay a recording at the interval at which it was made."""
    words = ("replay-oom", REPORTS / name, "--interval", "500ms", *arguments, "-o", "json")
    return memqos(*words).json


@pytest.mark.parametrize(
    ("name", "code", "text"),
    [
        ("config-fetched.yaml", 0, "The trigger never fires"),
        ("config-fetched-invalid.yaml", 1, "write a number with a decimal point, such as 12.0"),
        ("config-without-kind.yaml", 3, "add kind: OOMConfig"),
        ("config-kind-misspelt.yaml", 3, "found kind 'OomConfig', expected OOMConfig"),
        ("nohang.conf", 3, "expected kind: OOMConfig"),
        ("earlyoom", 3, "expected kind: OOMConfig"),
        ("config-patch-delete.yaml", 0, "removes the OOMConfig: Talos' defaults apply"),
        ("config-branch-without-cooldown.yaml", 0, "[no-cool-down] triggerExpression Branch 1"),
        ("config-score-infinite.yaml", 0, "score-infinite"),
        ("config-short-cooldown.yaml", 0, "short-cool-down"),
        ("config-short-cooldown.yaml", 0, "kills-limited"),
    ],
)
def test_reported_config_gets_the_expected_verdict(name: str, code: int, text: str) -> None:
    result = memqos("check-oom-config", REPORTS / name)
    assert result.code == code
    assert text in " ".join(f"{result.out}{result.err}".split())


@pytest.mark.parametrize("command", ["replay-oom", "list-killable", "select-victim", "watch-oom"])
@pytest.mark.parametrize("name", ["config-without-kind.yaml", "config-kind-misspelt.yaml"])
def test_config_with_wrong_kind_never_falls_back_to_defaults(command: str, name: str) -> None:
    arguments: dict[str, tuple[str | Path, ...]] = {
        "replay-oom": (REPORTS / "recording-bare-slices.jsonl",),
        "list-killable": ("-f", REPORTS / "config-fetched.yaml"),
        "watch-oom": ("--once", "--cgroup-root", REPORTS / "tree-below-container-slice"),
    }
    result = memqos(command, *arguments.get(command, ()), "--config", REPORTS / name)
    assert (result.code, result.out, result.err.count("\n")) == (3, "", 1)
    assert "OOMConfig" in result.err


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


def test_pods_under_a_custom_cgroup_root_are_candidates() -> None:
    tree = REPORTS / "tree-below-container-slice"
    result = memqos("select-victim", "--cgroup-root", tree, "-o", "json").json
    assert result["victim"]["path"].endswith(POD)
    classes = {each["path"].rpartition("/")[2]: each["class"] for each in result["candidates"]}
    assert classes == {POD: "Besteffort", "docker.service": "Podruntime", "sshd.service": "System"}
    assert result["notes"] == []


def test_tree_without_pods_is_reported(tmp_path: Path) -> None:
    service = tmp_path / "system.slice/kubelet.service"
    service.mkdir(parents=True)
    (service / "memory.current").write_text("4096\n")
    result = memqos("select-victim", "--cgroup-root", tmp_path)
    assert result.code == 0
    assert "no pods found" in result.out
    watched = memqos("watch-oom", "--cgroup-root", tmp_path, "--once")
    assert "no pods found" in watched.err


def test_talosctl_table_works_for_select_victim_but_not_for_audit() -> None:
    """See siderolabs/talos#13329."""
    table = (REPORTS / "talosctl-cgroups.txt").read_text()
    result = memqos("select-victim", "--root", "-", "-o", "json", stdin=table.encode()).json
    assert result["victim"]["path"].endswith("/kubepods/besteffort/kube-system_kube-proxy-a")
    sizes = {
        each["path"].rpartition("/")[2]: (each["memoryCurrent"], each["memoryMax"])
        for each in result["candidates"]
    }
    assert sizes == {
        "kube-system_kube-proxy-a": (12 * MIB, None),
        "kube-system_coredns-b": (1536 * MIB, 170 * MIB),
        "kubelet": (47 * MIB, None),
        "apid": (18 * MIB, None),
    }
    assert result["notes"] == []
    command_result = memqos(
        "select-victim", "--root", "-", stdin=table.replace("MemMax", "").encode()
    )
    assert command_result.code == 3
    assert "'talosctl cgroups --preset memory'" in command_result.err
    command_result = memqos("audit-cgroups", "--root", REPORTS / "talosctl-cgroups.txt")
    assert (command_result.code, "talosctl rounds sizes" in command_result.err) == (3, True)


@pytest.mark.parametrize(
    ("source", "message"),
    [
        (".", "not a cgroup tree; pass its sys/fs/cgroup subdirectory"),
        ("proc", "no cgroup tree found: no directory contains memory.current"),
        ("sys/fs/cgroup/memory", "a cgroup v1 hierarchy is not supported; use cgroup v2"),
        ("sys/fs/cgroup/memory/kubepods", "a cgroup v1 hierarchy is not supported; use cgroup v2"),
    ],
)
@pytest.mark.parametrize("command", ["select-victim", "measure-events"])
def test_directory_that_is_not_cgroup_v2_exits_3(
    command: str, source: str, message: str, tmp_path: Path
) -> None:
    for name in ("proc", "sys/fs/cgroup/memory/kubepods/burstable"):
        (tmp_path / name).mkdir(parents=True)
    for name in ("memory", "memory/kubepods"):
        (tmp_path / "sys/fs/cgroup" / name / "memory.usage_in_bytes").write_text("4096\n")
    result = memqos(command, "--cgroup-root", tmp_path / source)
    assert (result.code, result.err) == (3, f"memqos: {tmp_path / source}: {message}\n")


@pytest.mark.parametrize("command", ["select-victim", "audit-cgroups", "measure-events"])
def test_cgroup_tree_passed_as_root_names_the_correct_option(command: str, tmp_path: Path) -> None:
    (tmp_path / "kubepods.slice").mkdir()
    result = memqos(command, "--root", tmp_path)
    message = (
        "is a cgroup tree, not a node's root. Pass the root cgroup directory with --cgroup-root."
    )
    assert (result.code, result.err) == (3, f"memqos: {tmp_path}: {message}\n")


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
    text = memqos("replay-oom", REPORTS / "oomactions.yaml").out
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
    result = memqos("replay-oom", path)
    assert "Action 7 on a: no eligible pod (score 0)" in result.out
    assert "time_since_trigger = 0.501s" in result.out
    assert "pass --config or --talos-version" in result.out
    result = memqos("replay-oom", path, "--talos-version", "1.12.1")
    assert "Trigger: fire" in result.out
    assert "pass --config" not in result.out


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
    assert "line 11: more than 10 samples" in memqos("replay-oom", path, "--max-samples", "10").err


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


def test_filtered_kernel_log_asks_for_the_full_log(tmp_path: Path) -> None:
    text = (REPORTS / "dmesg-pod-limit").read_text()
    lines = [line for line in text.splitlines() if "Killed process" in line]
    assert lines
    (tmp_path / "log").write_text("\n".join(lines))
    result = memqos("explain-oom", tmp_path / "log")
    assert result.code == 1
    assert "An unidentified cgroup reached its memory limit" in result.out
    assert "Collect the unfiltered kernel log" in result.out


@pytest.mark.parametrize(("trigger", "code"), [("true", 0), ("false", 3)])
def test_truncated_recording_cannot_show_that_a_trigger_never_fires(
    trigger: str, code: int, tmp_path: Path
) -> None:
    file = tmp_path / "r.jsonl.gz"
    file.write_bytes((ROOT / "examples/recordings/storm.jsonl.gz").read_bytes()[:3000])

    assert memqos("replay-oom", file, "--trigger", trigger).code == code
