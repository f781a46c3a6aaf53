"""Tests for ``memqos replay-oom``."""

import gzip
import json
import re
from itertools import product
from pathlib import Path
from xml.etree import ElementTree as ET

import pytest

from tests.support.commands.program import memqos
from tests.support.oom.commands import STORM, config_file
from tests.support.paths import ROOT


def test_recorded_storm_triggers_once() -> None:
    result = memqos("replay-oom", STORM, "-o", "json")
    assert result.code == 0
    fired = [step for step in result.json["steps"] if step["outcome"] == "fire"]
    assert len(fired) == 1
    assert [clause["value"] for clause in fired[0]["clauses"]] == [True, True, True]
    assert result.json["summary"]["victims"] == [fired[0]["victim"]]
    assert result.json["layout"] == "talos"
    text = memqos("replay-oom", STORM)
    assert "fired in 1 sample and did not fire in 59 samples" in text.out


def test_trigger_reports_available_memory_and_largest_exempt_pod() -> None:
    step = next(
        each
        for each in memqos("replay-oom", STORM, "-o", "json").json["steps"]
        if each["outcome"] == "fire"
    )
    with gzip.open(STORM, "rt") as file:
        sample = next(each for each in map(json.loads, file) if each["t"] == step["t"])
    (available,) = re.findall(r"MemAvailable: +([0-9]+) kB", sample["proc"]["proc/meminfo"])
    assert step["memoryAvailable"] == int(available) * 1024
    limited = {
        path: int(files["memory.current"])
        for path, files in sample["tree"].items()
        if "/pod" in path and files["memory.max"] != "max\n"
    }
    largest = max(limited, key=lambda path: limited[path])
    assert step["largestExempt"] == {
        "path": f"/sys/fs/cgroup/{largest}",
        "memoryCurrent": limited[largest],
    }
    assert "largest pod that was exempt" in memqos("replay-oom", STORM).out


def test_each_guard_protects_a_pod_in_replay_and_select_victim(tmp_path: Path) -> None:
    uids = [f"1234abcd-0000-0000-0000-00000000000{number}" for number in (1, 2)]
    files = {"memory.current": "1000\n", "memory.max": "max\n"}
    recording = tmp_path / "r.jsonl"
    empty = {**files, "cgroup.events": "populated 0\n"}
    unknown = {"memory.current": "1000\n"}
    guards: list[tuple[dict[str, str], list[str | Path]]] = [
        (files, ["--protect-uid", "UID"]),
        (empty, ["--skip-unpopulated"]),
        (unknown, ["--skip-unknown-limit"]),
    ]
    for (never, other), (guarded_files, arguments) in product((uids, uids[::-1]), guards):
        pods = {f"kubepods/besteffort/pod{never}": guarded_files}
        pods[f"kubepods/besteffort/pod{other}"] = files
        recording.write_text(json.dumps({"t": 0, "tree": pods}) + "\n")
        root = tmp_path / f"{never}{arguments[0]}"
        for path, pod_files in pods.items():
            (root / path).mkdir(parents=True)
            for name, text in pod_files.items():
                (root / path / name).write_text(text)
        options = [never if item == "UID" else item for item in arguments]
        victim = f"/sys/fs/cgroup/kubepods/besteffort/pod{other}"
        result = memqos("replay-oom", recording, "--trigger", "true", *options, "-o", "json")
        assert result.json["summary"]["victims"] == [victim]
        result = memqos("select-victim", "--cgroup-root", root, *options, "-o", "json")
        assert result.json["victim"]["path"] == victim


def test_diff_replays_both_configurations(tmp_path: Path) -> None:
    config = config_file(tmp_path, triggerExpression="false")
    result = memqos("replay-oom", STORM, "--diff", config, "-o", "json")
    assert result.json["summary"]["outcomes"]["fire"] == 1
    assert result.json["compared"]["summary"]["outcomes"] == {"no-fire": 60}
    text = memqos("replay-oom", STORM, "--diff", config)
    assert "did not fire in 60 samples" in text.out.partition("Proposed configuration")[2]
    assert memqos("replay-oom", "-", "--diff", config).code == 2


def test_diff_applies_the_talos_version_to_both_configurations(tmp_path: Path) -> None:
    """Talos 1.13.5 ignores a trigger that has no ranking."""
    (tmp_path / "b.yaml").write_text(
        "{apiVersion: v1alpha1, kind: OOMConfig, triggerExpression: 'false'}"
    )
    arguments = ("replay-oom", STORM, "--diff", tmp_path / "b.yaml", "--talos-version")
    silent = ["did not fire in 60" in memqos(*arguments, each).out for each in ("1.13.5", "1.14")]
    assert silent == [False, True]


@pytest.mark.parametrize("encoding", ["utf-16", "utf-8-sig"])
@pytest.mark.parametrize("path", [STORM, ROOT / "examples/recordings/actions.yaml"])
def test_file_as_powershell_saves_it_has_the_same_result(path: Path, encoding: str) -> None:
    data = path.read_bytes()
    text = (gzip.decompress(data) if path == STORM else data).decode()

    result = memqos("replay-oom", "-", "-ojson", stdin=text.replace("\n", "\r\n").encode(encoding))

    assert result.code != 3
    assert result.json == memqos("replay-oom", "-", "-ojson", stdin=data).json


def test_stdin_accepts_plain_and_gzipped_recordings() -> None:
    data = STORM.read_bytes()
    expected = memqos("replay-oom", STORM).out
    assert memqos("replay-oom", "-", stdin=data).out == expected
    assert memqos("replay-oom", "-", stdin=gzip.decompress(data)).out == expected


def test_metrics_use_class_names_and_nanoseconds() -> None:
    result = memqos("replay-oom", STORM, "--metrics", "-o", "json")
    metrics = result.json["steps"][33]["metrics"]
    assert len(metrics) == 39
    assert metrics["qos_memory_full_avg10"]["System"] > 5
    assert metrics["time_since_trigger"] == 2**63 - 1


@pytest.mark.sweep
@pytest.mark.parametrize("output", ["wide", "json", "yaml"])
@pytest.mark.parametrize("character", [0xDCFF, 0xD800, 0x1B])
def test_unprintable_cgroup_name_is_escaped(tmp_path: Path, character: int, output: str) -> None:
    files = {"memory.current": "1000\n", "memory.max": "max\n"}
    sample = {"t": 0, "tree": {f"kubepods/besteffort/pod{chr(character)}": files}}
    path = tmp_path / "r.jsonl"
    path.write_text(json.dumps(sample) + "\n")
    plot = ("--plot", tmp_path / "r.svg")
    result = memqos("replay-oom", path, "--trigger", "true", "-o", output, *plot)
    assert (result.code, result.err) == (0, "")
    assert "kubepods/besteffort/pod" in result.out
    svg = ET.parse(tmp_path / "r.svg").getroot()
    shown = chr(character).encode("unicode_escape").decode()
    assert f"would kill pod{shown} (" in "".join(svg.itertext())


@pytest.mark.sweep
@pytest.mark.parametrize("ending", ["svg", "html"])
def test_plot_is_valid_svg_and_names_the_victim(tmp_path: Path, ending: str) -> None:
    path = tmp_path / f"storm.{ending}"
    assert memqos("replay-oom", STORM, "--sum-children", "--plot", path).code == 0
    text = path.read_text(encoding="utf-8")
    svg = text[text.index("<svg") : text.index("</svg>") + 6]
    ET.fromstring(svg)
    assert "OOM replay over 29 s: 2 triggers in 60 samples" in svg
    assert "would kill pod 5f0c9a1e-0004" in svg
    assert "clauses" in svg
    assert memqos("replay-oom", STORM, "--plot", tmp_path / "x.pdf").code == 2


def test_wall_clock_times_survive_a_watcher_restart(tmp_path: Path) -> None:
    path = tmp_path / "r.jsonl"
    # date -u -d @1000000000 says 2001-09-09 01:46:40.
    times = ((0, 1e9), (5, 1e9 + 5), (0, 1e9 + 20))
    path.write_text("".join(f'{{"t": {t}, "time": {time}, "tree": {{}}}}\n' for t, time in times))
    options = ("--trigger", "true", "--layout", "talos")
    result = memqos("replay-oom", path, *options, "--plot", tmp_path / "r.svg")
    assert "2001-09-09 01:47:00 UTC   no eligible pod" in result.out
    steps = memqos("replay-oom", path, *options, "-o", "json").json["steps"]
    assert [step["time"] for step in steps] == [1e9, 1e9 + 5, 1e9 + 20]
    svg = (tmp_path / "r.svg").read_text("utf-8")
    assert "OOM replay over 20 s" in svg
    assert "Trigger 3 at 20.0 s, 01:47:00, no pod is eligible" in svg
    assert "2001-09-09" in svg


def test_plot_succeeds_when_every_sample_fails(tmp_path: Path) -> None:
    recording = tmp_path / "r.jsonl"
    broken = {"system": {"memory.pressure": "some avg10=0.00\n"}}
    recording.write_text("".join(f'{{"t": {t}, "tree": {json.dumps(broken)}}}\n' for t in (0, 1)))
    assert memqos("replay-oom", recording, "--plot", tmp_path / "x.svg").code == 3
    text = memqos("replay-oom", recording).out
    assert text.startswith("UNKNOWN: ")
    assert "incomplete pressure data in 2 samples" in text


@pytest.mark.parametrize(
    ("data", "location"),
    [
        (b"", "no samples"),
        (b"{}\n", "not a recording; expected a memqos watch-oom recording"),
        (b"some avg10=14.02 avg60=5.11\n", "not a recording; expected"),
        (b'{"t": null, "tree": {}}\n', "$.t"),
        (b"\xff\xfe\n", "line 1"),
        (b"[" * 100_000, "line 1"),
        (b"\x1f\x8bgarbage", "read"),
    ],
    ids=["empty", "no fields", "pressure", "no time", "binary", "deep", "no gzip"],
)
def test_malformed_recording_exits_3_with_one_line(
    tmp_path: Path, data: bytes, location: str
) -> None:
    path = tmp_path / "r"
    path.write_bytes(data)
    result = memqos("replay-oom", path)
    assert (result.code, result.out) == (3, "")
    assert len(result.err.splitlines()) == 1
    assert location in result.err


def test_notes_of_a_configuration_name_it_and_appear_in_json(tmp_path: Path) -> None:
    path = tmp_path / "oom.yaml"
    path.write_text("{apiVersion: v1alpha1, kind: OOMConfig, cgroupRankingExpression: '1.0'}")
    command = ("replay-oom", STORM, "--diff", path)

    notes = [note["message"] for note in memqos(*command, "-o", "json").json["notes"]]

    (message,) = (note for note in notes if "kills nothing" in note)
    assert message.startswith("proposed configuration: ")
    assert memqos(*command, "-q").err.count(message) == 1


def test_plot_does_not_say_never_for_a_clause_that_is_true_in_the_last_sample(
    tmp_path: Path,
) -> None:
    recording, plot = tmp_path / "r.jsonl", tmp_path / "plot.svg"
    with recording.open("w") as file:
        for seconds, percent in enumerate([0, 0, 50]):
            values = f"avg10={percent}.00 avg60=0.00 avg300=0.00 total=0"
            root = {"memory.pressure": f"some {values}\nfull {values}\n"}
            print(json.dumps({"t": seconds, "tree": {"": root}}), file=file)
    trigger = "memory_full_avg10 > 10.0 && memory_full_avg10 > 90.0"

    memqos("replay-oom", recording, "--trigger", trigger, "--plot", plot)

    labels = set(ET.parse(plot).getroot().itertext())
    assert {"memory_full_avg10 > 10.0", "memory_full_avg10 > 90.0 (never)"} <= labels
